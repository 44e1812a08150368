//! What gives way as a disk fills up, and that the flush of one database holds up no other.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use bson::{Binary, doc, spec::BinarySubtype};
use coffer_disk::Disk;
use coffer_document::ErrorCode;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, DropCollection, command::Action};
use coffer_testkit::sim::SimDisk;
use parking_lot::Mutex;
use rand::RngExt;

use super::{
    TestNode,
    commands::{count, create_database, delete, drop_database, insert, update, with_retry},
    keyring,
};
use crate::{
    DiskSpace, FEATURE, Room, StorageError, StorageOptions,
    instance::rewrite::compact,
    raft_types::wire,
    sequencer::{Grouping, Request, Sequencer},
};

const MIB: u64 = 1 << 20;
const RESERVE: u64 = 64 * MIB;
const CAPACITY: u64 = 80 * MIB;

/// A member with the database `shop`, on a disk that has room for a little more than the reserve.
fn member(dir: &Path) -> (TestNode, SimDisk, u64) {
    let disk = SimDisk::new(CAPACITY);
    disk.create_dir_all(Path::new("/member")).unwrap();
    let options = StorageOptions {
        disk: Arc::new(disk.clone()),
        reserve_bytes: RESERVE,
        ..StorageOptions::small("/member")
    };
    let mut node = TestNode::try_open_with(options, keyring(dir, 1)).unwrap();
    let db = node.run(create_database("shop")).database_id;
    (node, disk, db)
}

/// Lets another program take all but `free` bytes.
fn leave(node: &TestNode, disk: &SimDisk, free: u64) -> Room {
    let other = Path::new("/member/other");
    disk.write_synced(other, &[]).unwrap();
    disk.write_synced(other, &vec![0; (CAPACITY - disk.used()).saturating_sub(free) as usize]).unwrap();
    node.engine.databases().space().measure()
}

fn is_refused(node: &TestNode, db: u64, action: Action) -> bool {
    let command =
        Command { format: wire::FORMAT, feature: FEATURE, action: Some(action), ..Command::default() };
    let request = Request::new(node.term, vec![command], Grouping::Alone);
    let mut sequencer = Sequencer::new(DatabaseId(db));
    assert!(!sequencer.is_blocked(node.engine.transactions(), request.term));
    let step = sequencer.sequence(node.engine.transactions(), &request);
    matches!(step, Err(StorageError::DiskFull(error)) if error.code == ErrorCode::OutOfDiskSpace)
}

#[test]
fn growth_is_refused_within_the_reserve_but_retries_deletes_and_drops_go_on() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, disk, db) = member(dir.path());
    let first = with_retry(insert(db, "c", &[doc! { "_id": 1 }, doc! { "_id": 2 }]), 1, 1, 0, 0);
    node.run_command(first.clone());
    let another = || insert(db, "c", &[doc! { "_id": 3 }]);

    assert_eq!(leave(&node, &disk, RESERVE - MIB), Room::Short);
    assert!(is_refused(&node, db, another()));
    assert!(is_refused(&node, db, Action::Update(update(db, "c", doc! {}, doc! { "$set": { "n": 1 } }))));
    assert_eq!(node.run_command(first).inserted, 2, "a retry gets the result of its first try");
    assert_eq!(node.run(Action::Delete(delete(db, "c", doc! { "_id": 1 }))).deleted, 1);

    assert_eq!(leave(&node, &disk, RESERVE + MIB), Room::Short, "a little more space doesn't end a shortage");
    assert_eq!(leave(&node, &disk, CAPACITY), Room::Enough);
    assert_eq!(node.run(another()).inserted, 1);
    let space = node.engine.databases().space();
    space.set_blocking_peers(vec![3]);
    assert!(space.check_growth().unwrap_err().message.contains("member 3"));

    assert_eq!(leave(&node, &disk, DiskSpace::MARGIN_BYTES + MIB), Room::Short);
    assert!(space.has_room_for_entries(1000) && !space.has_room_for_entries(MIB));
    assert_eq!(leave(&node, &disk, MIB), Room::Full);
    assert!(is_refused(&node, db, Action::Delete(delete(db, "c", doc! {}))));
    assert_eq!(count(&node, db, "c", doc! {}, 0, 0), 2);
    assert_eq!(node.run(drop_database("shop", db)).deleted, 1);
    assert_eq!(*node.log.failed().borrow(), None);
}

#[test]
fn compactions_leave_half_of_the_reserve_to_the_log_and_the_database_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, disk, db) = member(dir.path());
    let instance = node.engine.databases().instance(DatabaseId(db)).unwrap();
    for id in 0..6 {
        node.run(insert(db, "c", &[doc! { "_id": id }]));
        instance.flush().unwrap();
    }
    compact(instance.db());
    assert_eq!(leave(&node, &disk, RESERVE / 2 - MIB), Room::Short);
    for id in 0..6 {
        assert_eq!(node.run(Action::Delete(delete(db, "c", doc! { "_id": id }))).deleted, 1);
        node.engine.databases().checkpoint().unwrap();
        compact(instance.db());
    }
    assert_eq!(instance.db().live_files().unwrap().len(), 7, "flushes went on, and no compaction did");

    assert_eq!(leave(&node, &disk, CAPACITY), Room::Enough);
    node.run(insert(db, "c", &[doc! {}]));
    // RocksDB looks for new space every five seconds.
    let deadline = Instant::now() + Duration::from_secs(60);
    while instance.db().live_files().unwrap().len() > 1 {
        assert!(Instant::now() < deadline, "compactions have not resumed");
        compact(instance.db());
        std::thread::yield_now();
    }
}

