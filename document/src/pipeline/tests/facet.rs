//! `$facet`.

use bson::bson;

use super::{check, refused};

#[test]
fn facet() {
    let rows = || bson!([{"_id": 1}, {"_id": 2}, {"_id": 3}]);
    check([
        (
            bson!([{"$facet": {
                "first": [{"$limit": 1}],
                "count": [{"$match": {"_id": {"$gt": 1}}}, {"$count": "n"}],
                "sorted": [{"$sort": {"_id": -1}}, {"$limit": 2}],
                "none": [{"$match": {"_id": 9}}, {"$count": "n"}],
            }}]),
            rows(),
            Ok(bson!([{
                "first": [{"_id": 1}], "count": [{"n": 2}], "sorted": [{"_id": 3}, {"_id": 2}], "none": []
            }])),
        ),
        // There is always one row.
        (bson!([{"$facet": {"a": []}}]), bson!([]), Ok(bson!([{"a": []}]))),
        (
            bson!([{"$facet": {"a": [{"$limit": 1}], "b": [{"$limit": 2}, {"$count": "n"}]}}, {"$unwind": "$b"}]),
            rows(),
            Ok(bson!([{"a": [{"_id": 1}], "b": {"n": 2}}])),
        ),
    ]);
    refused([
        (bson!({"$facet": 1}), 40169),
        (bson!({"$facet": {}}), 40169),
        (bson!({"$facet": {"a": 1}}), 40170),
        (bson!({"$facet": {"a": [1]}}), 40171),
        (bson!({"$facet": {"$a": []}}), 16410),
        (bson!({"$facet": {"a.b": []}}), 16412),
        (bson!({"$facet": {"a": [{"$facet": {"b": []}}]}}), 40600),
        (bson!({"$facet": {"a": [{"$out": "b"}]}}), 40600),
        (bson!({"$facet": {"a": [{"$documents": []}]}}), 40600),
    ]);
}

#[test]
fn each_pipeline_gets_the_fields_that_it_reads() {
    check([(
        bson!([{"$facet": {
            "whole": [{"$sort": {"size": -1}}, {"$limit": 1}],
            "tags": [{"$unwind": "$tags"}, {"$group": {"_id": "$tags", "size": {"$sum": "$size"}}}, {"$sort": {"_id": 1}}],
            "named": [{"$match": {"owner.name": "Ada"}}, {"$project": {"tags": 1}}],
        }}]),
        bson!([
            {"_id": 1, "owner": {"name": "Ada"}, "tags": ["a", "b"], "size": 2},
            {"_id": 2, "owner": {"name": "Bob"}, "tags": ["b"], "size": 5},
        ]),
        Ok(bson!([{
            "whole": [{"_id": 2, "owner": {"name": "Bob"}, "tags": ["b"], "size": 5}],
            "tags": [{"_id": "a", "size": 2}, {"_id": "b", "size": 7}],
            "named": [{"_id": 1, "tags": ["a", "b"]}],
        }])),
    )]);
}
