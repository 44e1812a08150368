use bson::{Bson, Document, bson, doc};
use coffer_testkit::seeded;
use rand::{RngExt, seq::IndexedRandom};

use crate::ErrorCode;
use crate::{IndexSpec, MAX_INDEX_KEYS, Sort, encode_key, key_encoding::KeyReader, testing::random_document};

fn spec(key: Document) -> IndexSpec {
    IndexSpec::parse(&doc! {"key": key}).unwrap()
}

/// The keys of a document as values, and the multikey fields.
fn rows(spec: &IndexSpec, document: &Document) -> (Vec<Bson>, u64) {
    let entries = spec.entries(document).unwrap();
    let decode = |key: &Vec<u8>| {
        let mut reader = KeyReader::new(key);
        let row = spec.fields().iter().map(|field| reader.read(field.is_descending()).unwrap()).collect();
        assert!(reader.rest().is_empty());
        Bson::Array(row)
    };
    (entries.keys.iter().map(decode).collect(), entries.multikey)
}

#[test]
fn keys_of_documents() {
    const NESTED: u64 = 1 << 32;
    let undefined = Bson::Undefined;
    for (key, document, expected, multikey) in [
        (doc! {"a": 1}, doc! {"a": 5}, bson!([[5]]), 0),
        (doc! {"a": 1}, doc! {}, bson!([[null]]), 0),
        (doc! {"a": 1}, doc! {"a": [7, 5, 7.0]}, bson!([[5], [7]]), 1),
        (doc! {"a": -1}, doc! {"a": [7, 5]}, bson!([[7], [5]]), 1),
        (doc! {"a": 1}, doc! {"a": []}, bson!([[undefined.clone()]]), 1),
        (doc! {"a": 1}, doc! {"a": [[1, 2], []]}, bson!([[[]], [[1, 2]]]), 1),
        (doc! {"a": 1}, doc! {"a": {"b": [1]}}, bson!([[{"b": [1]}]]), 0),
        (doc! {"a.b": 1}, doc! {"a": 5}, bson!([[null]]), 0),
        (doc! {"a.b": 1}, doc! {"a": []}, bson!([[null]]), 1),
        (
            doc! {"a.b": 1},
            doc! {"a": [{"b": 1}, {"b": [2, 3]}, 4, [{"b": 9}]]},
            bson!([[null], [1], [2], [3]]),
            1 | NESTED,
        ),
        (doc! {"a.b": 1}, doc! {"a": {"b": []}}, bson!([[undefined]]), 1),
        // A name that is an index selects one element, as a whole.
        (doc! {"a.0": 1}, doc! {"a": [[1, 2], 3]}, bson!([[[1, 2]]]), 1),
        (doc! {"a.0.b": 1}, doc! {"a": [{"b": 1}, {"b": 2}]}, bson!([[1]]), 1),
        (doc! {"a.0.b": 1}, doc! {"a": [[{"b": 1}, {"b": 2}]]}, bson!([[1], [2]]), 1 | NESTED),
        (doc! {"a.5": 1}, doc! {"a": [{"5": 1}, 2]}, bson!([[null], [1]]), 1),
        (doc! {"a.0": 1}, doc! {"a": {"0": 6}}, bson!([[6]]), 0),
        // Fields of one array take their values from the same element.
        (doc! {"a": 1, "b": -1}, doc! {"a": [1, 2], "b": 3}, bson!([[1, 3], [2, 3]]), 1),
        (doc! {"a.x": 1, "a.y": 1}, doc! {"a": [{"x": 1, "y": 2}, {"x": 3}]}, bson!([[1, 2], [3, null]]), 3),
        (doc! {"a.x": 1, "b": 1, "a": 1}, doc! {"a": [{"x": 1}]}, bson!([[1, null, {"x": 1}]]), 5),
        (doc! {"a.0": 1, "a.b": 1}, doc! {"a": [7, {"b": 1}]}, bson!([[7, null], [7, 1]]), 3),
    ] {
        let Bson::Array(expected) = expected else { unreachable!() };
        let mut document = document;
        document.insert("_id", 1);
        assert_eq!(rows(&spec(key.clone()), &document), (expected, multikey), "{key} of {document}");
    }
}

#[test]
fn documents_that_are_left_out() {
    let sparse = IndexSpec::parse(&doc! {"key": {"a": 1, "b.c": 1}, "sparse": true}).unwrap();
    let partial =
        IndexSpec::parse(&doc! {"key": {"a": 1}, "partialFilterExpression": {"b": {"$gt": 5}}}).unwrap();
    for (spec, document, count) in [
        (&sparse, doc! {}, 0),
        (&sparse, doc! {"a": Bson::Null}, 1),
        (&sparse, doc! {"b": {"c": 1}}, 1),
        (&sparse, doc! {"b": [{"c": 1}, {}, 5]}, 1),
        (&partial, doc! {"a": 1}, 0),
        (&partial, doc! {"a": 1, "b": 5}, 0),
        (&partial, doc! {"b": 6}, 1),
        // Documents that aren't in the index may have unsupported values.
        (&partial, doc! {"a": "x".repeat(2_000_000)}, 0),
    ] {
        assert_eq!(
            spec.entries(&document).unwrap().keys.len(),
            count,
            "{:?}",
            document.keys().collect::<Vec<_>>()
        );
    }
}

