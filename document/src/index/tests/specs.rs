use bson::{Bson, DateTime, Document, bson, doc};
use coffer_testkit::seeded;

use rand::{RngExt, seq::IndexedRandom};

use crate::ErrorCode;
use crate::{
    Filter, IndexSpec, MAX_INDEX_FIELDS, MAX_INDEXES,
    compare::identical,
    testing::{random_document, random_value},
};

fn parse(spec: Document) -> IndexSpec {
    IndexSpec::parse(&spec).unwrap_or_else(|error| panic!("{spec}: {error}"))
}

#[test]
fn what_is_read_is_shown() {
    for (given, shown) in [
        (doc! {"key": {"a": 1, "b.c": -1}}, doc! {"key": {"a": 1, "b.c": -1}, "name": "a_1_b.c_-1"}),
        (
            doc! {"key": {"a": 1.0, "h": "hashed"}},
            doc! {"key": {"a": 1.0, "h": "hashed"}, "name": "a_1_h_hashed"},
        ),
        (
            doc! {"key": {"a": -2i64}, "name": "n", "unique": true, "sparse": 1, "background": true, "v": 1},
            doc! {"key": {"a": -2i64}, "name": "n", "background": true, "unique": true, "sparse": true},
        ),
        (
            doc! {"key": {"a": 1}, "expireAfterSeconds": 3600.7, "hidden": true, "collation": {"locale": "simple"}},
            doc! {"key": {"a": 1}, "name": "a_1", "hidden": true, "expireAfterSeconds": 3600},
        ),
        (
            doc! {"key": {"a.$id": 1}, "partialFilterExpression": {"$or": [{"a": {"$gt": 5}}, {"b": {"$in": [1]}}]}},
            doc! {
                "key": {"a.$id": 1},
                "name": "a.$id_1",
                "partialFilterExpression": {"$or": [{"a": {"$gt": 5}}, {"b": {"$in": [1]}}]},
            },
        ),
        (doc! {"key": {"_id": 1.0}, "name": "x"}, doc! {"key": {"_id": 1}, "name": "_id_"}),
        (doc! {"key": {"_id": "hashed"}}, doc! {"key": {"_id": "hashed"}, "name": "_id_hashed"}),
    ] {
        let spec = parse(given.clone());
        let mut expected = doc! {"v": 2};
        expected.extend(shown);
        assert_eq!(spec.to_document(), expected, "{given}");
        assert_eq!(parse(spec.to_document()).to_document(), expected, "{given} read again");
    }
}

