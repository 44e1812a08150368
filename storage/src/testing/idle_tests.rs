//! Idle databases are closed transparently.

use std::path::Path;

use bson::{DateTime, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    CollectionOptions, CommandResult, CreateCollection, TimeSeries, command::Action,
};
use openraft::EntryPayload;

use super::{
    TestNode,
    commands::{build_all, count, create_database, create_indexes, find, insert, with_retry},
    copies::send_copy,
};
use crate::{ADMIN, Cancel, CollectionHash, StorageError, engine::Work, snapshot::PinnedDatabases};

/// A node with the databases `a` and `b`, each of which has a document.
fn node(dir: &Path) -> (TestNode, u64, u64) {
    let mut node = TestNode::open(dir, 1);
    node.append(EntryPayload::Blank);
    let [a, b] = ["a", "b"].map(|name| node.run(create_database(name)).database_id);
    write(&mut node, a, 1);
    write(&mut node, b, 1);
    (node, a, b)
}

fn write(node: &mut TestNode, db: u64, id: i32) -> CommandResult {
    node.run(insert(db, "c", &[doc! { "_id": id }]))
}

fn close_idle(node: &TestNode, db: u64) -> bool {
    node.engine.databases().close_idle(DatabaseId(db)).unwrap()
}

fn open(node: &TestNode) -> Vec<u64> {
    node.engine.databases().open_ids().into_iter().map(|id| id.0).filter(|id| *id != ADMIN.0).collect()
}

fn hashes(node: &TestNode, db: u64) -> Vec<CollectionHash> {
    node.engine.integrity().state_hash(DatabaseId(db), None, &Cancel::default()).unwrap().collections
}

/// The keys and values of a database in a view.
fn records(view: &PinnedDatabases, db: u64) -> Vec<[Vec<u8>; 2]> {
    let mut records = Vec::new();
    let take = |key: &[u8], value: &[u8]| {
        records.push([key.to_vec(), value.to_vec()]);
        Ok::<_, StorageError>(())
    };
    view.scan(DatabaseId(db), take).unwrap();
    records
}

#[test]
fn a_closed_one_is_listed_and_opened_by_whoever_asks() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, a, b) = node(dir.path());
    node.run_command(with_retry(insert(a, "c", &[doc! { "_id": 2 }]), 1, 1, 0, 77_000));
    let listed = node.engine.catalogs().list_databases().unwrap();
    let time = node.engine.sessions().newest_log_time().unwrap();
    assert!(close_idle(&node, a));
    assert_eq!(open(&node), [b]);
    let shown = node.engine.catalogs().list_databases().unwrap();
    assert_eq!((&shown[0].name, shown[0].collections, shown[0].documents), (&listed[0].name, 1, 2));
    assert!(shown[0].size_on_disk > 0);
    assert_eq!((node.engine.sessions().newest_log_time().unwrap(), time), (Some(77_000), Some(77_000)));
    assert_eq!(open(&node), [b], "reporting on it opens nothing");

    assert_eq!(count(&node, a, "c", doc! {}, 0, 0), 2);
    assert_eq!(open(&node), [a, b]);
    assert!(close_idle(&node, a));
    assert_eq!(write(&mut node, a, 2).inserted, 0, "there is one already");
    assert!(close_idle(&node, a));
    assert_eq!(write(&mut node, a, 3).inserted, 1);
    assert_eq!(count(&node, a, "c", doc! {}, 0, 0), 3);
}

#[test]
fn one_that_is_in_use_or_has_work_left_stays_open() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, a, b) = node(dir.path());
    for _ in 0..=5 {
        node.engine.databases().idle();
        assert_eq!(count(&node, a, "c", doc! {}, 0, 0), 1);
    }
    assert_eq!(node.engine.databases().idle(), [DatabaseId(b)], "the other one is used");

    let cursor = node.engine.queries().find(crate::FindQuery::new(DatabaseId(a), "c")).unwrap();
    assert!(!close_idle(&node, a), "somebody reads it");
    drop(cursor);
    node.run(create_indexes(a, "c", &[doc! { "key": { "at": 1 }, "name": "at", "expireAfterSeconds": 1 }]));
    assert!(!close_idle(&node, a), "an index is built");
    build_all(&mut node, 100);
    assert!(!close_idle(&node, ADMIN.0));
    let name = format!("{}1.2", crate::TEMPORARY_PREFIX);
    node.run(insert(b, &name, &[doc! {}]));
    assert!(!close_idle(&node, b), "the next leader has to find what is left behind");
}

