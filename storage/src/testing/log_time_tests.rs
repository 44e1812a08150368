//! The log time from which a new leader continues.

use std::assert_matches;

use bson::doc;
use openraft::EntryPayload;

use super::{
    TestNode,
    commands::{create_database, drop_database, insert, with_retry},
    copies::send_copy,
};
use crate::StorageError;

const MINUTE: i64 = 60_000;

/// A node with the databases `a` and `b`.
fn node(dir: &std::path::Path) -> (TestNode, u64, u64) {
    let mut node = TestNode::open(dir, 1);
    node.append(EntryPayload::Blank);
    let a = node.run(create_database("a")).database_id;
    let b = node.run(create_database("b")).database_id;
    (node, a, b)
}

fn write(node: &mut TestNode, db: u64, session: u8, sequence: u64, time_ms: i64) {
    let result = node.run_command(with_retry(insert(db, "c", &[doc! {}]), session, sequence, 0, time_ms));
    assert!(!result.replayed && result.error.is_none(), "{result:?}");
}

#[test]
fn it_is_the_newest_of_all_databases_and_what_is_not_recorded_does_not_count() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, a, b) = node(dir.path());
    node.run(insert(a, "c", &[doc! {}]));
    assert_eq!(node.engine.sessions().newest_log_time().unwrap(), None);
    write(&mut node, a, 1, 1, 5 * MINUTE + 7);
    assert_eq!(node.engine.sessions().newest_log_time().unwrap(), Some(5 * MINUTE + 7));
    write(&mut node, b, 2, 1, 9 * MINUTE + 1);
    // Several in the newest minute: the latest is neither first nor last among them.
    write(&mut node, a, 1, 2, 9 * MINUTE + 2);
    write(&mut node, b, 3, 1, 9 * MINUTE + 50_000);
    write(&mut node, b, 4, 1, 9 * MINUTE + 3);
    assert_eq!(node.engine.sessions().newest_log_time().unwrap(), Some(9 * MINUTE + 50_000));
    // A leader whose clock is behind doesn't turn it back.
    write(&mut node, a, 1, 3, 6 * MINUTE);
    assert_eq!(node.engine.sessions().newest_log_time().unwrap(), Some(9 * MINUTE + 50_000));
    // Nor does a drop: its stored sessions would otherwise be older than all later ones.
    node.run(drop_database("b", b));
    assert_eq!(node.engine.sessions().newest_log_time().unwrap(), Some(9 * MINUTE + 50_000));
    node.run(drop_database("a", a));
    assert_eq!(node.engine.sessions().newest_log_time().unwrap(), Some(9 * MINUTE + 50_000));
}

#[test]
fn it_is_read_back_after_a_crash_and_from_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, a, b) = node(dir.path());
    write(&mut node, a, 1, 1, 8 * MINUTE + 123);
    node.engine.databases().checkpoint().unwrap();
    write(&mut node, b, 2, 1, 8 * MINUTE + 456);
    node.commit();
    node.crash();
    let node = TestNode::open(dir.path(), 1);
    assert_eq!(node.engine.sessions().newest_log_time().unwrap(), Some(8 * MINUTE + 456));

    let mut follower = TestNode::open(dir.path(), 2);
    follower.append(EntryPayload::Blank);
    let own = follower.run(create_database("own")).database_id;
    write(&mut follower, own, 9, 1, 70 * MINUTE);
    send_copy(&node, &follower);
    assert_eq!(follower.engine.sessions().newest_log_time().unwrap(), Some(8 * MINUTE + 456));
}

#[test]
fn closed_databases_are_not_taken_for_empty_ones() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, a, _) = node(dir.path());
    write(&mut node, a, 1, 1, MINUTE);
    node.engine.databases().close();
    let error = node.engine.sessions().newest_log_time().unwrap_err();
    assert_matches!(error, StorageError::DatabaseNotFound(_));
    let error = node.engine.catalogs().list_databases().unwrap_err();
    assert_matches!(error, StorageError::DatabaseNotFound(_));
}
