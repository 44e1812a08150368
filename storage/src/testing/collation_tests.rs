//! Default collations, and rebuilds of indexes with newer collation data or keys.

use bson::{Document, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    CollectionOptions, Command, CreateCollection, IndexRecord, UpdateDocuments, command::Action,
};
use coffer_search::Format;
use openraft::EntryPayload;
use prost::Message;

use super::{
    TestNode,
    commands::{
        build_all, bytes, code, count, create_database, create_indexes, delete, drop_indexes, find, insert,
        stretch, update, window,
    },
};
use crate::{Cancel, instance::Key, raft_types::wire, simulation::indexes::compare_indexes};

fn ignoring_case() -> Document {
    doc! {"locale": "en", "strength": 2}
}

fn create(database_id: u64) -> Action {
    let options = CollectionOptions { collation: bytes(&ignoring_case()), ..CollectionOptions::default() };
    Action::CreateCollection(CreateCollection {
        database_id,
        name: "c".to_owned(),
        options: Some(options),
        ..Default::default()
    })
}

/// A collection that ignores case, with a unique index, as a release with this collation data leaves it.
fn node(collation_version: u32) -> (tempfile::TempDir, TestNode, u64) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(EntryPayload::Blank);
    let db = node.run(create_database("shop")).database_id;
    node.run(create(db));
    node.run(create_indexes(db, "c", &[doc! {"key": {"s": 1}, "unique": true}]));
    let instance = node.engine.databases().instance(DatabaseId(db)).unwrap();
    let catalog = instance.catalog();
    let (id, collection) = catalog.iter().next().unwrap();
    let mut batch = crate::instance::Changes::default();
    for index in &collection.indexes {
        batch.put(
            Key::index(id, index.id),
            IndexRecord { collation_version, ..index.record.clone() }.encode_to_vec(),
        );
    }
    instance.write(&batch, &node.append(EntryPayload::Blank).log_id).unwrap();
    instance.publish();
    instance.flush().unwrap();
    (dir, node, db)
}

fn add(node: &mut TestNode, db: u64, id: &str, text: &str) -> bool {
    node.run(insert(db, "c", &[doc! {"_id": id, "s": text}])).inserted == 1
}

/// The versions of all stored indexes, which must agree with the documents.
fn versions(node: &TestNode, db: u64) -> Vec<u32> {
    compare_indexes(&node.engine).unwrap();
    let catalog = node.engine.databases().instance(DatabaseId(db)).unwrap().catalog();
    let indexes = catalog.iter().flat_map(|(_, collection)| &collection.indexes);
    indexes.map(|index| index.record.collation_version).collect()
}

fn start_rebuild(node: &mut TestNode) {
    let start = node.engine.catalogs().next_rebuild_for((1, 1, Format::LATEST)).unwrap();
    // As after a change of leader.
    for _ in 0..2 {
        assert_eq!(code(&node.run(Action::BuildIndex(start))), 0);
    }
}

#[test]
fn ids_are_unique_and_indexed_in_the_default_collation() {
    let (_dir, mut node, db) = node(1);
    for id in ["a", "B", "c", "D", "e"] {
        assert!(add(&mut node, db, id, id));
    }
    assert!(!add(&mut node, db, "A", "x"));
    assert_eq!(find(&node, db, "c", doc! {"_id": "b"}, |_| {}).unwrap(), [doc! {"_id": "B", "s": "B"}]);
    let replace =
        UpdateDocuments { window: window(&[], 1), ..update(db, "c", doc! {"_id": "E"}, doc! {"s": "z"}) };
    assert_eq!(node.run(Action::Update(replace)).modified, 1, "without a scan");
    let mut many = UpdateDocuments {
        multi: true,
        window: window(&[], 1),
        ..update(db, "c", doc! {"_id": {"$gt": "A"}}, doc! {"$inc": {"n": 1}})
    };
    loop {
        let result = node.run(Action::Update(many.clone()));
        if result.resume_after.is_empty() {
            break;
        }
        many.window = window(&result.resume_after, 1);
    }
    assert_eq!(count(&node, db, "c", doc! {"n": 1}, 0, 0), 4);
    node.run(drop_indexes(db, "c", Vec::new()));
    assert_eq!(versions(&node, db), [1]);
    assert!(!add(&mut node, db, "A", "x"));
}

