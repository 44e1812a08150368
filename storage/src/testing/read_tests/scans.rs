//! Scans return the same whether or not a thread reads ahead, wherever their batches end.

use std::sync::Arc;

use bson::{DateTime, Document, doc};
use coffer_document::Variables;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;

use super::{Reads, drain};
use crate::{AggregateQuery, FindQuery, meter::Meter, testing::commands::delete};

/// Some are larger than what the threads hand over at once.
fn documents() -> Vec<Document> {
    let text = |id: usize| "x".repeat(if id.is_multiple_of(97) { 5000 } else { id % 50 });
    (0..600_u16)
        .map(|id| doc! {"_id": i32::from(id), "n": i32::from(id % 7), "text": text(id.into())})
        .collect()
}

#[test]
fn a_scan_continues_behind_its_last_match() {
    let mut reads = Reads::new();
    reads.insert("c", &documents());
    for (filter, most) in [(doc! {}, 6), (doc! {"n": {"$lte": 0}}, 0)] {
        let mut expected = documents();
        expected.retain(|document| document.get_i32("n").unwrap() <= most);
        for direction in [1, -1] {
            for batch in [1, 6, 39, 40, 41, 85, 599, 600, usize::MAX] {
                let sort = Some(doc! {"_id": direction});
                let query = FindQuery { filter: filter.clone(), sort, ..reads.query("c") };
                assert!(reads.find(query, batch).unwrap() == expected, "{filter}, {direction}, by {batch}");
            }
            expected.reverse();
        }
    }
}

#[test]
fn an_index_scan_keeps_its_order_whichever_thread_fetches() {
    let mut reads = Reads::new();
    reads.insert("c", &documents());
    reads.index("c", &[doc! {"n": 1}]);
    for (filter, step) in [(doc! {}, 1), (doc! {"_id": {"$mod": [3, 0]}}, 3)] {
        let mut expected: Vec<_> = documents().into_iter().step_by(step).collect();
        expected.sort_by_key(|document| document.get_i32("n").unwrap());
        for direction in [1, -1] {
            // Batches end, and the last one runs out, at each place of a morsel.
            for batch in (39..60).chain(540..562).chain([1, usize::MAX]) {
                let sort = Some(doc! {"n": direction});
                let query = FindQuery { filter: filter.clone(), sort, ..reads.query("c") };
                assert!(reads.find(query, batch).unwrap() == expected, "{filter}, {direction}, by {batch}");
            }
            expected.reverse();
        }
    }
}

#[test]
fn merged_scans_continue_behind_their_heads() {
    let mut reads = Reads::new();
    // The scans have from no entry to far more than a head. Some entries are too long for one.
    let document = |id: i32| {
        doc! {"_id": id, "n": id.isqrt(), "at": id * 37 % 100, "text": "x".repeat(if id % 7 == 3 { 2000 } else { 1 })}
    };
    reads.insert("c", &Vec::from_iter((0..100).map(document)));
    reads.index("c", &[doc! {"n": 1, "at": 1, "text": 1}]);
    reads.run(Action::Delete(delete(reads.db, "c", doc! {"_id": {"$gte": 25, "$lt": 45}})));
    let mut expected = Vec::from_iter((0..25).chain(45..81).map(document));
    expected.sort_by_key(|document| document.get_i32("at").unwrap());
    for direction in [1, -1] {
        for batch in [1, 2, 7, usize::MAX] {
            let filter = doc! {"n": {"$in": Vec::from_iter(-1..9)}};
            let sort = Some(doc! {"at": direction});
            let meter = Meter::start();
            let found =
                meter.clone().during(|| reads.find(FindQuery { filter, sort, ..reads.query("c") }, batch));
            assert!(found.unwrap() == expected, "{direction}, by {batch}");
            assert!(!meter.read().plan.unwrap().sorts);
        }
        expected.reverse();
    }
}

#[test]
fn a_skip_in_merged_scans_fetches_nothing() {
    let mut reads = Reads::new();
    reads.insert("c", &documents());
    reads.index("c", &[doc! {"n": 1, "_id": 1}]);
    let filter = doc! {"n": {"$in": Vec::from_iter(0..7)}};
    let sort = Some(doc! {"_id": 1});
    let query = FindQuery { filter, sort, skip: 200, limit: 10, ..reads.query("c") };
    let meter = Meter::start();
    assert!(meter.clone().during(|| reads.find(query, 3)).unwrap() == documents()[200..210]);
    assert_eq!(meter.read().documents, 10);
}

#[test]
fn a_page_goes_on_behind_what_its_trial_has_tested() {
    let mut reads = Reads::new();
    // From the front, a trial tests up to the end of a short page. From the back, it meets no match and begins to sample.
    let all = Vec::from_iter((0..3000).map(|id| doc! {"_id": id, "at": id, "is": id % 10 > 0 && id < 2900}));
    reads.insert("c", &all);
    reads.index("c", &[doc! {"at": 1}, doc! {"is": 1}]);
    let mut expected = Vec::from_iter(all.into_iter().filter(|document| document.get_bool("is").unwrap()));
    for (direction, first) in [(1, 0), (-1, 2999)] {
        // A lead has no room for the matches of the last two.
        for (skip, limit) in [(0, 1), (0, 20), (100, 20), (0, 900), (900, 20)] {
            for batch in [1, 7, usize::MAX] {
                let filter = doc! {"is": true};
                let sort = Some(doc! {"at": direction});
                let query = FindQuery { filter, sort, skip, limit, ..reads.query("c") };
                let meter = Meter::start();
                let page = &expected[skip as usize..][..limit as usize];
                assert!(
                    meter.clone().during(|| reads.find(query, batch)).unwrap() == page,
                    "{direction}, {skip}, {limit}"
                );
                let passed = page.last().unwrap().get_i32("at").unwrap().abs_diff(first) + 1;
                assert_eq!((meter.read().keys, meter.read().documents), (passed.into(), passed.into()));
            }
        }
        expected.reverse();
    }
}

