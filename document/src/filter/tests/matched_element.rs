//! The element for `$`: filters and the resulting index, under the current rules and those of feature version 4.

use std::sync::Arc;

use bson::{Bson, Document, bson, doc};
use coffer_testkit::seeded;
use rand::seq::IndexedRandom;

use super::{super::matched_element::in_order, regex};
use crate::{
    Filter, Rules, Variables,
    path::Origin,
    testing::{random_document, random_filter},
};

fn document() -> Document {
    doc! {
        "a": [1, 2, 3, 4, 5], "b": [{"x": 1}, {"x": 3}, {"x": 5, "y": [7, 8]}], "c": 5, "d": {"e": [1, 2]},
        "f": [[1, 2], [3]], "t": ["x", "ya", "yb"],
    }
}

fn position(filter: &Document, rules: Rules) -> Option<usize> {
    let variables = Arc::new(Variables::default().with_rules(rules));
    Filter::parse_with(filter, variables).unwrap().array_position(&document()).unwrap()
}

/// At most one condition on an array: both rules agree.
#[test]
fn one_condition() {
    for (filter, expected) in [
        (doc! {"a": 5}, Some(4)),
        (doc! {"a": {"$gte": 2}}, Some(1)),
        (doc! {"a": {"$in": [5, 3]}}, Some(2)),
        (doc! {"t": regex("^y")}, Some(1)),
        (doc! {"t": {"$in": [regex("^yb"), "ya"]}}, Some(1)),
        (doc! {"a": {"$mod": [3, 0]}}, Some(2)),
        (doc! {"b.y": {"$exists": true}}, Some(2)),
        (doc! {"b.y": {"$type": "int"}}, Some(2)),
        (doc! {"a": {"$elemMatch": {"$gt": 2, "$lt": 5}}}, Some(2)),
        (doc! {"b": {"$elemMatch": {"x": {"$gt": 1}, "y": 8}}}, Some(2)),
        (doc! {"b.y": {"$elemMatch": {"$eq": 8}}}, Some(2)),
        (doc! {"b.x": 3, "c": 5}, Some(1)),
        (doc! {"d.e": 2}, Some(1)),
        (doc! {"$and": [{"a": 4}]}, Some(3)),
        (doc! {"$or": [{"a": 4}]}, Some(3)),
        (doc! {"$or": [{"$and": [{"c": 5, "a": 4}]}]}, Some(3)),
        (doc! {"a": {"$gt": 3, "$ne": 9}, "$nor": [{"a": 1, "c": 1}]}, Some(3)),
        (doc! {"a": {"$gte": 3, "$size": 5}, "$expr": {"$gt": [{"$size": "$a"}, 1]}}, Some(2)),
        // For a nested array, it is the index in the outer one.
        (doc! {"b.y": 7}, Some(2)),
        (doc! {"f": [3]}, Some(1)),
        (doc! {"f": {"$elemMatch": {"$elemMatch": {"$eq": 3}}}}, Some(1)),
        (doc! {"f": {"$elemMatch": {"0": 3}}}, Some(1)),
        // An index in the path selects an element without a search.
        (doc! {"a.2": 3}, None),
        (doc! {"b.2.y": 8}, Some(1)),
        // These don't test elements.
        (doc! {"a": [1, 2, 3, 4, 5]}, None),
        (doc! {"a": {"$size": 5}}, None),
        (doc! {"a": {"$ne": 9}}, None),
        (doc! {"a": {"$nin": [9]}}, None),
        (doc! {"a": {"$not": {"$gt": 9}}}, None),
        (doc! {"$nor": [{"a": 9}]}, None),
        (doc! {"$nor": [{"a": 9}, {"a": 8}]}, None),
        (doc! {"$expr": {"$in": [3, "$a"]}}, None),
        (doc! {"$jsonSchema": {"properties": {"a": {"items": {"type": "number"}}}}}, None),
        (doc! {"c": 5}, None),
        (doc! {}, None),
        // These do not match.
        (doc! {"a": 9}, None),
        (doc! {"a": 4, "c": 4}, None),
    ] {
        for rules in [Rules::Feature4, Rules::Feature5] {
            assert_eq!(position(&filter, rules), expected, "{filter} by {rules:?}");
        }
    }
}

