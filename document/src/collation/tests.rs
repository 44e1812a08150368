//! The order of strings, and its use by filters, expressions, updates and pipelines.

use std::sync::Arc;

use bson::{Bson, Document, bson, doc};
use coffer_testkit::seeded;
use rand::{RngExt, seq::IndexedRandom};
use sha2::{Digest, Sha256};

use super::{Collation, locales};
use crate::{
    ExecutionOptions, Expression, Filter, IndexSpec, Pipeline, Update, Updated, Variables,
    testing::MemoryHost,
};

/// Letters with tailorings, contractions, combining marks, ignorable characters and digits.
const PIECES: &[&str] = &[
    "a", "A", "ä", "Å", "b", "c", "h", "H", "e", "é", "ô", "i", "I", "ı", "l", "ñ", "ß", "s", "z", "0", "1",
    "9", " ", "-", "_", "$", "\0", "\u{301}", "\u{323}", "\u{ad}", "я", "й", "か", "カ", "ー", "中", "文",
    "한", "เ", "ก", "😀", "\u{fffe}",
];

fn collation(options: &Document) -> Collation {
    Collation::parse(options).unwrap()
}

fn ignoring_case() -> Arc<Variables> {
    Arc::new(Variables::default().with_collation(collation(&doc! {"locale": "en", "strength": 2})))
}

#[test]
fn options_and_locales_change_the_order() {
    for (options, order) in [
        (doc! {"locale": "simple"}, "B<a<ä"),
        (doc! {"locale": "en"}, "10<2<a<A<ä=a\u{308}<b"),
        (doc! {"locale": "en", "strength": 1}, "a=A=ä<b"),
        (doc! {"locale": "en", "strength": 2}, "a=A<ä"),
        (doc! {"locale": "en", "strength": 1, "caseLevel": true}, "a=ä<A"),
        (doc! {"locale": "en", "caseFirst": "upper"}, "A<a"),
        (doc! {"locale": "en", "numericOrdering": true}, "a2=a02<a10"),
        (doc! {"locale": "en", "alternate": "shifted"}, "a b=a-b=ab"),
        (doc! {"locale": "en", "alternate": "shifted", "maxVariable": "space"}, "a-b<a b=ab"),
        (doc! {"locale": "en", "alternate": "shifted", "strength": 4}, "a b<a-b<ab=ab\u{1}"),
        (doc! {"locale": "en", "strength": 5}, "ab<ab\u{1}"),
        (doc! {"locale": "en", "normalization": true}, "a\u{301}\u{323}=a\u{323}\u{301}"),
        (doc! {"locale": "fr"}, "coté<côte"),
        (doc! {"locale": "fr", "backwards": true}, "côte<coté"),
        (doc! {"locale": "fr_CA"}, "côte<coté"),
        (doc! {"locale": "fr_CA", "backwards": false}, "coté<côte"),
        (doc! {"locale": "de@collation=phonebook", "strength": 1}, "Müller=Mueller<Muff"),
        (doc! {"locale": "es@collation=traditional"}, "cz<ch"),
        (doc! {"locale": "da"}, "A<a<z<å"),
        (doc! {"locale": "da", "caseFirst": "off"}, "a<A"),
        (doc! {"locale": "nb"}, "z<ø"),
        (doc! {"locale": "tr", "strength": 2}, "ı=I<i=İ"),
        (doc! {"locale": "en_US_POSIX"}, "B<a"),
        (doc! {"locale": "zh"}, "啊<一"),
        (doc! {"locale": "zh_Hant"}, "一<啊"),
    ] {
        let collation = collation(&options);
        let words: Vec<Bson> = order.split(['<', '=']).map(Bson::from).collect();
        for (pair, sign) in words.windows(2).zip(order.matches(['<', '='])) {
            let found = collation.compare(&pair[0], &pair[1]);
            assert!(if sign == "<" { found.is_lt() } else { found.is_eq() }, "{options}: {pair:?}");
        }
        assert_eq!(Collation::parse(&collation.to_document()), Ok(collation));
    }
}

