//! Tests of log reads during truncations and purges, of which calls wait for the disk, and of the log's assertions.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    sync::Arc,
};

use coffer_disk::Disk;
use coffer_proto::internal::v1::{CheckpointRecord, RecordLogId};
use coffer_testkit::SimDisk;
use futures::{FutureExt, TryStreamExt, executor::block_on};
use openraft::{
    EntryPayload, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};

use super::{LogStore, fixture::id};
use crate::{
    StorageOptions,
    raft_types::{Entry, LogId, Membership, Proposal, Vote},
    simulation::member_keys::{DATA_DIR, open_keyring},
};

fn open(disk: &SimDisk) -> LogStore {
    if disk.files().is_empty() {
        Disk::create_dir(disk, Path::new(DATA_DIR)).unwrap();
    }
    let mut options = StorageOptions::new(DATA_DIR);
    options.disk = Arc::new(disk.clone());
    LogStore::open(&options, &open_keyring(disk, 1).unwrap()).unwrap()
}

fn append(log: &mut LogStore, term: u64, indexes: std::ops::Range<u64>) {
    append_large(log, term, indexes, 100);
}

fn append_large(log: &mut LogStore, term: u64, indexes: std::ops::Range<u64>, bytes: usize) {
    let entries = indexes.map(|index| Entry {
        log_id: id(term, index),
        payload: EntryPayload::Normal(Proposal::from_bytes(vec![7; bytes].into())),
    });
    block_on(log.append(entries.collect::<Vec<_>>(), IOFlushed::noop())).unwrap();
}

fn ids(entries: &[Entry]) -> Vec<LogId> {
    entries.iter().map(|entry| entry.log_id).collect()
}

/// A deposed leader may still be reading entries for replication while its log is truncated for the new leader.
#[test]
fn a_truncation_between_the_range_and_the_entries_of_a_read_changes_neither() {
    let disk = SimDisk::new(64 << 20);
    let mut log = open(&disk);
    append(&mut log, 1, 0..10);
    // The first round reads from the cache, and the second, after a restart, from the files.
    for _ in 0..2 {
        let pinned = log.pin(&(2..10), u64::MAX).unwrap();
        block_on(log.clone().truncate_after(Some(id(1, 4)))).unwrap();
        let expected: Vec<_> = (2..10).map(|index| id(1, index)).collect();
        assert_eq!(ids(&pinned.read().unwrap()), expected);
        let now = block_on(log.clone().limited_get_log_entries(2, 10)).unwrap();
        assert_eq!(ids(&now), [id(1, 2), id(1, 3), id(1, 4)]);
        assert!(block_on(log.clone().limited_get_log_entries(5, 10)).unwrap().is_empty());
        append(&mut log, 1, 5..10);
        log.sync().unwrap();
        drop(log);
        log = open(&disk);
    }
}

#[test]
fn a_purge_between_the_range_and_the_entries_of_a_read_changes_neither() {
    let disk = SimDisk::new(64 << 20);
    let mut log = open(&disk);
    append(&mut log, 1, 0..10);
    log.sync().unwrap();
    drop(log);
    let mut log = open(&disk);
    let through = Some(RecordLogId { term: 1, index: 9 });
    log.use_checkpoint(&CheckpointRecord { through, ..CheckpointRecord::default() });
    let reader = log.clone();
    let pinned = reader.pin(&(0..10), u64::MAX).unwrap();
    block_on(log.purge(id(1, 7))).unwrap();
    log.sync().unwrap();
    assert_eq!(pinned.read().unwrap().len(), 10);
    assert_eq!(ids(&block_on(log.try_get_log_entries(0..10)).unwrap()), [id(1, 8), id(1, 9)]);
}

/// openraft holds up to 1,024 entries that wait to be applied, and reads 64 at a time at a start.
#[test]
fn openraft_gets_the_ids_of_entries_without_their_commands() {
    let disk = SimDisk::new(64 << 20);
    let mut log = open(&disk);
    let check = |log: &mut LogStore, terms: &[u64]| {
        let expected = Vec::from_iter((0..).zip(terms).map(|(index, term)| id(*term, index)));
        for start in 0..=expected.len() {
            let range = start as u64..100;
            let to_apply = block_on(async { log.entries_stream(range.clone()).await.try_collect().await });
            for entries in [to_apply, block_on(log.try_get_log_entries(range))].map(Result::unwrap) {
                assert_eq!(ids(&entries), expected[start..]);
                let omitted = EntryPayload::Normal(Proposal::omitted());
                assert!(entries.iter().all(|entry| entry.payload == omitted), "{entries:?}");
            }
        }
    };
    append(&mut log, 1, 0..2);
    append(&mut log, 3, 2..5);
    check(&mut log, &[1, 1, 3, 3, 3]);
    block_on(log.truncate_after(Some(id(1, 0)))).unwrap();
    check(&mut log, &[1]);
    append(&mut log, 2, 1..4);
    check(&mut log, &[1, 2, 2, 2]);
    log.sync().unwrap();
    drop(log);
    let mut log = open(&disk);
    check(&mut log, &[1, 2, 2, 2]);
    append(&mut log, 2, 4..5);
    append(&mut log, 4, 5..7);
    check(&mut log, &[1, 2, 2, 2, 2, 4, 4]);
}

/// openraft panics if it has changed the membership and doesn't find the membership in the applied entry.
#[test]
fn openraft_gets_a_membership_between_commands_whole() {
    let disk = SimDisk::new(64 << 20);
    let mut log = open(&disk);
    let membership = Entry { log_id: id(1, 2), payload: EntryPayload::Membership(Membership::default()) };
    append(&mut log, 1, 0..2);
    block_on(log.append([membership.clone()], IOFlushed::noop())).unwrap();
    append(&mut log, 1, 3..5);
    let entries: Vec<_> = block_on(async { log.entries_stream(0..5).await.try_collect().await }).unwrap();
    assert_eq!((entries.len(), &entries[2]), (5, &membership));
}