/// Several conditions on arrays: the last one determines the element, in the order of operators and paths. The third
/// column is the result by written order, which still applies to old log entries.
#[test]
fn several_conditions() {
    for (filter, expected, before) in [
        (doc! {"$and": [{"a": {"$gt": 1}}, {"a": {"$lt": 5}}]}, Some(1), Some(0)),
        (doc! {"$and": [{"a": {"$lt": 5}}, {"a": {"$gt": 1}}]}, Some(1), Some(1)),
        (doc! {"a": {"$gt": 1, "$lt": 5}}, Some(1), Some(0)),
        (doc! {"a": {"$gte": 3}, "$and": [{"a": {"$lte": 4}}]}, Some(2), Some(0)),
        (doc! {"a": {"$gte": 2, "$gt": 3}}, Some(1), Some(3)),
        (doc! {"$and": [{"a": {"$lt": 3}}, {"a": 4}]}, Some(0), Some(3)),
        (doc! {"$and": [{"a": {"$in": [4, 5]}}, {"a": {"$gt": 1}}]}, Some(3), Some(1)),
        (doc! {"$and": [{"t": regex("^y")}, {"t": "x"}]}, Some(1), Some(0)),
        (doc! {"$and": [{"a": {"$elemMatch": {"$gte": 4}}}, {"a": 2}]}, Some(1), Some(1)),
        (doc! {"$and": [{"a": 2}, {"a": {"$elemMatch": {"$gte": 4}}}]}, Some(1), Some(3)),
        // Conditions with the same operator and path keep their written order.
        (doc! {"a": {"$all": [3, 5]}}, Some(4), Some(4)),
        (doc! {"a": {"$all": [5, 3]}}, Some(2), Some(2)),
        (doc! {"$and": [{"b.x": 1}, {"b.x": 3}]}, Some(1), Some(1)),
        (doc! {"$and": [{"b.x": 3}, {"b.x": 1}]}, Some(0), Some(0)),
        // Otherwise by their paths.
        (doc! {"b.x": 1, "b.y": 7}, Some(2), Some(2)),
        (doc! {"b.y": 7, "b.x": 1}, Some(2), Some(0)),
        (doc! {"b.x": 3, "a": 5}, Some(1), Some(4)),
        (doc! {"b": {"$all": [{"$elemMatch": {"y": 7}}, {"$elemMatch": {"x": 1}}]}}, Some(2), Some(0)),
        (doc! {"b": {"$all": [{"$elemMatch": {"x": 3}}, {"$elemMatch": {"x": 1}}]}}, Some(0), Some(0)),
        // These hold for the first element already.
        (doc! {"a": {"$exists": true, "$gt": 3}}, Some(0), Some(3)),
        (doc! {"a": {"$type": "int", "$gt": 3}}, Some(0), Some(3)),
        // The conditions in a nested $and come after the others.
        (doc! {"$and": [{"$and": [{"a": 3}, {"c": 5}]}, {"a": 1}]}, Some(2), Some(0)),
        (doc! {"a": {"$all": [3, 5]}, "$and": [{"a": 4}]}, Some(4), Some(3)),
        // An $or of equalities on one path is an $in, whose first matching element counts.
        (doc! {"$or": [{"a": 2}, {"a": 4}]}, Some(1), None),
        (doc! {"$or": [{"a": 4}, {"a": 2}]}, Some(1), None),
        (doc! {"$or": [{"a": 20}, {"a": 3}]}, Some(2), None),
        (doc! {"$or": [{"a": {"$in": [4]}}, {"$or": [{"a": {"$eq": 3}}]}]}, Some(2), None),
        (doc! {"$or": [{"a": {"$in": []}}, {"a": 3}]}, Some(2), None),
        (doc! {"$or": [{"t": regex("^yb")}, {"t": "ya"}]}, Some(1), None),
        (doc! {"$or": [{"b.x": 5}, {"b.x": 3}]}, Some(1), None),
        (doc! {"$or": [{"a": 1}, {"a": 2}], "a": {"$gte": 4}}, Some(0), Some(3)),
        // Any other notes nothing.
        (doc! {"$or": [{"a": 1}, {"c": 5}]}, None, None),
        (doc! {"$or": [{"a": 1}, {"b.x": 1}]}, None, None),
        (doc! {"$or": [{"a": 1, "c": 5}, {"a": 2}]}, None, None),
        (doc! {"$or": [{"a": 1}, {"a": {"$gt": 2}}]}, None, None),
        (doc! {"$or": [{"a": {"$in": [1, 2]}}, {"a": 3}]}, None, None),
        (doc! {"$or": [{"a": {"$elemMatch": {"$gt": 3}}}, {"a": 1}]}, None, None),
        (doc! {"$or": [{"a": 1}, {}]}, None, None),
        (doc! {"$or": [{"a": 1}, {"c": 5}], "a": {"$gte": 4}}, Some(3), Some(3)),
    ] {
        assert_eq!(position(&filter, Rules::Feature5), expected, "{filter}");
        assert_eq!(position(&filter, Rules::Feature4), before, "{filter} in old entries");
    }
}

/// The other order of conditions finds the same documents.
#[test]
fn order_changes_no_match() {
    let mut random = seeded();
    let pool =
        [bson!(0), bson!(1), bson!(2), bson!("a"), bson!("ab"), bson!({"a": 1}), bson!([1]), Bson::Null];
    let mut matching = 0;
    for _ in 0..3000 {
        let text = random_filter(&mut random, &pool, 3);
        let filter = Filter::parse(&text).unwrap();
        let ordered = in_order(&filter.root);
        let elements: Vec<Bson> = pool.sample(&mut random, 3).cloned().collect();
        for document in [doc! {"_id": elements}, random_document(&mut random, 2)] {
            let matches = filter.matches(&document).unwrap();
            let origin = Origin::Document(&document);
            assert_eq!(
                ordered.matches(origin, &filter.variables, &mut None),
                Ok(matches),
                "{text} and {document}"
            );
            matching += usize::from(matches);
        }
    }
    assert!(matching > 500, "{matching} matches");
}
