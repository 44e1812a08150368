//! Commits across power failures, in the archive of the log, and in their records.

use std::sync::Arc;

use bson::doc;
use coffer_proto::internal::v1::command::Action;
use coffer_testkit::SimDisk;
use openraft::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage};

use super::{Leader, command, set};
use crate::{
    StorageError, StorageOptions,
    raft_types::Entry,
    testing::{
        TestNode,
        commands::{find, update},
        keyring,
    },
    transaction::Isolation,
};

const TRANSFERS: i32 = 6;

/// Moves 1 from `a` to `b`, and flushes some of the three databases that a commit writes to.
fn transfer(leader: &mut Leader, number: i32, acknowledged: &mut i32) -> Result<(), StorageError> {
    let engine = leader.node.engine.clone();
    let mut transaction = leader.begin(Isolation::Snapshot);
    for (database, amount) in [(leader.a, -1), (leader.b, 1)] {
        let action = Action::Update(update(database, "c", doc! {"_id": 1}, doc! {"$inc": {"n": amount}}));
        assert!(transaction.write(engine.transactions(), &command(action))?.is_ok());
    }
    let payload = EntryPayload::Normal(leader.propose(transaction)?);
    let log_id = leader.node.next_id();
    let failed = |error| StorageError::io("append", error);
    futures::executor::block_on(leader.node.log.append([Entry { log_id, payload }], IOFlushed::noop()))
        .map_err(failed)?;
    leader.node.log.sync().map_err(failed)?;
    *acknowledged += 1;
    engine.applier().apply(&leader.node.log.read_entries(log_id.index, log_id.index + 1, u64::MAX)?[0])?;
    match number % 4 {
        0 => engine.databases().checkpoint().map(drop),
        1 => engine.databases().admin()?.flush().map(drop),
        other => engine
            .databases()
            .instance(coffer_keyring::DatabaseId([leader.a, leader.b][other as usize - 2]))?
            .flush()
            .map(drop),
    }
}

#[test]
fn transfers_keep_their_total_after_a_power_failure_at_every_sync() {
    for number in 0.. {
        let dir = tempfile::tempdir().unwrap();
        let open = |disk: &SimDisk| {
            let mut options = StorageOptions::small(dir.path().join("member-1"));
            options.disk = Arc::new(disk.clone());
            TestNode::try_open_with(options, keyring(dir.path(), 1)).unwrap()
        };
        let disk = SimDisk::new(1 << 30);
        let mut leader = Leader::on(open(&disk));
        let mut acknowledged = 0;
        disk.cut_power_at_sync(disk.sync_count() + number / 2, number % 2 == 1);
        let ended = (1..=TRANSFERS).try_for_each(|number| transfer(&mut leader, number, &mut acknowledged));
        let was_cut = disk.is_off();
        let Leader { node, a, b, .. } = leader;
        assert!(was_cut || ended.is_ok(), "{ended:?}");
        node.crash();

        let node = open(&disk.power_loss(number));
        let next = node.engine.databases().applied().map_or(0, |id| id.index + 1);
        for entry in node.log.read_entries(next, node.next_id().index, u64::MAX).unwrap() {
            node.engine.applier().apply(&entry).unwrap();
        }
        let [from, to] =
            [a, b].map(|db| find(&node, db, "c", doc! {"_id": 1}, |_| ()).unwrap()[0].get_i32("n").unwrap());
        assert!(from + to == 0 && to >= acknowledged, "{number}: {from} and {to} after {acknowledged}");
        assert_eq!(node.engine.sessions().last_commit(&[7; 16]).unwrap().unwrap_or(0), to as u64);
        if !was_cut {
            return assert!(number > 2 * TRANSFERS as u64, "only {number} cuts");
        }
    }
}

#[test]
fn each_part_of_an_archived_commit_has_only_its_own_database() {
    let (mut leader, _dir) = Leader::new();
    let mut transaction = leader.begin(Isolation::Snapshot);
    let secrets = [(leader.a, "of-first"), (leader.b, "of-second")];
    for (database, secret) in secrets {
        leader.write(&mut transaction, set(database, 1, doc! {"secret": secret})).unwrap();
    }
    leader.commit(transaction).unwrap();
    let engine = &leader.node.engine;
    let entry = engine
        .log_archive()
        .entries(engine.databases().published_index(), u64::MAX)
        .unwrap()
        .unwrap()
        .remove(0);
    let parts = entry.sections.iter().map(|section| (section.database_id, &section.entry));
    let parts: Vec<_> = parts.chain([(entry.database_id, &entry.entry)]).collect();
    assert_eq!(parts.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [leader.a, leader.b, 0]);
    for (owner, secret) in secrets {
        parts.iter().for_each(|(id, bytes)| {
            assert_eq!(String::from_utf8_lossy(bytes).contains(secret), *id == owner)
        });
    }
}

#[test]
fn a_commit_is_on_record_for_half_an_hour_and_wakes_no_watcher_of_system_records() {
    const MINUTE: i64 = 60_000;
    let (mut leader, _dir) = Leader::new();
    let engine = leader.node.engine.clone();
    let changes = leader.node.engine.system().changes();
    let records = || engine.databases().admin().unwrap().with_prefix(crate::instance::Key::COMMITS).count();
    for (minute, kept) in [(29, 1), (59, 2), (60, 2), (200, 1)] {
        let mut transaction = leader.begin(Isolation::Snapshot);
        leader.write(&mut transaction, set(leader.a, 1, doc! {"n": minute})).unwrap();
        leader.time_ms = minute * MINUTE;
        leader.commit(transaction).unwrap();
        assert_eq!(
            (records(), engine.sessions().last_commit(&[7; 16]).unwrap()),
            (kept, Some(leader.commits))
        );
        assert_eq!(engine.sessions().newest_log_time().unwrap(), Some(leader.time_ms));
    }
    assert!(!changes.has_changed().unwrap());
}
