//! A table file vanishes under an open database, after the pool has closed its descriptor.

use std::{assert_matches, fs, path::Path};

use bson::{Document, doc};
use coffer_keyring::{DatabaseId, Keyring};
use coffer_proto::internal::v1::Command;
use rocksdb::IteratorMode;

use super::{
    TestNode,
    commands::{create_database, insert},
    keyring,
    node::proposed,
    plain_keyring,
};
use crate::{
    StorageError, StorageOptions,
    instance::rewrite::compact,
    raft_types::{FEATURE, wire},
    sequencer::{Grouping, Request, Sequencer},
};

/// A member with cold caches, whose open database has lost its only table.
struct Loss {
    node: TestNode,
    database: DatabaseId,
    /// The keys that the table had.
    keys: Vec<Box<[u8]>>,
}

impl Loss {
    fn new(dir: &Path, keyring: fn(&Path, u64) -> Keyring) -> Self {
        let options = StorageOptions { max_descriptors: 1, ..StorageOptions::new(dir.join("member-1")) };
        let open = || TestNode::try_open_with(options.clone(), keyring(dir, 1)).unwrap();
        let mut node = open();
        let database = DatabaseId(node.run(create_database("shop")).database_id);
        let documents = Vec::from_iter((0..200).map(document));
        node.run(insert(database.0, "c", &documents));
        node.commit();
        let instance = node.engine.databases().instance(database).unwrap();
        instance.db().flush().unwrap();
        let keys = instance.db().iterator(IteratorMode::Start).map(|item| item.unwrap().0).collect();
        drop(instance);
        node.crash();

        let mut node = open();
        let instance = node.engine.databases().instance(database).unwrap();
        // The files of another database take the only descriptor.
        node.run(create_database("other"));
        let [table] = &instance.db().live_files().unwrap()[..] else { panic!("one flush writes one table") };
        fs::remove_file(instance.db().path().join(table.name.trim_start_matches('/'))).unwrap();
        Self { node, database, keys }
    }
}

/// The `_id`s are long, so that most of them are in blocks that the opening of the database doesn't read.
fn document(number: u32) -> Document {
    doc! {"_id": format!("{number:03}{}", "x".repeat(700))}
}

#[track_caller]
fn assert_is_damage(source: rocksdb::Error) {
    let error = StorageError::Engine { instance: String::new(), source };
    assert!(error.is_corruption() && error.to_string().contains(".sst"), "{error}");
}

#[test]
fn each_read_of_a_missing_table_reports_damage() {
    for keyring in [keyring, plain_keyring] {
        let dir = tempfile::tempdir().unwrap();
        let Loss { node, database, keys } = Loss::new(dir.path(), keyring);
        let instance = node.engine.databases().instance(database).unwrap();
        let db = instance.db();
        let key = &keys[keys.len() / 2];
        assert_is_damage(db.get(key).unwrap_err());
        assert_is_damage(db.multi_get([key]).remove(0).unwrap_err());
        assert_is_damage(db.iterator(IteratorMode::Start).find_map(Result::err).unwrap());
        // A compaction returns no result, and its error fails the next write.
        compact(db);
        assert_is_damage(db.put(key, "").unwrap_err());
    }
}

#[test]
fn an_id_in_a_missing_table_is_not_inserted_again_and_the_damage_is_recorded() {
    let dir = tempfile::tempdir().unwrap();
    let Loss { node, database, .. } = Loss::new(dir.path(), keyring);
    let action = Some(insert(database.0, "c", &[document(100)]));
    let command = Command { format: wire::FORMAT, feature: FEATURE, action, ..Command::default() };
    let request = Request::new(node.term, vec![command], Grouping::Pipelined);
    let mut sequencer = Sequencer::new(database);
    assert!(!sequencer.is_blocked(node.engine.transactions(), request.term));
    let step = sequencer.sequence(node.engine.transactions(), &request);
    let error = step.map(|step| proposed(step).1).unwrap_err();
    assert_matches!(error, StorageError::Locked(_));
    assert!(node.engine.repairs().damaged()[0].report.cause.contains(".sst"));
    assert!(node.log.failed().borrow().is_none());
}

#[test]
fn a_database_with_a_missing_table_does_not_open() {
    let dir = tempfile::tempdir().unwrap();
    let Loss { node, database, .. } = Loss::new(dir.path(), keyring);
    node.crash();
    let node = TestNode::open(dir.path(), 1);
    assert_matches!(node.engine.databases().instance(database).err(), Some(StorageError::Locked(_)));
    assert!(node.engine.repairs().damaged()[0].report.cause.contains(".sst"));
}
