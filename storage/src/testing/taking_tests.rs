//! Which documents a command selects: by a sort, along an index, over several windows, and once if it is retried.

use bson::{Document, doc};
use coffer_proto::internal::v1::{
    Command, CommandResult, DeleteDocuments, ReturnDocument, ScanPosition, UpdateDocuments, command::Action,
};
use prost::Message;

use super::{
    TestNode,
    commands::{
        build_all, bytes, code, create_database, create_indexes, delete, find, index, insert, update, window,
        with_retry,
    },
};
use crate::simulation::indexes::compare_indexes;

fn node() -> (tempfile::TempDir, TestNode, u64) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(openraft::EntryPayload::Blank);
    let database = node.run(create_database("shop")).database_id;
    (dir, node, database)
}

fn shown(result: &CommandResult) -> Option<Document> {
    (!result.document.is_empty()).then(|| coffer_document::decode_document(&result.document).unwrap())
}

/// The cost of executing a command.
#[derive(Default)]
struct Way {
    parts: u32,
    /// The part of the plan that a position contains.
    scans: usize,
}

/// Sends an update in parts, as a leader does.
fn run_parts(node: &mut TestNode, mut action: UpdateDocuments, documents: u32) -> (CommandResult, Way) {
    let mut sum = CommandResult::default();
    let mut way = Way::default();
    let mut after = Vec::new();
    loop {
        action.window = window(&after, documents);
        let result = node.run(Action::Update(action.clone()));
        way.parts += 1;
        after = result.resume_after.to_vec();
        if let Some(position) = after.strip_prefix(&[1]) {
            way.scans = ScanPosition::decode(position).unwrap().scans.len();
        }
        let matched = sum.matched + result.matched;
        let modified = sum.modified + result.modified;
        sum = CommandResult { matched, modified, ..result };
        if after.is_empty() || sum.error.is_some() || (!action.multi && matched > 0) {
            return (sum, way);
        }
    }
}

#[test]
fn the_first_of_a_sort_is_taken_and_shown() {
    let (_dir, mut node, db) = node();
    let jobs: Vec<_> = (0..30).map(|n| doc! {"_id": n, "state": "new", "rank": (n * 7) % 30}).collect();
    node.run(insert(db, "jobs", &jobs));
    let take = UpdateDocuments {
        sort: bytes(&doc! {"rank": -1}),
        projection: bytes(&doc! {"_id": 0, "rank": 1, "state": 1}),
        ..update(db, "jobs", doc! {"state": "new"}, doc! {"$set": {"state": "taken"}})
    };
    let with = |shown: ReturnDocument| UpdateDocuments { return_document: shown.into(), ..take.clone() };
    for indexed in [false, true] {
        if indexed {
            node.run(create_indexes(
                db,
                "jobs",
                &[doc! {"key": {"state": 1, "rank": 1}, "name": "state_1_rank_1"}],
            ));
            build_all(&mut node, 0);
        }
        let rank = if indexed { 26 } else { 29 };
        let expected = |state: &str, rank: i32| Some(doc! {"state": state, "rank": rank});
        assert_eq!(shown(&run_parts(&mut node, with(ReturnDocument::Before), 7).0), expected("new", rank));
        assert_eq!(
            shown(&run_parts(&mut node, with(ReturnDocument::After), 100).0),
            expected("taken", rank - 1)
        );
        assert_eq!(shown(&run_parts(&mut node, take.clone(), 100).0), None);
    }
    let remove = DeleteDocuments {
        multi: false,
        sort: bytes(&doc! {"rank": 1}),
        return_document: true,
        ..delete(db, "jobs", doc! {"state": "taken"})
    };
    let removed = node.run(Action::Delete(remove));
    assert_eq!((removed.deleted, shown(&removed).unwrap().get_i32("rank").unwrap()), (1, 24));
    let upsert = UpdateDocuments {
        upsert: true,
        return_document: ReturnDocument::After.into(),
        ..update(db, "jobs", doc! {"_id": 99}, doc! {"$set": {"state": "late"}})
    };
    assert_eq!(shown(&node.run(Action::Update(upsert))), Some(doc! {"_id": 99, "state": "late"}));
    compare_indexes(&node.engine).unwrap();
}

