//! Limits that protect a member.

use std::assert_matches;

use bson::doc;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{CollectionOptions, CreateCollection, InsertDocuments, command::Action};
use openraft::{EntryPayload, storage::RaftLogStorage};

use super::{
    TestNode,
    commands::{bytes, code, create_database, create_indexes, delete, insert, window},
    copies::send_copy,
};
use crate::{Cancel, CopyReceiver, FEATURE, FindQuery, StorageError};

fn node() -> (tempfile::TempDir, TestNode, u64) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(EntryPayload::Blank);
    let database = node.run(create_database("shop")).database_id;
    (dir, node, database)
}

#[test]
fn the_number_of_databases_is_limited_the_same_on_every_member() {
    // The limit rises only when no member of an earlier release is left to refuse what the others create.
    for (feature, limit) in [(11, 1024), (FEATURE, 10_000)] {
        let (_dir, mut node, _) = node();
        node.feature = feature;
        let names = (2..limit).map(|n| (format!("other{n}"), DatabaseId(u64::MAX - n))).collect();
        node.engine.databases().map_mut().enter_all(names);
        assert_eq!(code(&node.run(create_database("last"))), 0, "{limit}");
        assert_eq!(code(&node.run(create_database("one too many"))), 20, "{limit}");
        assert_eq!(node.engine.databases().id("one too many"), None);
        assert_ne!(node.run(create_database("shop")).database_id, 0, "one that exists is still found");
    }
}

#[test]
fn a_filter_with_many_conditions_gets_a_shorter_window() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> = (0..100).map(|n| doc! {"_id": n}).collect();
    node.run(insert(db, "c", &documents));
    let clauses: Vec<_> = (0..159).map(|n| bson::bson!({"a": n})).collect();
    let mut part = delete(db, "c", doc! {"$or": clauses});
    part.window = window(&[], 40);
    let result = node.run(Action::Delete(part));
    let last = coffer_document::encode_key(&bson::Bson::Int32(3)).unwrap();
    assert_eq!(
        coffer_document::split_record_key(&result.resume_after).1,
        last,
        "160 conditions count as ten documents of 16"
    );
}

/// A member does nothing else while it applies an entry.
#[test]
fn what_takes_long_to_evaluate_gets_a_shorter_window() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> = (0..40).map(|n| doc! {"_id": n, "text": "a".repeat(10_000)}).collect();
    node.run(insert(db, "c", &documents));
    let sum = doc! {"$reduce": {"input": {"$range": [0, 20_000]}, "initialValue": 0, "in": {"$add": ["$$value", "$$this"]}}};
    for filter in [doc! {"$expr": {"$lt": [sum, 0]}}, doc! {"text": {"$regex": "^(?:a|b)*(?:a|b){2000}c"}}] {
        let mut parts = 0;
        let mut after = Vec::new();
        while parts == 0 || !after.is_empty() {
            let mut part = delete(db, "c", filter.clone());
            part.window = window(&after, 0);
            let result = node.run(Action::Delete(part));
            assert_eq!((code(&result), result.deleted), (0, 0), "{filter}");
            after = result.resume_after.to_vec();
            parts += 1;
        }
        assert!((5..=40).contains(&parts), "{filter}: {parts} parts");
    }
}

#[test]
fn a_validator_that_takes_long_ends_the_batch() {
    let (_dir, mut node, db) = node();
    let sum = doc! {"$reduce": {"input": {"$range": [0, 1_000_000]}, "initialValue": 0, "in": {"$add": ["$$value", "$$this"]}}};
    let validator = bytes(&doc! {"$expr": {"$gte": [sum, 0]}});
    let options = Some(CollectionOptions { validator, ..CollectionOptions::default() });
    let create = CreateCollection { database_id: db, name: "c".to_owned(), options, ..Default::default() };
    assert_eq!(code(&node.run(Action::CreateCollection(create))), 0);
    let documents: Vec<_> = (0..100).map(|n| doc! {"_id": n}).collect();
    let result = node.run(insert(db, "c", &documents));
    assert!((2..50).contains(&result.inserted), "{} inserted", result.inserted);
    let failure = result.failures[0].error.as_ref().unwrap();
    assert_eq!((result.failures.len(), failure.code), (1, 50));
}

#[test]
fn a_pattern_that_all_documents_share_is_made_once() {
    let (_dir, mut node, db) = node();
    let validator = bytes(&doc! {"$expr": {"$regexMatch": {"input": "$mail", "regex": "@"}}});
    let options = Some(CollectionOptions { validator, ..CollectionOptions::default() });
    let create = CreateCollection { database_id: db, name: "c".to_owned(), options, ..Default::default() };
    node.run(Action::CreateCollection(create));
    let documents: Vec<_> = (0..30_000).map(|n| doc! {"_id": n, "mail": "a@b"}).collect();
    let result = node.run(insert(db, "c", &documents));
    assert_eq!((result.inserted, result.failures.len()), (30_000, 0));
}

