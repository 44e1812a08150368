//! Recovery after crashes, and rejected data directories.

use std::assert_matches;

use bson::doc;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_testkit::LogCapture;
use openraft::{EntryPayload, storage::RaftLogStorage};

use super::{
    TestNode,
    commands::{create_database, delete, drop_database, find, insert, update},
    copies::{install, stage_copy},
};
use crate::{Cancel, StorageError};

fn hashes(node: &TestNode, db: u64) -> Vec<crate::CollectionHash> {
    node.engine.integrity().state_hash(DatabaseId(db), None, &Cancel::default()).unwrap().collections
}

fn fill(node: &mut TestNode, db: u64, from: i32, count: i32) {
    for n in from..from + count {
        node.run(insert(db, "c", &[doc! {"_id": n, "text": "x".repeat(100)}]));
    }
}

#[test]
fn everything_committed_is_replayed_after_a_crash_and_a_checkpoint_shortens_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(EntryPayload::Blank);
    let a = node.run(create_database("a")).database_id;
    let b = node.run(create_database("b")).database_id;
    fill(&mut node, a, 0, 20);
    node.engine.databases().checkpoint().unwrap();
    let checkpoint = node.engine.databases().checkpoint_index();
    fill(&mut node, b, 0, 20);
    node.run(Action::Update(update(a, "c", doc! {"_id": 3}, doc! {"$set": {"n": 1}})));
    node.run(Action::Delete(delete(a, "c", doc! {"_id": {"$gt": 15}})));
    node.commit();
    let before_a = hashes(&node, a);
    let before_b = hashes(&node, b);
    let applied = node.engine.databases().applied();
    node.crash();
    let node = TestNode::open(dir.path(), 1);
    assert_eq!(node.engine.databases().checkpoint_index(), checkpoint);
    assert_eq!(node.engine.databases().applied(), applied);
    assert_eq!((hashes(&node, a), hashes(&node, b)), (before_a, before_b));
    assert_eq!(node.engine.databases().id("b"), Some(DatabaseId(b)));
}

#[test]
fn a_start_opens_those_of_many_databases_that_were_written_since_the_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(EntryPayload::Blank);
    let ids: Vec<u64> = (0..40).map(|n| node.run(create_database(&format!("d{n}"))).database_id).collect();
    ids.iter().for_each(|db| fill(&mut node, *db, 0, 1));
    assert!(node.engine.databases().checkpoint().unwrap());
    ids[..35].iter().for_each(|db| fill(&mut node, *db, 1, 1));
    node.commit();
    assert!(!node.engine.databases().last_checkpoint(std::time::Instant::now()).unwrap());
    let all = |node: &TestNode| ids.iter().map(|db| hashes(node, *db)).collect::<Vec<_>>();
    let before = all(&node);
    node.crash();
    let node = TestNode::open(dir.path(), 1);
    assert_eq!(
        node.engine.databases().open_ids().iter().skip(1).map(|id| id.0).collect::<Vec<_>>(),
        ids[..35]
    );
    assert_eq!(all(&node), before);
}

#[test]
fn instances_that_stand_at_different_ids_are_brought_to_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(EntryPayload::Blank);
    let a = node.run(create_database("a")).database_id;
    let b = node.run(create_database("b")).database_id;
    fill(&mut node, a, 0, 5);
    fill(&mut node, b, 0, 5);
    // Only one is flushed, later than the last saved committed index.
    node.engine.databases().instance(DatabaseId(b)).unwrap().flush().unwrap();
    let applied = node.engine.databases().applied();
    let before = (hashes(&node, a), hashes(&node, b));
    node.crash();
    let node = TestNode::open(dir.path(), 1);
    assert_eq!(node.engine.databases().applied(), applied);
    assert_eq!((hashes(&node, a), hashes(&node, b)), before);
}

#[test]
fn a_drop_is_replayed_whatever_was_flushed() {
    for flush_admin in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let mut node = TestNode::open(dir.path(), 1);
        node.append(EntryPayload::Blank);
        let old = node.run(create_database("a")).database_id;
        fill(&mut node, old, 0, 5);
        node.run(drop_database("a", old));
        let new = node.run(create_database("a")).database_id;
        fill(&mut node, new, 10, 2);
        node.commit();
        if flush_admin {
            node.engine.databases().admin().unwrap().flush().unwrap();
        }
        node.crash();
        let node = TestNode::open(dir.path(), 1);
        assert_eq!(node.engine.databases().id("a"), Some(DatabaseId(new)));
        assert_eq!(find(&node, new, "c", doc! {}, |_| ()).unwrap().len(), 2);
        assert!(node.engine.databases().instance(DatabaseId(old)).is_err());
    }
}

/// The second creation failed because the name existed. When replayed after the first database was dropped, it
/// succeeds.
#[test]
fn a_replayed_creation_that_found_its_database_makes_none() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(EntryPayload::Blank);
    let db = node.run(create_database("a")).database_id;
    assert_eq!(node.run(create_database("a")).database_id, db);
    node.run(drop_database("a", db));
    node.commit();
    node.engine.databases().admin().unwrap().flush().unwrap();
    node.crash();
    let node = TestNode::open(dir.path(), 1);
    assert_eq!(node.keyring.databases(), [DatabaseId::ADMIN]);
    assert_eq!(node.engine.databases().map().slots().len(), 1);
}