/// Other commands can take what the first windows remember before the last one ends.
#[test]
fn a_sort_over_several_windows_outlives_what_it_remembers() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> = (0..60).map(|n| doc! {"_id": n, "free": true, "rank": n}).collect();
    node.run(insert(db, "c", &documents));
    let take = UpdateDocuments {
        sort: bytes(&doc! {"rank": 1}),
        return_document: ReturnDocument::Before.into(),
        ..update(db, "c", doc! {"free": true}, doc! {"$set": {"free": false}})
    };
    for (gone, expected) in [(0..1, 1), (0..16, 16), (0..40, 40)] {
        let first = node.run(Action::Update(UpdateDocuments { window: window(&[], 20), ..take.clone() }));
        assert_eq!((first.matched, first.resume_after.is_empty()), (0, false));
        let range = doc! {"_id": {"$lt": gone.end}};
        let mut others = update(db, "c", range, doc! {"$set": {"free": false}});
        others.multi = true;
        node.run(Action::Update(others));
        let mut after = first.resume_after;
        let taken = loop {
            let result =
                node.run(Action::Update(UpdateDocuments { window: window(&after, 20), ..take.clone() }));
            if result.resume_after.is_empty() {
                break result;
            }
            after = result.resume_after;
        };
        assert_eq!(shown(&taken).unwrap().get_i32("_id").unwrap(), expected);
    }
}

#[test]
fn a_retried_find_and_modify_gets_the_same_document() {
    let (dir, mut node, db) = node();
    node.run(insert(db, "c", &[doc! {"_id": 1, "n": 1}, doc! {"_id": 2, "n": 2}]));
    let take = |shown: ReturnDocument| -> Command {
        let update = UpdateDocuments {
            sort: bytes(&doc! {"n": -1}),
            return_document: shown.into(),
            ..update(db, "c", doc! {}, doc! {"$inc": {"n": -10}})
        };
        with_retry(Action::Update(update), 1, shown as u64, 0, 0)
    };
    let before = node.run_command(take(ReturnDocument::Before));
    assert_eq!(shown(&before), Some(doc! {"_id": 2, "n": 2}));
    let again = node.run_command(take(ReturnDocument::Before));
    assert_eq!((shown(&again), again.replayed), (shown(&before), true));
    let after = node.run_command(take(ReturnDocument::After));
    assert_eq!(shown(&after), Some(doc! {"_id": 1, "n": -9}));
    node.commit();
    node.crash();
    let mut node = TestNode::open(dir.path(), 1);
    assert_eq!(shown(&node.run_command(take(ReturnDocument::After))), shown(&after));
    assert_eq!(
        find(&node, db, "c", doc! {}, |_| ()).unwrap(),
        [doc! {"_id": 1, "n": -9}, doc! {"_id": 2, "n": -8}]
    );
}

