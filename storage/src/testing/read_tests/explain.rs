//! What reads examine, according to `explain`.

use bson::{Bson, Document, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, command::Action};

use super::Reads;
use crate::{
    AggregateQuery, Cancel, FindQuery, Operation, Verbosity,
    testing::commands::{delete, update},
};

/// The names of a plan's stages, starting with the outermost; parallel ones follow each other.
fn stages(tree: &Document) -> Vec<String> {
    let mut names = vec![tree.get_str("stage").unwrap().to_owned()];
    names.extend(tree.get_document("inputStage").into_iter().flat_map(stages));
    let inputs = tree.get_array("inputStages").into_iter().flatten();
    names.extend(inputs.filter_map(Bson::as_document).flat_map(stages));
    names
}

fn explain(reads: &Reads, operation: &Operation) -> Document {
    reads.node.engine.queries().explain(operation, Verbosity::ExecutionStats).unwrap()
}

/// The stages, and the numbers of returned documents, examined keys and examined documents.
fn summarize(explained: &Document) -> (String, i64, i64, i64) {
    let plan = explained.get_document("queryPlanner").unwrap().get_document("winningPlan").unwrap();
    let stats = explained.get_document("executionStats").unwrap();
    assert!(stats.get_i64("executionTimeMillis").is_ok() && stats.get_document("executionStages").is_ok());
    let number = |name: &str| stats.get_i64(name).unwrap();
    (stages(plan).join(" "), number("nReturned"), number("totalKeysExamined"), number("totalDocsExamined"))
}

fn reads() -> Reads {
    let mut reads = Reads::new();
    let documents: Vec<Document> = (0..1000)
        .map(|n| doc! {"_id": n, "a": n % 100, "b": n / 100, "c": n, "tags": [n % 10, 50]})
        .collect();
    reads.insert("c", &documents);
    reads.index("c", &[doc! {"a": 1, "b": -1}, doc! {"c": 1}, doc! {"tags": 1}]);
    reads
}

#[test]
fn indexes_are_used_and_no_more_is_read_than_needed() {
    let reads = reads();
    let base = || reads.query("c");
    let find = |filter: Document, sort: Document, limit: u64| {
        Operation::Find(FindQuery { filter, sort: Some(sort), limit, ..base() })
    };
    let covered =
        FindQuery { filter: doc! {"a": 7}, projection: Some(doc! {"_id": 0, "a": 1, "b": 1}), ..base() };
    let cases = [
        (find(doc! {}, doc! {}, 0), "COLLSCAN", 1000, 0, 1000),
        (find(doc! {}, doc! {}, 5), "LIMIT COLLSCAN", 5, 0, 5),
        (find(doc! {"_id": 7}, doc! {}, 0), "IDHACK", 1, 0, 1),
        (find(doc! {"a": 7}, doc! {}, 0), "FETCH IXSCAN", 10, 10, 10),
        (find(doc! {"c": {"$gte": 10, "$lt": 30}}, doc! {}, 0), "FETCH IXSCAN", 20, 20, 20),
        (find(doc! {"a": {"$in": [7, 8]}}, doc! {"b": -1}, 4), "LIMIT FETCH SORT_MERGE", 4, 5, 4),
        (find(doc! {"a": 7}, doc! {"b": 1}, 3), "LIMIT FETCH IXSCAN", 3, 3, 3),
        (find(doc! {}, doc! {"a": -1, "b": 1}, 10), "LIMIT FETCH IXSCAN", 10, 10, 10),
        (find(doc! {}, doc! {"b": 1, "a": 1}, 10), "SORT COLLSCAN", 10, 0, 1000),
        (find(doc! {"$or": [{"c": 1}, {"a": 1, "b": 1}]}, doc! {}, 0), "FETCH OR IXSCAN IXSCAN", 2, 2, 2),
        (Operation::Find(covered), "PROJECTION_COVERED IXSCAN", 10, 10, 0),
        (Operation::Count(base()), "RECORD_STORE_FAST_COUNT", 0, 0, 0),
        (Operation::Count(FindQuery { filter: doc! {"a": 7}, ..base() }), "COUNT COUNT_SCAN", 0, 10, 0),
        (Operation::Count(FindQuery { filter: doc! {"x": 7}, ..base() }), "COUNT COLLSCAN", 0, 0, 1000),
        (Operation::Distinct(base(), "a".to_owned()), "DISTINCT_SCAN", 100, 100, 0),
        (Operation::Distinct(base(), "none".to_owned()), "COLLSCAN", 0, 0, 1000),
    ];
    for (number, (operation, plan, returned, keys, documents)) in cases.iter().enumerate() {
        let explained = explain(&reads, operation);
        let (stages, found, examined, read) = summarize(&explained);
        let matches =
            stages.starts_with(plan) && (found, read) == (*returned, *documents) && examined <= *keys;
        assert!(matches, "case {number}: {plan}, {returned}, {keys}, {documents}: {explained}");
    }
}

