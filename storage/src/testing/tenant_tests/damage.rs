//! Damage takes one database of one member out of service, loses no write, and is repaired from a peer without the tenant's key.

mod without_tenant;

use std::assert_matches;
use std::{path::PathBuf, sync::Arc};

use bson::doc;
use coffer_disk::{Disk, OpenMode, read_full, write_full};
use coffer_document::ErrorCode;
use coffer_keyring::{DatabaseId, MemberId};
use coffer_testkit::SimDisk;

use super::{ACME, Owner, events, hashes, leader, replicate, revoke, travel::view, write};
use crate::{
    RepairStage, StorageError, StorageOptions,
    instance::opener::list,
    testing::{
        TestNode,
        commands::{code, create_database, drop_database, insert},
        copies::{send_copy, stage_repair},
    },
};

const UNAVAILABLE: Result<Vec<crate::CollectionHash>, i32> = Err(ErrorCode::TenantKeyUnavailable.number());

/// The database's files whose names contain `part`.
fn files(node: &TestNode, database: u64, part: &str) -> Vec<PathBuf> {
    let dir = node.engine.databases().dir(DatabaseId(database));
    let names = list(&**node.engine.databases().opener().disk(), &dir).unwrap();
    let found: Vec<_> = names.iter().filter(|name| name.contains(part)).map(|name| dir.join(name)).collect();
    assert!(!found.is_empty(), "no {part} among {names:?}");
    found
}

/// Flips a bit in the first chunk or frame of each of those files. A second call flips it back.
fn flip(node: &TestNode, database: u64, part: &str) {
    for path in files(node, database, part) {
        let file = node.engine.databases().opener().disk().open(&path, OpenMode::Edit).unwrap();
        let mut byte = [0];
        read_full(&*file, &mut byte, 110).unwrap();
        write_full(&*file, &[byte[0] ^ 1], 110).unwrap();
        file.sync().unwrap();
    }
}

fn scrub(node: &TestNode) {
    let repairs = node.engine.repairs();
    for file in repairs.databases_to_scrub().into_iter().flat_map(|id| repairs.files_to_scrub(id)) {
        repairs.scrub(&file);
    }
}

fn stages(node: &TestNode) -> Vec<RepairStage> {
    node.engine.repairs().damaged().into_iter().map(|database| database.report.stage).collect()
}

/// A leader and a follower with the key, each with a table of the tenant's database.
fn pair(dir: &std::path::Path) -> (TestNode, TestNode, Owner, u64) {
    let (mut leader, owner, database) = leader(dir);
    let mut follower = TestNode::open(dir, 2);
    owner.grant(&follower);
    write(&mut leader, database, 0);
    replicate(&leader, &mut follower);
    for node in [&leader, &follower] {
        node.engine.databases().checkpoint().unwrap();
    }
    (leader, follower, owner, database)
}

#[test]
fn a_scrub_finds_damage_in_every_kind_of_file_and_a_peer_repairs_it_while_nobody_has_the_key() {
    for part in [".sst", "MANIFEST", "CURRENT", "BACKLOG"] {
        let dir = tempfile::tempdir().unwrap();
        let (mut leader, mut follower, owner, database) = pair(dir.path());
        revoke(&follower);
        write(&mut leader, database, 1);
        replicate(&leader, &mut follower);
        follower.engine.databases().checkpoint().unwrap();
        let expected = hashes(&leader, database);
        revoke(&leader);
        scrub(&follower);
        assert_eq!(stages(&follower), [], "{part}");

        flip(&follower, database, part);
        scrub(&follower);
        assert_eq!(stages(&follower), [RepairStage::Found], "{part}");
        assert!(stage_repair(&leader, &follower, database).unwrap().install().unwrap());
        scrub(&follower);
        assert_eq!(stages(&follower), [], "{part}");
        follower.crash();
        let follower = TestNode::open(dir.path(), 2);
        owner.grant(&follower);
        assert_eq!(hashes(&follower, database), expected, "{part}");
    }
}

