//! Scans return the same whether or not a thread reads ahead, wherever their batches end.

use bson::{Document, doc};

use super::Reads;
use crate::FindQuery;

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
            // Batches end, and the last one runs out, at each place of a round.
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
fn a_sort_with_a_limit_returns_the_first_of_equal_documents_whole() {
    let mut reads = Reads::new();
    reads.insert("c", &documents());
    let found = reads.aggregate("c", &[doc! {"$sort": {"n": -1}}, doc! {"$limit": 20}]).unwrap();
    assert!(found == documents().into_iter().skip(6).step_by(7).take(20).collect::<Vec<_>>());
}
