//! A trial finds the cheaper plan, and costs less than that.

use bson::{Document, doc};

use super::store::Store;
use crate::{Filter, PlanRequest, Sort, Source, best_by_trial, plans};

const DOCUMENTS: i32 = 8000;

/// The first field of the winner's index, and the entries that the trial has read.
fn trial(store: &Store, filter: &Document, sort: &Document, limit: Option<u64>) -> (String, usize) {
    let filter = Filter::parse(filter).unwrap();
    let sort = Sort::parse(sort).unwrap();
    let request = PlanRequest { sort: Some(&sort), limit, ..PlanRequest::new(&filter, DOCUMENTS as u64) };
    let candidates = store.candidates();
    let plans = plans(&request, &candidates).unwrap();
    let winner = &plans[best_by_trial(&plans, store, &request, &candidates, u64::MAX).unwrap().place];
    let Source::Index(index) = winner.scans()[0].source else { panic!("no index has won") };
    (candidates[index].spec.fields()[0].path.text().to_owned(), store.entries_read.take())
}

#[test]
fn a_scan_for_its_order_is_given_up_early_if_matches_are_rare_or_it_jumps() {
    let mut store = Store::new(
        [doc! {"tag": 1}, doc! {"at": 1}, doc! {"owner": 1, "at": 1}].map(|key| doc! {"key": key}),
    );
    for n in 0..DOCUMENTS {
        store.insert(doc! {"_id": n, "at": n, "tag": n % 8, "owner": n * 31 % 997, "rare": n % 23}).unwrap();
    }
    let newest = doc! {"at": -1};
    // The winner has 1,000 entries, and the loser would pass more than that before it had cost as much.
    let (winner, entries) = trial(&store, &doc! {"tag": 1, "rare": 1}, &newest, Some(100));
    assert!(winner == "tag" && entries < 1400, "{winner}: {entries}");
    assert_eq!(trial(&store, &doc! {"tag": 1, "rare": {"$ne": 1}}, &newest, Some(20)).0, "at");
    // The winner has 80.
    let (winner, entries) =
        trial(&store, &doc! {"at": {"$gte": 4000, "$lt": 4080}}, &doc! {"owner": 1}, None);
    assert!(winner == "at" && entries < 250, "{winner}: {entries}");
}

#[test]
fn a_winner_hands_over_a_near_page_and_only_the_start_of_a_far_one() {
    let mut store = Store::new([doc! {"tag": 1}, doc! {"at": 1}].map(|key| doc! {"key": key}));
    for n in 1..=DOCUMENTS {
        store.insert(doc! {"_id": n, "at": n, "tag": 1, "rare": n % 10}).unwrap();
    }
    let filter = Filter::parse(&doc! {"tag": 1, "rare": 0}).unwrap();
    let sort = Sort::parse(&doc! {"at": 1}).unwrap();
    for (limit, keys) in [(20, 200), (300, 64)] {
        let request = PlanRequest {
            sort: Some(&sort),
            limit: Some(limit),
            ..PlanRequest::new(&filter, DOCUMENTS as u64)
        };
        let candidates = store.candidates();
        let plans = plans(&request, &candidates).unwrap();
        let lead = best_by_trial(&plans, &store, &request, &candidates, u64::MAX).unwrap().lead.unwrap();
        assert_eq!((lead.keys, lead.matches.len() as u64), (keys, keys / 10));
    }
}