#[test]
fn a_sort_with_a_limit_returns_the_first_of_equal_documents_whole() {
    let mut reads = Reads::new();
    reads.insert("c", &documents());
    let found = reads.aggregate("c", &[doc! {"$sort": {"n": -1}}, doc! {"$limit": 20}]).unwrap();
    assert!(found == documents().into_iter().skip(6).step_by(7).take(20).collect::<Vec<_>>());
}

/// In the order of insertion, with a long gap and short ones.
fn with_gaps() -> (Reads, Vec<Document>) {
    let mut reads = Reads::new();
    reads.insert("c", &documents());
    let deleted = Vec::from_iter((0..600).filter(|id| (100..300).contains(id) || id % 11 == 0));
    reads.run(Action::Delete(delete(reads.db, "c", doc! {"_id": {"$in": &deleted}})));
    let mut left = documents();
    left.retain(|document| !deleted.contains(&document.get_i32("_id").unwrap()));
    (reads, left)
}

#[test]
fn a_divided_scan_has_the_rows_and_the_counts_of_a_whole_one() {
    let (reads, all) = with_gaps();
    let is_match = |document: &&Document| document.get_i32("n").unwrap() < 3;
    let expected =
        Vec::from_iter(all.iter().filter(is_match).map(|document| doc! {"_id": document.get("_id")}));
    // Helpers leave a schema to the reader.
    let schema = doc! {"$jsonSchema": {"properties": {"n": {"maximum": 2}}}};
    for filter in [doc! {"n": {"$lt": 3}}, doc! {"$or": [{"n": {"$lt": 2}}, schema]}] {
        for batch in (1..50).chain([usize::MAX]) {
            let query =
                FindQuery { filter: filter.clone(), projection: Some(doc! {"_id": 1}), ..reads.query("c") };
            let meter = Meter::start();
            assert!(
                meter.clone().during(|| reads.find(query, batch)).unwrap() == expected,
                "{filter} by {batch}"
            );
            assert_eq!(meter.read().documents, all.len() as u64);
            let stages = vec![
                doc! {"$set": {"n": {"$abs": "$n"}}},
                doc! {"$match": &filter},
                doc! {"$project": {"_id": 1}},
            ];
            let cursor =
                reads.node.engine.queries().aggregate(AggregateQuery::new(DatabaseId(reads.db), "c", stages));
            assert!(drain(cursor, batch).unwrap() == expected, "{filter} by {batch}");
        }
    }
}

#[test]
fn an_error_in_a_divided_scan_counts_only_if_the_reader_gets_there() {
    let (reads, all) = with_gaps();
    for before in 50..80 {
        let filter = doc! {"$expr": {"$divide": [1, {"$subtract": ["$_id", all[before].get("_id")]}]}};
        let find = |limit: usize| {
            reads.find(FindQuery { filter: filter.clone(), limit: limit as u64, ..reads.query("c") }, 1000)
        };
        assert!(find(before).unwrap() == all[..before]);
        assert_eq!(find(before + 1), Err(2));
    }
}

#[test]
fn an_expression_sees_only_what_plain_conditions_and_earlier_expressions_accept() {
    let (reads, all) = with_gaps();
    let divides = doc! {"$expr": {"$divide": [1, "$n"]}};
    let expected = Vec::from_iter(all.into_iter().filter(|document| document.get_i32("n").unwrap() > 0));
    for filter in [
        doc! {"$and": [&divides, {"n": {"$gt": 0}}]},
        doc! {"$expr": "$n", "$or": [&divides, {"n": 9}], "text": {"$exists": true}},
    ] {
        assert!(reads.find(FindQuery { filter, ..reads.query("c") }, 1000).unwrap() == expected);
    }
}

#[test]
fn a_small_sample_reads_few_documents_and_favours_none() {
    let (reads, all) = with_gaps();
    let meter = Meter::start();
    let mut times = [0; 600];
    for seed in 0..2000 {
        let mut query = AggregateQuery::new(DatabaseId(reads.db), "c", vec![doc! {"$sample": {"size": 4}}]);
        query.variables = Arc::new(Variables::new(DateTime::from_millis(0), seed));
        let sample =
            meter.clone().during(|| drain(reads.node.engine.queries().aggregate(query), 10)).unwrap();
        assert_eq!(all.iter().filter(|document| sample.contains(document)).count(), 4);
        sample.iter().for_each(|document| times[document.get_i32("_id").unwrap() as usize] += 1);
    }
    assert_eq!(meter.read().documents, 4 * 2000);
    // Each is expected 22 times.
    assert_eq!(times.iter().filter(|times| (4..50).contains(*times)).count(), all.len(), "{times:?}");
}
