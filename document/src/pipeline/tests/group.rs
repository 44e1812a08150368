//! `$group` and `$sortByCount`.

use bson::bson;

use super::{check, refused};

#[test]
fn keys() {
    let rows = || bson!([{"a": 2, "b": 1}, {"a": 1}, {"a": 2.0}, {}, {"a": null}, {"a": "x"}, {"a": [1]}]);
    check([
        (
            // Equal numbers form one group with the first of them, and so do null and missing. Groups are sorted by
            // key.
            bson!([{"$group": {"_id": "$a", "n": {"$sum": 1}}}]),
            rows(),
            Ok(bson!([
                {"_id": null, "n": 2}, {"_id": 1, "n": 1}, {"_id": 2, "n": 2}, {"_id": "x", "n": 1}, {"_id": [1], "n": 1}
            ])),
        ),
        (bson!([{"$group": {"_id": null, "n": {"$count": {}}}}]), rows(), Ok(bson!([{"_id": null, "n": 7}]))),
        (bson!([{"$group": {"_id": 5}}]), rows(), Ok(bson!([{"_id": 5}]))),
        (bson!([{"$group": {"_id": null}}]), bson!([]), Ok(bson!([]))),
        (
            bson!([{"$group": {"_id": {"$mod": ["$a", 2]}, "n": {"$sum": {"$multiply": ["$a", "$b"]}}}}]),
            bson!([{"a": 1, "b": 1}, {"a": 2, "b": 2}, {"a": 3, "b": 3}]),
            Ok(bson!([{"_id": 0, "n": 4}, {"_id": 1, "n": 10}])),
        ),
        (
            // In a document of several fields null and missing are different, in one of a single field they aren't.
            bson!([{"$group": {"_id": {"x": "$a", "y": "$none"}}}, {"$limit": 3}]),
            rows(),
            Ok(bson!([{"_id": {}}, {"_id": {"x": null}}, {"_id": {"x": 1}}])),
        ),
        (
            bson!([{"$group": {"_id": {"x": "$a"}, "n": {"$count": {}}}}, {"$limit": 2}]),
            rows(),
            Ok(bson!([{"_id": {"x": null}, "n": 2}, {"_id": {"x": 1}, "n": 1}])),
        ),
        (
            bson!([{"$sortByCount": "$a"}, {"$limit": 3}]),
            rows(),
            Ok(bson!([{"_id": null, "count": 2}, {"_id": 2, "count": 2}, {"_id": 1, "count": 1}])),
        ),
        (
            // `n` can depend on the group.
            bson!([{"$group": {"_id": {"a": "$a"}, "b": {"$firstN": {"input": "$b", "n": "$a"}}}}]),
            bson!([{"a": 1, "b": 1}, {"a": 2, "b": 2}, {"a": 1, "b": 3}, {"a": 2, "b": 4}]),
            Ok(bson!([{"_id": {"a": 1}, "b": [1]}, {"_id": {"a": 2}, "b": [2, 4]}])),
        ),
        (
            bson!([{"$group": {"_id": {"a": "$a"}, "b": {"$firstN": {"input": "$b", "n": "$a"}}}}]),
            bson!([{"a": "x"}]),
            Err(5787902),
        ),
        (bson!([{"$group": {"_id": null, "a": {"$mergeObjects": "$a"}}}]), bson!([{"a": 1}]), Err(40400)),
    ]);
}

#[test]
fn wrong_specifications() {
    refused([
        (bson!({"$group": 1}), 15947),
        (bson!({"$group": {}}), 15955),
        (bson!({"$group": {"n": {"$sum": 1}}}), 15955),
        (bson!({"$group": {"_id": {"a": 1}}}), 17390),
        (bson!({"$group": {"_id": 1, "n": 1}}), 40234),
        (bson!({"$group": {"_id": 1, "n": {"a": 1}}}), 40234),
        (bson!({"$group": {"_id": 1, "a.b": {"$sum": 1}}}), 40235),
        (bson!({"$group": {"_id": 1, "$a": {"$sum": 1}}}), 40236),
        (bson!({"$group": {"_id": 1, "n": {"$sum": ["$a", "$b"]}}}), 40237),
        (bson!({"$group": {"_id": 1, "n": {"$sum": 1, "$avg": 1}}}), 40238),
        (bson!({"$group": {"_id": 1, "n": {"$foo": 1}}}), 15952),
        (bson!({"$group": {"_id": 1, "n": {"$count": 1}}}), 14),
        (bson!({"$sortByCount": {"a": 1}}), 40147),
        (bson!({"$sortByCount": "a"}), 40148),
        (bson!({"$sortByCount": 1}), 40149),
    ]);
}
