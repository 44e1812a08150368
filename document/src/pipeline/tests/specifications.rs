//! Edge cases of stage arguments: empty documents and arrays, at the top and nested, literals, and names with dots.

use bson::{Bson, bson};

use super::{Case, check};

fn rows() -> Bson {
    bson!([{"_id": 1, "a": 2, "b": {"c": 3}}])
}

fn all(cases: impl IntoIterator<Item = (Bson, Result<Bson, i32>)>) {
    let case = |(stage, expected): (Bson, _)| -> Case { (bson!([stage]), rows(), expected) };
    check(cases.into_iter().map(case));
}

#[test]
fn stages_that_give_a_document_other_fields() {
    all([
        (bson!({"$set": {}}), Ok(rows())),
        (
            bson!({"$addFields": {"a": {}, "b": {"d": {}}}}),
            Ok(bson!([{"_id": 1, "a": {}, "b": {"c": 3, "d": {}}}])),
        ),
        (bson!({"$set": {"a": [], "b": [{}, []]}}), Ok(bson!([{"_id": 1, "a": [], "b": [{}, []]}]))),
        (bson!({"$set": {"b": {"$literal": {}}}}), Ok(bson!([{"_id": 1, "a": 2, "b": {}}]))),
        (bson!({"$set": {"b": {"c.d": 1}}}), Err(40183)),
        (bson!({"$set": []}), Err(40272)),
        (bson!({"$project": {}}), Err(51272)),
        (bson!({"$project": {"a": {}}}), Err(51270)),
        (bson!({"$project": {"b": {"c": {}}}}), Err(51270)),
        (bson!({"$project": {"a": [], "b": [{}]}}), Ok(bson!([{"_id": 1, "a": [], "b": [{}]}]))),
        (bson!({"$project": {"a": {"$literal": {}}}}), Ok(bson!([{"_id": 1, "a": {}}]))),
        (bson!({"$project": {"b": {"x": {"$literal": {}}}}}), Ok(bson!([{"_id": 1, "b": {"x": {}}}]))),
        (bson!({"$unset": []}), Err(31119)),
        (bson!({"$unset": {}}), Err(31002)),
        (bson!({"$unset": ""}), Err(40352)),
        (bson!({"$replaceWith": {}}), Ok(bson!([{}]))),
        (bson!({"$replaceWith": {"$literal": {}}}), Ok(bson!([{}]))),
        (bson!({"$replaceWith": {"a": {}, "b": []}}), Ok(bson!([{"a": {}, "b": []}]))),
        (bson!({"$replaceWith": []}), Err(40228)),
        (bson!({"$replaceRoot": {"newRoot": {}}}), Ok(bson!([{}]))),
        (bson!({"$replaceRoot": {}}), Err(40414)),
        (bson!({"$replaceRoot": {"newRoot": {}, "x": 1}}), Err(40415)),
        (bson!({"$replaceRoot": {"newRoot": {"": 1}}}), Err(15998)),
        (bson!({"$replaceRoot": {"newRoot": {"x": 1, "$y": 2}}}), Err(16410)),
        (bson!({"$replaceRoot": {"newRoot": {"$x": 1, "$y": 2}}}), Err(15983)),
        (bson!({"$replaceRoot": {"newRoot": {"a": {"b.c": 1}}}}), Err(16412)),
    ]);
}

#[test]
fn stages_that_choose_and_gather() {
    all([
        (bson!({"$match": {}}), Ok(rows())),
        (bson!({"$match": []}), Err(15959)),
        (bson!({"$match": {"b": {}}}), Ok(bson!([]))),
        (bson!({"$sort": {}}), Err(15976)),
        (bson!({"$group": {}}), Err(15955)),
        (bson!({"$group": {"_id": {}}}), Ok(bson!([{"_id": {}}]))),
        (bson!({"$group": {"_id": []}}), Ok(bson!([{"_id": []}]))),
        (bson!({"$group": {"_id": {"x": {}}}}), Ok(bson!([{"_id": {"x": {}}}]))),
        (bson!({"$group": {"_id": 0, "x": {"$push": {}}}}), Ok(bson!([{"_id": 0, "x": [{}]}]))),
        (bson!({"$group": {"_id": 0, "x": {"$first": {"$literal": {}}}}}), Ok(bson!([{"_id": 0, "x": {}}]))),
        (bson!({"$group": {"_id": 0, "x": {}}}), Err(40234)),
        (bson!({"$count": ""}), Err(40157)),
        (bson!({"$sortByCount": {}}), Err(40147)),
        (bson!({"$facet": {}}), Err(40169)),
        (bson!({"$facet": {"x": []}}), Ok(bson!([{"x": rows()}]))),
        (bson!({"$facet": {"x": {}}}), Err(40170)),
        (
            bson!({"$lookup": {"from": "c", "pipeline": [], "as": "x"}}),
            Ok(bson!([{"_id": 1, "a": 2, "b": {"c": 3}, "x": rows()}])),
        ),
        (bson!({"$setWindowFields": {"output": {}}}), Ok(rows())),
        (bson!({"$sortByCount": {"$literal": {}}}), Ok(bson!([{"_id": {}, "count": 1}]))),
        // An empty output has no count here, and the default one there.
        (bson!({"$bucket": {"groupBy": "$a", "boundaries": [0, 5], "output": {}}}), Ok(bson!([{"_id": 0}]))),
        (
            bson!({"$bucketAuto": {"groupBy": "$a", "buckets": 1, "output": {}}}),
            Ok(bson!([{"_id": {"min": 2, "max": 2}, "count": 1}])),
        ),
        (
            bson!({"$fill": {"output": {"x": {"value": {}}}}}),
            Ok(bson!([{"_id": 1, "a": 2, "b": {"c": 3}, "x": {}}])),
        ),
        (bson!({"$documents": []}), Ok(bson!([]))),
        (bson!({"$unionWith": {"coll": "c", "pipeline": [{"$match": {"a": []}}]}}), Ok(rows())),
        (bson!({"$sample": {}}), Err(28749)),
        (bson!({"$unwind": {}}), Err(28812)),
    ]);
}

