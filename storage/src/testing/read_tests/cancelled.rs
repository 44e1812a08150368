//! Reads whose caller disconnects: each ends early, however few documents match.

use bson::{Bson, Document, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, UpdateDocuments, command::Action};

use super::Reads;
use crate::{
    AggregateQuery, Cancel, FindQuery, Operation, StorageError, Verbosity,
    testing::commands::{delete, update},
};

/// Documents per collection, and values that none of them has.
const MANY: i32 = 3000;

/// Number of checks before the flag is set: far fewer than reading all documents needs, and more than planning.
const LOOKS: i64 = 500;

/// The same for reads with one check per thousand keys.
const LOOKS_AT_KEYS: i64 = 2;

fn reads() -> Reads {
    let mut reads = Reads::new();
    let documents: Vec<Document> =
        (0..MANY).map(|n| doc! {"_id": n, "a": n, "b": n, "next": n + 1, "group": n % 2}).collect();
    reads.insert("c", &documents);
    reads.insert("other", &documents);
    reads.insert("one", &[doc! {"_id": 0, "b": 0}]);
    reads.index("c", &[doc! {"a": 1}]);
    reads
}

/// Nonexistent values, each a separate range.
fn missing() -> Vec<Bson> {
    (0..MANY).map(|n| Bson::Double(f64::from(n) + 0.5)).collect()
}

fn assert_ends<T>(what: &str, result: Result<T, StorageError>) {
    match result {
        Err(StorageError::Cancelled) => {}
        Err(other) => panic!("{what}: {other}"),
        Ok(_) => panic!("{what} has gone on to its end"),
    }
}

/// Takes all documents of a find or an aggregation.
fn drain(reads: &Reads, operation: &Operation) -> Result<(), StorageError> {
    let mut cursor = match operation.clone() {
        Operation::Find(query) => reads.node.engine.queries().find(query)?,
        Operation::Aggregate(query) => reads.node.engine.queries().aggregate(query)?,
        _ => return Ok(()),
    };
    while !cursor.is_done() {
        cursor.next_batch(usize::MAX, usize::MAX)?;
    }
    Ok(())
}

#[test]
fn finds_and_counts_end_also_where_nothing_matches() {
    let reads = reads();
    for (what, filter, looks) in [
        ("all documents", doc! {"b": -1}, LOOKS),
        ("single documents", doc! {"_id": {"$in": missing()}}, LOOKS),
        ("keys of an index", doc! {"a": {"$gte": 0}, "b": -1}, LOOKS),
        ("single keys of an index", doc! {"a": {"$in": missing()}}, LOOKS),
        ("keys that are only counted", doc! {"a": {"$gte": 0}}, LOOKS_AT_KEYS),
    ] {
        let query = || FindQuery { filter: filter.clone(), cancel: Cancel::after(looks), ..reads.query("c") };
        assert_ends(what, reads.node.engine.queries().count(query()));
        if looks == LOOKS {
            assert_ends(what, drain(&reads, &Operation::Find(query())));
            assert_ends(what, reads.node.engine.queries().distinct(query(), "b"));
        }
        let explained =
            reads.node.engine.queries().explain(&Operation::Count(query()), Verbosity::ExecutionStats);
        assert_ends(what, explained);
    }
}

#[test]
fn joins_and_other_stages_end_within_one_row() {
    let reads = reads();
    let never = doc! {"$match": {"$expr": {"$lt": ["$b", 0]}}};
    for (collection, stage) in [
        ("one", doc! {"$lookup": {"from": "other", "localField": "b", "foreignField": "a", "as": "x"}}),
        ("one", doc! {"$lookup": {"from": "other", "pipeline": [never.clone()], "as": "x"}}),
        (
            "one",
            doc! {"$graphLookup": {
                "from": "c", "startWith": "$b", "connectFromField": "next", "connectToField": "a", "as": "x"
            }},
        ),
        ("one", doc! {"$unionWith": {"coll": "other", "pipeline": [never.clone()]}}),
        ("c", doc! {"$facet": {"x": [never.clone()]}}),
        ("c", doc! {"$group": {"_id": "$group", "n": {"$sum": 1}}}),
        ("c", doc! {"$sort": {"b": -1}}),
        ("c", never),
    ] {
        let pipeline = vec![stage.clone()];
        let cancel = Cancel::after(LOOKS);
        let query =
            AggregateQuery { cancel, ..AggregateQuery::new(DatabaseId(reads.db), collection, pipeline) };
        assert_ends(&stage.to_string(), drain(&reads, &Operation::Aggregate(query)));
    }
}

#[test]
fn explained_writes_end() {
    let reads = reads();
    let change = || doc! {"$set": {"x": 1}};
    for (what, action) in [
        ("an update", Action::Update(update(reads.db, "c", doc! {"b": -1}, change()))),
        (
            "an update of many",
            Action::Update(UpdateDocuments { multi: true, ..update(reads.db, "c", doc! {}, change()) }),
        ),
        ("single documents", Action::Delete(delete(reads.db, "c", doc! {"_id": {"$in": missing()}}))),
        ("a deletion", Action::Delete(delete(reads.db, "c", doc! {"a": {"$gte": 0}, "b": -1}))),
    ] {
        let command = || Box::new(Command { action: Some(action.clone()), ..Command::default() });
        let explain = |cancel, verbosity| {
            reads.node.engine.queries().explain(&Operation::Write(command(), cancel), verbosity)
        };
        assert_ends(what, explain(Cancel::after(LOOKS), Verbosity::ExecutionStats));
        assert!(explain(Cancel::after(LOOKS), Verbosity::QueryPlanner).is_ok(), "{what} is only planned");
        assert!(explain(Cancel::default(), Verbosity::ExecutionStats).is_ok(), "{what} is not given up");
    }
}

#[test]
fn measures_checks_and_hashes_end() {
    let reads = reads();
    let engine = &reads.node.engine;
    let database = DatabaseId(reads.db);
    let cancel = || Cancel::after(LOOKS);
    assert_ends("stats of a collection", engine.statistics().collection_stats(database, "c", &cancel()));
    assert_ends("stats of a database", engine.statistics().database_stats(database, &cancel()));
    assert_ends("a validation", engine.integrity().validate(database, "c", &cancel()));
    assert_ends("a hash", engine.integrity().state_hash(database, None, &cancel()));
}

#[test]
fn an_unwind_ends_among_the_elements_that_it_rejects() {
    let mut reads = Reads::new();
    reads.insert("c", &[doc! {"_id": 1, "text": "x".repeat(1000), "all": Vec::from_iter(0..10 * LOOKS)}]);
    let pipeline = vec![doc! {"$unwind": "$all"}, doc! {"$match": {"all": 0}}];
    let query = AggregateQuery {
        cancel: Cancel::after(LOOKS),
        ..AggregateQuery::new(DatabaseId(reads.db), "c", pipeline)
    };
    assert_ends("an unwind", drain(&reads, &Operation::Aggregate(query)));
}
