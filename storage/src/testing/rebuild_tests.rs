//! Enabling and disabling encryption for a member with data: nothing is lost, and no old data remains, even if it is
//! interrupted.

use std::assert_matches;
use std::{
    path::Path,
    sync::{Arc, atomic::AtomicBool},
};

use bson::doc;
use coffer_disk::Disk;
use coffer_keyring::{
    DatabaseId, EncryptionChange, Generation, Keyring, KeystoreParams, RaftGeneration, doubles::TestCmk,
};
use coffer_proto::internal::v1::{PeerStamp, RecordLogId, RecordVote, command::Action};
use coffer_testkit::{SimDisk, seeds};
use openraft::{EntryPayload, storage::RaftLogStorage};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    TestNode,
    commands::{create_database, delete, drop_database, find, insert},
    node::{keyring, plain_keyring},
};
use crate::{
    Cancel, CollectionHash, StorageError, StorageOptions, instance::opener::remove_tree, raft_types::Vote,
    rebuild_form, remove_clear_copies,
};

const MARKER: &str = "q8Zk3vXw";

static GOES_ON: AtomicBool = AtomicBool::new(false);

/// Data that must be equal before and after.
#[derive(Debug, PartialEq)]
struct Seen {
    hashes: Vec<(u64, Vec<CollectionHash>)>,
    names: Vec<(String, u64)>,
    vote: Option<Vote>,
    last: Option<crate::raft_types::LogId>,
    purged: Option<crate::raft_types::LogId>,
    committed: Option<crate::raft_types::LogId>,
    checkpoint: u64,
    applied: Option<crate::raft_types::LogId>,
    entries: Vec<crate::raft_types::Entry>,
    peer: Option<PeerStamp>,
    shredded: u64,
}

fn seen(node: &TestNode) -> Seen {
    let names: Vec<_> =
        node.engine.databases().map().names().map(|(name, id)| (name.to_owned(), id.0)).collect();
    Seen {
        hashes: names
            .iter()
            .map(|(_, id)| {
                (
                    *id,
                    node.engine
                        .integrity()
                        .state_hash(DatabaseId(*id), None, &Cancel::default())
                        .unwrap()
                        .collections,
                )
            })
            .collect(),
        names,
        vote: node.log.vote(),
        last: node.log.last_log_id(),
        purged: node.log.purged(),
        committed: node.log.committed(),
        checkpoint: node.log.checkpoint_end(),
        applied: node.engine.databases().applied(),
        entries: node.log.read_present(.., u64::MAX).unwrap(),
        peer: node.log.peer_memory().stamp_of(2),
        shredded: node.log.shredded_end(),
    }
}

pub(super) fn change(dir: &Path, keyring: &Keyring, round: u64) -> EncryptionChange {
    if keyring.encryption_enabled() {
        return EncryptionChange::to_plain(keyring, round).unwrap();
    }
    let TestCmk { kms, arn: cmk, home: region, .. } = TestCmk::in_dir(&dir.join("kms"));
    let params =
        KeystoreParams { cluster: keyring.cluster_id().clone(), member: keyring.member_id(), cmk, region };
    futures::executor::block_on(EncryptionChange::to_encrypted(keyring, params, &kms, round)).unwrap()
}

fn options(dir: &Path, disk: &SimDisk) -> StorageOptions {
    let mut options = StorageOptions::small(dir.join("member-1"));
    options.disk = Arc::new(disk.clone());
    options
}

/// The keyring, encrypted or not as the keystore is.
fn present_keyring(dir: &Path, encrypted: bool) -> Keyring {
    if encrypted { keyring(dir, 1) } else { plain_keyring(dir, 1) }
}

