//! Operators on arrays.

use bson::{Bson, Document, Regex, bson, doc};

use super::check_all;
use crate::ErrorCode;

/// Checks the result of an operator on the array `a`.
fn check_arrays(cases: impl IntoIterator<Item = (Bson, &'static str, Bson, Result<Bson, i32>)>) {
    check_all(cases.into_iter().map(|(array, operator, argument, expected)| {
        let document = |value: Bson| doc! {"_id": 1, "a": value};
        (document(array), doc! {operator: {"a": argument}}, expected.map(document))
    }));
}

#[test]
fn push() {
    let bad = Err(ErrorCode::BadValue.number());
    check_arrays([
        (bson!([1]), "$push", bson!(2), Ok(bson!([1, 2]))),
        (bson!([1]), "$push", bson!([2, 3]), Ok(bson!([1, [2, 3]]))),
        (bson!([1]), "$push", bson!({"x": 1}), Ok(bson!([1, {"x": 1}]))),
        (bson!([1]), "$push", bson!({"$each": [2, [3]]}), Ok(bson!([1, 2, [3]]))),
        (bson!([1]), "$push", bson!({"$each": []}), Ok(bson!([1]))),
        (bson!([1, 2]), "$push", bson!({"$each": [8, 9], "$position": 0}), Ok(bson!([8, 9, 1, 2]))),
        (bson!([1, 2]), "$push", bson!({"$each": [8, 9], "$position": 1i64}), Ok(bson!([1, 8, 9, 2]))),
        (bson!([1, 2]), "$push", bson!({"$each": [8, 9], "$position": 7.0}), Ok(bson!([1, 2, 8, 9]))),
        (bson!([1, 2]), "$push", bson!({"$each": [8, 9], "$position": (-1)}), Ok(bson!([1, 8, 9, 2]))),
        (bson!([1, 2]), "$push", bson!({"$each": [8, 9], "$position": (-7)}), Ok(bson!([8, 9, 1, 2]))),
        (bson!([1, 2]), "$push", bson!({"$each": [3], "$slice": 2}), Ok(bson!([1, 2]))),
        (bson!([1, 2]), "$push", bson!({"$each": [3], "$slice": (-2)}), Ok(bson!([2, 3]))),
        (bson!([1, 2]), "$push", bson!({"$each": [3], "$slice": 0}), Ok(bson!([]))),
        (bson!([1, 2]), "$push", bson!({"$each": [3], "$slice": (i64::MIN)}), Ok(bson!([1, 2, 3]))),
        (bson!([3, 1]), "$push", bson!({"$each": [2], "$sort": 1}), Ok(bson!([1, 2, 3]))),
        (bson!([3, 1]), "$push", bson!({"$each": [2], "$sort": (-1), "$slice": 2}), Ok(bson!([3, 2]))),
        (bson!([3, "x", 1]), "$push", bson!({"$each": [null], "$sort": 1}), Ok(bson!([null, 1, 3, "x"]))),
        (
            bson!([{"n": 2, "m": 1}, {"n": 1, "m": 1}]),
            "$push",
            bson!({"$each": [{"n": 1, "m": 2}, {"m": 3}, 5], "$sort": {"n": 1, "m": (-1)}}),
            Ok(bson!([{"m": 3}, 5, {"n": 1, "m": 2}, {"n": 1, "m": 1}, {"n": 2, "m": 1}])),
        ),
        // An array is compared as a whole, not by one of its elements.
        (
            bson!([{"n": {"x": [3, 0]}}, {"n": {"x": [1, 9]}}]),
            "$push",
            bson!({"$each": [], "$sort": {"n.x": 1}}),
            Ok(bson!([{"n": {"x": [1, 9]}}, {"n": {"x": [3, 0]}}])),
        ),
        (bson!([1, 2, 3]), "$push", bson!({"$each": [], "$slice": (-1)}), Ok(bson!([3]))),
        // Without $each it is a regular value.
        (bson!([1]), "$push", bson!({"$slice": 1}), Ok(bson!([1, {"$slice": 1}]))),
        (bson!(1), "$push", bson!(2), bad.clone()),
        (bson!({}), "$push", bson!({"$each": []}), bad.clone()),
        (bson!(null), "$push", bson!(2), bad.clone()),
        (bson!([]), "$push", bson!({"$each": 2}), bad.clone()),
        (bson!([]), "$push", bson!({"$each": [1], "x": 5}), bad.clone()),
        (bson!([]), "$push", bson!({"$each": [1], "$slice": "x"}), bad.clone()),
        (bson!([]), "$push", bson!({"$each": [1], "$slice": 1.5}), bad.clone()),
        (bson!([]), "$push", bson!({"$each": [1], "$position": null}), bad.clone()),
        (bson!([]), "$push", bson!({"$each": [1], "$sort": 2}), bad.clone()),
        (bson!([]), "$push", bson!({"$each": [1], "$sort": {}}), bad.clone()),
        (bson!([]), "$push", bson!({"$each": [1], "$sort": {"a": "x"}}), bad.clone()),
        (bson!([]), "$push", bson!({"$each": [1], "$sort": {"a..b": 1}}), bad),
    ]);
    check_all([
        (doc! {}, doc! {"$push": {"a.b": 2}}, Ok(doc! {"a": {"b": [2]}})),
        (doc! {}, doc! {"$push": {"a": {"$each": []}}}, Ok(doc! {"a": []})),
        (
            doc! {},
            doc! {"$push": {"a": {"$each": [3, 1, 2], "$sort": 1, "$slice": 2}}},
            Ok(doc! {"a": [1, 2]}),
        ),
        (doc! {"a": [[1]]}, doc! {"$push": {"a.0": 2}}, Ok(doc! {"a": [[1, 2]]})),
    ]);
}

#[test]
fn add_to_set() {
    check_arrays([
        (bson!([1, 2]), "$addToSet", bson!(3), Ok(bson!([1, 2, 3]))),
        (bson!([1, 2]), "$addToSet", bson!(2.0), Ok(bson!([1, 2]))),
        (bson!([1]), "$addToSet", bson!([1]), Ok(bson!([1, [1]]))),
        (bson!([1, 1]), "$addToSet", bson!({"$each": [3, 1, 3.0, 2]}), Ok(bson!([1, 1, 3, 2]))),
        (bson!([{"x": 1, "y": 2}]), "$addToSet", bson!({"x": 1, "y": 2}), Ok(bson!([{"x": 1, "y": 2}]))),
        (
            bson!([{"x": 1, "y": 2}]),
            "$addToSet",
            bson!({"y": 2, "x": 1}),
            Ok(bson!([{"x": 1, "y": 2}, {"y": 2, "x": 1}])),
        ),
        (bson!([]), "$addToSet", bson!({"$each": []}), Ok(bson!([]))),
        (bson!(1), "$addToSet", bson!(1), Err(ErrorCode::BadValue.number())),
        (bson!([]), "$addToSet", bson!({"$each": 1}), Err(ErrorCode::TypeMismatch.number())),
        (bson!([]), "$addToSet", bson!({"$each": [], "$slice": 1}), Err(ErrorCode::BadValue.number())),
    ]);
    check_all([(doc! {}, doc! {"$addToSet": {"a": {"$each": [2, 1, 2]}}}, Ok(doc! {"a": [2, 1]}))]);
}

#[test]
fn pop() {
    check_arrays([
        (bson!([1, 2, 3]), "$pop", bson!(1), Ok(bson!([1, 2]))),
        (bson!([1, 2, 3]), "$pop", bson!(-1.0), Ok(bson!([2, 3]))),
        (bson!([]), "$pop", bson!(1), Ok(bson!([]))),
        (bson!([]), "$pop", bson!(-1), Ok(bson!([]))),
        (bson!("x"), "$pop", bson!(1), Err(ErrorCode::TypeMismatch.number())),
        (bson!([1]), "$pop", bson!(0), Err(ErrorCode::FailedToParse.number())),
        (bson!([1]), "$pop", bson!(1.5), Err(ErrorCode::FailedToParse.number())),
        (bson!([1]), "$pop", bson!("x"), Err(ErrorCode::FailedToParse.number())),
    ]);
    check_all([(doc! {"b": {}}, doc! {"$pop": {"a": 1, "b.c": 1}}, Ok(doc! {"b": {}}))]);
}

#[test]
fn pull() {
    let regex = |pattern: &str| {
        Bson::RegularExpression(Regex {
            pattern: pattern.try_into().unwrap(),
            options: "".try_into().unwrap(),
        })
    };
    let results = bson!([{"item": "A", "score": 5}, {"item": "B", "score": 8}, 8, {"item": "B", "score": 4}]);
    check_arrays([
        (bson!([1, 2, 1.0, [1]]), "$pull", bson!(1), Ok(bson!([2, [1]]))),
        (bson!([1, null, 2]), "$pull", bson!(null), Ok(bson!([1, 2]))),
        (bson!([[1, 2], [2, 1], 1]), "$pull", bson!([1, 2]), Ok(bson!([[2, 1], 1]))),
        (bson!([1, 5, 9, "x"]), "$pull", bson!({"$gte": 5}), Ok(bson!([1, "x"]))),
        (bson!([1, 5, 9]), "$pull", bson!({"$in": [1, 9]}), Ok(bson!([5]))),
        (
            results.clone(),
            "$pull",
            bson!({"item": "B", "score": 8}),
            Ok(bson!([{"item": "A", "score": 5}, 8, {"item": "B", "score": 4}])),
        ),
        (results.clone(), "$pull", bson!({"score": {"$lt": 8}}), Ok(bson!([{"item": "B", "score": 8}, 8]))),
        (
            results.clone(),
            "$pull",
            bson!({"$or": [{"score": 5}, {"score": 4}]}),
            Ok(bson!([{"item": "B", "score": 8}, 8])),
        ),
        // A document is a filter, which ignores other fields; without conditions it matches all documents.
        (results.clone(), "$pull", bson!({"item": "B"}), Ok(bson!([{"item": "A", "score": 5}, 8]))),
        (results, "$pull", bson!({}), Ok(bson!([8]))),
        (
            bson!([{"q": [{"n": 1}]}, {"q": [{"n": 2}]}]),
            "$pull",
            bson!({"q": {"$elemMatch": {"n": 2}}}),
            Ok(bson!([{"q": [{"n": 1}]}])),
        ),
        (bson!(["ab", "b", 1]), "$pull", regex("^a"), Ok(bson!(["b", 1]))),
        (bson!(["ab", "b", 1]), "$pull", bson!({"$regex": "B", "$options": "i"}), Ok(bson!([1]))),
        (bson!([{"x": "ab"}, {"x": "b"}]), "$pull", bson!({"x": (regex("^a"))}), Ok(bson!([{"x": "b"}]))),
        // The fields of a DBRef are fields.
        (
            bson!([{"$ref": "c", "$id": 1, "$db": "d"}, {"$ref": "c", "$id": 2}, 1]),
            "$pull",
            bson!({"$ref": "c", "$id": 1}),
            Ok(bson!([{"$ref": "c", "$id": 2}, 1])),
        ),
        (bson!([{"$ref": "c", "$id": 1}, 1]), "$pull", bson!({"$id": 1}), Ok(bson!([1]))),
        (bson!([{"x": 1}, 1]), "$pull", bson!({"$alwaysTrue": 1}), Ok(bson!([1]))),
        (bson!([{"x": 1}]), "$pull", bson!({"$expr": true}), Err(ErrorCode::QueryFeatureNotAllowed.number())),
        (
            bson!([{"x": 1}]),
            "$pull",
            bson!({"$jsonSchema": {}}),
            Err(ErrorCode::QueryFeatureNotAllowed.number()),
        ),
        (bson!([1]), "$pull", bson!({"$foo": 1}), Err(ErrorCode::BadValue.number())),
        (bson!(1), "$pull", bson!(1), Err(ErrorCode::BadValue.number())),
        (
            bson!([1, 2.0, 3, {"a": 1, "b": 1}]),
            "$pullAll",
            bson!([1.0, 2, {"a": 1}]),
            Ok(bson!([3, {"a": 1, "b": 1}])),
        ),
        (bson!([1]), "$pullAll", bson!([]), Ok(bson!([1]))),
        (bson!(1), "$pullAll", bson!([1]), Err(ErrorCode::BadValue.number())),
        (bson!([1]), "$pullAll", bson!(1), Err(ErrorCode::BadValue.number())),
    ]);
    let missing: Document = doc! {"$pull": {"a": 1}, "$pullAll": {"b.c": [1]}};
    check_all([(doc! {"x": 1}, missing, Ok(doc! {"x": 1}))]);
}