/// openraft's main loop awaits these calls, and can answer heartbeats only between them.
#[test]
fn appends_truncations_and_purges_do_not_wait_for_the_disk() {
    let disk = SimDisk::new(256 << 20);
    let mut log = open(&disk);
    append(&mut log, 1, 0..10);
    log.sync().unwrap();
    let through = Some(RecordLogId { term: 1, index: 9 });
    log.use_checkpoint(&CheckpointRecord { through, ..CheckpointRecord::default() });
    disk.hold_syncs("/raft");
    append(&mut log, 1, 10..15);
    // Append more than the cache of recent entries normally holds.
    append_large(&mut log, 1, 15..55, 1 << 20);
    let what = "it waits for a sync that is held up";
    log.purge(id(1, 5)).now_or_never().expect(what).unwrap();
    log.truncate_after(Some(id(1, 15))).now_or_never().expect(what).unwrap();
    log.save_committed(Some(id(1, 9))).now_or_never().expect(what).unwrap();
    assert_eq!((log.purged(), log.last_log_id()), (Some(id(1, 5)), Some(id(1, 15))));
    assert_eq!(log.flushed(), Some(id(1, 9)), "nothing is called stored that is not");
    disk.release_syncs();
    log.sync().unwrap();
    assert_eq!(log.flushed(), Some(id(1, 15)));
}

#[test]
fn an_entry_counts_as_flushed_by_its_term_too() {
    let disk = SimDisk::new(64 << 20);
    let mut log = open(&disk);
    append(&mut log, 1, 0..5);
    append(&mut log, 3, 5..10);
    log.sync().unwrap();
    for _ in 0..2 {
        for (id, flushed) in [
            (id(1, 4), true),
            (id(3, 9), true),
            (id(3, 6), true),
            // Ids of another term at existing indexes, and an id beyond the end of the log.
            (id(2, 6), false),
            (id(2, 9), false),
            (id(3, 10), false),
        ] {
            assert_eq!(log.has_flushed(id).unwrap(), flushed, "{id}");
        }
        drop(log);
        log = open(&disk);
    }
    disk.hold_syncs("/raft");
    append(&mut log, 3, 10..11);
    assert!(!log.has_flushed(id(3, 10)).unwrap(), "it is not on stable storage yet");
    assert!(log.has_flushed(id(3, 9)).unwrap());
    disk.release_syncs();
    log.sync().unwrap();
    assert!(log.has_flushed(id(3, 10)).unwrap());
}

/// A vote is a promise that must survive a crash. That a majority has granted the same vote is only information.
#[test]
fn a_vote_waits_for_the_disk_and_its_confirmation_does_not() {
    let disk = SimDisk::new(64 << 20);
    let mut log = open(&disk);
    let vote = Vote::new(2, 3);
    let confirmed = Vote::new_committed(2, 3);
    disk.hold_syncs("/raft");
    assert!(log.save_vote(&vote).now_or_never().is_none());
    assert_eq!(log.vote(), None, "a vote is not reported before it is stored");
    disk.release_syncs();
    block_on(log.save_vote(&vote)).unwrap();
    assert_eq!(log.vote(), Some(vote));

    disk.hold_syncs("/raft");
    log.save_vote(&confirmed).now_or_never().expect("it waits for a disk").unwrap();
    assert_eq!((block_on(log.read_vote()).unwrap(), log.vote()), (Some(confirmed), Some(vote)));
    disk.release_syncs();
    log.sync().unwrap();
    assert_eq!(log.vote(), Some(confirmed));

    // With unsynced entries, the confirmation must wait too, or openraft would consider those entries stored.
    block_on(log.save_vote(&Vote::new(4, 1))).unwrap();
    disk.hold_syncs("/raft");
    append(&mut log, 2, 0..3);
    assert!(log.save_vote(&Vote::new_committed(4, 1)).now_or_never().is_none());
    disk.release_syncs();
    // A confirmed vote for a leader that this member has not voted for is new, and must wait for the disk.
    log.sync().unwrap();
    disk.hold_syncs("/raft");
    assert!(log.save_vote(&Vote::new_committed(5, 2)).now_or_never().is_none());
    disk.release_syncs();
}

/// Only a bug in Raft can cause these calls: a gap, a lower term, the truncation of a committed entry, and an older
/// vote.
#[test]
fn a_call_that_breaks_an_invariant_panics_and_changes_nothing() {
    let faults: [fn(&mut LogStore); 4] = [
        |log| append(log, 2, 11..12),
        |log| append(log, 1, 10..11),
        |log| block_on(log.truncate_after(Some(id(2, 4)))).unwrap(),
        |log| block_on(log.save_vote(&Vote::new(1, 1))).unwrap(),
    ];
    for fault in faults {
        let disk = SimDisk::new(64 << 20);
        let mut log = open(&disk);
        block_on(log.save_vote(&Vote::new(2, 1))).unwrap();
        append(&mut log, 2, 0..10);
        block_on(log.save_committed(Some(id(2, 5)))).unwrap();
        assert!(catch_unwind(AssertUnwindSafe(|| fault(&mut log))).is_err());
        log.sync().unwrap();
        drop(log);
        let log = open(&disk);
        assert_eq!((log.last_log_id(), log.vote()), (Some(id(2, 9)), Some(Vote::new(2, 1))));
    }
}
