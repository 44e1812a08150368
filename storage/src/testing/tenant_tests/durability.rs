//! A database's files, its backlog and the log together keep every section: through locks, power failures and damage.

use std::assert_matches;
use std::sync::Arc;

use bson::doc;
use coffer_document::ErrorCode;
use coffer_keyring::DatabaseId;
use coffer_testkit::SimDisk;
use openraft::storage::{IOFlushed, RaftLogStorage};

use super::{ACME, entries, hashes, leader, replicate, revoke, travel::view, write};
use crate::{
    StorageError, StorageOptions,
    instance::BacklogFiles,
    testing::{TestNode, commands::count, copies::send_copy, keyring},
};

/// `w`rite, `g`rant, `r`evoke, `c`heckpoint: a backlog of two files, a lock with unflushed writes, and a second backlog.
const SCRIPT: &str = "wcwcwgwwrwcwgrwcgw";

#[test]
fn a_power_failure_at_any_sync_loses_no_section() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, owner, database) = leader(dir.path());
    let first = leader.next_id().index as usize;
    (0..SCRIPT.matches('w').count() as i32).for_each(|id| write(&mut leader, database, id));
    let log = entries(&leader, 0);
    let expected = hashes(&leader, database);
    for number in 0.. {
        let own = tempfile::tempdir().unwrap();
        let open = |disk: &SimDisk| {
            let options = StorageOptions {
                disk: Arc::new(disk.clone()),
                ..StorageOptions::small(own.path().join("m"))
            };
            TestNode::try_open_with(options, keyring(own.path(), 2)).unwrap()
        };
        let disk = SimDisk::new(1 << 30);
        let mut node = open(&disk);
        let mut log = log.iter();
        let mut next = |node: &mut TestNode| {
            let entry = log.next().unwrap();
            let failed = |error| StorageError::io("append", error);
            futures::executor::block_on(node.log.append([entry.clone()], IOFlushed::noop()))
                .map_err(failed)?;
            node.log.sync().map_err(failed)?;
            node.engine.applier().apply(entry).map(drop)
        };
        (0..first).for_each(|_| next(&mut node).unwrap());
        disk.cut_power_at_sync(disk.sync_count() + number, number % 2 == 1);
        for step in SCRIPT.chars().take_while(|_| !disk.is_off()) {
            let mut done = Ok(());
            match step {
                'w' => done = next(&mut node),
                'c' => done = node.engine.databases().checkpoint().map(drop),
                'g' => owner.grant(&node),
                _ => revoke(&node),
            }
            assert!(done.is_ok() || disk.is_off(), "{done:?}");
        }
        let was_cut = disk.is_off();
        node.crash();

        let mut node = open(&disk.power_loss(number));
        replicate(&leader, &mut node);
        owner.grant(&node);
        assert_eq!(
            (hashes(&node, database), node.engine.tenants().status(ACME).damage),
            (expected.clone(), None),
            "{number}"
        );
        if !was_cut {
            return assert!(number > SCRIPT.len() as u64, "only {number} cuts");
        }
    }
}

#[test]
fn files_that_may_be_ahead_are_not_served_before_the_log_is_applied() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, owner, database) = leader(dir.path());
    node.commit();
    write(&mut node, database, 1);
    node.engine.databases().flush_largest().unwrap();
    revoke(&node);
    node.crash();

    let node = TestNode::open(dir.path(), 1);
    owner.grant(&node);
    assert_eq!(hashes(&node, database), Err(ErrorCode::TenantKeyUnavailable.number()));
    assert_matches!(view(&node).with_images().unwrap().check_exact(), Err(StorageError::Busy(_)));
    // A member that needs a snapshot gets one, and waits likewise.
    let other = TestNode::open(dir.path(), 2);
    send_copy(&node, &other);
    owner.grant(&other);
    assert_eq!(hashes(&other, database), Err(ErrorCode::TenantKeyUnavailable.number()));
    assert!(view(&other).with_images().unwrap().check_exact().is_err());
    let rest = entries(&node, node.engine.databases().published_index() + 1);
    for member in [&node, &other] {
        rest.iter().for_each(|entry| drop(member.engine.applier().apply(entry).unwrap()));
        member.engine.tenants().unlock(ACME);
        assert_eq!(count(member, database, "c", doc! {}, 0, 0), 1);
        view(member).with_images().unwrap().check_exact().unwrap();
    }
}

#[test]
fn a_damaged_backlog_keeps_its_database_locked_and_the_member_running() {
    for is_swapped in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (mut leader, owner, database) = leader(dir.path());
        let mut follower = TestNode::open(dir.path(), 2);
        for id in 0..3 {
            write(&mut leader, database, id);
            replicate(&leader, &mut follower);
            follower.engine.databases().checkpoint().unwrap();
        }
        let file =
            |number| follower.engine.databases().dir(DatabaseId(database)).join(BacklogFiles::name(number));
        match is_swapped {
            true => std::fs::copy(file(0), file(1)).map(drop).unwrap(),
            false => std::fs::File::options().write(true).open(file(2)).unwrap().set_len(80).unwrap(),
        }
        owner.grant(&follower);
        assert!(follower.engine.tenants().status(ACME).damage.is_some());
        assert_eq!(hashes(&follower, database), Err(ErrorCode::TenantKeyUnavailable.number()));
        write(&mut leader, database, 9);
        replicate(&leader, &mut follower);
        assert!(
            follower.engine.databases().checkpoint().unwrap() && follower.log.failed().borrow().is_none()
        );
    }
}

#[test]
fn locks_and_checkpoints_beside_the_entries_lose_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, owner, database) = leader(dir.path());
    let mut follower = TestNode::open(dir.path(), 2);
    (0..400).for_each(|id| write(&mut leader, database, id));
    entries(&leader, 0).into_iter().for_each(|entry| follower.append_entry(entry));
    follower.commit();
    std::thread::scope(|scope| {
        let apply = scope.spawn(|| {
            for entry in entries(&leader, 0) {
                follower.engine.applier().apply(&entry).unwrap();
                // As long as a sync takes, so that the other thread gets many turns.
                leader.log.sync().and_then(|()| std::fs::File::open(dir.path())?.sync_all()).unwrap();
            }
        });
        while !apply.is_finished() {
            scope.spawn(|| follower.engine.databases().checkpoint().unwrap());
            if follower.engine.tenants().take_key(owner.key(), 1) {
                follower.engine.tenants().unlock(ACME);
            }
            revoke(&follower);
        }
    });
    follower.crash();
    let follower = TestNode::open(dir.path(), 2);
    owner.grant(&follower);
    assert_eq!(hashes(&follower, database), hashes(&leader, database));
}