fn fill(node: &mut TestNode) {
    node.append(EntryPayload::Blank);
    let a = node.run(create_database("a")).database_id;
    let b = node.run(create_database("b")).database_id;
    for n in 0..30 {
        node.run(insert(a, "c", &[doc! {"_id": format!("{MARKER}{n}")}]));
    }
    node.engine.databases().checkpoint().unwrap();
    let entries = node.log.read_entries(10, 11, u64::MAX).unwrap();
    futures::executor::block_on(node.log.purge(entries[0].log_id)).unwrap();
    for n in 0..30 {
        node.run(insert(b, "c", &[doc! {"_id": format!("{MARKER}{n}")}]));
    }
    let gone = node.run(create_database("gone")).database_id;
    node.run(drop_database("gone", gone));
    futures::executor::block_on(node.log.save_vote(&Vote::new_committed(7, 3))).unwrap();
    let stamp = PeerStamp {
        incarnation: 5,
        vote: Some(RecordVote { term: 6, member_id: 2, committed: true }),
        flushed: Some(RecordLogId { term: 6, index: 99 }),
        feature: 5,
    };
    node.log.peer_memory().note(2, &stamp);
    node.log.write_shredded(4).unwrap();
    node.commit();
    // The memory of peers is written in the background.
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
    while !node.log.has_peer_record(2) {
        assert!(std::time::Instant::now() < deadline, "the peer is not written");
        node.log.sync().unwrap();
        #[expect(clippy::disallowed_methods, reason = "a poll loop with a deadline")]
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

fn holds_marker(disk: &SimDisk) -> bool {
    disk.files().iter().any(|path| {
        let content = disk.read_file(path).unwrap();
        coffer_testkit::search::contains(&content, MARKER.as_bytes())
    })
}

fn member_dirs(dir: &Path, disk: &SimDisk) -> Vec<String> {
    let list = |path: &Path| {
        let mut names: Vec<String> =
            disk.list(path).unwrap().iter().map(|name| name.to_string_lossy().into_owned()).collect();
        names.sort();
        names
    };
    let member = dir.join("member-1");
    let mut all = list(&member);
    all.extend(list(&member.join("data")).into_iter().map(|name| format!("data/{name}")));
    all
}

#[test]
fn on_off_and_on_again_with_everything_carried_over() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SimDisk::new(1 << 30);
    let options = options(dir.path(), &disk);
    let mut node = TestNode::try_open_with(options.clone(), plain_keyring(dir.path(), 1)).unwrap();
    fill(&mut node);
    let before = seen(&node);
    assert!(before.peer.is_some() && before.shredded == 5 && before.purged.is_some());
    node.crash();
    for round in 1..=3u64 {
        let encrypt = round % 2 == 1;
        let old = present_keyring(dir.path(), !encrypt);
        let change = change(dir.path(), &old, round);
        let keyring = rebuild_form(&options, old, change, &GOES_ON).unwrap();
        assert_eq!(keyring.encryption_enabled(), encrypt);
        assert_eq!(holds_marker(&disk), !encrypt);
        let generation = format!("data/{}", round + 1);
        assert_eq!(member_dirs(dir.path(), &disk), ["data", &format!("raft-{round}"), &generation]);
        // As at a start: from the keystore on disk.
        let node = TestNode::try_open_with(options.clone(), present_keyring(dir.path(), encrypt)).unwrap();
        // The checkpoint of the rebuild covers everything; everything else is unchanged.
        let now = seen(&node);
        let expected = Seen {
            checkpoint: now.checkpoint,
            hashes: before.hashes.clone(),
            names: before.names.clone(),
            entries: before.entries.clone(),
            peer: before.peer,
            ..before
        };
        assert_eq!(now, expected);
        assert_eq!(now.checkpoint, before.applied.unwrap().index + 1);
        node.crash();
    }
}

/// Snapshots from the leader and restores load their data in the same way.
#[test]
fn a_read_snapshot_of_loaded_data_keeps_what_is_deleted_and_compacted_later() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SimDisk::new(1 << 30);
    let options = options(dir.path(), &disk);
    let old = || plain_keyring(dir.path(), 1);
    let mut node = TestNode::try_open_with(options.clone(), old()).unwrap();
    fill(&mut node);
    node.crash();
    let old = old();
    let change = change(dir.path(), &old, 1);
    rebuild_form(&options, old, change, &GOES_ON).unwrap();
    let mut node = TestNode::try_open_with(options, keyring(dir.path(), 1)).unwrap();
    let id = node.engine.databases().id("a").unwrap();
    let snapshot = node.engine.databases().read_snapshot(None);
    assert_eq!(node.run(Action::Delete(delete(id.0, "c", doc! {}))).deleted, 30);
    node.engine.databases().compactions().compact_collection(id, "c").unwrap();
    let state = snapshot.read(node.engine.databases(), "a").unwrap();
    assert_eq!(find(&node, id.0, "c", doc! {}, |query| query.state = Some(state)).unwrap().len(), 30);
}

/// A power loss at any disk operation: the old or the new form exists completely, and nothing of the other remains
/// after the next start.
fn one_life(seed: u64) {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut disk = SimDisk::new(1 << 30);
    let mut node = TestNode::try_open_with(options(dir.path(), &disk), plain_keyring(dir.path(), 1)).unwrap();
    fill(&mut node);
    node.engine.databases().checkpoint().unwrap();
    let before = seen(&node);
    node.crash();
    let mut encrypted = false;
    for life in 0..4u64 {
        let old = present_keyring(dir.path(), encrypted);
        let change = change(dir.path(), &old, life + 1);
        disk.cut_power_at(disk.mutations() + rng.random_range(1..700));
        let result = rebuild_form(&options(dir.path(), &disk), old.clone(), change, &GOES_ON);
        // An error can come before or after the switch: the keystore shows which.
        let switched = old.encryption_enabled() != encrypted;
        assert!(switched || result.is_err());
        encrypted ^= switched;
        drop((old, result));
        disk = if rng.random_bool(0.5) { disk.power_loss(seed ^ life) } else { disk.kill() };
        let keyring = present_keyring(dir.path(), encrypted);
        let generation = keyring.generation().0;
        let raft = keyring.raft_generation().0;
        let node = TestNode::try_open_with(options(dir.path(), &disk), keyring)
            .unwrap_or_else(|error| panic!("life {life}, switched {switched}: {error}"));
        assert_eq!(seen(&node), before, "life {life}, switched {switched}");
        let raft = if raft == 0 { "raft".to_owned() } else { format!("raft-{raft}") };
        assert_eq!(member_dirs(dir.path(), &disk), ["data", &raft, &format!("data/{generation}")]);
        assert_eq!(holds_marker(&disk), !encrypted);
        node.crash();
    }
}