#[test]
fn many_are_changed_once_each_whatever_index_leads_to_them() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> =
        (0..50).map(|n| doc! {"_id": n, "tags": [n % 5, n % 7, 100 + n], "n": n, "count": 0}).collect();
    node.run(insert(db, "c", &documents));
    let specs = [doc! {"key": {"tags": 1}, "name": "tags"}, doc! {"key": {"n": 1}, "name": "n"}];
    node.run(create_indexes(db, "c", &specs));
    build_all(&mut node, 0);
    let cases = [
        // With a multikey index, a document has several entries in the range.
        (doc! {"tags": {"$gte": 0}}, doc! {"$inc": {"count": 1}}, "tags", 50),
        // It changes the indexed field: the scan would find documents again.
        (doc! {"n": {"$gte": 10}}, doc! {"$inc": {"n": 5, "count": 1}}, "n", 40),
        (doc! {"tags": {"$in": [1, 3]}}, doc! {"$push": {"tags": 4}, "$inc": {"count": 1}}, "tags", 0),
    ];
    for (filter, change, hint, expected) in cases {
        let expected = match expected {
            0 => find(&node, db, "c", filter.clone(), |_| ()).unwrap().len() as u64,
            expected => expected,
        };
        let before: i32 = counts(&node, db);
        let many = UpdateDocuments {
            multi: true,
            hint: Some(index(hint, None)),
            ..update(db, "c", filter.clone(), change)
        };
        let (sum, way) = run_parts(&mut node, many, 7);
        assert_eq!((code(&sum), sum.matched, sum.modified), (0, expected, expected), "{filter}");
        assert_eq!(u64::try_from(counts(&node, db) - before).unwrap(), expected, "{filter}");
        assert!(way.parts > 2, "{filter}: {}", way.parts);
        compare_indexes(&node.engine).unwrap();
    }
    let unknown = UpdateDocuments {
        hint: Some(index("none", None)),
        ..update(db, "c", doc! {}, doc! {"$set": {"a": 1}})
    };
    assert_eq!(code(&node.run(Action::Update(unknown))), 2);
}

/// An `$or` over two indexes is scanned sequentially; a sort over several keys in parallel.
#[test]
fn plans_of_several_scans_go_on_where_they_were() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> = (0..240)
        .map(
            |n| doc! {"_id": n, "a": n % 12, "b": n % 16, "rank": (n * 7) % 240, "free": n > 200, "count": 0},
        )
        .collect();
    node.run(insert(db, "c", &documents));
    let specs = [doc! {"key": {"a": 1, "rank": -1}, "name": "a_rank"}, doc! {"key": {"b": 1}, "name": "b"}];
    node.run(create_indexes(db, "c", &specs));
    build_all(&mut node, 0);
    let either = doc! {"$or": [{"a": 1}, {"b": {"$in": [2, 13]}}]};
    let expected = find(&node, db, "c", either.clone(), |_| ()).unwrap().len() as u64;
    let many =
        UpdateDocuments { multi: true, ..update(db, "c", either.clone(), doc! {"$inc": {"count": 1}}) };
    // A leader's trial would take so few matches in the order of their records, in one scan. Commands in old logs have no trials.
    let newest = std::mem::replace(&mut node.feature, 8);
    let (sum, way) = run_parts(&mut node, many, 4);
    node.feature = newest;
    assert_eq!((code(&sum), sum.modified, way.scans), (0, expected, 2));
    assert!(way.parts > 5 && counts(&node, db) as u64 == expected, "{} parts", way.parts);
    for (direction, best) in [(1, i32::min as fn(i32, i32) -> i32), (-1, i32::max)] {
        let some = doc! {"a": {"$in": [0, 3, 7]}, "free": true};
        let ranks = find(&node, db, "c", some.clone(), |_| ()).unwrap();
        let rank = |document: &Document| document.get_i32("rank").unwrap();
        let first = ranks.iter().map(rank).reduce(best).unwrap();
        let take = UpdateDocuments {
            sort: bytes(&doc! {"rank": direction}),
            return_document: ReturnDocument::Before.into(),
            ..update(db, "c", some, doc! {"$set": {"free": false}})
        };
        let (taken, way) = run_parts(&mut node, take, 2);
        assert_eq!((shown(&taken).as_ref().map(rank), way.scans), (Some(first), 3));
    }
}

