//! Collection scans return the same whether or not a thread reads ahead, wherever their batches end.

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
fn a_sort_with_a_limit_returns_the_first_of_equal_documents_whole() {
    let mut reads = Reads::new();
    reads.insert("c", &documents());
    let found = reads.aggregate("c", &[doc! {"$sort": {"n": -1}}, doc! {"$limit": 20}]).unwrap();
    assert!(found == documents().into_iter().skip(6).step_by(7).take(20).collect::<Vec<_>>());
}