#[test]
fn one_whose_documents_expire_stays_closed_until_the_first_does() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, ..) = node(dir.path());
    let at = DateTime::from_millis;
    let own = CollectionOptions { expire_after_seconds: Some(1), ..CollectionOptions::default() };
    let series = TimeSeries { time_field: "at".into(), ..TimeSeries::default() };
    let kinds = [
        (Some(1), CollectionOptions::default()),
        (Some(-1), CollectionOptions::default()),
        (None, CollectionOptions { clustered_index: Some("_id_".into()), ..own.clone() }),
        (None, CollectionOptions { time_series: Some(series), ..own }),
    ];
    for (number, (direction, options)) in kinds.into_iter().enumerate() {
        let database_id = node.run(create_database(&format!("ttl{number}"))).database_id;
        let create =
            CreateCollection { database_id, name: "c".into(), options: Some(options), ..Default::default() };
        assert_eq!(node.run(Action::CreateCollection(create)).error, None);
        if let Some(direction) = direction {
            let index = doc! { "key": { "at": direction }, "name": "at", "expireAfterSeconds": 1 };
            node.run(create_indexes(database_id, "c", &[index]));
            node.run(insert(database_id, "c", &[doc! { "at": 5 }, doc! { "at": { "a": 1 } }, doc! {}]));
        }
        // Earlier than in those before it, which so stay closed.
        let first = 9000 - 1000 * number as i64;
        let documents = [first + 500, first, first + 900].map(|ms| doc! { "_id": at(ms), "at": at(ms) });
        assert_eq!(node.run(insert(database_id, "c", &documents)).inserted, 3);
        assert!(close_idle(&node, database_id));
        let id = DatabaseId(database_id);
        let catalogs = node.engine.catalogs();
        assert_eq!(catalogs.databases_with_expiries(first + 999), [], "{number}");
        assert_eq!(catalogs.databases_with_expiries(first + 1000), [id], "{number}");
        assert!(!open(&node).contains(&database_id), "listing opens nothing");
        assert_eq!(catalogs.due_expiries(id, first + 1000).unwrap().len(), 1, "{number}");
        assert_eq!(catalogs.databases_with_expiries(first + 1000), [id], "also while it is open");
    }
}

#[test]
fn of_too_many_those_are_closed_that_were_used_least_recently() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, a, b) = node(dir.path());
    let c = node.run(create_database("c")).database_id;
    let _cursor = node.engine.queries().find(crate::FindQuery::new(DatabaseId(a), "c")).unwrap();
    for _ in 0..10 {
        node.engine.databases().close_beyond(2).unwrap();
        write(&mut node, c, 1);
    }
    assert_eq!((open(&node), count(&node, b, "c", doc! {}, 0, 0)), (vec![a, c], 1));
}

#[test]
fn a_start_opens_what_was_written_since_the_record() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, a, b) = node(dir.path());
    node.engine.databases().checkpoint().unwrap();
    write(&mut node, b, 2);
    node.commit();
    let before = (hashes(&node, a), hashes(&node, b), node.engine.databases().applied());
    node.crash();
    let mut node = TestNode::open(dir.path(), 1);
    assert_eq!(open(&node), [b]);
    assert_eq!((hashes(&node, a), hashes(&node, b), node.engine.databases().applied()), before);

    // Flushed, and later than the last saved committed index.
    write(&mut node, a, 5);
    node.engine.databases().checkpoint().unwrap();
    write(&mut node, a, 6);
    node.engine.databases().instance(DatabaseId(a)).unwrap().flush().unwrap();
    let before = (hashes(&node, a), node.engine.databases().applied());
    node.crash();
    let node = TestNode::open(dir.path(), 1);
    assert_eq!((hashes(&node, a), node.engine.databases().applied()), before);
}

#[test]
fn a_view_shows_it_as_it_was_whatever_is_written_later() {
    let dir = tempfile::tempdir().unwrap();
    let (mut leader, a, b) = node(dir.path());
    assert!(close_idle(&leader, a) && close_idle(&leader, b));
    let view = PinnedDatabases::new(&leader.engine).unwrap();
    assert_eq!(open(&leader), [0; 0], "a view opens nothing");
    let before = records(&view, a);
    assert!(!close_idle(&leader, a), "the view needs it now");
    write(&mut leader, a, 2);
    assert_eq!(records(&view, a), before);
    assert_ne!(records(&PinnedDatabases::new(&leader.engine).unwrap(), a), before);
    view.release(DatabaseId(a)).unwrap();
    assert_eq!(open(&leader), [0; 0], "the view has closed what it had opened");
}

#[test]
fn a_copy_leaves_its_databases_closed() {
    let dir = tempfile::tempdir().unwrap();
    let (leader, a, b) = node(dir.path());
    let before = (hashes(&leader, a), hashes(&leader, b));
    assert!(close_idle(&leader, a) && close_idle(&leader, b));
    let follower = TestNode::open(dir.path(), 2);
    send_copy(&leader, &follower);
    assert_eq!(open(&follower), [0; 0], "what was received is opened when it is asked for");
    assert_eq!((hashes(&follower, a), hashes(&follower, b)), before);
    assert_eq!(find(&follower, a, "c", doc! {}, |_| ()).unwrap(), [doc! { "_id": 1 }]);
}

#[test]
fn a_search_for_work_looks_only_at_databases_that_have_changed_or_still_have_work() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, a, b) = node(dir.path());
    let looked_at = |node: &TestNode, with_work: u64| {
        let mut looked = Vec::new();
        let found = node.engine.databases().work_queues().search(Work::Builds, |slot, _| {
            looked.push(slot.id().0);
            (slot.id().0 == with_work).then_some(())
        });
        found.for_each(drop);
        looked.retain(|id| *id != ADMIN.0);
        looked
    };
    assert_eq!(looked_at(&node, b), [a, b]);
    assert_eq!(looked_at(&node, 0), [b]);
    assert_eq!(looked_at(&node, 0), [0; 0]);
    write(&mut node, a, 2);
    assert_eq!(looked_at(&node, 0), [a]);
    assert!(close_idle(&node, b));
    assert_eq!(count(&node, b, "c", doc! {}, 0, 0), 1);
    assert_eq!(looked_at(&node, 0), [b], "an opening can reveal work");
}
