use super::*;

#[test]
fn sets() {
    check([
        (bson!({"$allElementsTrue": [["$yes", 1, "x"]]}), bson!(true)),
        (bson!({"$allElementsTrue": [[]]}), bson!(true)),
        (bson!({"$anyElementTrue": [["$no", null, 0]]}), bson!(false)),
        (bson!({"$in": [2.0, "$array"]}), bson!(true)),
        (bson!({"$in": ["$none", [null]]}), bson!(false)),
        (bson!({"$indexOfArray": ["$array", 2]}), bson!(2)),
        (bson!({"$indexOfArray": ["$array", 9]}), bson!(-1)),
        (bson!({"$indexOfArray": [[1, 2, 1, 2], 1, 1]}), bson!(2)),
        (bson!({"$indexOfArray": [[1, 2, 1, 2], 2, 2, 3]}), bson!(-1)),
        (bson!({"$indexOfArray": ["$array", 2, 5, 1]}), bson!(-1)),
        (bson!({"$indexOfArray": ["$null", 2]}), bson!(null)),
        (bson!({"$setUnion": [[3, 1, 1.0], [2, 3i64]]}), bson!([1, 2, 3])),
        (bson!({"$setUnion": []}), bson!([])),
        (bson!({"$setUnion": ["$array", "$null"]}), bson!(null)),
        (bson!({"$setIntersection": ["$array", [2, 9, 3, 3], [3, 2]]}), bson!([2, 3])),
        (bson!({"$setIntersection": []}), bson!([])),
        (bson!({"$setDifference": [[5, 3, 5, 1, 4], [3, 9]]}), bson!([5, 1, 4])),
        (bson!({"$setDifference": ["$none", []]}), bson!(null)),
        (bson!({"$setEquals": ["$array", [1, 2, 3, 3], [3.0, 2, 1]]}), bson!(true)),
        (bson!({"$setEquals": ["$array", [1, 2]]}), bson!(false)),
        (bson!({"$setIsSubset": [[1, 1, 3], "$array"]}), bson!(true)),
        (bson!({"$setIsSubset": [[1, 4], "$array"]}), bson!(false)),
        // Nested arrays are elements; they aren't flattened.
        (bson!({"$setUnion": [[[1, 2]], [1]]}), bson!([1, [1, 2]])),
    ]);
    check_errors([
        (bson!({"$allElementsTrue": [null]}), 17040),
        (bson!({"$anyElementTrue": "$int"}), 17041),
        (bson!({"$in": [1, "$none"]}), 40081),
        (bson!({"$indexOfArray": [1, 1]}), 40090),
        (bson!({"$indexOfArray": [[], 1, "x"]}), 9_711_600),
        (bson!({"$indexOfArray": [[], 1, -1]}), 9_711_601),
        (bson!({"$setUnion": [[], 1]}), 17043),
        (bson!({"$setIntersection": [1]}), 17047),
        (bson!({"$setDifference": [1, []]}), 17048),
        (bson!({"$setDifference": [[], 1]}), 17049),
        (bson!({"$setEquals": [[]]}), 17045),
        (bson!({"$setEquals": [[], null]}), 17044),
        (bson!({"$setIsSubset": ["$null", []]}), 17046),
        (bson!({"$setIsSubset": [[], "$null"]}), 17042),
    ]);
}