#[test]
fn what_cannot_be_read() {
    let wide: Document = (0..=MAX_INDEX_FIELDS).map(|i| (format!("f{i}"), Bson::Int32(1))).collect();
    let with = |options: Document| {
        let mut spec = doc! {"key": {"a": 1}};
        spec.extend(options);
        spec
    };
    for (spec, expected) in [
        (doc! {}, ErrorCode::FailedToParse.number()),
        (doc! {"key": 1}, ErrorCode::TypeMismatch.number()),
        (doc! {"key": {}}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": {"a": 0}}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": {"a": f64::NAN}}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": {"a": true}}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": {"a": ""}}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": {"a": "foo"}}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": {"": 1}}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": {"a..b": 1}}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": {"$a": 1}}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": {"$id": 1}}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": wide}, 13103),
        (doc! {"key": {"a": "hashed", "b": "hashed"}}, 31303),
        (doc! {"key": {"a": "hashed"}, "unique": true}, 16764),
        (doc! {"key": {"_id": -1}}, ErrorCode::BadValue.number()),
        (doc! {"key": {"_id": 1}, "hidden": true}, ErrorCode::BadValue.number()),
        (doc! {"key": {"_id": 1}, "unique": true}, ErrorCode::InvalidIndexSpecificationOption.number()),
        (with(doc! {"foo": 1}), ErrorCode::InvalidIndexSpecificationOption.number()),
        (with(doc! {"name": 1}), ErrorCode::TypeMismatch.number()),
        (with(doc! {"name": ""}), ErrorCode::CannotCreateIndex.number()),
        (with(doc! {"name": "*"}), ErrorCode::BadValue.number()),
        (with(doc! {"name": "_id_"}), ErrorCode::BadValue.number()),
        (with(doc! {"name": "x".repeat(70_000)}), ErrorCode::CannotCreateIndex.number()),
        (with(doc! {"unique": "yes"}), ErrorCode::TypeMismatch.number()),
        (with(doc! {"hidden": 1}), ErrorCode::TypeMismatch.number()),
        (with(doc! {"v": 0}), ErrorCode::CannotCreateIndex.number()),
        (with(doc! {"v": "2"}), ErrorCode::TypeMismatch.number()),
        (with(doc! {"collation": {"locale": "xx"}}), ErrorCode::BadValue.number()),
        (with(doc! {"collation": {"locale": "simple", "strength": 6}}), ErrorCode::BadValue.number()),
        (with(doc! {"collation": {}}), ErrorCode::BadValue.number()),
        (with(doc! {"expireAfterSeconds": "1"}), ErrorCode::CannotCreateIndex.number()),
        (with(doc! {"expireAfterSeconds": -1}), ErrorCode::CannotCreateIndex.number()),
        (with(doc! {"expireAfterSeconds": 1i64 << 31}), ErrorCode::CannotCreateIndex.number()),
        (with(doc! {"expireAfterSeconds": f64::NAN}), ErrorCode::CannotCreateIndex.number()),
        (doc! {"key": {"a": 1, "b": 1}, "expireAfterSeconds": 1}, ErrorCode::CannotCreateIndex.number()),
        (with(doc! {"partialFilterExpression": 1}), ErrorCode::TypeMismatch.number()),
        (with(doc! {"partialFilterExpression": {"a": {"$foo": 1}}}), ErrorCode::BadValue.number()),
        (with(doc! {"partialFilterExpression": {"a": {"$ne": 1}}}), ErrorCode::CannotCreateIndex.number()),
        (
            with(doc! {"partialFilterExpression": {"a": {"$exists": false}}}),
            ErrorCode::CannotCreateIndex.number(),
        ),
        (
            with(doc! {"partialFilterExpression": {"$and": [{"$nor": [{"a": 1}]}]}}),
            ErrorCode::CannotCreateIndex.number(),
        ),
        (with(doc! {"partialFilterExpression": {"$expr": true}}), ErrorCode::CannotCreateIndex.number()),
        (
            with(doc! {"partialFilterExpression": {"$and": vec![doc! {"a": 1}; 100]}}),
            ErrorCode::CannotCreateIndex.number(),
        ),
        (
            with(doc! {"partialFilterExpression": {"a": 1}, "sparse": true}),
            ErrorCode::CannotCreateIndex.number(),
        ),
    ] {
        let error = IndexSpec::parse(&spec).map(|_| ()).unwrap_err();
        assert_eq!(error.code, expected, "{spec}: {error}");
    }
}

#[test]
fn indexes_beside_each_other() {
    let there = [
        parse(doc! {"key": {"a": 1}}),
        parse(doc! {"key": {"b": 1}, "name": "other"}),
        parse(doc! {"key": {"t": 1}, "expireAfterSeconds": 5}),
        parse(doc! {"key": {"p": 1}, "partialFilterExpression": {"b": {"$gt": 5}}}),
        IndexSpec::id_index(),
    ];
    for (spec, expected) in [
        (doc! {"key": {"c": 1}}, Ok(true)),
        (doc! {"key": {"_id": 1}}, Ok(false)),
        (doc! {"key": {"a": 1.0}}, Ok(false)),
        (doc! {"key": {"a": 1}, "name": "x"}, Err(ErrorCode::IndexOptionsConflict.number())),
        (doc! {"key": {"a": 1}, "hidden": true}, Ok(false)),
        (doc! {"key": {"a": 1}, "hidden": true, "name": "x"}, Err(ErrorCode::IndexOptionsConflict.number())),
        (doc! {"key": {"p": 1}, "partialFilterExpression": {"b": {"$gt": 5.0}}}, Ok(false)),
        (
            doc! {"key": {"p": 1}, "partialFilterExpression": {"b": {"$gt": 6}}},
            Err(ErrorCode::IndexKeySpecsConflict.number()),
        ),
        (doc! {"key": {"t": 1}, "expireAfterSeconds": 6}, Err(ErrorCode::IndexOptionsConflict.number())),
        (doc! {"key": {"c": 1}, "name": "other"}, Err(ErrorCode::IndexKeySpecsConflict.number())),
        (doc! {"key": {"a": 1}, "unique": true}, Err(ErrorCode::IndexKeySpecsConflict.number())),
        // The name decides first.
        (doc! {"key": {"a": 1}, "name": "other"}, Err(ErrorCode::IndexKeySpecsConflict.number())),
        // Not the same as an index on `a`.
        (doc! {"key": {"a": 1}, "unique": true, "name": "x"}, Ok(true)),
        (doc! {"key": {"a": 1}, "sparse": true, "name": "x"}, Ok(true)),
        (doc! {"key": {"a": -1}}, Ok(true)),
        (doc! {"key": {"a": 1}, "partialFilterExpression": {"b": 1}, "name": "x"}, Ok(true)),
    ] {
        let outcome = parse(spec.clone()).is_new(there.iter()).map_err(|error| error.code);
        assert_eq!(outcome, expected, "{spec}");
    }
    let many: Vec<IndexSpec> = (1..MAX_INDEXES).map(|i| parse(doc! {"key": {format!("f{i}"): 1}})).collect();
    let new = parse(doc! {"key": {"new": 1}});
    assert!(new.is_new(many[1..].iter()).unwrap());
    assert_eq!(new.is_new(many.iter()).unwrap_err().code, ErrorCode::CannotCreateIndex);
    assert!(!many[5].is_new(many.iter()).unwrap());
}

