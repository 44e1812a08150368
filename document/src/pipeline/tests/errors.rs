//! Invalid pipelines, and errors during execution.

use bson::{Bson, bson, doc};

use super::{Pipeline, documents, refused, run_on, variables};
use crate::{ExecutionOptions, MAX_PIPELINE_STAGES, testing::MemoryHost};

fn code(pipeline: Bson) -> Option<i32> {
    Pipeline::parse(&documents(&pipeline), &variables()).err().map(|error| error.code)
}

#[test]
fn places_of_stages() {
    for (pipeline, expected) in [
        (bson!([{"$out": "x"}, {"$match": {}}]), 40601),
        (bson!([{"$merge": "x"}, {"$out": "x"}]), 40601),
        (bson!([{"$match": {}}, {"$documents": []}]), 40602),
        (bson!([{"$match": {}}, {"$collStats": {}}]), 40602),
        (bson!([{"$match": {}, "$limit": 1}]), 40323),
        (bson!([{}]), 40323),
        (bson!([{"match": {}}]), 40324),
        (bson!([{"$changeStream": {}}]), 40573),
        (bson!([{"$match": {}}, {"$changeStream": {}}]), 40602),
        (bson!([{"$facet": {"a": [{"$changeStream": {}}]}}]), 40600),
        (bson!([{"$lookup": {"from": "c", "as": "a", "pipeline": [{"$changeStream": {}}]}}]), 51047),
        (bson!([{"$unionWith": {"coll": "c", "pipeline": [{"$changeStream": {}}]}}]), 31441),
        (bson!([{"$changeStreamSplitLargeEvent": {}}]), 20),
        (bson!([{"$facet": {"a": [{"$changeStreamSplitLargeEvent": {}}]}}]), 40600),
        (bson!([{"$unionWith": {"coll": "c", "pipeline": [{"$changeStreamSplitLargeEvent": {}}]}}]), 20),
        (bson!([{"$queryStats": {}}]), 40324),
    ] {
        assert_eq!(code(pipeline.clone()), Some(expected), "{pipeline}");
    }
    refused([(bson!({"$indexStats": 1}), 28803)]);
}

#[test]
fn long_and_deep_pipelines() {
    let stages = |count| vec![bson!({"$match": {"a": 1}}); count];
    assert_eq!(code(Bson::Array(stages(MAX_PIPELINE_STAGES))), None);
    assert_eq!(code(Bson::Array(stages(MAX_PIPELINE_STAGES + 1))), Some(7749501));
    let nested = |levels| {
        (0..levels).fold(bson!([]), |inner, _| bson!([{"$unionWith": {"coll": "c", "pipeline": inner}}]))
    };
    // Each level has three documents and arrays.
    assert_eq!(code(nested(20)), None);
    assert_eq!(code(nested(21)), Some(232));
    assert_eq!(code(nested(70)), Some(15));
    // Rows pass many stages without recursion.
    let mut many = vec![bson!({"$set": {"a": 1}}); MAX_PIPELINE_STAGES - 1];
    many.push(bson!({"$skip": 0}));
    let host = MemoryHost::new([("c", vec![doc! {"_id": 1}])]);
    let rows = run_on(&host, &Bson::Array(many), ExecutionOptions::default());
    assert_eq!(rows, Ok(bson!([{"_id": 1, "a": 1}])));
}

#[test]
fn rows_cannot_grow_without_end() {
    let host = MemoryHost::new([("c", vec![doc! {"_id": 1, "a": "x".repeat(1 << 20)}])]);
    let double = bson!({"$set": {"a": ["$a", "$a"]}});
    let run = |pipeline| run_on(&host, &pipeline, ExecutionOptions::default());
    assert_eq!(run(Bson::Array(vec![double.clone(); 10])), Err(10334));
    // Between stages a row can be larger than a document, in the result it can't.
    let five = Bson::Array(vec![double; 4]);
    assert_eq!(run(five.clone()), Err(10334));
    let Bson::Array(mut smaller) = five else { unreachable!() };
    smaller.push(bson!({"$project": {"_id": 1}}));
    assert_eq!(run(Bson::Array(smaller)), Ok(bson!([{"_id": 1}])));
    let deeper = bson!({"$replaceWith": {"a": "$$ROOT"}});
    assert_eq!(run(Bson::Array(vec![deeper; 200])), Err(15));
}

#[test]
fn whoever_asks_can_stop() {
    let rows = (0..100).map(|id| doc! {"_id": id, "a": vec![1; 100]}).collect();
    let host = MemoryHost::new([("c", rows)]);
    for pipeline in [
        bson!([]),
        bson!([{"$group": {"_id": "$_id"}}]),
        bson!([{"$limit": 1}, {"$unwind": "$a"}]),
        bson!([{"$densify": {"field": "x", "range": {"step": 1, "bounds": [0, 1000]}}}]),
    ] {
        assert_eq!(
            run_on(&host.stopping_after(50), &pipeline, ExecutionOptions::default()),
            Err(11601),
            "{pipeline}"
        );
    }
    // Nor does it read more than requested.
    let host = MemoryHost::new([("c", (0..100).map(|id| doc! {"_id": id}).collect())]);
    let pipeline = Pipeline::parse(&documents(&bson!([{"$match": {}}])), &variables()).unwrap();
    let mut rows = pipeline.execute(host.clone(), "c", &variables(), ExecutionOptions::default()).unwrap();
    assert!(rows.next().is_some() && host.taken() == 1);
    let limited = run_on(&host, &bson!([{"$limit": 3}]), ExecutionOptions::default()).unwrap();
    assert_eq!((limited.as_array().unwrap().len(), host.taken()), (3, 4));
}
