//! A database that is older than its tenant comes under that tenant's key: while it is read, without the key, through crashes.

use std::assert_matches;
use std::{path::Path, sync::Arc};

use bson::doc;
use coffer_document::ErrorCode;
use coffer_keyring::{DatabaseId, KeyOwner, MemberId};
use coffer_proto::internal::v1::{Command, ConvertDatabase, TenantRecord, command::Action};
use coffer_testkit::SimDisk;
use openraft::{
    EntryPayload,
    storage::{IOFlushed, RaftLogStorage},
};

use super::{
    ACME, MARKER, Owner, entries, events, hashes, is_locking, put, record, removal, replicate, revoke,
    tenant, travel::view, write,
};
use crate::{
    FEATURE, FindQuery, StorageError, StorageOptions,
    encrypted_fs::{check_header, encrypted_files},
    instance::RingKeys,
    raft_types::wire,
    testing::{
        TestNode,
        commands::{code, create_database, insert, with_retry},
        copies::send_copy,
        rotation_tests::shred,
    },
};

pub(super) fn converting() -> TenantRecord {
    TenantRecord { is_converting: true, ..record(ACME.0, "acme", &["acme_*"]) }
}

pub(super) fn conversion(database_id: u64) -> Action {
    Action::ConvertDatabase(ConvertDatabase {
        name: "acme_shop".into(),
        database_id,
        tenant_id: ACME.0,
        time_ms: 0,
    })
}

/// A leader with the key, and a database that awaits its conversion. That has documents in a file and in memory.
fn leader(dir: &Path) -> (TestNode, Owner, u64) {
    let mut node = TestNode::open(dir, 1);
    let owner = Owner::new(dir);
    let blank = node.append(EntryPayload::Blank);
    node.engine.applier().apply(&blank).unwrap();
    let database = node.run(create_database("acme_shop")).database_id;
    write(&mut node, database, 1);
    node.engine.databases().checkpoint().unwrap();
    let retried = with_retry(insert(database, "c", &[doc! { "_id": 2, "text": MARKER }]), 7, 3, 0, 77_000);
    node.run_command(Command { feature: FEATURE, ..retried });
    assert_ne!(
        code(&node.run(tenant(ACME.0, "acme", &["acme_*"]))),
        0,
        "its leader has not seen the database"
    );
    assert_eq!(code(&node.run(put(&converting()))), 0);
    owner.grant(&node);
    (node, owner, database)
}

/// What the member's background tasks do.
fn settle(node: &mut TestNode) {
    node.engine.tenants().unlock(ACME);
    shred(node).unwrap();
    (0..10).for_each(|_| node.engine.keys().rewrite_databases().unwrap());
}

/// How many files of a database the member's own keys decrypt.
fn open_alone(node: &TestNode, database: u64) -> usize {
    let id = DatabaseId(database);
    let disk = &**node.engine.databases().opener().disk();
    let keys = RingKeys::new(node.keyring.clone(), KeyOwner::Database(id));
    let files = encrypted_files(disk, &node.engine.databases().dir(id)).unwrap();
    files.iter().filter(|file| matches!(check_header(disk, &keys, &file.path), Ok(Some(_)))).count()
}

#[test]
fn it_is_converted_under_a_cursor_and_a_stream_and_leaves_no_earlier_file_entry_or_block() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, owner, database) = leader(dir.path());
    let padded = Vec::from_iter((10..210).map(|id| doc! { "_id": id, "pad": "x".repeat(1000) }));
    node.run(insert(database, "c", &padded));
    let mut cursor = node.engine.queries().find(FindQuery::new(DatabaseId(database), "c")).unwrap();
    cursor.next_batch(1, usize::MAX).unwrap();
    let engine = node.engine.clone();
    let tenants = engine.tenants();
    assert!(
        tenants.check_copy(Some(ACME), "acme_shop").is_err() && tenants.unconverted(&converting()).len() == 1
    );

    assert_eq!(code(&node.run(conversion(database))), 0);
    let sealed_from = node.next_id().index;
    assert_ne!(code(&node.run(conversion(database))), 0);
    write(&mut node, database, 3);
    let log: Vec<u8> = entries(&node, sealed_from).iter().flat_map(wire::encode_entry).collect();
    assert!(!String::from_utf8_lossy(&log).contains(MARKER));
    assert!(
        tenants.check_copy(Some(ACME), "acme_shop").is_ok() && tenants.unconverted(&converting()).is_empty()
    );
    assert_eq!((events(&node), engine.sessions().newest_log_time().unwrap()), (Ok(203), Some(77_000)));
    assert!(tenants.status(ACME).converting == 1 && open_alone(&node, database) > 0);
    assert_eq!(engine.keys().last_unshredded(), Some(sealed_from - 1));

    settle(&mut node);
    assert_eq!(cursor.next_batch(1000, usize::MAX).unwrap().len(), 201);
    drop(cursor);
    settle(&mut node);
    assert_eq!((tenants.status(ACME).converting, open_alone(&node, database)), (0, 0));
    assert_eq!((engine.keys().last_unshredded(), node.keyring.versions(KeyOwner::Raft).len()), (None, 1));
    let before = hashes(&node, database);
    let caches = &engine.databases().opener().caches;
    assert!(caches.bytes() > 200_000);
    revoke(&node);
    caches.balance();
    assert!(caches.bytes() < 20_000, "{}", caches.bytes());
    assert_eq!(hashes(&node, database), Err(ErrorCode::TenantKeyRevoked.number()));
    owner.grant(&node);
    assert_eq!(hashes(&node, database), before);
}

