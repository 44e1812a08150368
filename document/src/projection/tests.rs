//! Projections of finds; the stages have their own tables.

use std::sync::Arc;

use bson::{Bson, Document, doc};

use super::Projection;
use crate::ErrorCode;
use crate::{Filter, MAX_NESTING, Rules, Variables, compare::identical_documents, limits::MAX_PATH_BYTES};

fn shows(projection: Document, document: Document, expected: Document) {
    let shown = Projection::parse(&projection).unwrap().apply(&document).unwrap();
    assert!(
        identical_documents(&shown, &expected),
        "{projection} of {document} shows {shown} and not {expected}"
    );
}

#[test]
fn everything() {
    let document = doc! {"b": 1, "_id": 1};
    shows(doc! {}, document.clone(), document.clone());
    shows(doc! {"c": 0}, document.clone(), document);
}

#[test]
fn inclusion() {
    let document = doc! {"_id": 1, "a": 2, "b": {"c": 3, "d": 4}, "e": 5};
    shows(doc! {"e": 1, "a": 1}, document.clone(), doc! {"_id": 1, "a": 2, "e": 5});
    shows(doc! {"a": true}, document.clone(), doc! {"_id": 1, "a": 2});
    shows(doc! {"a": 0.5, "_id": false}, document.clone(), doc! {"a": 2});
    shows(doc! {"a": 5i64, "_id": 1}, document.clone(), doc! {"_id": 1, "a": 2});
    shows(doc! {"_id": 1}, document.clone(), doc! {"_id": 1});
    shows(doc! {"b.c": 1}, document.clone(), doc! {"_id": 1, "b": {"c": 3}});
    shows(doc! {"b": {"c": 1}, "a": 1}, document.clone(), doc! {"_id": 1, "a": 2, "b": {"c": 3}});
    shows(doc! {"b.x": 1}, document.clone(), doc! {"_id": 1, "b": {}});
    shows(doc! {"a.x": 1, "nope": 1}, document.clone(), doc! {"_id": 1});
    // The names of a DBRef are not operators.
    let reference = doc! {"r": {"$ref": "x", "$id": 2}};
    shows(doc! {"r.$id": 1}, reference.clone(), doc! {"r": {"$id": 2}});
    shows(doc! {"r": {"$id": 1}}, reference.clone(), doc! {"r": {"$id": 2}});
    shows(doc! {"r": {"$id": 0}}, reference, doc! {"r": {"$ref": "x"}});
    shows(doc! {"_id.x": 1}, doc! {"_id": {"x": 1, "y": 2}, "a": 1}, doc! {"_id": {"x": 1}});
}

#[test]
fn exclusion() {
    let document = doc! {"_id": 1, "a": 2, "b": {"c": 3, "d": 4}};
    shows(doc! {"a": 0}, document.clone(), doc! {"_id": 1, "b": {"c": 3, "d": 4}});
    shows(doc! {"_id": 0}, document.clone(), doc! {"a": 2, "b": {"c": 3, "d": 4}});
    shows(doc! {"_id": 0, "a": false}, document.clone(), doc! {"b": {"c": 3, "d": 4}});
    shows(doc! {"_id": 1, "a": 0}, document.clone(), doc! {"_id": 1, "b": {"c": 3, "d": 4}});
    shows(doc! {"b.c": 0, "a.x": 0}, document.clone(), doc! {"_id": 1, "a": 2, "b": {"d": 4}});
    shows(doc! {"b": {"c": 0, "d": 0}}, document, doc! {"_id": 1, "a": 2, "b": {}});
}

#[test]
fn arrays() {
    let document = doc! {"a": [{"b": 1, "c": 2}, 3, [{"b": 4, "c": 5}, 6], {"c": 7}, []]};
    shows(doc! {"a.b": 1}, document.clone(), doc! {"a": [{"b": 1}, [{"b": 4}], {}, []]});
    shows(doc! {"a.b": 0}, document.clone(), doc! {"a": [{"c": 2}, 3, [{"c": 5}, 6], {"c": 7}, []]});
    // An index is a field name here, as in MongoDB.
    shows(doc! {"a.0": 1}, document, doc! {"a": [{}, [{}], {}, []]});
}

