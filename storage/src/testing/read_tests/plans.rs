//! What each kind of plan examines of skewed data, so that no cliff returns unseen.

use bson::{Bson, Document, bson, doc};
use coffer_document::{Direction, Hint};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, UpdateDocuments, command::Action};
use openraft::EntryPayload;

use super::Reads;
use crate::{
    AggregateQuery, Cancel, Cursor, FEATURE, FindQuery, Operation, Verbosity,
    raft_types::{Proposal, wire},
    testing::commands::{update, window},
};

const ORDERS: i32 = 6000;

/// Of the orders, 120 are held and 200 from Iceland: more than an estimate counts.
fn orders() -> Reads {
    let mut reads = Reads::new();
    let indexes = [
        doc! {"status": 1},
        doc! {"country": 1},
        doc! {"at": 1},
        doc! {"total": 1},
        doc! {"shop": 1, "at": -1},
    ];
    reads.index("c", &indexes);
    let order = |n: i32| {
        let status = if n % 50 == 7 { "held" } else { "sent" };
        let country = if n % 30 == 0 { "IS" } else { "US" };
        doc! {"_id": -n, "status": status, "country": country, "at": n, "total": n * 7919 % ORDERS, "shop": n % 5, "gift": n % 4}
    };
    reads.insert("c", &(0..ORDERS).map(order).collect::<Vec<_>>());
    reads
}

/// Keys and documents.
fn examined(reads: &Reads, operation: Operation) -> (i64, i64) {
    let explained = reads.node.engine.queries().explain(&operation, Verbosity::ExecutionStats).unwrap();
    let first = explained
        .get_array("stages")
        .map(|stages| stages[0].as_document().unwrap().get_document("$cursor").unwrap());
    let stats = first.unwrap_or(&explained).get_document("executionStats").unwrap();
    (stats.get_i64("totalKeysExamined").unwrap(), stats.get_i64("totalDocsExamined").unwrap())
}

/// In batches of two, so that scans are resumed.
fn rows(mut cursor: Cursor) -> Vec<Document> {
    let mut rows = Vec::new();
    while !cursor.is_done() {
        rows.extend(
            cursor
                .next_batch(2, usize::MAX)
                .unwrap()
                .iter()
                .map(|row| Document::from_reader(&row[..]).unwrap()),
        );
    }
    rows
}

fn command(action: UpdateDocuments) -> Command {
    Command {
        format: wire::FORMAT,
        feature: FEATURE,
        action: Some(Action::Update(action)),
        ..Command::default()
    }
}

#[test]
fn finds_take_the_plan_that_reads_least() {
    let reads = orders();
    let newest = || Some(doc! {"at": -1});
    for (filter, sort, skip, limit, expected) in [
        (doc! {"status": "sent", "country": "IS"}, None, 0, 0, (200, 200)),
        (doc! {"status": "held", "country": "US"}, None, 0, 0, (120, 120)),
        (doc! {"country": "US", "at": {"$lt": 300}}, None, 0, 0, (300, 300)),
        (doc! {"$or": [{"status": "sent", "country": "IS"}, {"at": 1}]}, None, 0, 0, (201, 201)),
        // Common matches come soon in the order of the sort; rare or late ones are better sorted.
        (doc! {"status": "sent"}, newest(), 0, 10, (10, 10)),
        (doc! {"total": {"$lt": 110}}, newest(), 0, 20, (110, 110)),
        (doc! {"_id": {"$gt": -500}}, newest(), 0, 1, (0, 500)),
        (doc! {"status": "held", "gift": 0}, newest(), 0, 1, (120, 120)),
        // A later field's bounds repeat for each shop: two keys to find them, and two matches.
        (
            doc! {"shop": {"$gte": 3}, "at": {"$gte": 100, "$lt": 110}},
            Some(doc! {"shop": 1, "at": -1}),
            0,
            0,
            (8, 4),
        ),
        (
            doc! {"shop": {"$gte": 3}, "at": {"$gte": 100, "$lt": 110}},
            Some(doc! {"shop": -1, "at": 1}),
            0,
            0,
            (8, 4),
        ),
        // Skipped documents are not read.
        (doc! {"shop": 1}, newest(), 1000, 5, (1005, 5)),
        (doc! {"at": {"$nin": [5990, 5000]}}, newest(), 2000, 5, (2005, 5)),
        (doc! {"shop": 1}, newest(), 5000, 5, (1200, 0)),
    ] {
        let query = FindQuery { filter: filter.clone(), sort, skip, limit, ..reads.query("c") };
        assert_eq!(examined(&reads, Operation::Find(query.clone())), expected, "{filter}");
        let [planned, scanned] = [None, Some(Hint::Natural(Direction::Forward))].map(|hint| {
            let mut found =
                rows(reads.node.engine.queries().find(FindQuery { hint, ..query.clone() }).unwrap());
            found.sort_by_key(|order| query.sort.is_none().then(|| order.get_i32("at").unwrap()));
            found
        });
        assert_eq!(planned, scanned, "{filter}");
    }
}