fn copy_tree(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_tree(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[test]
fn an_older_copy_of_one_database_is_not_served() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(EntryPayload::Blank);
    let a = node.run(create_database("a")).database_id;
    fill(&mut node, a, 0, 5);
    node.engine.databases().checkpoint().unwrap();
    let live = dir.path().join(format!("member-1/data/1/{a:016x}"));
    let copy = dir.path().join("copy");
    copy_tree(&live, &copy);
    fill(&mut node, a, 5, 5);
    node.engine.databases().checkpoint().unwrap();
    node.commit();
    node.crash();
    std::fs::remove_dir_all(&live).unwrap();
    copy_tree(&copy, &live);
    // Before anything has been read from or written to it.
    let node = TestNode::open(dir.path(), 1);
    let assert_damaged = |node: &TestNode, cause: &str| {
        assert_matches!(node.engine.databases().instance(DatabaseId(a)).err(), Some(StorageError::Locked(_)));
        let report = node.engine.repairs().damaged().remove(0).report;
        assert!(report.is_corruption && report.cause.contains(cause), "{report:?}");
        assert!(node.log.failed().borrow().is_none());
    };
    assert_damaged(&node, "but had");
    node.crash();
    // A missing directory is not a new database either.
    std::fs::remove_dir_all(&live).unwrap();
    assert_damaged(&TestNode::open(dir.path(), 1), "is missing");
}

#[test]
fn a_log_that_ends_before_its_databases_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(EntryPayload::Blank);
    let a = node.run(create_database("a")).database_id;
    fill(&mut node, a, 0, 3);
    node.commit();
    node.crash();
    let raft = dir.path().join("member-1/raft");
    let copy = dir.path().join("copy");
    copy_tree(&raft, &copy);
    let mut node = TestNode::open(dir.path(), 1);
    fill(&mut node, a, 3, 3);
    node.engine.databases().instance(DatabaseId(a)).unwrap().flush().unwrap();
    node.crash();
    std::fs::remove_dir_all(&raft).unwrap();
    copy_tree(&copy, &raft);
    let error = TestNode::try_open(dir.path(), 1).err().expect("the log is older than a database");
    assert_matches!(&error, StorageError::RolledBack { what } if what.contains("log"));
}

#[test]
fn a_snapshot_is_the_same_state_under_other_keys_and_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut leader = TestNode::open(dir.path(), 1);
    leader.append(EntryPayload::Blank);
    let a = leader.run(create_database("a")).database_id;
    let b = leader.run(create_database("b")).database_id;
    fill(&mut leader, a, 0, 50);
    fill(&mut leader, b, 0, 50);
    let mut follower = TestNode::open(dir.path(), 2);
    follower.append(EntryPayload::Blank);
    // The follower's log created a database that the leader has dropped.
    let gone = follower.run(create_database("gone")).database_id;
    assert_eq!(gone, a, "the same index: the same id, another key");
    fill(&mut follower, gone, 500, 5);

    let before = (hashes(&leader, a), hashes(&leader, b));
    let snapshot = stage_copy(&leader.engine, &follower.engine).unwrap();
    let cursor = follower.engine.queries().find(crate::FindQuery::new(DatabaseId(gone), "c")).unwrap();
    install(&follower.engine, &snapshot).unwrap();
    assert!(cursor.is_gone());
    let capture = LogCapture::new("rocksdb");
    tracing::subscriber::with_default(capture.clone(), || drop(cursor));
    assert_eq!(capture.heard(), [], "a client that waits on a replaced database");
    assert_eq!((hashes(&follower, a), hashes(&follower, b)), before);
    assert_eq!(follower.engine.databases().id("gone"), None);
    assert_eq!(follower.engine.databases().applied(), snapshot.meta.last_log_id);
    assert_eq!(follower.keyring.generation().0, 2);
    assert!(!dir.path().join("member-2/data/1").exists());

    // A crash before openraft updated the log: the next start adjusts it.
    follower.crash();
    let follower = TestNode::open(dir.path(), 2);
    assert_eq!((hashes(&follower, a), hashes(&follower, b)), before);
    assert_eq!(follower.log.last_log_id(), snapshot.meta.last_log_id);
    let owner = coffer_keyring::KeyOwner::Database(DatabaseId(a));
    let keys = [&leader.keyring, &follower.keyring].map(|ring| *ring.current(owner).unwrap().bytes());
    assert_ne!(keys[0], keys[1]);
}

#[test]
fn the_log_is_purged_only_as_far_as_all_is_in_files() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(EntryPayload::Blank);
    let idle = node.run(create_database("idle")).database_id;
    let busy = node.run(create_database("busy")).database_id;
    fill(&mut node, idle, 0, 1);
    fill(&mut node, busy, 0, 50);
    let last = node.log.last_log_id().unwrap();
    assert!(futures::executor::block_on(node.log.purge(last)).is_err(), "nothing is in files yet");
    node.engine.databases().checkpoint().unwrap();
    let keep = node.log.bytes() / 2;
    let target = node.log.purge_target(keep, node.log.checkpoint_end()).unwrap();
    let entries = node.log.read_entries(target, target + 1, u64::MAX).unwrap();
    futures::executor::block_on(node.log.purge(entries[0].log_id)).unwrap();
    assert!(node.log.bytes() >= keep && node.log.bytes() < keep + 300, "{} of {keep}", node.log.bytes());
    node.commit();
    node.crash();
    let node = TestNode::open(dir.path(), 1);
    assert_eq!(find(&node, idle, "c", doc! {}, |_| ()).unwrap().len(), 1);
    assert_eq!(find(&node, busy, "c", doc! {}, |_| ()).unwrap().len(), 50);
    assert_eq!(node.log.purged(), Some(entries[0].log_id));
}