#[test]
fn computed_fields() {
    let document = doc! {"_id": 1, "a": 2, "b": {"c": 3}, "list": [{"n": 1}, 5, [{"n": 2}]]};
    for (projection, expected) in [
        (doc! {"x": "$b.c", "a": 1}, doc! {"_id": 1, "a": 2, "x": 3}),
        // New fields follow in the order of the projection; a computed one is new even if its name exists.
        (doc! {"z": "$a", "a": "$b.c", "b": 1}, doc! {"_id": 1, "b": {"c": 3}, "z": 2, "a": 3}),
        (doc! {"_id": 0, "x": {"$literal": 1}}, doc! {"x": 1}),
        (
            doc! {"x": "text", "y": Bson::Null, "z": ["$a", 1, "$none"]},
            doc! {"_id": 1, "x": "text", "y": Bson::Null, "z": [2, 1, Bson::Null]},
        ),
        (doc! {"x": "$none", "a": 1}, doc! {"_id": 1, "a": 2}),
        (doc! {"b": {"c": 1, "d": "$a"}}, doc! {"_id": 1, "b": {"c": 3, "d": 2}}),
        (doc! {"_id": "$a"}, doc! {"_id": 2}),
        // A path through an array computes a field for each element, whatever its type.
        (doc! {"list.m": "$a"}, doc! {"_id": 1, "list": [{"m": 2}, {"m": 2}, [{"m": 2}]]}),
        (
            doc! {"list.n": 1, "list.m": "$a"},
            doc! {"_id": 1, "list": [{"n": 1, "m": 2}, {"m": 2}, [{"n": 2, "m": 2}]]},
        ),
    ] {
        shows(projection, document.clone(), expected);
    }
}

#[test]
fn slices() {
    let array = |slice: Bson| {
        let document = doc! {"_id": 1, "a": [1, 2, 3, 4], "b": 5};
        let shown = Projection::parse(&doc! {"a": {"$slice": slice}}).unwrap().apply(&document).unwrap();
        assert_eq!(shown.get("b"), Some(&Bson::Int32(5)), "alone it shows the rest");
        shown.get_array("a").unwrap().iter().map(|value| value.as_i32().unwrap()).collect::<Vec<_>>()
    };
    for (slice, expected) in [
        (Bson::Int32(2), vec![1, 2]),
        (Bson::Int32(-1), vec![4]),
        (Bson::Int32(0), vec![]),
        (Bson::Double(-9.7), vec![1, 2, 3, 4]),
        (Bson::Int64(i64::MIN), vec![1, 2, 3, 4]),
        (Bson::from(vec![1, 2]), vec![2, 3]),
        (Bson::from(vec![-3, 2]), vec![2, 3]),
        (Bson::from(vec![-9, 1]), vec![1]),
        (Bson::from(vec![9, 1]), vec![]),
        (Bson::from(vec![i64::MAX, i64::MAX]), vec![]),
        (Bson::from(vec![f64::NAN, f64::INFINITY]), vec![1, 2, 3, 4]),
    ] {
        assert_eq!(array(slice.clone()), expected, "{slice}");
    }
    // With an array as the first argument, it is the expression.
    shows(doc! {"x": {"$slice": ["$a", -1]}}, doc! {"_id": 1, "a": [1, 2]}, doc! {"_id": 1, "x": [2]});
    shows(doc! {"x": {"$slice": ["$a", 1, 1]}}, doc! {"_id": 1, "a": [1, 2]}, doc! {"_id": 1, "x": [2]});
    let document = doc! {"_id": 1, "a": {"b": [1, 2], "c": 3}, "d": [{"e": [4, 5], "f": 6}, 7], "g": 8};
    shows(doc! {"a.b": {"$slice": 1}, "g": 1}, document.clone(), doc! {"_id": 1, "a": {"b": [1]}, "g": 8});
    shows(doc! {"a.b": {"$slice": 1}, "_id": 1}, document.clone(), doc! {"_id": 1, "a": {"b": [1]}});
    shows(
        doc! {"d.e": {"$slice": -1}, "a": 0, "g": {"$slice": 1}},
        document,
        doc! {"_id": 1, "d": [{"e": [5], "f": 6}, 7], "g": 8},
    );
}