#[test]
fn documents_are_read_from_the_end_over_all_windows() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> = (0..40).map(|n| doc! {"_id": n, "early": n < 5, "count": 0}).collect();
    node.run(insert(db, "c", &documents));
    let from_the_end = || doc! {"$natural": -1};
    let base = |filter: Document| update(db, "c", filter, doc! {"$inc": {"count": 1}});
    let hint = Some(index("", Some(from_the_end())));
    let many = UpdateDocuments { multi: true, hint: hint.clone(), ..base(doc! {}) };
    let (sum, way) = run_parts(&mut node, many, 7);
    assert_eq!((code(&sum), sum.matched, counts(&node, db)), (0, 40, 40));
    assert!(way.parts > 2, "{}", way.parts);
    let early = || base(doc! {"early": true});
    let by_sort = UpdateDocuments { sort: bytes(&from_the_end()), ..early() };
    for one in [UpdateDocuments { hint, ..early() }, by_sort] {
        let one = UpdateDocuments { return_document: ReturnDocument::Before.into(), ..one };
        let (taken, way) = run_parts(&mut node, one, 7);
        assert_eq!(shown(&taken).unwrap().get_i32("_id").unwrap(), 4);
        assert!(way.parts > 2, "{}", way.parts);
    }
}

/// Empty ranges cost little, but a filter can have a million of them.
#[test]
fn a_window_ends_among_ranges_that_hold_nothing() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> = (0..40).map(|n| doc! {"_id": n * 50, "a": n * 50, "count": 0}).collect();
    node.run(insert(db, "c", &documents));
    node.run(create_indexes(db, "c", &[doc! {"key": {"a": 1}, "name": "a"}]));
    build_all(&mut node, 0);
    let most: Vec<i32> = (1..=1901).collect();
    for path in ["_id", "a"] {
        let filter = doc! {path: {"$in": most.clone()}};
        let before = counts(&node, db);
        let many =
            UpdateDocuments { multi: true, ..update(db, "c", filter.clone(), doc! {"$inc": {"count": 1}}) };
        // Ten documents cost as much as 160 ranges.
        let (sum, way) = run_parts(&mut node, many, 10);
        assert_eq!((code(&sum), sum.modified, counts(&node, db) - before), (0, 38, 38), "{path}");
        assert!((12..=30).contains(&way.parts), "{path}: {} parts", way.parts);
        for (direction, expected) in [(1, 50), (-1, 1900)] {
            let take = UpdateDocuments {
                sort: bytes(&doc! {path: direction}),
                return_document: ReturnDocument::Before.into(),
                ..update(db, "c", filter.clone(), doc! {"$inc": {"count": 0}})
            };
            let (taken, way) = run_parts(&mut node, take, 1);
            assert_eq!(shown(&taken).unwrap().get_i32("_id").unwrap(), expected, "{path}");
            assert!(way.parts > 1 || direction < 0, "{path}: {} parts", way.parts);
        }
    }
}

/// Merged scans read ahead. Their results must not be lost if a window ends.
#[test]
fn a_merged_scan_keeps_what_it_has_found_before_a_window_ends() {
    let (_dir, mut node, db) = node();
    node.run(insert(db, "c", &[doc! {"_id": 1, "a": 1, "b": 0}, doc! {"_id": 2, "a": 2, "b": 70}]));
    node.run(create_indexes(db, "c", &[doc! {"key": {"a": 1, "b": 1}, "name": "a_b"}]));
    build_all(&mut node, 0);
    let some: Vec<i32> = (0..80).collect();
    for (direction, expected) in [(1, 1), (-1, 2)] {
        let take = UpdateDocuments {
            sort: bytes(&doc! {"b": direction}),
            return_document: ReturnDocument::Before.into(),
            ..update(
                db,
                "c",
                doc! {"a": {"$in": [1, 2]}, "b": {"$in": some.clone()}},
                doc! {"$inc": {"count": 1}},
            )
        };
        let (taken, way) = run_parts(&mut node, take, 1);
        assert_eq!(shown(&taken).map(|shown| shown.get_i32("_id").unwrap()), Some(expected));
        assert_eq!(way.scans, 2);
    }
}