#[test]
fn a_change_of_form_survives_the_power_at_any_point() {
    seeds::each(8, one_life);
}

#[test]
fn a_change_that_knows_other_databases_is_refused_and_the_old_form_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SimDisk::new(1 << 30);
    let options = options(dir.path(), &disk);
    let mut node = TestNode::try_open_with(options.clone(), plain_keyring(dir.path(), 1)).unwrap();
    node.append(EntryPayload::Blank);
    let stale = change(dir.path(), &node.keyring, 1);
    node.run(create_database("a"));
    node.commit();
    node.crash();
    let refused = rebuild_form(&options, plain_keyring(dir.path(), 1), stale, &GOES_ON);
    assert_matches!(
        refused,
        Err(StorageError::Keystore(coffer_keyring::KeystoreError::EncryptionChangeStale))
    );
    let node = TestNode::try_open_with(options, plain_keyring(dir.path(), 1)).unwrap();
    assert!(node.engine.databases().id("a").is_some());
}

#[test]
fn a_change_that_is_stopped_does_not_switch_and_leaves_nothing_in_the_clear() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SimDisk::new(1 << 30);
    let options = options(dir.path(), &disk);
    let mut node = TestNode::try_open_with(options.clone(), keyring(dir.path(), 1)).unwrap();
    fill(&mut node);
    let before = seen(&node);
    node.crash();
    let old = keyring(dir.path(), 1);
    let change = change(dir.path(), &old, 1);
    let stopped = rebuild_form(&options, old.clone(), change, &AtomicBool::new(true));
    assert_matches!(stopped, Err(StorageError::Closed));
    assert!(old.encryption_enabled() && !holds_marker(&disk));
    assert_eq!(member_dirs(dir.path(), &disk), ["data", "raft", "data/1"]);
    drop(old);
    let node = TestNode::try_open_with(options, keyring(dir.path(), 1)).unwrap();
    let checkpoint = node.log.checkpoint_end();
    assert_eq!(seen(&node), Seen { checkpoint, ..before });
}

#[test]
fn a_change_does_not_hide_that_the_log_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SimDisk::new(1 << 30);
    let options = options(dir.path(), &disk);
    let mut node = TestNode::try_open_with(options.clone(), plain_keyring(dir.path(), 1)).unwrap();
    node.keyring.next_incarnation().unwrap();
    node.append(EntryPayload::Blank);
    node.run(create_database("a"));
    node.crash();
    let old = plain_keyring(dir.path(), 1);
    remove_tree(&disk, &options.raft_dir(old.raft_generation())).unwrap();
    // The keystore may be an old one, and this the real log.
    let other = options.raft_dir(RaftGeneration(2)).join("segment-00000001.log");
    disk.write_file(&other, vec![1]);
    let change = change(dir.path(), &old, 1);
    let refused = rebuild_form(&options, old.clone(), change, &GOES_ON);
    assert_matches!(refused, Err(StorageError::RolledBack { .. }));
    assert!(disk.files().contains(&other));
    assert!(!old.encryption_enabled());
}

#[test]
fn only_copies_that_can_be_in_the_clear_go_before_the_key_is_given() {
    let dir = tempfile::tempdir().unwrap();
    let options = StorageOptions::small(dir.path());
    let own = Generation(5);
    let log = RaftGeneration(1);
    let all = || {
        let data = (3..8).map(|generation| options.generation_dir(generation));
        data.chain((0..4).map(|log| options.raft_dir(RaftGeneration(log)))).collect::<Vec<_>>()
    };
    for (turning_off, expected) in [(false, [3, 5, 6, 7, 11, 12, 13]), (true, [3, 5, 7, 11, 13, 0, 0])] {
        all().iter().for_each(|dir| std::fs::create_dir_all(dir.join("files")).unwrap());
        remove_clear_copies(&options, own, log, turning_off).unwrap();
        let left: Vec<_> = (3..8).chain(10..14).zip(all()).filter(|(_, dir)| dir.exists()).collect();
        let left: Vec<_> = left.into_iter().map(|(number, _)| number).collect();
        assert_eq!(left, expected.iter().copied().filter(|number| *number > 0).collect::<Vec<_>>());
    }
}