#[test]
fn an_index_stays_unique_and_answers_stay_right_during_a_rebuild() {
    let (dir, mut node, db) = node(0);
    for id in ["a", "b", "c"] {
        assert!(add(&mut node, db, id, id));
    }
    assert!(
        node.engine.catalogs().next_rebuild_for((0, 1, Format::LATEST)).is_none(),
        "not before all members have the data"
    );
    start_rebuild(&mut node);
    build_all(&mut node, 1);
    start_rebuild(&mut node);
    let step = stretch(node.engine.catalogs().next_build_stretch().unwrap(), 1);
    node.run(Action::BuildIndex(step));
    node.commit();
    node.crash();
    let mut node = TestNode::open(dir.path(), 1);
    assert_eq!(versions(&node, db), [0, 1, 1]);
    assert_eq!(node.engine.catalogs().list_indexes(DatabaseId(db), "c").unwrap().unwrap().len(), 2);
    assert_eq!(count(&node, db, "c", doc! {"s": "C"}, 0, 0), 1, "the old keys must not be searched");
    assert!(!add(&mut node, db, "d", "c"), "only the old index has this key yet");
    assert!(add(&mut node, db, "d", "d"));
    assert_eq!(code(&build_all(&mut node, 1)), 0);
    assert_eq!(
        (versions(&node, db), node.engine.catalogs().next_rebuild_for((1, 1, Format::LATEST))),
        (vec![1, 1], None)
    );
    assert!(!add(&mut node, db, "e", "C"));
}

#[test]
fn a_failed_rebuild_keeps_the_old_index_and_is_reported() {
    let (_dir, mut node, db) = node(0);
    assert!(add(&mut node, db, "a", "x") && add(&mut node, db, "b", "X"));
    for expected in [0, 11000] {
        start_rebuild(&mut node);
        assert_eq!(code(&build_all(&mut node, 1)), expected);
    }
    assert_eq!(
        (versions(&node, db), node.engine.catalogs().next_rebuild_for((1, 1, Format::LATEST))),
        (vec![0, 1], None)
    );
    assert_eq!(count(&node, db, "c", doc! {"s": "x"}, 0, 0), 2);
    let report = node.engine.integrity().validate(DatabaseId(db), "c", &Cancel::default()).unwrap().unwrap();
    assert_eq!((report.get_array("warnings").unwrap().len(), report.get_i32("nIndexes").unwrap()), (1, 2));
}

#[test]
fn dropping_an_index_ends_its_rebuild() {
    let (_dir, mut node, db) = node(0);
    start_rebuild(&mut node);
    build_all(&mut node, 1);
    start_rebuild(&mut node);
    node.run(drop_indexes(db, "c", Vec::new()));
    assert_eq!(versions(&node, db), [1]);
}

#[test]
fn a_2dsphere_index_keeps_its_first_keys_until_it_is_rebuilt() {
    let (_dir, mut node, db) = node(1);
    let action = Some(create_indexes(db, "places", &[doc! {"key": {"at": "2dsphere"}}]));
    node.run_command(Command { format: wire::FORMAT, feature: 11, action, ..Command::default() });
    let at = doc! {"floor": 3, "room": 12, "type": "Point", "coordinates": [13, 52]};
    node.run(insert(db, "places", &[1, 2].map(|id| doc! {"_id": id, "at": &at})));
    let near = |node: &TestNode| {
        find(node, db, "places", doc! {"at": {"$nearSphere": [13, 52], "$maxDistance": 0.01}}, |_| {})
            .unwrap()
            .len()
    };
    assert_eq!((near(&node), node.engine.catalogs().next_rebuild_for((1, 1, Format::LATEST))), (0, None));
    node.run(Action::BuildIndex(node.engine.catalogs().next_rebuild_for((1, 2, Format::LATEST)).unwrap()));
    node.run(Action::Delete(delete(db, "places", doc! {"_id": 1})));
    compare_indexes(&node.engine).unwrap();
    assert_eq!(code(&build_all(&mut node, 1)), 0);
    assert_eq!((near(&node), node.engine.catalogs().next_rebuild_for((1, 2, Format::LATEST))), (1, None));
}
