//! Stages that process single rows, and stages that reorder or count rows.

use bson::bson;

use super::{check, refused, run};

#[test]
fn match_limit_skip_count() {
    let numbers = || bson!([{"_id": 1}, {"_id": 2}, {"_id": 3}, {"_id": 4}]);
    check([
        (bson!([]), numbers(), Ok(numbers())),
        (bson!([{"$match": {"_id": {"$gt": 2}}}]), numbers(), Ok(bson!([{"_id": 3}, {"_id": 4}]))),
        (bson!([{"$match": {"$expr": {"$eq": ["$_id", "$$three"]}}}]), numbers(), Ok(bson!([{"_id": 3}]))),
        (bson!([{"$skip": 1}, {"$limit": 2}]), numbers(), Ok(bson!([{"_id": 2}, {"_id": 3}]))),
        (bson!([{"$limit": 2}, {"$skip": 1}]), numbers(), Ok(bson!([{"_id": 2}]))),
        (bson!([{"$skip": 9}]), numbers(), Ok(bson!([]))),
        (bson!([{"$limit": 2.0}, {"$limit": 9}]), numbers(), Ok(bson!([{"_id": 1}, {"_id": 2}]))),
        (bson!([{"$skip": 1}, {"$count": "n"}]), numbers(), Ok(bson!([{"n": 3}]))),
        (bson!([{"$limit": 2}, {"$count": "n"}, {"$match": {}}]), numbers(), Ok(bson!([{"n": 2}]))),
        // Without rows there is no count.
        (bson!([{"$match": {"_id": 9}}, {"$count": "n"}]), numbers(), Ok(bson!([]))),
    ]);
    refused([
        (bson!({"$match": 1}), 15959),
        (bson!({"$limit": 0}), 15958),
        (bson!({"$limit": -1}), 5107201),
        (bson!({"$limit": 1.5}), 5107201),
        (bson!({"$limit": "1"}), 5107201),
        (bson!({"$skip": -1}), 5107200),
        (bson!({"$count": 1}), 40156),
        (bson!({"$count": ""}), 40157),
        (bson!({"$count": "$a"}), 40158),
        (bson!({"$count": "a\0"}), 40159),
        (bson!({"$count": "a.b"}), 40160),
    ]);
}

#[test]
fn shapes() {
    let row = || bson!([{"_id": 1, "a": {"b": 2, "c": [{"d": 3}, {"d": 4}]}}]);
    check([
        (bson!([{"$project": {"x": "$a.b", "_id": 0}}]), row(), Ok(bson!([{"x": 2}]))),
        (bson!([{"$project": {"a.c": 0}}]), row(), Ok(bson!([{"_id": 1, "a": {"b": 2}}]))),
        (
            bson!([{"$set": {"a.c.d": "$a.b"}}, {"$unset": ["_id", "a.b"]}]),
            row(),
            Ok(bson!([{"a": {"c": [{"d": 2}, {"d": 2}]}}])),
        ),
        (bson!([{"$addFields": {"n": "$none", "_id": 5}}, {"$unset": "a"}]), row(), Ok(bson!([{"_id": 5}]))),
        (bson!([{"$replaceRoot": {"newRoot": "$a"}}, {"$unset": "c"}]), row(), Ok(bson!([{"b": 2}]))),
        (bson!([{"$replaceWith": {"x": "$_id"}}]), row(), Ok(bson!([{"x": 1}]))),
        (bson!([{"$replaceWith": "$a.b"}]), row(), Err(40228)),
        (bson!([{"$replaceWith": "$none"}]), row(), Err(40228)),
    ]);
    refused([
        (bson!({"$project": 1}), 15969),
        (bson!({"$project": {}}), 51272),
        (bson!({"$set": 1}), 40272),
        (bson!({"$unset": 1}), 31002),
        (bson!({"$replaceRoot": 1}), 40229),
    ]);
}

