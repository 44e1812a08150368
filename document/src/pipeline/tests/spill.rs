//! Data that exceeds the memory: the same rows in the same order.

use bson::{Bson, Document, bson};
use coffer_testkit::seeded;
use rand::RngExt;

use super::{run_on, same};
use crate::{
    ExecutionOptions,
    testing::{MemoryHost, random_document},
};

fn options(memory_bytes: usize, allow_disk_use: bool) -> ExecutionOptions {
    ExecutionOptions { memory_bytes, allow_disk_use }
}

#[test]
fn results_do_not_hang_on_memory() {
    let mut random = seeded();
    let all = bson!({"documents": ["unbounded", "unbounded"]});
    let pipelines = [
        bson!([{"$sort": {"a": 1, "n": -1}}]),
        bson!([{"$sort": {"b": -1}}, {"$skip": 10}, {"$limit": 900}]),
        bson!([{"$sample": {"size": 1500}}]),
        bson!([{"$group": {
            "_id": "$a", "sum": {"$sum": "$d"}, "avg": {"$avg": "$d"}, "dev": {"$stdDevPop": "$d"}, "first": {"$first": "$b"}
        }}]),
        bson!([{"$group": {
            "_id": "$n", "all": {"$push": "$b"}, "set": {"$addToSet": "$a"}, "last": {"$last": "$$ROOT"}, "min": {"$min": "$b"},
            "top": {"$topN": {"output": "$i", "sortBy": {"d": 1}, "n": 3}}, "d": {"$sum": "$d"}
        }}]),
        bson!([{"$bucketAuto": {"groupBy": "$d", "buckets": 7, "output": {"all": {"$push": "$i"}, "sum": {"$sum": "$d"}}}}]),
        bson!([{"$setWindowFields": {"partitionBy": "$n", "sortBy": {"d": 1}, "output": {
            "sum": {"$sum": "$d", "window": {"documents": [-3, 1]}}, "all": {"$sum": "$d", "window": all},
            "next": {"$shift": {"output": "$i", "by": 1}}, "rank": {"$rank": {}}, "near": {"$count": {}, "window": {"range": [-1, 1]}}
        }}}]),
        bson!([{"$densify": {"field": "i", "partitionByFields": ["n"], "range": {"step": 50, "bounds": "full"}}}]),
        bson!([{"$facet": {"a": [{"$sort": {"d": 1}}, {"$limit": 50}], "b": [{"$group": {"_id": "$n", "n": {"$sum": 1}}}]}}]),
        bson!([{"$sort": {"d": 1}}, {"$group": {"_id": "$n", "i": {"$push": "$i"}}}, {"$sort": {"_id": -1}}]),
    ];
    let rows: Vec<Document> = (0..2000)
        .map(|i| {
            let mut row = random_document(&mut random, 1);
            row.insert("i", i);
            row.insert("n", random.random_range(0..5));
            row.insert("d", f64::from(random.random_range(-1_000_000..1_000_000)) / 7.0);
            row
        })
        .collect();
    let plenty = MemoryHost::new([("c", rows)]);
    for pipeline in pipelines {
        let expected = run_on(&plenty, &pipeline, ExecutionOptions::default());
        assert!(expected.is_ok(), "{pipeline}: {expected:?}");
        for memory_bytes in [0, 3 << 10, 60 << 10] {
            let before = plenty.records();
            let result = run_on(&plenty, &pipeline, options(memory_bytes, true));
            assert!(same(&result, &expected), "{pipeline} with {memory_bytes} bytes");
            // A few groups fit into most of these limits.
            let wrote = plenty.records() > before || memory_bytes > 3 << 10;
            assert!(wrote, "{pipeline} has written nothing with {memory_bytes} bytes");
        }
        assert_eq!(run_on(&plenty, &pipeline, options(1000, false)), Err(292), "{pipeline}");
    }
}

#[test]
fn the_first_of_a_sort_need_no_more_memory_than_they_take() {
    let rows = (0..2000).map(|i| bson::doc! {"i": (i * 7919) % 2000, "x": "x".repeat(1000)}).collect();
    let host = MemoryHost::new([("c", rows)]);
    let pipeline = bson!([{"$sort": {"i": 1}}, {"$set": {"x": 1}}, {"$skip": 1}, {"$limit": 2}]);
    let expected: Bson = (1..3).map(|i| bson!({"i": i, "x": 1})).collect();
    assert_eq!(run_on(&host, &pipeline, options(5000, false)), Ok(expected));
    assert_eq!(run_on(&host, &pipeline, options(2000, false)), Err(292));
}