/// Two scans of the same index: which one is better changes as documents are deleted.
#[test]
fn a_position_is_of_the_ranges_that_it_was_in() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> =
        (0..1200).map(|n| doc! {"_id": n, "k": n, "x": 1, "y": 1, "z": 1, "w": 1}).collect();
    node.run(insert(db, "c", &documents));
    node.run(create_indexes(db, "c", &[doc! {"key": {"k": 1}, "name": "k"}]));
    build_all(&mut node, 0);
    let all = doc! {"$and": [
        {"$or": [{"k": {"$gte": 1000, "$lt": 1_000_000}, "x": 1}, {"k": {"$lt": 1000}, "y": 1}]},
        {"$or": [{"k": {"$gte": 0, "$lt": 1000}, "z": 1}, {"k": {"$gte": 1000}, "w": 1}]},
    ]};
    let mut after = Vec::new();
    let mut deleted = 0;
    loop {
        let part = DeleteDocuments { window: window(&after, 1), ..delete(db, "c", all.clone()) };
        let result = node.run(Action::Delete(part));
        assert_eq!(code(&result), 0);
        deleted += result.deleted;
        after = result.resume_after.to_vec();
        if after.is_empty() {
            break;
        }
    }
    assert_eq!(deleted, 1200);
}

/// Later windows use the first window's choice.
#[test]
fn several_scans_of_one_index_stay_several() {
    let (_dir, mut node, db) = node();
    let documents: Vec<_> = (0..300).map(|n| doc! {"_id": n, "a": n % 3, "x": 1, "y": 1}).collect();
    node.run(insert(db, "c", &documents));
    node.run(create_indexes(db, "c", &[doc! {"key": {"a": 1}, "name": "a"}]));
    build_all(&mut node, 0);
    let either = doc! {"$or": [{"a": {"$ne": 1}, "x": 1}, {"a": {"$ne": 2}, "y": 1}]};
    let many = UpdateDocuments { multi: true, ..update(db, "c", either, doc! {"$set": {"z": 1}}) };
    let (sum, _) = run_parts(&mut node, many, 20);
    assert_eq!((code(&sum), sum.modified), (0, 300));
}

fn counts(node: &TestNode, db: u64) -> i32 {
    find(node, db, "c", doc! {}, |_| ())
        .unwrap()
        .iter()
        .map(|document| document.get_i32("count").unwrap())
        .sum()
}

#[test]
fn an_expression_that_fails_is_the_fault_of_the_request() {
    let (_dir, mut node, db) = node();
    node.run(insert(db, "c", &[doc! {"_id": 1, "n": 0}, doc! {"_id": 2, "n": 1}]));
    let filter = doc! {"$expr": {"$gt": [{"$divide": [1, "$n"]}, 0]}};
    assert_ne!(code(&node.run(Action::Delete(delete(db, "c", filter)))), 0);
    assert_eq!(find(&node, db, "c", doc! {}, |_| ()).unwrap().len(), 2);
    assert_eq!(node.run(insert(db, "c", &[doc! {"_id": 3}])).inserted, 1, "the member goes on");
}

#[test]
fn time_chance_and_variables_are_those_of_the_command() {
    let (_dir, mut node, db) = node();
    node.run(insert(db, "c", &[doc! {"_id": 1, "n": 4}, doc! {"_id": 2, "n": 6}]));
    let stages = doc! {"0": {"$set": {"at": "$$NOW", "sum": "$$twice"}}};
    let action = UpdateDocuments {
        is_pipeline: true,
        r#let: bytes(&doc! {"five": 5, "twice": {"$add": ["$$five", "$$five"]}}),
        ..update(db, "c", doc! {"$expr": {"$gt": ["$n", "$$five"]}}, stages)
    };
    let command = Command { now_ms: 1234, ..with_retry(Action::Update(action), 1, 1, 0, 0) };
    assert_eq!(node.run_command(command).modified, 1);
    let at = bson::DateTime::from_millis(1234);
    assert_eq!(
        find(&node, db, "c", doc! {"_id": 2}, |_| ()).unwrap(),
        [doc! {"_id": 2, "n": 6, "at": at, "sum": 10}]
    );
}
