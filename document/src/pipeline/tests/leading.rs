//! The operations that a pipeline passes to the store.

use bson::{Bson, bson, doc};

use super::{Pipeline, documents, variables};

/// The requirements of a pipeline: the matching documents, whether it sorts, the number of rows and the fields.
fn leading(pipeline: &Bson) -> (Vec<i32>, bool, Option<u64>, Option<Vec<String>>) {
    let pipeline = Pipeline::parse(&documents(pipeline), &variables()).unwrap();
    let leading = pipeline.leading();
    let matches = (0..8).filter(|bits| {
        let document = doc! {"a": bits & 1, "b": bits >> 1 & 1, "c": bits >> 2};
        leading.filter.matches(&document).unwrap()
    });
    let fields = leading.fields.clone().map(|fields| fields.into_iter().collect());
    (matches.collect(), !leading.sort.is_empty(), leading.rows, fields)
}

#[test]
fn filters_sorts_and_limits_come_first() {
    let all = || (0..8).collect::<Vec<_>>();
    let a = || vec![1, 3, 5, 7];
    let names = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
    let cases = [
        (bson!([]), (all(), false, None, None)),
        (bson!([{"$match": {"a": 1}}, {"$match": {"b": 1}}]), (vec![3, 7], false, None, None)),
        (bson!([{"$sort": {"c": 1}}, {"$match": {"a": 1}}, {"$limit": 5}]), (a(), true, Some(5), None)),
        (
            bson!([{"$sort": {"c": 1}}, {"$skip": 2}, {"$limit": 5}, {"$limit": 1}]),
            (all(), true, Some(7), None),
        ),
        (bson!([{"$limit": 5}, {"$match": {"a": 1}}]), (all(), false, Some(5), None)),
        // Across stages that don't change its fields.
        (bson!([{"$set": {"b": 2}}, {"$match": {"a": 1}}]), (a(), false, None, None)),
        (bson!([{"$set": {"b": 2}}, {"$match": {"a": 1, "b": 2}}]), (a(), false, None, None)),
        (bson!([{"$set": {"a": 2}}, {"$match": {"a": 1}}]), (all(), false, None, None)),
        (bson!([{"$unset": "b"}, {"$match": {"a": 1}}]), (a(), false, None, None)),
        (bson!([{"$unset": ["b", "a.x"]}, {"$match": {"a": 1}}]), (all(), false, None, None)),
        (bson!([{"$project": {"a": 1}}, {"$match": {"a": 1}}]), (a(), false, None, names(&["_id", "a"]))),
        (
            bson!([{"$project": {"a": "$b"}}, {"$match": {"a": 1}}]),
            (vec![2, 3, 6, 7], false, None, names(&["_id", "b"])),
        ),
        // A field that is replaced matters only where its position shows.
        (bson!([{"$set": {"a": "$b"}}, {"$group": {"_id": "$a"}}]), (all(), false, None, names(&["b"]))),
        (
            bson!([{"$set": {"a.x": "$b"}}, {"$group": {"_id": "$a"}}]),
            (all(), false, None, names(&["a", "b"])),
        ),
        (
            bson!([{"$set": {"a": 1}}, {"$project": {"a": 1, "b": 1}}]),
            (all(), false, None, names(&["_id", "a", "b"])),
        ),
        (bson!([{"$project": {"b": 1}}, {"$match": {"a": 1}}]), (all(), false, None, names(&["_id", "b"]))),
        (bson!([{"$project": {"b": 0}}, {"$match": {"a": 1}}]), (a(), false, None, None)),
        (bson!([{"$project": {"b": {"$id": 0}}}]), (all(), false, None, None)),
        (bson!([{"$unwind": "$b"}, {"$match": {"a": 1, "b": 1}}]), (a(), false, None, None)),
        (
            bson!([{"$unwind": {"path": "$b", "includeArrayIndex": "a"}}, {"$match": {"a": 1}}]),
            (all(), false, None, None),
        ),
        (
            bson!([{"$lookup": {"from": "d", "pipeline": [], "as": "b"}}, {"$match": {"a": 1}}, {"$limit": 3}]),
            (a(), false, Some(3), None),
        ),
        (bson!([{"$group": {"_id": "$a"}}, {"$match": {"a": 1}}]), (all(), false, None, names(&["a"]))),
        (
            bson!([{"$match": {"a": 1}}, {"$sort": {"b.x": 1}}, {"$group": {"_id": 1, "n": {"$sum": "$c.d"}}}]),
            (a(), true, None, names(&["b.x", "c.d"])),
        ),
        (bson!([{"$match": {"a": 1}}, {"$count": "n"}]), (a(), false, None, names(&[]))),
        (bson!([{"$group": {"_id": 1, "all": {"$push": "$$ROOT"}}}]), (all(), false, None, None)),
        (bson!([{"$documents": []}, {"$match": {"a": 1}}]), (all(), false, None, None)),
    ];
    for (pipeline, expected) in cases {
        assert_eq!(leading(&pipeline), expected, "{pipeline}");
    }
}