#[test]
fn comparisons_and_keys_agree() {
    let mut random = seeded();
    let locales: Vec<_> = locales::all().map(|(name, _)| name).chain(["fr_CA"; 10]).collect();
    let rounds = std::env::var("COFFER_TEST_ROUNDS").map_or(800, |rounds| rounds.parse().unwrap());
    for _ in 0..rounds {
        let options = doc! {
            "locale": *locales.choose(&mut random).unwrap(),
            "strength": random.random_range(1..=5),
            "caseLevel": random.random::<bool>(),
            "caseFirst": *["upper", "lower", "off"].choose(&mut random).unwrap(),
            "numericOrdering": random.random::<bool>(),
            "alternate": *["shifted", "non-ignorable"].choose(&mut random).unwrap(),
        };
        let collation = collation(&options);
        let pieces: Vec<&str> = (0..5).map(|_| *PIECES.choose(&mut random).unwrap()).collect();
        let mut text = || -> String {
            (0..random.random_range(0..4)).map(|_| *pieces.choose(&mut random).unwrap()).collect()
        };
        for _ in 0..30 {
            // ICU has a shortcut for a common prefix.
            let prefix = text();
            let [a, b] = [text(), text()].map(|rest| bson!([format!("{prefix}{rest}")]));
            let by_keys = collation.key(&a).unwrap().cmp(&collation.key(&b).unwrap());
            assert_eq!(collation.compare(&a, &b), by_keys, "{options}: {a:?} and {b:?}");
        }
    }
}

/// If this fails, a dependency has changed keys that indexes store. Don't update the hash: see `docs/collation.md`.
#[test]
fn the_keys_of_version_one_never_change() {
    let key = |options: &Document, text: &str| {
        collation(options).with_version(1).unwrap().key(&text.into()).unwrap()
    };
    let characters = |last: char, step| -> String { ('\0'..=last).step_by(step).collect() };
    let pairs: String = PIECES.iter().flat_map(|a| PIECES.iter().flat_map(move |b| [*a, *b])).collect();
    let sample = [characters('\u{1fff}', 1), characters('\u{ffff}', 37), pairs.clone()].concat();
    let mut hash = Sha256::new();
    hash.update(key(&doc! {"locale": "en", "strength": 5}, &characters('\u{3ffff}', 1)));
    for (locale, _) in locales::all() {
        hash.update(key(&doc! {"locale": locale}, &sample));
    }
    for options in [
        doc! {"locale": "en", "strength": 1, "caseLevel": true, "numericOrdering": true},
        doc! {"locale": "en", "strength": 2, "alternate": "shifted", "maxVariable": "space"},
        doc! {"locale": "en", "strength": 4, "alternate": "shifted", "caseFirst": "lower"},
    ] {
        hash.update(key(&options, &pairs));
    }
    let hash: String = hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hash, "a9d6780e7a018b3701d6dbc778ba4697e4b0571fbac2330de6189bc990620086");
}

#[test]
fn filters_collate_values_but_not_names_patterns_and_schemas() {
    let document = doc! {"s": "b", "d": {"x": ["b"]}};
    for (filter, expected) in [
        (doc! {"s": "B"}, true),
        (doc! {"s": {"$lt": "C", "$in": ["a", "B", "c"]}}, true),
        (doc! {"s": {"$ne": "B"}}, false),
        (doc! {"d": {"x": ["B"]}}, true),
        (doc! {"d": {"X": ["b"]}}, false),
        (doc! {"d.x": {"$elemMatch": {"$eq": "B"}, "$all": ["B"]}}, true),
        (doc! {"$expr": {"$eq": ["$s", "B"]}}, true),
        (doc! {"s": {"$regex": "^B"}}, false),
        (doc! {"$jsonSchema": {"properties": {"s": {"enum": ["B"]}}}}, false),
    ] {
        let parsed = Filter::parse_with(&filter, ignoring_case()).unwrap();
        assert_eq!(parsed.matches(&document), Ok(expected), "{filter}");
    }
}

