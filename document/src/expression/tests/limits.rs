use super::*;
use crate::ErrorCode;

/// Without limits, each of these would run for hours or exhaust the memory.
#[test]
fn what_grows_without_end_is_stopped() {
    let many = bson!({"$range": [0, 300_000]});
    let repeat = |value: &str, times: usize| Bson::Array(vec![value.into(); times]);
    let wide = bson!({"$reduce": {"input": {"$range": [0, 60]}, "initialValue": "$array", "in":
        {"$concatArrays": ["$$value", "$$value"]}}});
    let deep = bson!({"$reduce": {"input": many.clone(), "initialValue": 0, "in": ["$$value"]}});
    let deep_object = bson!({"$reduce": {"input": many.clone(), "initialValue": 0, "in": {"a": "$$value"}}});
    let nested =
        bson!({"$map": {"input": many.clone(), "in": {"$size": {"$map": {"input": many.clone(), "in": 1}}}}});
    let searched = bson!({"$let": {"vars": {"a": many.clone()}, "in":
        {"$filter": {"input": "$$a", "cond": {"$in": [-1, "$$a"]}}}}});
    check_errors([
        (bson!({"$range": [0, i32::MAX]}), ErrorCode::ExceededMemoryLimit.number()),
        (wide, ErrorCode::ExceededMemoryLimit.number()),
        (
            bson!({"$let": {"vars": {"a": many.clone()}, "in": {"$concatArrays": repeat("$$a", 1000)}}}),
            ErrorCode::ExceededMemoryLimit.number(),
        ),
        (
            bson!({"$let": {"vars": {"a": many}, "in":
                {"$zip": {"inputs": [repeat("$$a", 1000), "$$a"], "useLongestLength": true}}}}),
            ErrorCode::ExceededMemoryLimit.number(),
        ),
        (
            // A text of a million letters, each of which is replaced by that text.
            bson!({"$let": {"vars": {"a": {"$reduce": {"input": {"$range": [0, 20]}, "initialValue": "x", "in":
                {"$concat": ["$$value", "$$value"]}}}}, "in":
                {"$strLenBytes": {"$replaceAll": {"input": "$$a", "find": "x", "replacement": "$$a"}}}}}),
            ErrorCode::BSONObjectTooLarge.number(),
        ),
        (deep, ErrorCode::Overflow.number()),
        (deep_object, ErrorCode::Overflow.number()),
        (nested, ErrorCode::MaxTimeMSExpired.number()),
        // No single search takes too many steps, but each letter starts a search of the rest.
        (
            bson!({"$regexFindAll": {"input": "a".repeat(60_000), "regex": r"(a)(?!(?:\1)*b)"}}),
            ErrorCode::MaxTimeMSExpired.number(),
        ),
        (searched, ErrorCode::MaxTimeMSExpired.number()),
        (
            bson!({"$map": {"input": {"$range": [0, 1_000_000]}, "in": {"$sin": {"$add": ["$$this", dec("9E+6000")]}}}}),
            ErrorCode::MaxTimeMSExpired.number(),
        ),
    ]);
}

/// Dropped values don't count: the intermediate values exceed the limit in total.
#[test]
fn memory_is_given_back() {
    let rounds = bson!({"$map": {"input": {"$range": [0, 100]}, "in": {"$size": {"$range": [0, 100_000]}}}});
    check([(bson!({"$sum": rounds}), bson!(10_000_000))]);
}