#[test]
fn a_missing_table_is_found_without_the_key_before_it_reaches_an_image() {
    for (finder, restarts) in [("scrub", false), ("image", false), ("scrub", true), ("image", true)] {
        let dir = tempfile::tempdir().unwrap();
        let (leader, mut follower, owner, database) = pair(dir.path());
        let expected = hashes(&leader, database);
        revoke(&follower);
        if restarts {
            follower.crash();
            follower = TestNode::open(dir.path(), 2);
        }
        assert!(view(&follower).with_images().is_ok());
        let table = files(&follower, database, ".sst").remove(0);
        follower.engine.databases().opener().disk().remove(&table).unwrap();
        match finder {
            "scrub" => scrub(&follower),
            _ => assert!(matches!(view(&follower).with_images(), Err(StorageError::Busy(_)))),
        }
        assert_eq!(stages(&follower), [RepairStage::Found], "{finder}, restarts: {restarts}");
        assert!(stage_repair(&leader, &follower, database).unwrap().install().unwrap());
        owner.grant(&follower);
        assert_eq!(hashes(&follower, database), expected);
    }
}

#[test]
fn a_compaction_after_the_last_note_is_no_missing_table() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, _, _, database) = pair(dir.path());
    write(&mut leader, database, 1);
    leader.engine.databases().checkpoint().unwrap();
    let counted = leader.engine.databases().map().get(DatabaseId(database)).unwrap().note().tables.unwrap();
    leader
        .engine
        .databases()
        .instance(DatabaseId(database))
        .unwrap()
        .db()
        .compact_range(None::<&[u8]>, None::<&[u8]>);
    leader.crash();
    let leader = TestNode::open(dir.path(), 1);
    assert!((files(&leader, database, ".sst").len() as u64) < counted.count);
    scrub(&leader);
    assert!(view(&leader).with_images().is_ok());
    assert_eq!(stages(&leader), []);
}

#[test]
fn a_write_that_meets_damage_stops_no_member_and_is_there_after_the_repair() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, mut follower, owner, database) = pair(dir.path());
    let plain = leader.run(create_database("plain")).database_id;
    let padded = Vec::from_iter((10..210).map(|id| doc! { "_id": id, "pad": "x".repeat(1000) }));
    leader.run(insert(database, "c", &padded));
    replicate(&leader, &mut follower);
    assert!(follower.engine.databases().close_idle(DatabaseId(database)).unwrap());
    flip(&follower, database, ".sst");
    for (database, id) in [(database, 1), (plain, 1), (database, 2)] {
        write(&mut leader, database, id);
    }
    replicate(&leader, &mut follower);
    assert_eq!(hashes(&follower, database), UNAVAILABLE);
    assert_eq!(events(&follower), Err(ErrorCode::TenantKeyUnavailable.number()));
    assert_eq!(hashes(&follower, plain), hashes(&leader, plain));
    assert!(follower.engine.databases().checkpoint().unwrap() && follower.log.failed().borrow().is_none());

    // The image is ahead of the follower at first, and behind it in the end.
    write(&mut leader, database, 3);
    let mut repair = stage_repair(&leader, &follower, database).unwrap();
    assert!(!repair.install().unwrap());
    write(&mut leader, database, 4);
    replicate(&leader, &mut follower);
    assert!(repair.install().unwrap());
    owner.grant(&follower);
    assert_eq!(
        (hashes(&follower, database), events(&follower)),
        (hashes(&leader, database), events(&leader))
    );
}