#[test]
fn unwind() {
    let rows = || {
        bson!([
            {"_id": 1, "a": [5, 6]}, {"_id": 2, "a": []}, {"_id": 3}, {"_id": 4, "a": null}, {"_id": 5, "a": 7},
            {"_id": 6, "a": [[8], null]}
        ])
    };
    check([
        (
            bson!([{"$unwind": "$a"}]),
            rows(),
            Ok(bson!([
                {"_id": 1, "a": 5}, {"_id": 1, "a": 6}, {"_id": 5, "a": 7}, {"_id": 6, "a": [8]}, {"_id": 6, "a": null}
            ])),
        ),
        (
            bson!([{"$unwind": {"path": "$a", "preserveNullAndEmptyArrays": true, "includeArrayIndex": "i"}}]),
            rows(),
            Ok(bson!([
                {"_id": 1, "a": 5, "i": 0i64}, {"_id": 1, "a": 6, "i": 1i64}, {"_id": 2, "i": null}, {"_id": 3, "i": null},
                {"_id": 4, "a": null, "i": null}, {"_id": 5, "a": 7, "i": null}, {"_id": 6, "a": [8], "i": 0i64},
                {"_id": 6, "a": null, "i": 1i64}
            ])),
        ),
        // Paths traverse documents but not arrays.
        (
            bson!([{"$unwind": "$a.b"}]),
            bson!([{"a": {"b": [1], "c": 2}}]),
            Ok(bson!([{"a": {"b": 1, "c": 2}}])),
        ),
        (bson!([{"$unwind": "$a.b"}]), bson!([{"a": [{"b": [1]}]}]), Ok(bson!([]))),
        (
            bson!([{"$unwind": "$a"}, {"$unwind": "$a"}, {"$limit": 3}]),
            bson!([{"a": [[1, 2], [3, 4]]}]),
            Ok(bson!([{"a": 1}, {"a": 2}, {"a": 3}])),
        ),
    ]);
    refused([
        (bson!({"$unwind": 1}), 15981),
        (bson!({"$unwind": {"path": 1}}), 28808),
        (bson!({"$unwind": {"path": "$a", "preserveNullAndEmptyArrays": 1}}), 28809),
        (bson!({"$unwind": {"path": "$a", "includeArrayIndex": ""}}), 28810),
        (bson!({"$unwind": {"path": "$a", "x": 1}}), 28811),
        (bson!({"$unwind": {}}), 28812),
        (bson!({"$unwind": ""}), 28812),
        (bson!({"$unwind": "a"}), 28818),
        (bson!({"$unwind": {"path": "$a", "includeArrayIndex": "$b"}}), 28822),
    ]);
}

#[test]
fn sort() {
    let rows = || bson!([{"_id": 1, "a": 2}, {"_id": 2, "a": 1}, {"_id": 3}, {"_id": 4, "a": 2}, {"_id": 5, "a": 1.0}]);
    let ids = |ids: &[i32]| Ok(ids.iter().map(|id| bson!({"_id": *id})).collect());
    let sorted = |sort: bson::Bson| bson!([{"$sort": sort}, {"$project": {"_id": 1}}]);
    check([
        // Equal rows keep their order.
        (sorted(bson!({"a": 1})), rows(), ids(&[3, 2, 5, 1, 4])),
        (sorted(bson!({"a": -1})), rows(), ids(&[1, 4, 2, 5, 3])),
        (sorted(bson!({"a": -1, "_id": -1})), rows(), ids(&[4, 1, 5, 2, 3])),
        (
            bson!([{"$sort": {"a": 1}}, {"$project": {"_id": 1}}, {"$skip": 1}, {"$limit": 2}]),
            rows(),
            ids(&[2, 5]),
        ),
        (bson!([{"$limit": 3}, {"$sort": {"_id": -1}}, {"$project": {"_id": 1}}]), rows(), ids(&[3, 2, 1])),
    ]);
    refused([
        (bson!({"$sort": 1}), 15973),
        (bson!({"$sort": {}}), 15976),
        (bson!({"$sort": {"a": "x"}}), 15974),
        (bson!({"$sort": {"a": 2}}), 15975),
    ]);
}

