//! Databases are compacted where their dead keys cost time or space.

use bson::{Binary, doc, spec::BinarySubtype};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use rand::RngExt;

use super::{
    TestNode,
    commands::{count, create_database, create_indexes, delete, insert, update},
};
use crate::instance::Key;

#[test]
fn an_index_is_compacted_once_its_scans_have_paid_for_that() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    let db = node.run(create_database("game")).database_id;
    node.run(create_indexes(db, "c", &[doc! { "key": { "score": 1 }, "name": "score" }]));
    node.run(insert(db, "c", &Vec::from_iter((0..20).map(|id| doc! { "_id": id, "score": id * 1000 }))));
    for _ in 0..100 {
        let mut all = update(db, "c", doc! {}, doc! { "$inc": { "score": 1 } });
        all.multi = true;
        node.run(Action::Update(all));
    }
    let databases = node.engine.databases();
    let instance = databases.instance(DatabaseId(db)).unwrap();
    let skips = || {
        let ranges = instance.dead_keys().skipped_ranges(1).into_iter();
        ranges.filter(|(range, _)| range.start.starts_with(Key::ENTRIES)).map(|(_, skips)| skips).sum::<u64>()
    };
    let scan = || assert_eq!(count(&node, db, "c", doc! { "score": { "$gte": 0 } }, 0, 0), 20);

    scan();
    let first = skips();
    databases.compactions().compact_dead_keys();
    assert!(first >= 2000 && skips() == first, "one scan is not worth a compaction: {first}");
    (0..100).for_each(|_| scan());
    databases.compactions().compact_dead_keys();
    (0..100).for_each(|_| scan());
    assert_eq!(skips(), 0);
}

#[test]
fn a_small_database_gives_the_space_of_deleted_documents_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut random = coffer_testkit::seeded();
    let mut node = TestNode::open(dir.path(), 1);
    let db = node.run(create_database("shop")).database_id;
    let mut document = |id: i32| {
        let bytes = (0..4000).map(|_| random.random()).collect();
        doc! { "_id": id, "noise": Binary { subtype: BinarySubtype::Generic, bytes } }
    };
    node.run(insert(db, "c", &Vec::from_iter((0..500).map(&mut document))));
    for trim in node.due_trims(i64::MAX) {
        node.run(Action::TrimEvents(trim));
    }
    let size_after_upkeep = |node: &TestNode| {
        node.engine.databases().checkpoint().unwrap();
        node.engine.databases().compactions().reclaim_space();
        node.engine.databases().instance(DatabaseId(db)).unwrap().size_on_disk()
    };
    let full = size_after_upkeep(&node);
    assert!(full > 2_000_000);
    assert_eq!(node.run(Action::Delete(delete(db, "c", doc! { "_id": { "$gte": 50 } }))).deleted, 450);
    let left = size_after_upkeep(&node);
    assert!(left < full / 5, "{left} of {full} bytes are left");
}
