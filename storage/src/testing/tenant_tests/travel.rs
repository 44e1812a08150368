//! Images: a tenant's database in copies, backups and restores, whoever has the key.

use std::assert_matches;
use std::sync::Arc;

use coffer_keyring::{DatabaseId, KeyOwner};

use super::{MARKER, hashes, is_locking, leader, replicate, revoke, write};
use crate::{
    Restoration, StorageError, StorageOptions,
    snapshot::{Images, PinnedDatabases},
    testing::{TestNode, commands::create_database, copies::send_copy, keyring},
};

pub(super) fn view(node: &TestNode) -> Arc<PinnedDatabases> {
    Arc::new(PinnedDatabases::new(&node.engine).unwrap())
}

#[test]
fn a_database_passes_through_members_that_never_had_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, owner, database) = leader(dir.path());
    let mut second = TestNode::open(dir.path(), 2);
    let unwritten = leader.run(create_database("acme_empty")).database_id;
    // In its own files, in a file of its backlog, and in memory.
    for id in 0..3 {
        write(&mut leader, database, id);
        replicate(&leader, &mut second);
        match id {
            0 => {
                owner.grant(&second);
                revoke(&second);
            }
            1 => assert!(second.engine.databases().checkpoint().unwrap()),
            _ => {}
        }
    }
    let [third, fourth] = [3, 4].map(|id| TestNode::open(dir.path(), id));
    send_copy(&second, &third);
    send_copy(&third, &fourth);
    owner.grant(&fourth);
    assert_eq!(hashes(&fourth, database), hashes(&leader, database));
    assert_eq!(hashes(&fourth, unwritten), Ok(Vec::new()));

    fourth.engine.keys().rewrite_databases().unwrap();
    let half =
        |node: &TestNode| *node.keyring.current(KeyOwner::Database(DatabaseId(database))).unwrap().bytes();
    assert!(
        half(&third) == half(&second) && half(&fourth) != half(&second),
        "an open one gets a half of its own"
    );
    drop(view(&second).with_images().unwrap());
    assert_eq!(std::fs::read_dir(second.engine.databases().temporary_dir()).unwrap().count(), 0);
}

#[test]
fn an_image_has_the_entries_that_came_after_its_files() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, _, database) = leader(dir.path());
    write(&mut leader, database, 1);
    let engine = leader.engine.clone();
    let databases = engine.databases();
    let mut images = Images::begin(databases, &databases.slots(), databases.published_index()).unwrap();
    write(&mut leader, database, 2);
    images.complete(databases, databases.slots().into_iter(), databases.published_index()).unwrap();
    assert_eq!(images.get(DatabaseId(database)).unwrap().note.backlog.unwrap().end, leader.next_id().index);
}

#[test]
fn the_image_of_an_open_database_is_exact_beside_writes_and_outlives_a_revocation() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, owner, database) = leader(dir.path());
    write(&mut leader, database, -1);
    let engine = leader.engine.clone();
    let first = leader.engine.databases().published_index();
    let offered = view(&leader);
    let whole = std::thread::scope(|scope| {
        let images = scope.spawn(|| offered.with_images().unwrap());
        (0..).take_while(|_| !images.is_finished()).for_each(|id| write(&mut leader, database, id));
        images.join().unwrap()
    });
    write(&mut leader, database, -2);
    revoke(&leader);
    assert!(!is_locking(&engine), "no view holds the key");

    let options =
        StorageOptions { max_replay_bytes: 0, ..StorageOptions::small(dir.path().join("restored")) };
    let restoration = Restoration::begin(&options, &keyring(dir.path(), 9)).unwrap();
    let last = whole.meta().last_log_id.unwrap();
    restoration.skip_to(*last.leader_id, last.index);
    for stored in whole.databases().unwrap() {
        let mut loader = restoration.load(stored.id);
        let copy = |key: &[u8], value: &[u8]| {
            assert!(!String::from_utf8_lossy(value).contains(MARKER));
            loader.write([(key, value)].into_iter())
        };
        whole.scan(stored.id, copy).unwrap();
        loader.finish().unwrap();
    }
    // Each is preceded by a checkpoint.
    for entry in engine.log_archive().entries(last.index + 1, u64::MAX).unwrap().unwrap() {
        restoration.apply(entry.entry, DatabaseId(entry.database_id)).unwrap();
    }
    assert_matches!(restoration.unlock(DatabaseId(database), &engine), Err(StorageError::Locked(_)));
    owner.grant(&leader);
    restoration.unlock(DatabaseId(database), &engine).unwrap();
    let mut documents = 0;
    let count = |_| {
        documents += 1;
        Ok::<_, StorageError>(())
    };
    restoration.documents(DatabaseId(database), "c", count).unwrap();
    assert_eq!(documents, 1 + engine.databases().published_index() - first);

    revoke(&leader);
    assert!(is_locking(&engine));
    restoration.lock(DatabaseId(database)).unwrap();
    assert!(!is_locking(&engine));
}