#[test]
fn pipelines_pass_what_they_only_count_or_skip() {
    let reads = orders();
    let count = || doc! {"$group": {"_id": 1, "n": {"$sum": 1}}};
    let ends = |end: &str, value: &str| doc! {"$group": {"_id": "$shop", "end": {end: value}}};
    let sort = |way: i32| doc! {"$sort": {"shop": way, "at": -way}};
    for (pipeline, expected) in [
        (bson!([{"$match": {}}, count()]), (0, 0)),
        (bson!([{"$match": {"status": "held"}}, count()]), (120, 0)),
        (bson!([{"$match": {"status": "lost"}}, count()]), (0, 0)),
        (bson!([{"$match": {"status": "sent"}}, {"$skip": 5}, {"$limit": 10}, {"$count": "n"}]), (15, 0)),
        (bson!([{"$sort": {"at": -1}}, {"$skip": 3000}, {"$limit": 16}]), (3016, 16)),
        (bson!([{"$group": {"_id": "$country"}}]), (2, 0)),
        (bson!([sort(1), ends("$first", "$at")]), (5, 0)),
        (bson!([sort(-1), ends("$first", "$$ROOT")]), (5, 5)),
        (bson!([sort(1), ends("$last", "$total")]), (5, 5)),
        (bson!([{"$match": {"gift": 0}}, sort(1), ends("$last", "$at")]), (11, 11)),
        (
            bson!([{"$match": {"shop": {"$in": [1, 2]}, "at": {"$ne": 99}}}, sort(1), ends("$last", "$at")]),
            (2, 0),
        ),
    ] {
        let stages: Vec<Document> =
            pipeline.as_array().unwrap().iter().filter_map(Bson::as_document).cloned().collect();
        let query = |stages| AggregateQuery::new(DatabaseId(reads.db), "c", stages);
        assert_eq!(examined(&reads, Operation::Aggregate(query(stages.clone()))), expected, "{pipeline}");
        let unplanned = [vec![doc! {"$redact": "$$KEEP"}], stages.clone()].concat();
        let [planned, scanned] = [stages, unplanned]
            .map(|stages| rows(reads.node.engine.queries().aggregate(query(stages)).unwrap()));
        assert_eq!(planned, scanned, "{pipeline}");
    }
}

#[test]
fn updates_use_indexes_whose_keys_they_change_and_meet_no_document_twice() {
    let mut reads = orders();
    for (round, (filter, matches, expected)) in [
        (doc! {"total": {"$gte": ORDERS - 300}}, 300, (300, 300)),
        (doc! {"total": {"$gte": ORDERS - 300}, "_id": {"$lte": 0}}, 300, (300, 300)),
        (doc! {"$or": [{"total": {"$gte": ORDERS - 300}}, {"_id": 0}]}, 301, (300, 301)),
        (doc! {"status": "sent", "country": "IS"}, 200, (200, 200)),
        (doc! {"$or": [{"status": "sent", "country": "IS"}, {"at": 1}]}, 201, (201, 201)),
        (doc! {"total": {"$gte": 0}}, 6000, (6000, 6000)),
    ]
    .into_iter()
    .enumerate()
    {
        let change = doc! {"$inc": {"total": ORDERS, format!("times{round}"): 1}};
        let action = UpdateDocuments { multi: true, ..update(reads.db, "c", filter.clone(), change) };
        let explained = Operation::Write(Box::new(command(action.clone())), Cancel::default());
        assert_eq!(examined(&reads, explained), expected, "{filter}");
        let mut after = Vec::new();
        let mut modified = 0;
        for part in 0.. {
            assert!(part <= matches / 20, "{filter} takes too many windows");
            let command = command(UpdateDocuments { window: window(&after, 50), ..action.clone() });
            // Members continue where the leader was, as when an effect is too large for an entry.
            let result = if part % 3 == 1 {
                let entry = reads.node.append(EntryPayload::Normal(Proposal::new(&command)));
                reads.node.engine.applier().apply(&entry).unwrap().0
            } else {
                reads.node.run_command(command)
            };
            (after, modified) = (result.resume_after.to_vec(), modified + result.modified);
            if after.is_empty() {
                break;
            }
        }
        let once = FindQuery { filter: doc! {format!("times{round}"): 1}, ..reads.query("c") };
        assert_eq!(
            (modified, reads.node.engine.queries().count(once).unwrap().0),
            (matches, matches),
            "{filter}"
        );
    }
}