#[test]
fn matched_elements() {
    let document = doc! {"_id": 1, "z": 0, "a": [{"x": 1, "y": 1}, {"x": 2, "y": 2}, {"x": 2, "y": 3}], "n": [3, 5, 7], "b": {"n": [1, 2]}};
    for (projection, expected) in [
        (doc! {"a": {"$elemMatch": {"x": 2}}}, doc! {"_id": 1, "a": [{"x": 2, "y": 2}]}),
        // After the included fields.
        (
            doc! {"a": {"$elemMatch": {"x": 2}}, "n": 1, "_id": 0},
            doc! {"n": [3, 5, 7], "a": [{"x": 2, "y": 2}]},
        ),
        (doc! {"n": {"$elemMatch": {"$gt": 3}}}, doc! {"_id": 1, "n": [5]}),
        (doc! {"n": {"$elemMatch": {"$gt": 9}}, "z": 1}, doc! {"_id": 1, "z": 0}),
        (doc! {"z": {"$elemMatch": {"$gte": 0}}}, doc! {"_id": 1}),
        // In an exclusion it keeps its position; $slice alone is an exclusion.
        (
            doc! {"a": {"$elemMatch": {"x": 2}}, "n": {"$slice": 1}, "_id": 0},
            doc! {"z": 0, "a": [{"x": 2, "y": 2}], "n": [3], "b": {"n": [1, 2]}},
        ),
        (
            doc! {"a": {"$elemMatch": {"x": 2}}, "n": 0, "b": 0},
            doc! {"_id": 1, "z": 0, "a": [{"x": 2, "y": 2}]},
        ),
    ] {
        shows(projection, document.clone(), expected);
    }
    for (projection, filter, expected) in [
        (doc! {"n.$": 1}, doc! {"n": {"$gte": 5}}, Ok(doc! {"_id": 1, "n": [5]})),
        (doc! {"a.$": 1, "z": 1}, doc! {"a.x": 2}, Ok(doc! {"_id": 1, "z": 0, "a": [{"x": 2, "y": 2}]})),
        (doc! {"a.y.$": 1}, doc! {"a.x": 2}, Ok(doc! {"_id": 1, "a": [{"y": 2}]})),
        (doc! {"b.n.$": 1}, doc! {"b.n": 2}, Ok(doc! {"_id": 1, "b": {"n": [2]}})),
        (doc! {"z.$": 1}, doc! {"n": 5}, Ok(doc! {"_id": 1, "z": 0})),
        // Without an array, no element is needed.
        (doc! {"z.$": 1}, doc! {"z": 0}, Ok(doc! {"_id": 1, "z": 0})),
        (doc! {"none.$": 1}, doc! {"z": 0}, Ok(doc! {"_id": 1})),
        (doc! {"n.x.$": 1}, doc! {"n": 5}, Err(51247)),
        (doc! {"b.n.$": 1}, doc! {"n": 7}, Err(51247)),
        (doc! {"n.$": 1}, doc! {"z": 0}, Err(51246)),
        (
            doc! {"n.$": 1},
            doc! {"$and": [{"n": {"$gt": 3}}, {"n": {"$lt": 9}}]},
            Ok(doc! {"_id": 1, "n": [5]}),
        ),
        (doc! {"n.$": 1}, doc! {"$or": [{"n": 7}, {"n": 5}]}, Ok(doc! {"_id": 1, "n": [5]})),
        (doc! {"n.$": 1}, doc! {"$or": [{"n": 7}, {"z": 0}]}, Err(51246)),
        (doc! {"z": 1}, doc! {}, Ok(doc! {"_id": 1, "z": 0})),
    ] {
        let shown = Projection::parse(&projection)
            .unwrap()
            .apply_matched(&document, &Filter::parse(&filter).unwrap())
            .map_err(|error| error.code);
        assert_eq!(shown, expected, "{projection} of what {filter} finds");
    }
    let unmatched = Projection::parse(&doc! {"n.$": 1}).unwrap().apply(&document);
    assert_eq!(unmatched.map_err(|error| error.code), Err(51246));
}

