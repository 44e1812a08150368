//! Equal documents in a collection with indexes and in one without: every read returns the same.

use bson::{Bson, Document, doc};
use coffer_document::Sort;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_testkit::seeded;
use rand::{RngExt, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;

use super::Reads;
use crate::Feature;
use crate::{
    FindQuery,
    testing::{
        TestNode,
        commands::{build_all, create_indexes, delete, insert, update},
        copies::send_copy,
    },
};

const CASES: usize = 1500;
const FIELDS: [&str; 6] = ["a", "b", "u", "b.c", "d.e", "_id"];

fn scalar(rng: &mut ChaCha8Rng) -> Bson {
    match rng.random_range(0..12) {
        0..6 => Bson::Int32(rng.random_range(0..8)),
        6 => Bson::Double(f64::from(rng.random_range(0..16)) / 2.0),
        7 => Bson::Int64(rng.random_range(0..8)),
        8 => Bson::Null,
        9 => Bson::Boolean(rng.random_bool(0.5)),
        _ => Bson::String(["", "x", "xy", "z"].choose(rng).unwrap().to_string()),
    }
}

fn value(rng: &mut ChaCha8Rng) -> Bson {
    match rng.random_range(0..10) {
        0 => Bson::Array((0..rng.random_range(0..4)).map(|_| scalar(rng)).collect()),
        1 => doc! {"c": scalar(rng)}.into(),
        2 => Bson::Array((0..rng.random_range(0..3)).map(|_| doc! {"c": scalar(rng)}.into()).collect()),
        _ => scalar(rng),
    }
}

fn document(rng: &mut ChaCha8Rng, id: i32) -> Document {
    let mut document = doc! {"_id": id};
    for field in ["a", "b", "u"] {
        if rng.random_bool(0.8) {
            document.insert(field, value(rng));
        }
    }
    if rng.random_bool(0.7) {
        document.insert("d", doc! {"e": scalar(rng), "f": rng.random_range(0..3)});
    }
    document
}

fn condition(rng: &mut ChaCha8Rng) -> Bson {
    match rng.random_range(0..16) {
        0..5 => scalar(rng),
        5 => doc! {"$gte": scalar(rng)}.into(),
        6 => doc! {"$gt": scalar(rng), "$lt": scalar(rng)}.into(),
        7 => doc! {"$lte": rng.random_range(0..8)}.into(),
        8..10 => doc! {"$in": (0..rng.random_range(0..4)).map(|_| scalar(rng)).collect::<Vec<_>>()}.into(),
        10 => doc! {"$ne": scalar(rng)}.into(),
        11 => doc! {"$exists": rng.random_bool(0.5)}.into(),
        12 => doc! {"$elemMatch": {"$gt": rng.random_range(0..5)}}.into(),
        13 => doc! {"$elemMatch": {"c": scalar(rng)}}.into(),
        14 => doc! {"$type": "number", "$gte": 2}.into(),
        _ => value(rng),
    }
}

fn filter(rng: &mut ChaCha8Rng, depth: usize) -> Document {
    let mut filter = Document::new();
    for _ in 0..rng.random_range(0..3) {
        filter.insert(*FIELDS.choose(rng).unwrap(), condition(rng));
    }
    if depth > 0 && rng.random_bool(0.25) {
        let operator = *["$or", "$and", "$nor"].choose(rng).unwrap();
        let parts: Vec<Document> =
            (0..rng.random_range(1..4)).map(|_| self::filter(rng, depth - 1)).collect();
        filter.insert(operator, parts);
    }
    filter
}

/// Ends with `_id`: otherwise equal documents can come in any order.
fn sort(rng: &mut ChaCha8Rng) -> Document {
    let mut sort = Document::new();
    for _ in 0..rng.random_range(0..3) {
        sort.insert(*FIELDS.choose(rng).unwrap(), if rng.random_bool(0.5) { 1 } else { -1 });
    }
    if !sort.contains_key("_id") {
        sort.insert("_id", if rng.random_bool(0.5) { 1 } else { -1 });
    }
    sort
}

fn projection(rng: &mut ChaCha8Rng) -> Document {
    match rng.random_range(0..6) {
        0 => doc! {"a": 1},
        1 => doc! {"_id": 0, "a": 1, "u": 1},
        2 => doc! {"d.e": 1},
        3 => doc! {"b": 0},
        4 => doc! {"a": {"$slice": 1}, "x": {"$ifNull": ["$u", "none"]}},
        _ => doc! {"_id": 1},
    }
}

/// A covered index returns fields in its own order, so field order is ignored here.
fn ordered(value: &Bson) -> Bson {
    match value {
        Bson::Document(fields) => {
            let mut fields: Vec<_> =
                fields.iter().map(|(name, value)| (name.clone(), ordered(value))).collect();
            fields.sort_by(|(a, _), (b, _)| a.cmp(b));
            Bson::Document(fields.into_iter().collect())
        }
        Bson::Array(elements) => Bson::Array(elements.iter().map(ordered).collect()),
        other => other.clone(),
    }
}

fn all(found: Result<Vec<Document>, i32>) -> Result<Vec<Bson>, i32> {
    found.map(|documents| documents.into_iter().map(|document| ordered(&Bson::Document(document))).collect())
}

/// The first difference between two results.
fn difference(found: &Result<Vec<Bson>, i32>, expected: &Result<Vec<Bson>, i32>) -> String {
    let (Ok(found), Ok(expected)) = (found, expected) else {
        let short = |answer: &Result<Vec<Bson>, i32>| answer.as_ref().map(Vec::len).map_err(|code| *code);
        return format!("found {:?}, expected {:?}", short(found), short(expected));
    };
    let place = found.iter().zip(expected).take_while(|(a, b)| a == b).count();
    let one = found.get(place);
    let other = expected.get(place);
    format!("{} and {} documents, at {place} {one:?} in place of {other:?}", found.len(), expected.len())
}

/// One query over both collections.
fn compare(reads: &Reads, rng: &mut ChaCha8Rng) {
    let sorts = rng.random_bool(0.6);
    let filter = filter(rng, 2);
    let mut query = FindQuery { filter: filter.clone(), ..reads.query("plain") };
    query.projection = rng.random_bool(0.4).then(|| projection(rng));
    if sorts {
        query.sort = Some(sort(rng));
        query.skip = if rng.random_bool(0.3) { rng.random_range(0..20) } else { 0 };
        query.limit = if rng.random_bool(0.5) { rng.random_range(0..20) } else { 0 };
    }
    let said = format!(
        "{filter}, sort {:?}, projection {:?}, skip {}, limit {}",
        query.sort, query.projection, query.skip, query.limit
    );
    let indexed = FindQuery { collection: "indexed".to_owned(), ..query.clone() };
    let batch = rng.random_range(1..40);
    let mut expected = all(reads.find(query.clone(), 1000));
    let mut found = all(reads.find(indexed.clone(), batch));
    if !sorts {
        let by_value = |found: &mut Vec<Bson>| found.sort_by_cached_key(|found| format!("{found:?}"));
        let _ = (expected.as_mut().map(by_value), found.as_mut().map(by_value));
    }
    assert!(found == expected, "{said}: {}", difference(&found, &expected));
    let engine = &reads.node.engine;
    let count = |query: &FindQuery| engine.queries().count(query.clone()).unwrap().0;
    assert_eq!(count(&indexed), count(&query), "count of {said}");
    if let (Ok(expected), None) = (&expected, &query.projection) {
        assert_eq!(count(&indexed), expected.len() as u64, "count of {said}");
    }
    let key = *FIELDS.choose(rng).unwrap();
    let distinct = |query: &FindQuery| {
        let mut values = engine.queries().distinct(query.clone(), key).unwrap().0;
        values.sort_by(coffer_document::compare);
        values
    };
    let found = distinct(&indexed);
    let expected = distinct(&query);
    let same = found.len() == expected.len()
        && found.iter().zip(&expected).all(|(a, b)| coffer_document::compare(a, b).is_eq());
    assert!(same, "distinct {key} of {filter}: {found:?}, expected {expected:?}");
}

/// Pipelines whose first stages can use an index, and joins on fields with and without one.
fn compare_pipelines(reads: &Reads, rng: &mut ChaCha8Rng) {
    let filter = filter(rng, 1);
    let field = *["a", "u", "d.e"].choose(rng).unwrap();
    let join = |from: &str| {
        doc! {"$lookup": {"from": from, "localField": field, "foreignField": "a", "as": "found", "pipeline": [{"$sort": {"_id": 1}}]}}
    };
    let tails: [fn(&str) -> Vec<Document>; 4] = [
        |field| vec![doc! {"$group": {"_id": format!("${field}"), "n": {"$sum": 1}}}],
        |_| vec![doc! {"$count": "n"}],
        |field| vec![doc! {"$sort": {field: 1, "_id": 1}}, doc! {"$limit": 5}, doc! {"$project": {field: 1}}],
        |field| vec![doc! {"$sort": {"_id": -1}}, doc! {"$unwind": format!("${field}")}, doc! {"$skip": 3}],
    ];
    let tail = tails.choose(rng).unwrap()(field);
    let joins = rng.random_bool(0.2);
    let pipeline = |own: &str| {
        let mut pipeline = vec![doc! {"$match": filter.clone()}];
        if joins {
            pipeline.extend([doc! {"$sort": {"_id": 1}}, doc! {"$limit": 10}, join(own)]);
        } else {
            pipeline.extend(tail.clone());
        }
        pipeline
    };
    let expected = all(reads.aggregate("plain", &pipeline("plain")));
    let found = all(reads.aggregate("indexed", &pipeline("indexed")));
    let same = match (&found, &expected) {
        // A group is named after the first of equal values.
        (Ok(found), Ok(expected)) => {
            found.len() == expected.len()
                && found.iter().zip(expected).all(|(a, b)| coffer_document::compare(a, b).is_eq())
        }
        (found, expected) => found == expected,
    };
    assert!(same, "{:?}\nfound {found:?}\nexpected {expected:?}", pipeline("indexed"));
}

#[test]
fn reads_answer_the_same_with_and_without_indexes() {
    agree(Feature::InsertionOrder.since());
}

#[test]
fn so_do_reads_of_collections_in_the_order_of_their_ids() {
    agree(Feature::InsertionOrder.since() - 1);
}

fn agree(feature: u32) {
    let rng = &mut seeded();
    let mut reads = Reads::new();
    reads.node.feature = feature;
    let indexes = [
        doc! {"a": 1},
        doc! {"a": -1, "u": 1},
        doc! {"b.c": 1, "a": 1},
        doc! {"key": {"u": 1}, "sparse": true},
        doc! {"d.e": 1, "d.f": -1},
        doc! {"key": {"d.e": 1}, "partialFilterExpression": {"a": {"$gt": 3}}},
        doc! {"d.f": "hashed"},
        doc! {"b": 1, "_id": -1},
    ];
    // Half of the indexes are built, and half are maintained by the writes.
    reads.index("indexed", &indexes[..4]);
    for id in 0..200 {
        // Runs of ascending and descending `_id`s, in no order.
        let document =
            [document(rng, id / 10 * 7 % 20 * 10 + if id % 20 < 10 { id % 10 } else { 9 - id % 10 })];
        // An index rejects arrays in two of its fields.
        if reads.node.run(insert(reads.db, "indexed", &document)).failures.is_empty() {
            reads.insert("plain", &document);
        }
    }
    let rest: Vec<Document> = indexes[4..]
        .iter()
        .enumerate()
        .map(|(number, keys)| {
            let mut specification = if keys.contains_key("key") {
                keys.clone()
            } else {
                doc! {"key": keys.clone()}
            };
            specification.insert("name", format!("later{number}"));
            specification
        })
        .collect();
    reads.run(create_indexes(reads.db, "indexed", &rest));
    assert!(build_all(&mut reads.node, 30).error.is_none());
    for _ in 0..60 {
        let filter = doc! {"_id": rng.random_range(0..200)};
        let field = *["a", "u", "d.e"].choose(rng).unwrap();
        let value = scalar(rng);
        for collection in ["indexed", "plain"] {
            let change = doc! {"$set": {field: value.clone()}};
            let action = match value {
                Bson::Null => Action::Delete(delete(reads.db, collection, filter.clone())),
                _ => Action::Update(update(reads.db, collection, filter.clone(), change)),
            };
            if reads.node.run(action).error.is_some() {
                break;
            }
        }
    }
    let check = |reads: &Reads, rng: &mut ChaCha8Rng, cases: usize| {
        (0..cases).for_each(|_| compare(reads, rng));
        (0..cases / 10).for_each(|_| compare_pipelines(reads, rng));
    };
    check(&reads, rng, CASES);

    // From files and the log, after a stop without a flush.
    reads.node.engine.databases().checkpoint().unwrap();
    reads.node.commit();
    reads.node.crash();
    reads.node = TestNode::open(reads.dir.path(), 1);
    check(&reads, rng, CASES / 10);

    let received = TestNode::open(reads.dir.path(), 2);
    send_copy(&reads.node, &received);
    reads.node = received;
    check(&reads, rng, CASES / 10);
}

#[test]
fn a_find_is_of_one_state_whatever_is_written_meanwhile() {
    let mut reads = Reads::new();
    let documents: Vec<Document> = (0..50).map(|n| doc! {"_id": n, "a": n % 5}).collect();
    reads.index("c", &[doc! {"a": 1}]);
    reads.insert("c", &documents);
    let sort = doc! {"a": -1, "_id": -1};
    let queries = [
        FindQuery { filter: doc! {"a": {"$gt": 1}}, ..reads.query("c") },
        FindQuery { sort: Some(sort.clone()), ..reads.query("c") },
        FindQuery {
            filter: doc! {"$or": [{"a": 1}, {"a": 3}]},
            sort: Some(sort.clone()),
            ..reads.query("c")
        },
        reads.query("c"),
    ];
    let expected: Vec<_> = queries.iter().map(|query| reads.find(query.clone(), 1000).unwrap()).collect();
    let mut cursors: Vec<_> =
        queries.iter().map(|query| reads.node.engine.queries().find(query.clone()).unwrap()).collect();
    let mut found: Vec<Vec<Document>> = vec![Vec::new(); queries.len()];
    for round in 0..60 {
        for (cursor, found) in cursors.iter_mut().zip(&mut found) {
            let batch = cursor.next_batch(1, usize::MAX).unwrap();
            found.extend(batch.iter().map(|bytes| coffer_document::decode_document(bytes).unwrap()));
        }
        reads.run(Action::Update(update(reads.db, "c", doc! {"_id": round % 50}, doc! {"$inc": {"a": 7}})));
        reads.node.run(Action::Delete(delete(reads.db, "c", doc! {"_id": (round * 7) % 50})));
    }
    assert_eq!(found, expected);
    assert!(cursors.iter().all(|cursor| cursor.is_done()));
    let is_sorted = |sort: &Sort| found[1].windows(2).all(|pair| sort.compare(&pair[0], &pair[1]).is_le());
    assert!(is_sorted(&Sort::parse(&sort).unwrap()) && found[1].len() == 50);
    assert_ne!(reads.node.engine.queries().count(FindQuery::new(DatabaseId(reads.db), "c")).unwrap().0, 50);
}