#[test]
fn a_find_among_growing_collections_reads_as_much() {
    let mut reads = Reads::new();
    reads.index("c", &[doc! {"a": 1}, doc! {"b": 1, "c": 1}]);
    let mut seen = Vec::new();
    for round in 0..4 {
        let documents: Vec<Document> =
            (round * 1000..(round + 1) * 1000).map(|n| doc! {"_id": n, "a": n, "b": n % 2, "c": n}).collect();
        reads.insert("c", &documents);
        let numbers = [doc! {"a": 500}, doc! {"a": {"$gte": 10, "$lt": 20}}, doc! {"b": 1, "c": {"$lt": 40}}]
            .map(|filter| {
                let (_, found, keys, documents) =
                    summarize(&explain(&reads, &Operation::Find(FindQuery { filter, ..reads.query("c") })));
                (found, keys, documents)
            });
        seen.push(numbers);
    }
    assert_eq!(seen[0], [(1, 1, 1), (10, 10, 10), (20, 20, 20)]);
    assert!(seen.iter().all(|numbers| *numbers == seen[0]), "{seen:?}");
}

#[test]
fn pipelines_show_what_is_left_to_them() {
    let reads = reads();
    let explain = |pipeline: Vec<Document>| {
        explain(&reads, &Operation::Aggregate(AggregateQuery::new(DatabaseId(reads.db), "c", pipeline)))
    };
    let whole = explain(vec![doc! {"$match": {"a": 7}}, doc! {"$sort": {"b": 1}}]);
    assert_eq!(summarize(&whole), ("FETCH IXSCAN".to_owned(), 10, 10, 10));
    let grouped = explain(vec![doc! {"$match": {"a": 7}}, doc! {"$group": {"_id": "$b", "n": {"$sum": 1}}}]);
    let stages = grouped.get_array("stages").unwrap();
    let cursor = stages[0].as_document().unwrap().get_document("$cursor").unwrap();
    assert_eq!(summarize(cursor), ("IXSCAN".to_owned(), 10, 10, 0), "the index has all that is needed");
    let group = stages[1].as_document().unwrap();
    assert!(group.contains_key("$group") && group.get_i64("nReturned").unwrap() == 10, "{grouped}");
}

#[test]
fn writes_are_explained_and_write_nothing() {
    let reads = reads();
    let explain = |action| {
        let command = Command { action: Some(action), ..Command::default() };
        explain(&reads, &Operation::Write(Box::new(command), Cancel::default()))
    };
    let mut many = update(reads.db, "c", doc! {"a": 7}, doc! {"$max": {"b": 5}});
    many.multi = true;
    let updated = explain(Action::Update(many));
    let plan = updated.get_document("queryPlanner").unwrap().get_document("winningPlan").unwrap();
    assert_eq!(
        (plan.get_i64("nMatched").unwrap(), plan.get_i64("nWouldModify").unwrap()),
        (10, 5),
        "{updated}"
    );
    let deleted = explain(Action::Delete(delete(reads.db, "c", doc! {"c": 7})));
    assert_eq!(summarize(&deleted), ("DELETE FETCH IXSCAN".to_owned(), 0, 1, 1));
    assert_eq!(reads.node.engine.queries().count(reads.query("c")).unwrap().0, 1000);
    assert_eq!(
        reads.node.engine.queries().count(FindQuery { filter: doc! {"b": 9}, ..reads.query("c") }).unwrap().0,
        100
    );
}