#[test]
fn the_head_of_a_queue_is_found_without_passing_its_finished_jobs() {
    let mut reads = orders();
    let instance = reads.node.engine.databases().instance(DatabaseId(reads.db)).unwrap();
    let skipped = || -> u64 {
        let all = instance.db().property_value(rocksdb::properties::OPTIONS_STATISTICS).unwrap().unwrap();
        all.lines()
            .find_map(|line| line.strip_prefix("rocksdb.number.iter.skip COUNT : "))
            .unwrap()
            .parse()
            .unwrap()
    };
    let set_shop = |reads: &mut Reads, filter, shop: i32| {
        reads.run(Action::Update(UpdateDocuments {
            multi: true,
            ..update(reads.db, "c", filter, doc! {"$set": {"shop": shop}})
        }));
    };
    let head = |reads: &Reads, way: i32| {
        let query = FindQuery {
            filter: doc! {"shop": 0},
            sort: Some(doc! {"at": way}),
            limit: 1,
            ..reads.query("c")
        };
        let before = skipped();
        let at = rows(reads.node.engine.queries().find(query).unwrap())[0].get_i32("at").unwrap();
        (at, skipped() - before < 50)
    };
    for (way, finished, first, returned) in
        [(1, doc! {"$lt": 2000}, 2000, 5), (-1, doc! {"$gt": 4000}, 4000, 5990)]
    {
        set_shop(&mut reads, doc! {"at": finished}, 9);
        assert_eq!([head(&reads, way), head(&reads, way)], [(first, false), (first, true)]);
        set_shop(&mut reads, doc! {"at": returned}, 0);
        assert_eq!(head(&reads, way).0, returned);
        set_shop(&mut reads, doc! {"at": returned}, 9);
        assert_eq!(head(&reads, way), (first, true));
    }
}

#[test]
fn entries_with_equal_keys_keep_their_own_types_and_ids() {
    let mut reads = Reads::new();
    reads.index("c", &[doc! {"a": 1}, doc! {"a": -1, "b": 1}]);
    let values =
        [bson!(1), bson!(1.0), bson!(1), bson!(2_i64), bson!("x"), bson!("x"), bson!("x"), Bson::Null];
    let mut documents = vec![doc! {"_id": 0}];
    documents.extend((1..).zip(values).map(|(id, a)| doc! {"_id": id, "a": a}));
    reads.insert("c", &documents);
    for keys in [doc! {"a": 1}, doc! {"a": -1, "b": 1}] {
        let query = |filter| FindQuery { filter, hint: Some(Hint::Keys(keys.clone())), ..reads.query("c") };
        for (filter, id) in [
            (doc! {"a": {"$type": "double"}}, 2),
            (doc! {"a": {"$regex": "x"}, "_id": {"$mod": [2, 0]}}, 6),
            (doc! {"a": {"$type": "null"}}, 8),
        ] {
            assert_eq!(rows(reads.node.engine.queries().find(query(filter)).unwrap()), documents[id..=id]);
        }
        let (found, _) = reads.node.engine.queries().distinct(query(doc! {}), "a").unwrap();
        assert_eq!(found, [Bson::Null, bson!(1), bson!(2_i64), bson!("x")]);
    }
}

#[test]
fn a_document_that_several_scans_find_is_read_once_and_not_for_a_count() {
    let reads = orders();
    // Six of the held ones are early too.
    let query =
        FindQuery { filter: doc! {"$or": [{"status": "held"}, {"at": {"$lt": 300}}]}, ..reads.query("c") };
    assert_eq!(examined(&reads, Operation::Count(query.clone())), (420, 0));
    assert_eq!(examined(&reads, Operation::Find(query.clone())), (420, 414));
    assert_eq!(rows(reads.node.engine.queries().find(FindQuery { skip: 130, ..query }).unwrap()).len(), 284);
}