/// Stores `count` documents of 100 kB that can't be compressed, in files.
fn store_noise(node: &mut TestNode, db: u64, collection: &str, count: i32) {
    let mut random = coffer_testkit::seeded();
    for id in 0..count {
        let mut bytes = vec![0_u8; 100_000];
        random.fill(&mut bytes[..]);
        let noise = Binary { subtype: BinarySubtype::Generic, bytes };
        node.run(insert(db, collection, &[doc! { "_id": id, "noise": noise }]));
    }
    node.engine.databases().checkpoint().unwrap();
}

fn trim_events(node: &mut TestNode) {
    for trim in node.due_trims(i64::MAX) {
        node.run(Action::TrimEvents(trim));
    }
}

/// A member whose database has 3 MB in the collection `kept`, and 4 MB in the collection `dropped`.
fn member_with_two_collections(dir: &Path) -> (TestNode, SimDisk, u64) {
    let (mut node, disk, db) = member(dir);
    store_noise(&mut node, db, "kept", 30);
    store_noise(&mut node, db, "dropped", 40);
    (node, disk, db)
}

fn drop_collection(node: &mut TestNode, db: u64) {
    node.run(Action::DropCollection(DropCollection { database_id: db, name: "dropped".into() }));
}

/// Reclaims space once, and returns whether the files of the database have lost the collection `dropped`.
fn reclaims(node: &TestNode, db: u64) -> bool {
    node.engine.databases().compactions().reclaim_space();
    node.engine.databases().instance(DatabaseId(db)).unwrap().size_on_disk() < 4_000_000
}

fn wait_until_reclaimed(node: &TestNode, db: u64) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !reclaims(node, db) {
        assert!(Instant::now() < deadline, "the dropped collection still takes its space");
        std::thread::yield_now();
    }
    assert_eq!(count(node, db, "kept", doc! {}, 0, 0), 30);
    assert_eq!(*node.log.failed().borrow(), None);
}

#[test]
fn a_drop_frees_space_on_a_disk_that_refuses_other_compactions() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, disk, db) = member_with_two_collections(dir.path());
    trim_events(&mut node);
    node.engine.databases().checkpoint().unwrap();
    assert_ne!(leave(&node, &disk, RESERVE / 2 - MIB), Room::Enough);
    // After this failure, RocksDB demands more room for a compaction than the disk has.
    compact(node.engine.databases().instance(DatabaseId(db)).unwrap().db());
    let used = disk.used();
    drop_collection(&mut node, db);
    wait_until_reclaimed(&node, db);
    let deadline = Instant::now() + Duration::from_secs(60);
    while disk.used() + 3 * MIB > used {
        assert!(Instant::now() < deadline, "the old files were not deleted");
        std::thread::yield_now();
    }
}

#[test]
fn a_drop_frees_space_once_its_events_are_trimmed_and_older_snapshots_have_ended() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, disk, db) = member_with_two_collections(dir.path());
    assert_ne!(leave(&node, &disk, RESERVE / 2 - MIB), Room::Enough);
    drop_collection(&mut node, db);
    assert!(!reclaims(&node, db), "the events of the inserts need the documents");
    let snapshot = node.engine.databases().instance(DatabaseId(db)).unwrap().pin().unwrap();
    trim_events(&mut node);
    assert!(!reclaims(&node, db), "the snapshot needs the documents");
    drop(snapshot);
    wait_until_reclaimed(&node, db);
}

#[test]
fn reclaiming_leaves_half_of_the_margin_and_is_retried() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, disk, db) = member_with_two_collections(dir.path());
    trim_events(&mut node);
    node.engine.databases().checkpoint().unwrap();
    // A copy of the collection `kept` would fit on the disk, but not above half of the margin.
    assert_eq!(leave(&node, &disk, DiskSpace::MARGIN_BYTES / 2 + MIB), Room::Full);
    drop_collection(&mut node, db);
    assert!(!reclaims(&node, db));
    assert_ne!(leave(&node, &disk, RESERVE / 2 - MIB), Room::Enough);
    wait_until_reclaimed(&node, db);
}

#[test]
fn a_drop_does_not_wait_for_the_checkpoint_of_another_database() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _disk, slow) = member(dir.path());
    let other = node.run(create_database("other")).database_id;
    node.run(insert(slow, "c", &[doc! {}]));
    let engine = node.engine.clone();
    let shared = Mutex::new(node);
    // Asked before each flush. The drop would never end if the checkpoint had the lock of the structure by then.
    let drop_meanwhile = || {
        if engine.databases().id("other").is_some() {
            assert_eq!(shared.lock().run(drop_database("other", other)).deleted, 1);
        }
        false
    };
    assert!(engine.databases().checkpoint_unless(drop_meanwhile).unwrap());
    drop(engine);

    let node = shared.into_inner();
    let options = node.engine.databases().options().clone();
    let keyring = node.keyring.clone();
    node.crash();
    let node = TestNode::try_open_with(options, keyring).unwrap();
    assert_eq!(node.engine.databases().ids(), [DatabaseId(slow)]);
    assert_eq!(count(&node, slow, "c", doc! {}, 0, 0), 1);
}
