//! Sorts and groups that exceed the memory.

use std::path::PathBuf;

use bson::{Document, Uuid, bson, doc, oid::ObjectId};
use coffer_keyring::DatabaseId;

use super::{Reads, drain};
use crate::{
    AggregateQuery, FindQuery, StorageOptions,
    testing::{TestNode, node::keyring},
};

/// Ten times the size of [`MEMORY`].
const DOCUMENTS: i32 = 2000;
const MEMORY: usize = 100_000;
const MARKER: &str = "never to be read on disk";

fn reads(adjust: impl FnOnce(&mut StorageOptions)) -> Reads {
    let dir = tempfile::tempdir().unwrap();
    let keyring = keyring(dir.path(), 1);
    let mut options = StorageOptions::small(dir.path().join("member-1"));
    options.read_memory_bytes = MEMORY;
    adjust(&mut options);
    let node = TestNode::try_open_with(options, keyring).unwrap();
    let mut reads = Reads::over(dir, node);
    let text = format!("{MARKER} {}", "x".repeat(500));
    let document =
        |n: i32| doc! {"_id": n, "n": (n * 7919) % DOCUMENTS, "group": (n * 31) % 700, "text": text.clone()};
    reads.insert("c", &(0..DOCUMENTS).map(document).collect::<Vec<_>>());
    reads
}

fn files(reads: &Reads) -> Vec<PathBuf> {
    let dir = std::fs::read_dir(reads.dir.path().join("member-1/temporary"));
    dir.map(|names| names.map(|name| name.unwrap().path()).collect()).unwrap_or_default()
}

fn by_number() -> Vec<Document> {
    vec![doc! {"$sort": {"n": 1}}]
}

fn grouped() -> Vec<Document> {
    vec![doc! {"$group": {"_id": "$group", "texts": {"$push": "$text"}, "ns": {"$sum": "$n"}}}]
}

#[test]
fn what_does_not_fit_goes_to_sealed_files_that_go_with_the_cursor() {
    let reads = reads(|_| ());
    for (pipeline, expected) in [(by_number(), DOCUMENTS as usize), (grouped(), 700)] {
        let query = AggregateQuery::new(DatabaseId(reads.db), "c", pipeline);
        let mut cursor = reads.node.engine.queries().aggregate(query.clone()).unwrap();
        assert_eq!(cursor.next_batch(1, usize::MAX).unwrap().len(), 1);
        let spilled = files(&reads);
        let mut bytes = 0;
        for file in &spilled {
            let content = std::fs::read(file).unwrap();
            bytes += content.len();
            let has = |text: &[u8]| coffer_testkit::search::contains(&content, text);
            assert!(!has(MARKER.as_bytes()) && !has(b"xxxxxxxx") && !has(b"group"), "{}", file.display());
        }
        assert!(bytes > 5 * MEMORY, "{} files hold {bytes} bytes", spilled.len());
        drop(cursor);
        assert!(files(&reads).is_empty());
        let rows = drain(reads.node.engine.queries().aggregate(query), 100).unwrap();
        assert_eq!(rows.len(), expected);
        assert!(files(&reads).is_empty(), "at its end a cursor needs none");
    }
}

#[test]
fn the_answers_are_those_of_much_memory() {
    let little = reads(|_| ());
    let much = reads(|options| options.read_memory_bytes = 100 << 20);
    let tail = [doc! {"$project": {"text": 0}}];
    for pipeline in [[by_number(), tail.to_vec()].concat(), grouped()] {
        let rows = little.aggregate("c", &pipeline).unwrap();
        assert!(rows == much.aggregate("c", &pipeline).unwrap(), "{pipeline:?}");
    }
    let find = |reads: &Reads| {
        let sort = Some(doc! {"group": -1, "n": 1});
        let query = FindQuery { sort, projection: Some(doc! {"n": 1}), ..reads.query("c") };
        reads.find(query, 100).unwrap()
    };
    assert!(find(&little) == find(&much));
}

#[test]
fn without_permission_or_room_it_is_an_error() {
    let little = reads(|options| options.max_temporary_bytes = 1 << 20);
    for pipeline in [by_number(), grouped()] {
        let query = AggregateQuery::new(DatabaseId(little.db), "c", pipeline);
        assert_eq!(drain(little.node.engine.queries().aggregate(query.clone()), 10), Err(14031));
        let query = AggregateQuery { allow_disk_use: false, ..query };
        assert_eq!(drain(little.node.engine.queries().aggregate(query), 10), Err(292));
        assert!(files(&little).is_empty());
    }
    let find = |limit, allow_disk_use| {
        let query = FindQuery { sort: Some(doc! {"n": 1}), limit, allow_disk_use, ..little.query("c") };
        little.find(query, 10).map(|found| found.len())
    };
    assert_eq!(find(0, false), Err(292));
    assert_eq!(find(20, false), Ok(20), "the first few fit");
}

#[test]
fn a_page_of_large_documents_needs_no_memory_for_them() {
    let mut reads = reads(|_| ());
    let id = |n: i32| match n % 6 {
        0 => bson!(n),
        1 => bson!(f64::from(n) + 0.5),
        2 => bson!(format!("Id {n}")),
        3 => bson!(ObjectId::from_bytes([n as u8; 12])),
        4 => bson!({"n": n}),
        _ => bson!(Uuid::from_bytes([n as u8; 16])),
    };
    let document = |n: i32| doc! {"_id": id(n), "text": "x".repeat(MEMORY / 4), "rank": n * 37 % 100};
    let mut documents = Vec::from_iter((0..100).map(document));
    reads.insert("large", &documents);
    documents.sort_by_key(|document| document.get_i32("rank").unwrap());
    for projection in [None, Some(doc! {"rank": 1, "text": 1})] {
        let sort = Some(doc! {"rank": 1});
        let all = reads.query("large");
        let page = FindQuery { sort, projection, skip: 30, limit: 20, allow_disk_use: false, ..all };
        assert!(reads.find(page, 3).unwrap() == documents[30..50]);
    }
    let numbered = doc! {"$setWindowFields": {"sortBy": {"rank": 1}, "output": {"place": {"$rank": {}}}}};
    let stages = vec![numbered, doc! {"$match": {"place": 100}}, doc! {"$limit": 1}];
    let query = AggregateQuery {
        allow_disk_use: false,
        ..AggregateQuery::new(DatabaseId(reads.db), "large", stages)
    };
    documents[99].insert("place", 100);
    assert!(drain(reads.node.engine.queries().aggregate(query), 3).unwrap() == documents[99..]);
}

#[test]
fn a_start_removes_what_a_crash_has_left() {
    let reads = reads(|_| ());
    let Reads { dir, node, .. } = reads;
    let folder = dir.path().join("member-1/temporary");
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join("0000000000000001.rows"), "left").unwrap();
    node.crash();
    let _node = TestNode::open(dir.path(), 1);
    assert!(!folder.exists());
}