#[test]
fn expressions_collate() {
    let variables = ignoring_case();
    for (expression, expected) in [
        (bson!({"$cmp": ["a", "B"]}), bson!(-1)),
        (bson!({"$in": ["A", "$v"]}), bson!(true)),
        (bson!({"$indexOfArray": ["$v", "A"]}), bson!(1)),
        (bson!([{"$min": "$v"}, {"$max": "$v"}]), bson!(["a", "B"])),
        (bson!({"$minN": {"input": "$v", "n": 1}}), bson!(["a"])),
        (bson!({"$maxN": {"input": "$v", "n": 1}}), bson!(["B"])),
        (bson!({"$setUnion": ["$v", ["A"]]}), bson!(["a", "B"])),
        (bson!({"$setIntersection": ["$v", ["A"]]}), bson!(["a"])),
        (bson!({"$setDifference": ["$v", ["A"]]}), bson!(["B"])),
        (bson!({"$setEquals": ["$v", ["A", "b"]]}), bson!(true)),
        (bson!({"$setIsSubset": [["A"], "$v"]}), bson!(true)),
        (bson!({"$sortArray": {"input": "$v", "sortBy": 1}}), bson!(["a", "B"])),
        (
            bson!({"$sortArray": {"input": [{"s": "B"}, {"s": "a"}], "sortBy": {"s": 1}}}),
            bson!([{"s": "a"}, {"s": "B"}]),
        ),
    ] {
        let parsed = Expression::parse(&expression, &variables).unwrap();
        assert_eq!(parsed.evaluate(&doc! {"v": ["B", "a"]}, &variables), Ok(Some(expected)), "{expression}");
    }
}

#[test]
fn updates_collate() {
    let filter = Filter::parse_with(&doc! {"v": "A"}, ignoring_case()).unwrap();
    for (update, array_filter, expected) in [
        (doc! {"$addToSet": {"v": {"$each": ["A", "c", "C"]}}}, None, bson!(["B", "a", "c"])),
        (doc! {"$pull": {"v": "A"}}, None, bson!(["B"])),
        (doc! {"$pull": {"v": {"$lte": "A"}}}, None, bson!(["B"])),
        (doc! {"$pullAll": {"v": ["b", "c"]}}, None, bson!(["a"])),
        (doc! {"$min": {"v.0": "a"}, "$max": {"v.1": "C"}}, None, bson!(["a", "C"])),
        (doc! {"$push": {"v": {"$each": [], "$sort": 1}}}, None, bson!(["a", "B"])),
        (doc! {"$set": {"v.$": "A"}}, None, bson!(["B", "A"])),
        (doc! {"$set": {"v.$[x]": 1}}, Some(doc! {"x": "b"}), bson!([1, "a"])),
    ] {
        let parsed = Update::parse_with(&update, array_filter.as_slice(), &ignoring_case()).unwrap();
        let updated = parsed.apply(&doc! {"v": ["B", "a"]}, &filter);
        assert_eq!(updated, Ok(Updated::Changed(doc! {"v": expected})), "{update}");
    }
}