/// The updated version of the matched element, also if another one or none matches now.
#[test]
fn the_matched_element_after_an_update() {
    let filter = doc! {"a": 5};
    let found = doc! {"a": [1, 5, 5]};
    let updated = doc! {"a": [1, 0, 5]};
    for (rules, expected) in [(Rules::Feature5, 0), (Rules::Feature4, 5)] {
        let variables = Arc::new(Variables::default().with_rules(rules));
        let projection = Projection::parse_with(&doc! {"a.$": 1}, &variables).unwrap();
        let filter = Filter::parse_with(&filter, variables).unwrap();
        let shown = projection.apply_updated(&updated, &found, &filter, None).unwrap();
        assert_eq!(shown, doc! {"a": [expected]}, "{rules:?}");
    }
}

#[test]
fn fields_that_an_index_can_answer() {
    for (projection, expected) in [
        (doc! {"a": 1}, Some(vec!["_id", "a"])),
        (doc! {"a.b": 1, "c": 1, "_id": 0}, Some(vec!["a.b", "c"])),
        (doc! {"_id": 1}, Some(vec!["_id"])),
        (doc! {}, None),
        (doc! {"a": 0}, None),
        (doc! {"_id": 0}, None),
        (doc! {"a": 1, "b": {"$slice": 1}}, None),
        (doc! {"a": 1, "b": "$c"}, None),
        (doc! {"a.$": 1}, None),
    ] {
        let fields = Projection::parse(&projection).unwrap().fields();
        assert_eq!(
            fields,
            expected.map(|paths| paths.into_iter().map(str::to_owned).collect()),
            "{projection}"
        );
    }
}

#[test]
fn computed_bytes_are_bounded() {
    let document = doc! {"_id": 1, "text": "x".repeat(1 << 20), "a": vec![0; 100]};
    let error = Projection::parse(&doc! {"a.b": "$text"}).unwrap().apply(&document).unwrap_err();
    assert_eq!(error.code, ErrorCode::BSONObjectTooLarge);
}

/// Without a limit it would take minutes.
#[test]
fn large_projections_of_large_arrays_take_no_square_of_time() {
    let mut fields: Document = (0..100_000).map(|n| (format!("f{n}"), Bson::Int32(1))).collect();
    fields.insert("x", "$_id");
    let document = doc! {"_id": 1, "a": vec![doc! {"f7": 7, "g": 8}; 100_000]};
    let shown = Projection::parse(&doc! {"a": fields}).unwrap().apply(&document).unwrap();
    assert_eq!(shown.get_array("a").unwrap().last(), Some(&doc! {"f7": 7, "x": 1}.into()));
}

