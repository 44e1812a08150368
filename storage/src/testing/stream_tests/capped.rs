//! Capped collections, and the cursors that follow them.

use bson::{Document, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    Cap, CollectionOptions, CreateCollection, DropCollection, ModifyCollection, command::Action,
};

use super::{Member, collection, from_the_start, summarize};
use crate::{
    FindQuery, TailableCursor,
    testing::commands::{create_indexes, delete, find, update},
};

/// The size of `{_id: 1}`.
const SMALL: u64 = 14;

fn with_cap(bytes: u64, documents: u64) -> Member {
    let mut member = Member::new();
    let options = Some(CollectionOptions { cap: Some(Cap { bytes, documents }), ..Default::default() });
    member.node.run(Action::CreateCollection(CreateCollection {
        database_id: member.a,
        name: "c".to_owned(),
        options,
        ..Default::default()
    }));
    member
}

fn ids(documents: &[Document]) -> Vec<i32> {
    documents.iter().map(|document| document.get_i32("_id").unwrap()).collect()
}

fn stored(member: &Member) -> Vec<i32> {
    ids(&find(&member.node, member.a, "c", doc! {}, |_| ()).unwrap())
}

fn tail(member: &Member, filter: Document) -> Option<TailableCursor> {
    let query = FindQuery { filter, ..FindQuery::new(DatabaseId(member.a), "c") };
    TailableCursor::open(member.node.engine.streams(), "a", query).unwrap()
}

#[test]
fn each_insert_evicts_the_oldest_documents_with_their_index_entries() {
    let mut member = with_cap(1 << 20, 2);
    let a = member.a;
    member.node.run(create_indexes(a, "c", &[doc! {"key": {"_id": 1, "n": 1}, "name": "u", "unique": true}]));
    member.insert(a, "c", [5]);
    member.insert(a, "c", [4, 3, 5, 4]);
    assert_eq!(stored(&member), [5, 4]);
    assert_eq!(
        summarize(&member.events(collection(), from_the_start()).unwrap()),
        "insert 5, insert 4, insert 3, delete 5, insert 5, delete 4, insert 4, delete 3"
    );
}

#[test]
fn its_size_follows_updates_and_deletes_and_the_newest_document_stays() {
    let mut member = with_cap(3 * SMALL, 0);
    let a = member.a;
    member.insert(a, "c", 1..=3);
    member.node.run(Action::Delete(delete(a, "c", doc! {"_id": 2})));
    member.insert(a, "c", [4]);
    member.node.run(Action::Update(update(a, "c", doc! {"_id": 3}, doc! {"$set": {"pad": "x".repeat(99)}})));
    assert_eq!(stored(&member), [1, 3, 4]);
    member.insert(a, "c", [5]);
    assert_eq!(stored(&member), [4, 5]);
    member.node.run(super::insert(a, "c", &[doc! {"_id": 6, "pad": "x".repeat(99)}]));
    assert_eq!(stored(&member), [6]);
}

#[test]
fn a_conversion_evicts_in_parts() {
    let mut member = Member::new();
    let database_id = member.a;
    member.insert(database_id, "c", 0..20_000);
    let name = "c".to_owned();
    let cap_bytes = Some(2 * SMALL);
    let convert = ModifyCollection { database_id, name, cap_bytes, converts: true, ..Default::default() };
    member.node.run(Action::ModifyCollection(convert));
    assert!(!member.node.engine.databases().close_idle(DatabaseId(database_id)).unwrap(), "it has work");
    let mut parts = 0;
    while let Some(part) = member.node.engine.catalogs().due_evictions().unwrap().pop() {
        member.node.run(Action::Evict(part));
        parts += 1;
    }
    assert_eq!((stored(&member), parts), (vec![19_998, 19_999], 3));
}

#[test]
fn a_tailable_cursor_follows_until_it_is_overtaken_or_its_collection_goes() {
    let mut member = with_cap(1 << 20, 3);
    let database_id = member.a;
    assert!(tail(&member, doc! {}).is_none());
    member.insert(database_id, "c", [9, 2]);
    let [mut even, mut slow] =
        [doc! {"_id": {"$mod": [2, 0]}}, doc! {}].map(|filter| tail(&member, filter).unwrap());
    assert_eq!(ids(&member.read(&mut even).unwrap()), [2]);
    assert_eq!(ids(&member.batch(&mut slow, 1).unwrap()), [9]);
    member.insert(database_id, "c", [8, 3, 4]);
    assert_eq!(ids(&member.read(&mut even).unwrap()), [8, 4]);
    assert_eq!(member.read(&mut slow), Err(136));
    member.node.run(Action::DropCollection(DropCollection { database_id, name: "c".to_owned() }));
    assert_eq!(member.read(&mut even), Err(175));
}
