//! Expensive requests. The tests count the ranges and scans of the plan, not time.

use bson::{Bson, Document, bson, doc};

use super::store::Store;
use crate::{Filter, MAX_FILTER_CONDITIONS, MAX_INDEXES, PlanRequest, Sort, plan};

fn numbers(count: i32) -> Vec<Bson> {
    (0..count).map(Bson::Int32).collect()
}

#[test]
fn plans_stay_small() {
    let mut specs: Vec<Document> =
        (0..MAX_INDEXES - 2).map(|number| doc! {"key": {"a": 1, "b": 1, format!("f{number}"): 1}}).collect();
    let partial: Vec<Document> = (0..90).map(|number| doc! {"a": {"$gt": -number}}).collect();
    specs.push(doc! {"key": {"a": 1}, "partialFilterExpression": {"$and": partial}});
    let store = Store::new(specs);
    let candidates = store.candidates();
    let branches = |count: usize, path: fn(usize) -> String| {
        let branches: Vec<Document> = (0..count)
            .map(|number| doc! {path(number): number as i32, "a": {"$ne": number as i32}})
            .collect();
        doc! {"$or": branches}
    };
    let long = "x".repeat(900_000);
    for (query, most_scans, most_ranges) in [
        (doc! {"a": {"$in": numbers(100_000)}}, 1, 100_000),
        (doc! {"a": {"$in": numbers(5_000)}, "b": {"$in": numbers(5_000)}}, 1, 5_000),
        (doc! {"a": {"$in": numbers(5_000)}, "b": long.clone()}, 1, 5_000),
        (doc! {"a": {"$nin": numbers(50_000)}, "b": {"$nin": numbers(50_000)}}, 1, 50_001),
        (branches(190, |number| format!("f{number}")), 200, 400),
        (branches(MAX_FILTER_CONDITIONS / 3 - 1, |_| "b".to_owned()), 1, 1),
        (doc! {"$and": vec![branches(3, |number| format!("x{number}")); 90]}, 200, 1_000),
        ((0..40).fold(doc! {"a": 1}, |inner, depth| doc! {"$or": [inner, {"b": depth, "a": 2}]}), 200, 200),
    ] {
        let filter = Filter::parse(&query).unwrap();
        for sort in [doc! {}, doc! {"b": 1}, doc! {"f3": 1, "_id": 1}] {
            let sort = Sort::parse(&sort).unwrap();
            let request = PlanRequest { sort: Some(&sort), ..PlanRequest::new(&filter, 1_000_000) };
            let plan = plan(&request, &candidates).unwrap();
            let ranges: usize = plan.scans().iter().map(|scan| scan.ranges.len()).sum();
            let bytes: usize =
                plan.scans().iter().flat_map(|scan| &scan.ranges).map(|range| range.upper.len()).sum();
            let operators: Vec<&String> = query.keys().collect();
            assert!(plan.scans().len() <= most_scans.max(1) || sort.fields().len() > 0, "{operators:?}");
            assert!(plan.scans().len() <= 200 && ranges <= most_ranges, "{operators:?}: {ranges} ranges");
            assert!(bytes < 20_000_000, "{operators:?}: {bytes} bytes");
        }
    }
    let elements = bson!({"$elemMatch": {"$elemMatch": {"b": {"$elemMatch": {"$in": numbers(1_000)}}}}});
    let filter = Filter::parse(&doc! {"a": elements}).unwrap();
    assert!(plan(&PlanRequest::new(&filter, 1), &candidates).is_ok());
}

/// Each level of the filter could be compared with each level of the partial one, repeatedly.
#[test]
fn a_deep_filter_and_a_deep_partial_one_are_compared_in_time() {
    let partial = (0..30).fold(doc! {"zz": 1}, |inner, _| doc! {"$and": [inner]});
    let store = Store::new(vec![doc! {"key": {"a": 1}, "partialFilterExpression": partial}]);
    let query = (0..30).fold(doc! {"a": 1}, |inner, depth| doc! {"$or": [inner, {"b": depth}]});
    let filter = Filter::parse(&query).unwrap();
    let plan = plan(&PlanRequest::new(&filter, 1_000_000), &store.candidates()).unwrap();
    assert_eq!(plan.scans().len(), 1, "no index will do");
}