#[test]
fn without_a_peer_the_backlog_keeps_the_writes_that_were_only_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, mut follower, owner, database) = pair(dir.path());
    write(&mut leader, database, 1);
    replicate(&leader, &mut follower);
    let reader = follower.engine.databases().instance(DatabaseId(database)).unwrap();
    flip(&follower, database, ".sst");
    scrub(&follower);
    write(&mut leader, database, 2);
    replicate(&leader, &mut follower);
    assert_matches!(reader.check_open(), Err(StorageError::Locked(_)));
    assert!(follower.engine.databases().checkpoint().unwrap());
    assert!(
        !stage_repair(&leader, &follower, database).unwrap().install().unwrap(),
        "a reader has the files open"
    );
    drop(reader);

    // As if the operator had put a good copy of the file back. The restart replays nothing.
    flip(&follower, database, ".sst");
    follower.crash();
    let follower = TestNode::open(dir.path(), 2);
    owner.grant(&follower);
    assert_eq!(hashes(&follower, database), hashes(&leader, database));
}

#[test]
fn a_lock_of_a_damaged_database_releases_the_key() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, _, _, database) = pair(dir.path());
    write(&mut leader, database, 1);
    flip(&leader, database, ".sst");
    scrub(&leader);
    revoke(&leader);
    assert!(!leader.engine.tenants().is_in_use(ACME) && leader.log.failed().borrow().is_none());
}

#[test]
fn no_damage_is_sent_until_the_repair_has_failed_and_then_the_receiver_knows_it() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, follower, _, database) = pair(dir.path());
    let id = DatabaseId(database);
    flip(&leader, database, ".sst");
    let whole = view(&leader).with_images().unwrap();
    assert_matches!(whole.scan(id, |_, _| Ok::<_, StorageError>(())), Err(StorageError::Busy(_)));
    assert_eq!(hashes(&leader, database), UNAVAILABLE);
    leader.engine.repairs().isolate();
    assert!(matches!(view(&leader).with_images(), Err(StorageError::Busy(_))));

    leader.engine.repairs().give_up(id);
    assert!(view(&leader).with_images().unwrap().has_damaged_image());
    let third = TestNode::open(dir.path(), 3);
    send_copy(&leader, &third);
    assert_eq!(stages(&third), [RepairStage::Isolated]);
    assert!(matches!(stage_repair(&leader, &third, database), Err(StorageError::DamagedImage(_))));
    assert!(stage_repair(&follower, &third, database).unwrap().install().unwrap());

    assert_eq!(code(&leader.run(drop_database("acme_shop", database))), 0);
    assert_eq!(stages(&leader), []);
}

#[test]
fn a_power_failure_at_any_sync_of_a_repair_leaves_the_database_whole_or_known_as_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, _, owner, database) = pair(dir.path());
    write(&mut leader, database, 1);
    let expected = hashes(&leader, database);
    for number in 0.. {
        // The keystore is on the same disk.
        let open = |disk: &SimDisk| {
            let disk: Arc<dyn Disk> = Arc::new(disk.clone());
            let path = std::path::Path::new("/m/keyring/keystore.json");
            let keyring =
                owner.service.keyring(path, leader.keyring.cluster_id().clone(), MemberId(2), disk.clone());
            let options = StorageOptions { disk, ..StorageOptions::small("/m") };
            TestNode::try_open_with(options, futures::executor::block_on(keyring).unwrap()).unwrap()
        };
        let disk = SimDisk::new(1 << 30);
        let mut node = open(&disk);
        owner.grant(&node);
        replicate(&leader, &mut node);
        revoke(&node);
        node.engine.databases().checkpoint().unwrap();
        flip(&node, database, ".sst");
        scrub(&node);
        let mut repair = stage_repair(&leader, &node, database).unwrap();
        disk.cut_power_at_sync(disk.sync_count() + number, number % 2 == 1);
        let done = repair.install();
        let was_cut = disk.is_off();
        assert!(matches!(done, Ok(true)) || was_cut, "{done:?}");
        drop(repair);
        node.crash();

        let node = open(&disk.power_loss(number));
        scrub(&node);
        if !stages(&node).is_empty() {
            assert!(was_cut && stage_repair(&leader, &node, database).unwrap().install().unwrap());
        }
        owner.grant(&node);
        assert_eq!(hashes(&node, database), expected, "{number}");
        if !was_cut {
            return assert!(number > 5, "only {number} cuts");
        }
    }
}
