use super::*;

#[test]
fn of_arguments_and_of_one_array() {
    check([
        (bson!({"$sum": "$array"}), bson!(6)),
        (bson!({"$sum": ["$int", "$text", "$array", 1]}), bson!(8)),
        (bson!({"$sum": "$docs.n"}), bson!(3)),
        (bson!({"$sum": "$none"}), bson!(0)),
        (bson!({"$sum": ["$decimal", 1]}), dec("3.50")),
        (bson!({"$avg": "$array"}), bson!(2.0)),
        (bson!({"$avg": ["$decimal", 1]}), dec("1.75")),
        (bson!({"$avg": "$text"}), bson!(null)),
        (bson!({"$min": "$array"}), bson!(1)),
        (bson!({"$min": ["$null", "$none"]}), bson!(null)),
        (bson!({"$max": ["$int", "$array"]}), bson!([3, 1, 2])),
        (bson!({"$max": [1.0, 1]}), bson!(1.0)),
        (bson!({"$stdDevPop": [[1, 3]]}), bson!(1.0)),
        (bson!({"$stdDevSamp": [1]}), bson!(null)),
        (bson!({"$median": {"input": "$array", "method": "approximate"}}), bson!(2.0)),
        (bson!({"$median": {"input": [1, 2, 3, "x", 4], "method": "approximate"}}), bson!(2.0)),
        (bson!({"$median": {"input": "$text", "method": "approximate"}}), bson!(null)),
        (
            bson!({"$percentile": {"input": {"$range": [1, 101]}, "p": [0, 0.5, 0.95, 1], "method": "approximate"}}),
            bson!([1.0, 50.0, 95.0, 100.0]),
        ),
        (bson!({"$percentile": {"input": [], "p": [0.5], "method": "approximate"}}), bson!([null])),
    ]);
    check_errors([
        (bson!({"$median": {"input": [1]}}), 40414),
        (bson!({"$median": {"input": [1], "x": 1}}), 40415),
        (bson!({"$median": {"input": [1], "method": "exact"}}), 2),
        (bson!({"$percentile": {"input": [1], "p": [1], "method": 1}}), 14),
        (bson!({"$median": 1}), 7_436_201),
        (bson!({"$percentile": 1}), 7_436_200),
        (bson!({"$percentile": {"input": [1], "p": [], "method": "approximate"}}), 7_750_301),
        (bson!({"$percentile": {"input": [1], "p": ["x"], "method": "approximate"}}), 7_750_302),
        (bson!({"$percentile": {"input": [1], "p": [2], "method": "approximate"}}), 7_750_303),
    ]);
}