#[test]
fn a_member_without_the_key_and_one_with_a_snapshot_are_converting_until_they_have_it() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, owner, database) = leader(dir.path());
    let mut second = TestNode::open(dir.path(), 2);
    let earlier = view(&leader);
    leader.run(conversion(database));
    let scanned = earlier.scan(DatabaseId(database), |_, _| Ok::<_, StorageError>(()));
    assert_matches!(scanned, Err(StorageError::Busy(_)));
    write(&mut leader, database, 3);
    replicate(&leader, &mut second);
    assert_eq!(second.engine.sessions().newest_log_time().unwrap(), Some(77_000));
    let third = TestNode::open(dir.path(), 3);
    send_copy(&second, &third);
    settle(&mut second);
    for node in [&second, &third] {
        assert_eq!(hashes(node, database), Err(ErrorCode::TenantKeyUnavailable.number()));
        assert_eq!(node.engine.tenants().status(ACME).converting, 1);
        owner.grant(node);
        assert_eq!(hashes(node, database), hashes(&leader, database));
    }
    assert!(third.keyring.tenant_of(DatabaseId(database)).unwrap().conversion.unwrap().has_earlier_files);
    settle(&mut second);
    assert_eq!((second.engine.tenants().status(ACME).converting, open_alone(&second, database)), (0, 0));
}

#[test]
fn a_tenant_that_is_removed_first_leaves_the_database_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _, database) = leader(dir.path());
    assert_eq!(code(&node.run(removal("acme"))), 0);
    assert_ne!(code(&node.run(conversion(database))), 0);
    write(&mut node, database, 3);
    assert_eq!(node.engine.databases().tenant_of(DatabaseId(database)), None);

    node.run(put(&converting()));
    assert_eq!(code(&node.run(conversion(database))), 0);
    assert_ne!(code(&node.run(removal("acme"))), 0);
}

#[test]
fn a_power_failure_at_any_sync_of_a_conversion_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, owner, database) = leader(dir.path());
    let first = leader.next_id().index as usize;
    leader.run(conversion(database));
    write(&mut leader, database, 3);
    let log = entries(&leader, 0);
    let expected = hashes(&leader, database);
    for number in 0.. {
        // The keystore is on the same disk.
        let open = |disk: &SimDisk| {
            let disk = Arc::new(disk.clone());
            let cmk = &owner.service;
            let path = Path::new("/m/keyring/keystore.json");
            let keyring = cmk.keyring(path, leader.keyring.cluster_id().clone(), MemberId(2), disk.clone());
            let options = StorageOptions { disk, ..StorageOptions::small("/m") };
            TestNode::try_open_with(options, futures::executor::block_on(keyring).unwrap()).unwrap()
        };
        let disk = SimDisk::new(1 << 30);
        let mut node = open(&disk);
        let next = |node: &mut TestNode, entry: &crate::raft_types::Entry| {
            let failed = |error| StorageError::io("append", error);
            futures::executor::block_on(node.log.append([entry.clone()], IOFlushed::noop()))
                .map_err(failed)?;
            node.log.sync().map_err(failed)?;
            node.engine.applier().apply(entry).map(drop)
        };
        log[..first].iter().for_each(|entry| next(&mut node, entry).unwrap());
        owner.grant(&node);
        disk.cut_power_at_sync(disk.sync_count() + number, number % 2 == 1);
        let done = log[first..].iter().try_for_each(|entry| next(&mut node, entry)).and_then(|()| {
            node.engine.tenants().unlock(ACME);
            node.engine.databases().checkpoint().map(drop)
        });
        let was_cut = disk.is_off();
        assert!(done.is_ok() || was_cut, "{done:?}");
        node.crash();

        let mut node = open(&disk.power_loss(number));
        replicate(&leader, &mut node);
        assert_eq!(node.engine.sessions().newest_log_time().unwrap(), Some(77_000), "{number}");
        owner.grant(&node);
        assert_eq!((hashes(&node, database), events(&node)), (expected.clone(), Ok(3)), "{number}");
        assert!(node.engine.tenants().unconverted(&converting()).is_empty());
        assert_ne!(code(&node.run(removal("acme"))), 0, "{number}");
        if !was_cut {
            return assert!(number > 8, "only {number} cuts");
        }
    }
}

#[test]
fn a_copy_that_began_before_a_conversion_gives_way_to_a_lock() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, _, database) = leader(dir.path());
    let copy = view(&leader);
    let scan_another_database = || copy.scan(crate::ADMIN, |_, _| Ok::<_, StorageError>(()));
    assert_eq!(code(&leader.run(conversion(database))), 0);
    scan_another_database().unwrap();
    revoke(&leader);
    assert!(is_locking(&leader.engine), "the copy holds the key");
    assert_matches!(scan_another_database(), Err(StorageError::Busy(_)));
    drop(copy);
    assert!(!is_locking(&leader.engine));
}