#[test]
fn sample() {
    let rows: bson::Bson = (0..100).map(|id| bson!({"_id": id})).collect();
    let sample = |size: i32| run(&bson!([{"$sample": {"size": size}}]), &rows).unwrap();
    let ids = |rows: &bson::Bson| {
        let rows = rows.as_array().unwrap().iter();
        rows.map(|row| row.as_document().unwrap().get_i32("_id").unwrap()).collect::<Vec<_>>()
    };
    let ten = ids(&sample(10));
    assert_eq!((ten.len(), &ten), (10, &ids(&sample(10))), "the seed decides");
    assert!(!ten.is_sorted(), "{ten:?}");
    let mut all = ids(&sample(1000));
    all.sort_unstable();
    assert_eq!(all, (0..100).collect::<Vec<_>>(), "each row once");
    // Two samples in one pipeline are independent.
    let twice = run(&bson!([{"$sample": {"size": 100}}, {"$sample": {"size": 10}}]), &rows).unwrap();
    assert_ne!(ids(&twice), ten);
    refused([
        (bson!({"$sample": 1}), 28745),
        (bson!({"$sample": {"size": "1"}}), 28746),
        (bson!({"$sample": {"size": -1}}), 28747),
        (bson!({"$sample": {"size": 0}}), 28747),
        (bson!({"$sample": {"size": 1, "x": 1}}), 28748),
        (bson!({"$sample": {}}), 28749),
    ]);
}

#[test]
fn redact() {
    let by_level = || bson!([{"$redact": {"$eq": [1, 1]}}]);
    check([
        (bson!([{"$redact": "$$KEEP"}]), bson!([{"a": {"b": 1}}]), Ok(bson!([{"a": {"b": 1}}]))),
        (bson!([{"$redact": "$$PRUNE"}]), bson!([{"a": {"b": 1}}]), Ok(bson!([]))),
        (
            // The decision at each level counts, also within arrays.
            bson!([{"$redact": "$say"}]),
            bson!([{
                "say": "descend",
                "a": {"say": "prune"},
                "b": [{"say": "keep", "c": {"say": "prune"}}, {"say": "prune"}, 5, [{"say": "prune"}]],
            }]),
            Ok(bson!([{"say": "descend", "b": [{"say": "keep", "c": {"say": "prune"}}, 5, []]}])),
        ),
        (
            // MongoDB's manual: users with one of the tags of a level can see it.
            bson!([{"$redact": {"$cond": {
                "if": {"$gt": [{"$size": {"$setIntersection": ["$tags", ["STLW", "G"]]}}, 0]},
                "then": "$$DESCEND", "else": "$$PRUNE"
            }}}]),
            bson!([{
                "_id": 1, "tags": ["G", "STLW"], "parts": [
                    {"name": "a", "tags": ["SI", "G"]}, {"name": "b", "tags": ["STLW"]}, {"name": "c", "tags": ["TK"], "x": {"tags": ["G"]}}
                ]
            }]),
            Ok(bson!([{
                "_id": 1, "tags": ["G", "STLW"], "parts": [{"name": "a", "tags": ["SI", "G"]}, {"name": "b", "tags": ["STLW"]}]
            }])),
        ),
        (
            // A level compared with the whole row.
            bson!([{"$redact": {"$cond": [{"$lte": ["$level", "$$ROOT.max"]}, "$$DESCEND", "$$PRUNE"]}}]),
            bson!([{"max": 2, "level": 1, "a": {"level": 2, "b": {"level": 3}, "max": 9}}]),
            Ok(bson!([{"max": 2, "level": 1, "a": {"level": 2, "max": 9}}])),
        ),
        (by_level(), bson!([{}]), Err(17053)),
    ]);
}

#[test]
fn documents_and_statistics() {
    let none = || bson!([{"_id": 1}]);
    check([
        (bson!([{"$documents": [{"a": 1}, {"a": "$$three"}]}]), none(), Ok(bson!([{"a": 1}, {"a": 3}]))),
        (bson!([{"$documents": [{"a": 1}, {"a": 2}]}, {"$match": {"a": 2}}]), none(), Ok(bson!([{"a": 2}]))),
        (bson!([{"$documents": {"a": 1}}]), none(), Err(5858203)),
        (bson!([{"$documents": [1]}]), none(), Err(40228)),
        (
            bson!([{"$collStats": {"count": {}}}, {"$project": {"count": 1}}]),
            none(),
            Ok(bson!([{"count": 1i64}])),
        ),
    ]);
}