#[test]
fn pipelines_collate() {
    let rows = (1..).zip(["B", "a", "A"]).map(|(id, text)| doc! {"_id": id, "s": text});
    let host = MemoryHost::new([("c", rows.collect())]);
    let group = |accumulator: Document| doc! {"$group": {"_id": 0, "r": accumulator}};
    let window = |operator: &str| {
        let output = doc! {"r": {operator: "$s", "window": {"documents": [-1, 0]}}};
        doc! {"$setWindowFields": {"sortBy": {"_id": 1}, "output": output}}
    };
    let graph =
        doc! {"from": "c", "startWith": "$s", "connectFromField": "s", "connectToField": "s", "as": "r"};
    for (stage, shown, expected) in [
        (doc! {"$sort": {"s": 1, "_id": 1}}, "$_id", bson!([2, 3, 1])),
        (doc! {"$sortByCount": "$s"}, "$count", bson!([2, 1])),
        (doc! {"$bucket": {"groupBy": "$s", "boundaries": ["a", "B", "c"]}}, "$count", bson!([2, 1])),
        (doc! {"$bucketAuto": {"groupBy": "$s", "buckets": 3}}, "$count", bson!([2, 1])),
        (group(doc! {"$addToSet": "$s"}), "$r", bson!([["a", "B"]])),
        (group(doc! {"$max": "$s"}), "$r", bson!(["B"])),
        (group(doc! {"$maxN": {"input": "$s", "n": 1}}), "$r", bson!([["B"]])),
        (group(doc! {"$bottom": {"output": "$s", "sortBy": {"s": 1}}}), "$r", bson!(["B"])),
        (window("$max"), "$r", bson!(["B", "B", "a"])),
        (window("$addToSet"), "$r", bson!([["B"], ["a", "B"], ["a"]])),
        (
            doc! {"$setWindowFields": {"sortBy": {"s": 1}, "output": {"r": {"$rank": {}}}}},
            "$r",
            bson!([1, 1, 3]),
        ),
        (
            doc! {"$setWindowFields": {"partitionBy": "$s", "output": {"r": {"$sum": 1}}}},
            "$r",
            bson!([2, 2, 1]),
        ),
        (
            doc! {"$lookup": {"from": "c", "localField": "s", "foreignField": "s", "as": "r"}},
            "$r._id",
            bson!([[1], [2, 3], [2, 3]]),
        ),
        (doc! {"$graphLookup": graph}, "$r._id", bson!([[1], [2, 3], [2, 3]])),
    ] {
        let variables = ignoring_case();
        let pipeline =
            Pipeline::parse(&[stage.clone(), doc! {"$project": {"r": shown}}], &variables).unwrap();
        let rows = pipeline.execute(host.clone(), "c", &variables, ExecutionOptions::default()).unwrap();
        let found: Vec<Bson> = rows.map(|row| row.unwrap().remove("r").unwrap()).collect();
        assert_eq!(Bson::Array(found), expected, "{stage}");
    }
}

#[test]
fn indexes_inherit_a_collation_and_differ_by_it() {
    let default = ignoring_case().collation().clone();
    let inherited = IndexSpec::parse_in(&doc! {"key": {"s": -1}}, &default).unwrap();
    let simple = doc! {"v": 2, "key": {"s": -1}, "name": "bytes", "collation": {"locale": "simple"}};
    let other = IndexSpec::parse_in(&simple, &default).unwrap();
    assert_eq!(other.to_document(), simple, "a restore must not inherit the default");
    assert_eq!(inherited.conflicts_with(&other), Ok(false));
    let restored = IndexSpec::parse(&inherited.to_document()).unwrap();
    assert_eq!(inherited.conflicts_with(&restored.with_collation_version(0).unwrap()), Ok(true));
    let document = doc! {"_id": 1, "s": ["Ann", "ANN"]};
    let entries = inherited.entries(&document).unwrap();
    assert_eq!((entries.keys.len(), entries.value.len()), (1, 0));
    assert_eq!(inherited.values_with_key(&document, &entries.keys[0]), Some(doc! {"s": "Ann"}));
    assert_eq!(inherited.with_collation_version(2).unwrap_err().code, 161);
}

#[test]
fn long_texts_count_as_work() {
    let text = "x".repeat(4000);
    for filter in [doc! {"s": &text}, doc! {"s": {"$in": ["a", "b"]}}, doc! {"$expr": {"$eq": ["$s", "a"]}}] {
        let filter = Filter::parse_with(&filter, ignoring_case()).unwrap();
        let before = crate::steps_taken();
        filter.matches(&doc! {"s": &text}).unwrap();
        assert!(crate::steps_taken() - before >= 1000);
    }
}
