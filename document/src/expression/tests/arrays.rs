use super::*;

#[test]
fn parts_of_arrays() {
    let slice = |arguments: Bson| bson!({"$slice": arguments});
    check([
        (bson!({"$arrayElemAt": ["$array", 0]}), bson!(3)),
        (bson!({"$arrayElemAt": ["$array", -1.0]}), bson!(2)),
        (bson!({"$arrayElemAt": ["$array", 3]}), Bson::Undefined),
        (bson!({"$arrayElemAt": ["$array", -4]}), Bson::Undefined),
        (bson!({"$arrayElemAt": ["$none", 0]}), bson!(null)),
        (bson!({"$arrayElemAt": ["$array", "$null"]}), bson!(null)),
        (bson!({"$first": "$array"}), bson!(3)),
        (bson!({"$last": {"$range": [0, 5]}}), bson!(4)),
        (bson!({"$first": [[]]}), Bson::Undefined),
        (bson!({"$last": "$null"}), bson!(null)),
        (bson!({"$firstN": {"n": 2, "input": "$array"}}), bson!([3, 1])),
        (bson!({"$lastN": {"n": 2, "input": "$array"}}), bson!([1, 2])),
        (bson!({"$lastN": {"n": 9i64, "input": "$array"}}), bson!([3, 1, 2])),
        (bson!({"$maxN": {"n": 2, "input": [1, null, 3, 2]}}), bson!([3, 2])),
        (bson!({"$minN": {"n": 9, "input": [2, null, "x", 1]}}), bson!([1, 2, "x"])),
        (slice(bson!(["$array", 2])), bson!([3, 1])),
        (slice(bson!(["$array", -2])), bson!([1, 2])),
        (slice(bson!(["$array", 0])), bson!([])),
        (slice(bson!(["$array", 1, 5])), bson!([1, 2])),
        (slice(bson!(["$array", -9, 2])), bson!([3, 1])),
        (slice(bson!(["$array", 9, 2])), bson!([])),
        (slice(bson!(["$array", i32::MIN])), bson!([3, 1, 2])),
        (slice(bson!(["$array", "$none", 2])), bson!(null)),
    ]);
    check_errors([
        (bson!({"$arrayElemAt": ["$int", 0]}), 28689),
        (bson!({"$arrayElemAt": ["$array", "$text"]}), 28690),
        (bson!({"$arrayElemAt": ["$array", 1.5]}), 28691),
        (bson!({"$first": "$int"}), 28689),
        (bson!({"$firstN": 1}), 5_787_801),
        (bson!({"$maxN": 1}), 5_787_900),
        (bson!({"$firstN": {"x": 1}}), 5_787_901),
        (bson!({"$firstN": {"input": []}}), 5_787_906),
        (bson!({"$firstN": {"n": 1}}), 5_787_907),
        (bson!({"$firstN": {"n": "$text", "input": []}}), 5_787_902),
        (bson!({"$firstN": {"n": 1.5, "input": []}}), 5_787_903),
        (bson!({"$firstN": {"n": 0, "input": []}}), 5_787_908),
        (bson!({"$firstN": {"n": 1, "input": "$null"}}), 5_788_200),
        (slice(bson!(["$int", 1])), 28724),
        (slice(bson!(["$array", "x"])), 28725),
        (slice(bson!(["$array", 1.5])), 28726),
        (slice(bson!(["$array", 1, "x"])), 28727),
        (slice(bson!(["$array", 1, 1.5])), 28728),
        (slice(bson!(["$array", 1, 0])), 28729),
    ]);
}

#[test]
fn whole_arrays() {
    check([
        (bson!({"$concatArrays": []}), bson!([])),
        (bson!({"$concatArrays": ["$array", [4], {"$range": [0, 2]}]}), bson!([3, 1, 2, 4, 0, 1])),
        (bson!({"$concatArrays": ["$array", "$none"]}), bson!(null)),
        (bson!({"$range": [0, 10, 4]}), bson!([0, 4, 8])),
        (bson!({"$range": [5, 0, -2]}), bson!([5, 3, 1])),
        (bson!({"$range": [0, 3.0]}), bson!([0, 1, 2])),
        (bson!({"$range": [3, 0]}), bson!([])),
        (bson!({"$range": [i32::MAX - 1, i32::MAX, i32::MAX]}), bson!([i32::MAX - 1])),
        (bson!({"$range": [i32::MIN, i32::MAX, i32::MAX]}), bson!([i32::MIN, -1, i32::MAX - 1])),
        (bson!({"$reverseArray": "$array"}), bson!([2, 1, 3])),
        (bson!({"$reverseArray": {"$range": [0, 3]}}), bson!([2, 1, 0])),
        (bson!({"$reverseArray": "$null"}), bson!(null)),
        (bson!({"$size": "$array"}), bson!(3)),
    ]);
    check_errors([
        (bson!({"$concatArrays": ["$array", 1]}), 28664),
        (bson!({"$range": ["$null", 1]}), 34443),
        (bson!({"$range": [0.5, 1]}), 34444),
        (bson!({"$range": [0, "x"]}), 34445),
        (bson!({"$range": [0, 1i64 << 40]}), 34446),
        (bson!({"$range": [0, 1, "x"]}), 34447),
        (bson!({"$range": [0, 1, 0.5]}), 34448),
        (bson!({"$range": [0, 1, 0]}), 34449),
        (bson!({"$reverseArray": 1}), 34435),
        (bson!({"$size": "$none"}), 17124),
    ]);
}