#[test]
fn what_cannot_be_parsed() {
    for (projection, expected) in [
        (doc! {"a": 1, "b": 0}, ErrorCode::ExclusionInInclusion.number()),
        (doc! {"_id": 1, "a": 1, "b": 0}, ErrorCode::ExclusionInInclusion.number()),
        (doc! {"a": "$b", "b": 0}, ErrorCode::ExclusionInInclusion.number()),
        (doc! {"a": 0, "b": 1}, ErrorCode::InclusionInExclusion.number()),
        (doc! {"_id": 0, "a": 0, "b": {"c": 1}}, ErrorCode::InclusionInExclusion.number()),
        (doc! {"a": 0, "b.$": 1}, ErrorCode::InclusionInExclusion.number()),
        (doc! {"a": 0, "b": "$c"}, 31310),
        (doc! {"a": {"$fake": 1}}, 31325),
        (doc! {"a": {"$eq": [1, {"$fake": 1}]}}, ErrorCode::InvalidPipelineOperator.number()),
        (doc! {"a": 0, "b": {"$literal": 1}}, 31252),
        (doc! {"a": 1, "a.b": 1}, ErrorCode::ProjectionCollisionWithin.number()),
        (doc! {"a": {"$slice": 1}, "a.b": 1}, ErrorCode::ProjectionCollisionWithin.number()),
        (doc! {"_id": 1, "_id.a": 1}, ErrorCode::ProjectionCollisionWithin.number()),
        (doc! {"a.b": 1, "a": 1}, ErrorCode::ProjectionCollision.number()),
        (doc! {"a.b": 1, "a": {"b": 1}}, ErrorCode::ProjectionCollision.number()),
        (doc! {"": 1}, 40352),
        (doc! {"a.": 1}, 40353),
        (doc! {"a..$": 1}, 40353),
        (doc! {"a..b": 0}, ErrorCode::PathEmptyComponent.number()),
        (doc! {"a": {"": 1}}, 40353),
        (doc! {"$a": 1}, ErrorCode::PathDollarComponent.number()),
        (doc! {"$": 1}, ErrorCode::PathDollarComponent.number()),
        (doc! {"a": {"b": 1, "$c": 1}}, ErrorCode::PathDollarComponent.number()),
        // An operator and something else.
        (doc! {"a": {"$slice": 1, "b": 1}}, ErrorCode::PathDollarComponent.number()),
        (doc! {"a": {"$elemMatch": {"c": 1}, "$slice": 1}}, ErrorCode::PathDollarComponent.number()),
        (doc! {"a": {"$literal": 1, "b": 1}}, ErrorCode::PathDollarComponent.number()),
        (doc! {"a": {}}, ErrorCode::ProjectionEmpty.number()),
        (doc! {"a": {"$slice": "x"}}, 28667),
        (doc! {"a": {"$slice": [1]}}, 28667),
        (doc! {"a": {"$slice": [1, 0]}}, 28724),
        (doc! {"a": {"$slice": [1, "x"]}}, 28724),
        (doc! {"a": {"$elemMatch": 1}}, 31274),
        (doc! {"a.b": {"$elemMatch": {"c": 1}}}, 31275),
        (doc! {"a": {"$elemMatch": {"c": 1}}, "b.$": 1}, 31256),
        (doc! {"b.$": 1, "a": {"$elemMatch": {"c": 1}}}, 31255),
        (doc! {"a.$": 1, "b.$": 1}, 31276),
        (doc! {"a.$": {"b": 1}}, 31271),
        (doc! {"a.$": "x"}, 31308),
        (doc! {"a.$.b": 1}, 31394),
        (doc! {"a.$.b.$": 1}, 31394),
        (doc! {"a.$": 0}, 31395),
        (doc! {"a": {"$meta": "other"}}, 17308),
        (doc! {"a": "$$none"}, 17276),
        (doc! {"a.".repeat(MAX_NESTING) + "a": 1}, ErrorCode::Overflow.number()),
        (doc! {"a".repeat(MAX_PATH_BYTES): {"b": 1}}, ErrorCode::Overflow.number()),
    ] {
        let error = Projection::parse(&projection).map(|_| ()).unwrap_err();
        assert_eq!(error.code, expected, "{projection}: {error}");
    }
}