#[test]
fn an_index_whose_specification_has_grown_by_its_name_is_read_again() {
    let (dir, mut node, db) = node();
    let mut key = doc! {};
    for letter in ["a", "b", "c"] {
        key.insert(letter.repeat(16_000), 1);
    }
    assert_eq!(code(&node.run(create_indexes(db, "c", &[doc! {"key": key}]))), 0);
    node.commit();
    node.crash();
    let mut node = TestNode::open(dir.path(), 1);
    assert_eq!(node.run(insert(db, "c", &[doc! {"_id": 1}])).inserted, 1);
}

#[test]
fn what_one_entry_writes_and_tells_is_bounded() {
    let (_dir, mut node, db) = node();
    let indexes = [
        doc! {"key": {"s": 1, "a": 1}, "name": "keys"},
        doc! {"key": {"u": 1}, "name": "n".repeat(60_000), "unique": true},
    ];
    node.run(create_indexes(db, "c", &indexes));
    let numbers: Vec<i32> = (0..2_500).collect();
    let long = "s".repeat(20_000);
    let documents: Vec<_> =
        (0..5).map(|n| doc! {"_id": n, "u": n, "s": long.as_str(), "a": numbers.clone()}).collect();
    let result = node.run(insert(db, "c", &documents));
    assert_eq!((result.inserted, result.failures[0].error.as_ref().unwrap().code), (2, 201));
    let alike: Vec<_> = (0..1_000).map(|n| doc! {"_id": 100 + n}).collect();
    let Action::Insert(alike) = insert(db, "c", &alike) else { unreachable!() };
    let result = node.run(Action::Insert(InsertDocuments { ordered: false, ..alike }));
    assert_eq!((result.inserted, result.failures.len()), (1, 999));
    let error_bytes: usize =
        result.failures.iter().map(|failure| failure.error.as_ref().unwrap().message.len()).sum();
    assert!(error_bytes < 2 << 20, "{error_bytes} bytes");
}

#[test]
fn a_read_ends_when_its_caller_has_gone() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> = (0..100).map(|n| doc! {"_id": n}).collect();
    node.run(insert(db, "c", &documents));
    let cancel = Cancel::default();
    let query = FindQuery {
        filter: doc! {"_id": {"$gte": 0}},
        cancel: cancel.clone(),
        ..FindQuery::new(DatabaseId(db), "c")
    };
    let mut cursor = node.engine.queries().find(query.clone()).unwrap();
    assert_eq!(cursor.next_batch(10, usize::MAX).unwrap().len(), 10);
    cancel.cancel();
    assert_matches!(cursor.next_batch(10, usize::MAX), Err(StorageError::Cancelled));
    assert_matches!(node.engine.queries().count(query), Err(StorageError::Cancelled));
}

#[test]
fn one_snapshot_is_received_at_a_time_and_its_place_is_given_back() {
    let (_dir, node, _) = node();
    let first = CopyReceiver::open(&node.engine).unwrap();
    let second = CopyReceiver::open(&node.engine).map(drop);
    assert_matches!(second, Err(StorageError::Snapshot(why)) if why.contains("retry later"));
    drop(first);
    CopyReceiver::open(&node.engine).unwrap();
}

#[test]
fn a_log_behind_an_installed_snapshot_is_mended_before_anybody_asks() {
    let (dir, mut node, db) = node();
    node.run(insert(db, "c", &[doc! {"_id": 1}]));
    let follower = TestNode::open(dir.path(), 2);
    send_copy(&node, &follower);
    assert_eq!(follower.log.last_log_id(), None, "openraft has not purged the log yet");
    let options = follower.engine.databases().options().clone();
    let keyring = follower.keyring.clone();
    follower.crash();
    // Peers are queried when only the log is open: it must report everything that was acknowledged.
    let log = crate::LogStore::open(&options, &keyring).unwrap();
    assert_eq!(log.last_log_id(), node.log.last_log_id());
    assert_eq!(log.flushed(), node.log.last_log_id());
}

#[tokio::test]
async fn a_truncation_takes_back_what_waiters_see_as_flushed() {
    let (_dir, mut node, _) = node();
    for _ in 0..3 {
        node.append(EntryPayload::Blank);
    }
    let last = node.log.last_log_id().unwrap();
    node.log.wait_flushed(last.index).await.unwrap();
    let kept = node.log.read_entries(last.index - 1, last.index, u64::MAX).unwrap()[0].log_id;
    node.log.truncate_after(Some(kept)).await.unwrap();
    let waits = node.log.wait_flushed(last.index);
    assert!(futures::poll!(std::pin::pin!(waits)).is_pending(), "what was truncated is not flushed");
    node.append(EntryPayload::Blank);
    node.log.wait_flushed(last.index).await.unwrap();
}