#[test]
fn documents_that_are_refused() {
    let many = |count: usize| Bson::Array((0..count as i32).map(Bson::Int32).collect());
    let long = "x".repeat(1_000_000);
    for (key, document, expected) in [
        (doc! {"a": 1, "b": 1}, doc! {"a": [1], "b": [2]}, ErrorCode::CannotIndexParallelArrays.number()),
        (doc! {"a": 1, "b": 1}, doc! {"a": [], "b": []}, ErrorCode::CannotIndexParallelArrays.number()),
        (
            doc! {"a.b": 1, "a.c": 1},
            doc! {"a": [{"b": [1], "c": [1]}]},
            ErrorCode::CannotIndexParallelArrays.number(),
        ),
        (doc! {"a": "hashed"}, doc! {"a": [1]}, 16766),
        (doc! {"a.b": "hashed"}, doc! {"a": []}, 16766),
        (doc! {"a.0": 1}, doc! {"a": [{"0": 1}]}, 16746),
        (doc! {"a": 1}, doc! {"a": "x".repeat(2_000_000)}, ErrorCode::KeyTooLong.number()),
        (doc! {"a": 1, "b": 1}, doc! {"a": long.clone(), "b": long.clone()}, ErrorCode::KeyTooLong.number()),
        (doc! {"a": 1}, doc! {"a": many(MAX_INDEX_KEYS + 1)}, ErrorCode::CannotBuildIndexKeys.number()),
        (
            doc! {"a": 1, "b": 1},
            doc! {"a": many(100), "b": long.clone()},
            ErrorCode::CannotBuildIndexKeys.number(),
        ),
        (doc! {"a": 1}, doc! {"a": many(100), "_id": long}, ErrorCode::CannotBuildIndexKeys.number()),
    ] {
        let error = spec(key.clone()).entries(&document).unwrap_err();
        assert_eq!(error.code, expected, "{key}: {error}");
    }
    assert_eq!(
        spec(doc! {"a": 1}).entries(&doc! {"a": many(MAX_INDEX_KEYS)}).unwrap().keys.len(),
        MAX_INDEX_KEYS
    );
}

#[test]
fn hashes() {
    let spec = spec(doc! {"a": "hashed", "b": 1});
    let key = |value: Bson| spec.entries(&doc! {"_id": 1, "a": value}).unwrap().keys.remove(0);
    assert_eq!(key(1.into()), key(1.0.into()));
    assert_ne!(key(1.into()), key(1.5.into()));
    assert_eq!(key(Bson::Null), spec.entries(&doc! {"_id": 1}).unwrap().keys[0]);
    // Existing indexes contain these bytes: the hash, and null for `b`.
    let hex: String = key(1.into()).iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, "905a718dfc70ded1c918");
}

#[test]
fn a_value_stands_beside_the_key_where_that_says_too_little() {
    let spec = spec(doc! {"a": 1, "b.c": -1});
    for (document, is_needed) in [
        (doc! {"_id": 1, "a": 5, "b": {"c": "x"}, "d": 1}, false),
        (doc! {"_id": 1, "b": {"c": 1.5}, "a": {"x": [1]}}, false),
        (doc! {"_id": 1}, false),
        (doc! {"_id": 1, "b": 5}, false),
        (doc! {"_id": 1, "a": [1, 2i64]}, false),
        (doc! {"_id": 1, "b": {}}, true),
        (doc! {"_id": 1, "a": Bson::Null}, true),
        (doc! {"_id": 1, "a": 5i64}, true),
        (doc! {"_id": 1, "a": 5.0}, true),
        (doc! {"_id": 1, "a": {"x": -0.0}}, true),
        (doc! {"_id": 1i64}, true),
    ] {
        let entries = spec.entries(&document).unwrap();
        assert_eq!(!entries.value.is_empty(), is_needed, "{document}");
        let key = [entries.keys[0].clone(), encode_key(document.get("_id").unwrap()).unwrap()].concat();
        let shown = spec.shown(&key, &entries.value, entries.multikey).unwrap();
        assert_eq!(shown.get("_id"), document.get("_id"), "{document}");
        if entries.multikey == 0 {
            assert_eq!(shown.get("a"), document.get("a"), "{document}");
        }
    }
}

#[test]
fn first_keys_have_the_order_of_a_sort() {
    let mut random = seeded();
    for _ in 0..300 {
        let key: Document = (0..random.random_range(1..4))
            .map(|_| {
                (
                    ["a", "b", "c", "a.b", "a.c", "b.a"].choose(&mut random).unwrap().to_string(),
                    random.random(),
                )
            })
            .map(|(path, ascending): (String, bool)| (path, Bson::Int32(if ascending { 1 } else { -1 })))
            .collect();
        let spec = spec(key.clone());
        let sort = Sort::parse(&key).unwrap();
        let documents: Vec<(Vec<Vec<u8>>, Document)> = (0..40)
            .map(|_| random_document(&mut random, 3))
            .filter_map(|document| Some((spec.entries(&document).ok()?.keys, document)))
            .collect();
        for (a_keys, a) in &documents {
            for (b_keys, b) in &documents {
                assert_eq!(a_keys[0].cmp(&b_keys[0]), sort.compare(a, b), "{key}: {a} and {b}");
            }
        }
    }
}

/// Fields that select elements of nested arrays by index are combined with all elements of each.
#[test]
fn combinations_of_arrays_in_each_other_are_bounded() {
    let zeros = || vec![Bson::Int32(0); 3_000];
    let array = |first: Document| [vec![first.into()], zeros()].concat();
    let inner = doc! {"c": zeros()};
    let document = doc! {"_id": 1, "a": array(doc! {"b": array(inner)})};
    let keys = doc! {"a.0.b.0.c.x": 1, "a.0.b.y": 1, "a.z": 1};
    let spec = IndexSpec::parse(&doc! {"key": keys, "name": "deep", "sparse": true}).unwrap();
    assert_eq!(spec.entries(&document).unwrap_err().code, 201);
}
