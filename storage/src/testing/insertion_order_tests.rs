//! New collections return documents as they were inserted, wherever no order is requested.

use bson::{Bson, Document, bson, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{DropCollection, command::Action};

use super::{
    TestNode,
    commands::{build_all, create_database, create_indexes, delete, find, insert, update},
};
use crate::Cancel;
use crate::Feature;

fn node() -> (tempfile::TempDir, TestNode, u64) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(openraft::EntryPayload::Blank);
    let db = node.run(create_database("shop")).database_id;
    (dir, node, db)
}

fn documents() -> [Document; 4] {
    [bson!("m"), bson!("z"), bson!("a"), bson!(5)].map(|id| doc! {"_id": id, "tie": 1})
}

fn ids(node: &TestNode, db: u64, filter: Document, sort: Document) -> Bson {
    let found = find(node, db, "c", filter, |query| query.sort = Some(sort)).unwrap();
    found.iter().map(|document| document.get("_id").unwrap().clone()).collect::<Vec<_>>().into()
}

#[test]
fn scans_and_ties_in_an_index_follow_insertion() {
    let (_dir, mut node, db) = node();
    node.run(insert(db, "c", &documents()));
    node.run(Action::Update(update(db, "c", doc! {"_id": "z"}, doc! {"$set": {"longer": "now"}})));
    assert_eq!(ids(&node, db, doc! {}, doc! {}), bson!(["m", "z", "a", 5]));
    assert_eq!(ids(&node, db, doc! {"_id": {"$gte": "b"}}, doc! {"$natural": -1}), bson!(["z", "m"]));
    assert_eq!(ids(&node, db, doc! {}, doc! {"_id": 1}), bson!([5, "a", "m", "z"]));
    node.run(create_indexes(db, "c", &[doc! {"key": {"tie": 1}}]));
    build_all(&mut node, 3);
    node.run(Action::Delete(delete(db, "c", doc! {"_id": "m"})));
    assert_eq!(node.run(insert(db, "c", &documents())).inserted, 1);
    assert_eq!(ids(&node, db, doc! {"tie": 1}, doc! {}), bson!(["z", "a", 5, "m"]));
    assert_eq!(ids(&node, db, doc! {}, doc! {"tie": -1}), bson!(["m", 5, "a", "z"]));
    assert_eq!(ids(&node, db, doc! {"tie": 1}, doc! {"_id": -1}), bson!(["z", "m", "a", 5]));
    let report = node.engine.integrity().validate(DatabaseId(db), "c", &Cancel::default()).unwrap().unwrap();
    assert!(report.get_bool("valid").unwrap(), "{report}");
}

#[test]
fn an_older_collection_keeps_its_order_and_both_have_the_same_hash() {
    let (_dir, mut node, db) = node();
    node.run(insert(db, "new", &documents()));
    node.feature = Feature::InsertionOrder.since() - 1;
    node.run(insert(db, "c", &documents()[..1]));
    node.feature = Feature::InsertionOrder.since();
    node.run(insert(db, "c", &documents()[1..]));
    assert_eq!(ids(&node, db, doc! {}, doc! {}), bson!([5, "a", "m", "z"]));
    let hashes =
        node.engine.integrity().state_hash(DatabaseId(db), None, &Cancel::default()).unwrap().collections;
    assert_eq!(hashes[0].hash, hashes[1].hash);
}

#[test]
fn validate_finds_a_lost_id_and_a_drop_leaves_none() {
    let (_dir, mut node, db) = node();
    node.run(insert(db, "c", &documents()));
    let instance = node.engine.databases().instance(DatabaseId(db)).unwrap();
    let mut batch = crate::instance::Changes::default();
    batch.delete(instance.with_prefix(b"k").next().unwrap().unwrap().0);
    instance.write(&batch, &node.append(openraft::EntryPayload::Blank).log_id).unwrap();
    instance.publish();
    let report = node.engine.integrity().validate(DatabaseId(db), "c", &Cancel::default()).unwrap().unwrap();
    assert!(!report.get_bool("valid").unwrap() && report.to_string().contains("'_id_' is inconsistent"));
    node.run(Action::DropCollection(DropCollection { database_id: db, name: "c".to_owned() }));
    assert_eq!(instance.with_prefix(b"k").count(), 0);
}
