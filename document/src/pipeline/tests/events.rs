//! The stages after `$changeStream`. The error codes are those of MongoDB 8.3.

use bson::{Bson, Document, bson, doc};

use super::{documents, variables};
use crate::{EventPipeline, MAX_DOCUMENT_BYTES, MAX_NESTING, decode_document, decode_stored};

fn run(stages: Bson, event: &Document) -> Result<Option<Document>, i32> {
    fn sent<T: Send>(value: T) -> T {
        value
    }
    let pipeline = EventPipeline::parse(&documents(&stages), &variables()).map_err(|error| error.code)?;
    assert_eq!(pipeline.is_empty(), documents(&stages).is_empty());
    sent(pipeline).apply(event.clone()).map_err(|error| error.code)
}

#[test]
fn stages_filter_and_reshape() {
    let event = doc! {"_id": 1, "fullDocument": {"a": 2}};
    for (stages, expected) in [
        (bson!([]), Some(event.clone())),
        (bson!([{"$match": {"fullDocument.a": 2}}]), Some(event.clone())),
        (bson!([{"$match": {"fullDocument.a": 3}}, {"$replaceWith": "$none"}]), None),
        (bson!([{"$project": {"a": "$fullDocument.a"}}]), Some(doc! {"_id": 1, "a": 2})),
        (bson!([{"$set": {"b": 1}}, {"$unset": "fullDocument"}]), Some(doc! {"_id": 1, "b": 1})),
        (bson!([{"$replaceRoot": {"newRoot": "$fullDocument"}}]), Some(doc! {"a": 2})),
        (bson!([{"$redact": {"$cond": ["$a", "$$PRUNE", "$$DESCEND"]}}]), Some(doc! {"_id": 1})),
        (bson!([{"$redact": "$$PRUNE"}]), None),
        (
            bson!([{"$unset": "fullDocument"}, {"$fill": {"output": {"b": {"value": 1}}}}]),
            Some(doc! {"_id": 1, "b": 1}),
        ),
    ] {
        assert_eq!(run(stages.clone(), &event), Ok(expected), "{stages}");
    }
}

#[test]
fn other_stages_are_refused() {
    for (stages, code) in [
        (bson!([{"$limit": 1}]), 20),
        (bson!([{"$sortByCount": "$a"}]), 20),
        (bson!([{"$unwind": "$a"}]), 20),
        (bson!([{"$unionWith": "c"}]), 20),
        (bson!([{"$documents": []}]), 20),
        (bson!([{"$geoNear": {}}]), 20),
        (bson!([{"$out": "x"}, {"$match": {}}]), 20),
        (bson!([{"$limit": "x"}]), 5107201),
        (bson!([{"$limit": 1}, {"$nope": 1}]), 40324),
        (bson!([{}]), 40323),
        (bson!([{"$changeStream": {}}]), 40602),
        (bson!([{"$changeStreamSplitLargeEvent": {}}, {"$match": {}}]), 7182802),
    ] {
        assert_eq!(run(stages.clone(), &doc! {}), Err(code), "{stages}");
    }
}

#[test]
fn events_are_deeper_than_documents() {
    let deepest = (1..MAX_NESTING).fold(doc! {"a": "x"}, |inner, _| doc! {"a": inner});
    let bytes = doc! {"_id": 1, "updateDescription": {"updatedFields": deepest}}.to_vec().unwrap();
    let event = decode_stored(&bytes).unwrap();
    let stages = bson!([
        {"$match": {"updateDescription": {"$nin": [1, {"a": "x"}]}}},
        {"$match": {"$expr": {"$size": {"$setUnion": [["$$ROOT"], [1]]}}}},
        {"$match": {"$expr": {"$sortArray": {"input": ["$$ROOT", 1], "sortBy": {"updateDescription": 1}}}}},
        {"$replaceWith": {"$mergeObjects": ["$$ROOT", {}]}},
        {"$project": {"updateDescription": "$updateDescription"}},
        {"$redact": "$$DESCEND"},
    ]);
    assert_eq!(run(stages, &event).unwrap().unwrap().to_vec().unwrap(), bytes);
    assert_eq!(run(Bson::Array(vec![bson!({"$replaceWith": {"a": "$$ROOT"}}); 20]), &event), Err(15));
    assert!(decode_document(&bytes).is_err(), "a client's document may not be so deep");
}

#[test]
fn events_are_larger_than_documents() {
    let large = "x".repeat(MAX_DOCUMENT_BYTES);
    let event = doc! {"a": &large, "b": &large, "c": &large};
    let kept = run(bson!([{"$set": {"d": 1}}, {"$replaceWith": "$$ROOT"}]), &event);
    assert_eq!(kept.map(|event| event.map(|event| event.len())), Ok(Some(4)));
    assert_eq!(run(bson!([{"$set": {"d": "$a", "e": "$a"}}]), &event).err(), Some(10334));
}

#[test]
fn the_steps_of_all_stages_are_limited_together() {
    let event = doc! {"a": "x".repeat(MAX_DOCUMENT_BYTES)};
    let stage = bson!({"$match": {"$expr": {"$strLenBytes": "$a"}}});
    assert!(run(Bson::Array(vec![stage.clone(); 2]), &event).is_ok());
    assert_eq!(run(Bson::Array(vec![stage; 1000]), &event).err(), Some(50));
}
