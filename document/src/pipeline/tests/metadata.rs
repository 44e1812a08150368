//! Metadata passes every stage that keeps its row, and is no field of that row.

use bson::{Bson, Document, bson, doc};

use super::{check, documents, run_on};
use crate::{ExecutionOptions, testing::MemoryHost};

/// Each has its score in the field `a`, and is wide enough for the fast paths that copy only some fields.
fn scored() -> Vec<Document> {
    let text = "x".repeat(9000);
    let row =
        |n: i32| doc! {"_id": n, "a": f64::from(n * 7 % 40), "list": [1, 2, 3], "n": 2 * n, "text": &text};
    (0..40).map(row).collect()
}

#[test]
fn every_stage_that_keeps_a_row_keeps_its_metadata() {
    let join = bson!({"$lookup": {"from": "c", "pipeline": [{"$limit": 3}], "as": "j"}});
    let middles = [
        bson!([{"$sort": {"n": -1}}]),
        bson!([{"$sort": {"list": 1, "s": {"$meta": "score"}}}, {"$limit": 5}]),
        bson!([{"$sample": {"size": 30}}]),
        bson!([{"$unwind": "$list"}, {"$match": {"list": {"$gt": 1}}}]),
        bson!([{"$set": {"l": {"$strLenBytes": "$text"}}}, {"$sort": {"l": 1}}]),
        bson!([{"$replaceWith": {"a": "$a"}}]),
        bson!([{"$redact": {"$cond": [{"$gte": [{"$meta": "score"}, 0]}, "$$DESCEND", "$$PRUNE"]}}]),
        bson!([{"$set": {"m": 1}}, {"$match": {"$expr": {"$eq": ["$a", {"$meta": "score"}]}}}]),
        bson!([join.clone()]),
        bson!([join, {"$unwind": "$j"}]),
        bson!([{"$graphLookup": {"from": "c", "startWith": 0, "connectFromField": "n", "connectToField": "_id", "as": "j"}}]),
        bson!([{"$setWindowFields": {"sortBy": {"n": 1}, "output": {"r": {"$rank": {}}, "t": {"$sum": {"$meta": "score"}}}}}]),
        bson!([{"$densify": {"field": "n", "range": {"step": 1, "bounds": "full"}}}, {"$match": {"a": {"$exists": true}}}]),
        bson!([{"$unionWith": {"coll": "c", "pipeline": [{"$search": {"path": "a"}}, {"$sort": {"n": 1}}]}}]),
    ];
    let host = MemoryHost::new([("c", scored())]);
    let shown = bson!({"$project": {"a": 1, "s": {"$meta": "score"}}});
    let spilling = ExecutionOptions { memory_bytes: 1000, allow_disk_use: true };
    for (middle, options) in
        middles.iter().flat_map(|middle| [(middle, Default::default()), (middle, spilling)])
    {
        let stages = [middle.as_array().unwrap().as_slice(), std::slice::from_ref(&shown)].concat();
        let faceted =
            [bson!({"$facet": {"f": &stages}}), bson!({"$unwind": "$f"}), bson!({"$replaceWith": "$f"})];
        for stages in [stages, faceted.to_vec()] {
            let pipeline = Bson::from([vec![bson!({"$search": {"path": "a"}})], stages].concat());
            let rows = documents(&run_on(&host, &pipeline, options).unwrap());
            assert!(rows.len() >= 5, "{pipeline}");
            assert!(rows.iter().all(|row| row.get("s") == row.get("a")), "{pipeline}");
        }
    }
    assert!(host.records() > 0);
}

#[test]
fn no_stage_sees_metadata_as_a_field() {
    let after_search =
        |stage: Bson| bson!([{"$search": {"path": "a"}}, stage, {"$set": {"s": {"$meta": "searchScore"}}}]);
    let cases = [
        (bson!({"$match": {"$jsonSchema": {"maxProperties": 1}}}), bson!([{"a": 1.5, "s": 1.5}])),
        (bson!({"$redact": {"$cond": ["$a", "$$DESCEND", "$$PRUNE"]}}), bson!([{"a": 1.5, "s": 1.5}])),
        (bson!({"$replaceWith": {"n": {"$bsonSize": "$$ROOT"}}}), bson!([{"n": 16, "s": 1.5}])),
        (bson!({"$group": {"_id": "$$ROOT"}}), bson!([{"_id": {"a": 1.5}}])),
    ];
    check(cases.map(|(stage, expected)| (after_search(stage), bson!([{"a": 1.5}]), Ok(expected))));
}