/// How expressions treat missing and empty arguments, and literals.
#[test]
fn expressions() {
    let missing = || Ok(None);
    let value = |value: Bson| Ok(Some(value));
    for (expression, expected) in [
        (bson!({}), value(bson!({}))),
        (bson!([]), value(bson!([]))),
        (bson!([{}, [], {"a": {}}]), value(bson!([{}, [], {"a": {}}]))),
        (bson!({"$literal": {}}), value(bson!({}))),
        (bson!({"$literal": []}), value(bson!([]))),
        (bson!({"$literal": {"$add": ["$a", {}]}}), value(bson!({"$add": ["$a", {}]}))),
        (bson!({"$add": []}), value(bson!(0))),
        (bson!({"$multiply": []}), value(bson!(1))),
        (bson!({"$sum": []}), value(bson!(0))),
        (bson!({"$avg": []}), value(Bson::Null)),
        (bson!({"$max": []}), value(Bson::Null)),
        (bson!({"$concat": []}), value(bson!(""))),
        (bson!({"$concatArrays": []}), value(bson!([]))),
        (bson!({"$setUnion": []}), value(bson!([]))),
        (bson!({"$setIntersection": []}), value(bson!([]))),
        (bson!({"$mergeObjects": []}), value(bson!({}))),
        (bson!({"$mergeObjects": {}}), value(bson!({}))),
        (bson!({"$mergeObjects": [{}, {"a": {}}]}), value(bson!({"a": {}}))),
        (bson!({"$and": []}), value(bson!(true))),
        (bson!({"$or": []}), value(bson!(false))),
        (bson!({"$and": [{}, [[]]]}), value(bson!(true))),
        (bson!({"$not": [{}]}), value(bson!(false))),
        (bson!({"$not": {}}), value(bson!(false))),
        (bson!({"$not": []}), Err(16020)),
        (bson!({"$eq": [{}, {}]}), value(bson!(true))),
        (bson!({"$eq": [{}, []]}), value(bson!(false))),
        (bson!({"$cmp": [[], {}]}), value(bson!(1))),
        (bson!({"$eq": []}), Err(16020)),
        (bson!({"$size": [[]]}), value(bson!(0))),
        (bson!({"$size": {"$literal": []}}), value(bson!(0))),
        (bson!({"$size": []}), Err(16020)),
        (bson!({"$size": {}}), Err(17124)),
        (bson!({"$type": {}}), value(bson!("object"))),
        (bson!({"$type": [[]]}), value(bson!("array"))),
        (bson!({"$isArray": [[]]}), value(bson!(true))),
        (bson!({"$isArray": {}}), value(bson!(false))),
        (bson!({"$in": [{}, [{}]]}), value(bson!(true))),
        (bson!({"$in": [{}, []]}), value(bson!(false))),
        (bson!({"$first": [[]]}), missing()),
        (bson!({"$arrayElemAt": [[], 0]}), missing()),
        (bson!({"$slice": [[], 1]}), value(bson!([]))),
        (bson!({"$reverseArray": [[]]}), value(bson!([]))),
        (bson!({"$sortArray": {"input": [], "sortBy": 1}}), value(bson!([]))),
        (bson!({"$objectToArray": {}}), value(bson!([]))),
        (bson!({"$arrayToObject": [[]]}), value(bson!({}))),
        (bson!({"$map": {"input": [], "in": {}}}), value(bson!([]))),
        (bson!({"$map": {"input": [1, 2], "in": {}}}), value(bson!([{}, {}]))),
        (bson!({"$filter": {"input": [], "cond": {}}}), value(bson!([]))),
        (bson!({"$reduce": {"input": [], "initialValue": {}, "in": 1}}), value(bson!({}))),
        (bson!({"$zip": {"inputs": [[]]}}), value(bson!([]))),
        (bson!({"$zip": {"inputs": []}}), Err(34465)),
        (bson!({"$let": {"vars": {}, "in": {}}}), value(bson!({}))),
        (bson!({"$let": {"vars": {"x": {}}, "in": "$$x"}}), value(bson!({}))),
        (bson!({"$let": {}}), Err(16876)),
        (bson!({"$cond": [{}, {}, []]}), value(bson!({}))),
        (bson!({"$cond": {"if": false, "then": 1, "else": []}}), value(bson!([]))),
        (bson!({"$cond": {}}), Err(17080)),
        (bson!({"$cond": []}), Err(16020)),
        (bson!({"$ifNull": [null, {}]}), value(bson!({}))),
        (bson!({"$ifNull": []}), Err(1257300)),
        (bson!({"$switch": {"branches": [], "default": {}}}), Err(40068)),
        (bson!({"$switch": {"branches": [{"case": {}, "then": []}]}}), value(bson!([]))),
        (bson!({"$setField": {"field": "x", "input": {}, "value": {}}}), value(bson!({"x": {}}))),
        (bson!({"$getField": {"field": "x", "input": {}}}), missing()),
        (bson!({"$anyElementTrue": [[]]}), value(bson!(false))),
        (bson!({"$allElementsTrue": [[]]}), value(bson!(true))),
        (bson!({"$add": [], "a": 1}), Err(15983)),
    ] {
        let expected = expected.map(|value| match value {
            Some(value) => bson!([{"v": value}]),
            None => bson!([{}]),
        });
        all([(bson!({"$replaceWith": {"v": expression}}), expected)]);
    }
}
