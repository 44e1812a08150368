//! The range of `_id` to search for a filter's matches.

use std::{cell::Cell, sync::Arc};

use bson::{Bson, Document, doc};
use coffer_testkit::seeded;

use super::symbol;
use crate::{
    Filter, Variables, encode_key,
    filter::parse::{Parser, Scope},
    testing::{random_document, random_filter, random_value},
};

#[test]
fn large_filters_take_no_square_of_time() {
    let points: Vec<Bson> = (0..50_000).map(|id| doc! {"_id": id}.into()).collect();
    // More conditions than a filter may have: tests the ranges alone.
    let unlimited = |filter: Document| {
        let variables = Variables::default();
        let root = Parser::new(&variables, Scope::Documents, &Cell::new(0)).parse(&filter).unwrap();
        Filter::new(root, Arc::default())
    };
    let range = unlimited(doc! {"$or": points}).id_range();
    assert_eq!(range.points.unwrap().len(), 50_000);
    let mut parts: Vec<Bson> = (0..50_000).map(|id| doc! {"_id": {"$gte": id}}.into()).collect();
    parts.insert(0, doc! {"_id": {"$in": (0..50_001).map(Bson::Int32).collect::<Vec<_>>()}}.into());
    let range = unlimited(doc! {"$and": parts}).id_range();
    assert_eq!(range.points.unwrap().len(), 2);
}

#[test]
fn ranges_of_ids() {
    let range = |filter| Filter::parse(&filter).unwrap().id_range();
    let key = |value: Bson| encode_key(&value).unwrap();
    for filter in [
        doc! {},
        doc! {"a": 1},
        doc! {"_id.a": 1},
        doc! {"_id": {"$ne": 1}},
        doc! {"_id": {"$exists": true}},
        doc! {"$nor": [{"_id": 1}]},
        doc! {"$or": [{"_id": 1}, {"a": 1}]},
        doc! {"_id": {"$gt": Bson::MinKey}},
    ] {
        assert!(range(filter.clone()).is_full(), "{filter}");
    }
    for (filter, points) in [
        (doc! {"_id": 5}, vec![key(5.into())]),
        (
            doc! {"_id": {"$in": [7, 5, 5.0, "x"]}, "a": 1},
            vec![key(5.into()), key(7.into()), key("x".into())],
        ),
        (doc! {"_id": {"$in": [5, 7, 9], "$gt": 5, "$lt": 8}}, vec![key(7.into())]),
        (doc! {"$and": [{"_id": {"$in": [5, 7]}}, {"_id": {"$in": [7, 9]}}]}, vec![key(7.into())]),
        (
            doc! {"$or": [{"_id": 9}, {"_id": {"$in": [1]}}, {"_id": {"$in": []}}]},
            vec![key(1.into()), key(9.into())],
        ),
        (doc! {"_id": 5, "$and": [{"_id": 6}]}, vec![]),
        (doc! {"_id": {"$eq": 5, "$lt": 5}}, vec![]),
    ] {
        let range = range(filter.clone());
        assert_eq!(range.is_empty(), points.is_empty(), "{filter}");
        assert_eq!(range.points, Some(points), "{filter}");
    }
    for (filter, inside, outside) in [
        (
            doc! {"_id": {"$gt": 5}},
            vec![6.into(), Bson::Double(f64::INFINITY)],
            vec![5.into(), "x".into(), Bson::Null],
        ),
        (doc! {"_id": {"$gte": 5}}, vec![5.into()], vec![Bson::Double(4.9), Bson::Document(doc! {})]),
        (
            doc! {"_id": {"$lt": "m"}},
            vec!["a".into(), symbol("b")],
            vec!["m".into(), 5.into(), Bson::Document(doc! {})],
        ),
        (
            doc! {"_id": {"$gt": 5, "$lte": 8}},
            vec![8.into(), Bson::Double(5.1)],
            vec![5.into(), Bson::Double(8.1)],
        ),
        (
            doc! {"$or": [{"_id": {"$lt": 3}}, {"_id": 9}]},
            vec![2.into(), 9.into()],
            vec![10.into(), "x".into()],
        ),
    ] {
        let range = range(filter.clone());
        assert!(range.points.is_none() && !range.is_full() && !range.is_empty(), "{filter}");
        for value in inside {
            assert!(range.contains(&key(value.clone())), "{filter} and {value}");
        }
        for value in outside {
            assert!(!range.contains(&key(value.clone())), "{filter} and {value}");
        }
    }
    assert!(range(doc! {"_id": {"$gt": 5, "$lt": 5}}).is_empty());
    assert!(range(doc! {"_id": {"$gt": 5, "$lt": "x"}}).is_empty());
}

#[test]
fn every_match_is_in_the_range() {
    let mut random = seeded();
    let mut matches = 0;
    let mut narrow = 0;
    for _ in 0..300 {
        let pool: Vec<Bson> = (0..6).map(|_| random_value(&mut random, 1)).collect();
        for _ in 0..40 {
            let text = random_filter(&mut random, &pool, 2);
            let filter = Filter::parse(&text).unwrap();
            let range = filter.id_range();
            narrow += usize::from(!range.is_full());
            for id in &pool {
                if matches!(id, Bson::Array(_) | Bson::RegularExpression(_)) {
                    continue;
                }
                let mut document = random_document(&mut random, 1);
                document.insert("_id", id.clone());
                if filter.matches(&document).unwrap() {
                    matches += 1;
                    let key = encode_key(id).unwrap();
                    assert!(range.contains(&key) && range.bounds_contain(&key), "{text} and {document}");
                    assert!(!range.is_empty(), "{text}");
                }
            }
        }
    }
    assert!(matches > 1_000 && narrow > 1_000, "{matches} matches and {narrow} narrow ranges test little");
}