#[test]
fn documents_expire() {
    let now = DateTime::from_millis(100_000);
    let spec = parse(doc! {"key": {"t": 1}, "expireAfterSeconds": 10});
    let filter = Filter::parse(&spec.expired_filter(now).unwrap()).unwrap();
    let date = |ms| Bson::DateTime(DateTime::from_millis(ms));
    for (value, expected) in [
        (date(90_000), true),
        (date(90_001), false),
        (date(-5), true),
        (bson!([date(99_000), date(1)]), true),
        (bson!([date(99_000), 1]), false),
        (bson!([]), false),
        (Bson::Int32(1), false),
        (Bson::Null, false),
    ] {
        assert_eq!(filter.matches(&doc! {"t": value.clone()}).unwrap(), expected, "{value}");
    }
    assert!(!filter.matches(&doc! {}).unwrap());
    let partial =
        parse(doc! {"key": {"t": 1}, "expireAfterSeconds": 0, "partialFilterExpression": {"done": true}});
    let filter = Filter::parse(&partial.expired_filter(now).unwrap()).unwrap();
    assert!(filter.matches(&doc! {"t": date(1), "done": true}).unwrap());
    assert!(!filter.matches(&doc! {"t": date(1)}).unwrap());
    assert!(parse(doc! {"key": {"t": 1}}).expired_filter(now).is_none());
}

#[test]
fn options_can_be_changed() {
    let spec = parse(doc! {"key": {"t": 1}, "expireAfterSeconds": 10});
    let changed = spec.with_options(&doc! {"hidden": true, "expireAfterSeconds": 20i64}).unwrap();
    assert_eq!(
        changed.to_document(),
        doc! {"v": 2, "key": {"t": 1}, "name": "t_1", "hidden": true, "expireAfterSeconds": 20}
    );
    for (options, expected) in [
        (doc! {"hidden": 1}, ErrorCode::TypeMismatch.number()),
        (doc! {"expireAfterSeconds": -1}, ErrorCode::CannotCreateIndex.number()),
        (doc! {"unique": true}, ErrorCode::InvalidOptions.number()),
    ] {
        assert_eq!(spec.with_options(&options).unwrap_err().code, expected, "{options}");
    }
    assert_eq!(
        IndexSpec::id_index().with_options(&doc! {"hidden": true}).unwrap_err().code,
        ErrorCode::BadValue
    );
}

#[test]
fn whatever_is_read_can_be_shown_and_read_again() {
    let mut random = seeded();
    let paths = ["a", "b", "a.b", "a.0", "_id", "", "$a", "a.$id", "$**"];
    let options = [
        "name",
        "unique",
        "sparse",
        "hidden",
        "expireAfterSeconds",
        "partialFilterExpression",
        "v",
        "collation",
    ];
    let mut read = 0;
    for _ in 0..20_000 {
        let mut order = || match random.random_range(0..8) {
            0 => random_value(&mut random, 1),
            1 => "hashed".into(),
            number => (number - 4).into(),
        };
        let orders = [order(), order()];
        let mut key = doc! {};
        for order in orders {
            key.insert(*paths.choose(&mut random).unwrap(), order);
        }
        let mut spec = doc! {"key": key};
        if random.random() {
            spec.insert(*options.choose(&mut random).unwrap(), random_value(&mut random, 2));
        }
        if let Ok(parsed) = IndexSpec::parse(&spec) {
            read += 1;
            // Not by `==`, since NaN is never equal to itself.
            let shown = parsed.to_document();
            let again = parse(parsed.to_document()).to_document();
            assert!(identical(&again.into(), &shown.into()), "{spec}");
            let _ = parsed.entries(&random_document(&mut random, 3));
        }
    }
    assert!(read > 500, "hardly anything was read: {read}");
}
