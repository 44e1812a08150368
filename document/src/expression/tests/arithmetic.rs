use super::*;

#[test]
fn sums_and_products() {
    let max = i32::MAX;
    let max_long = i64::MAX;
    check([
        (bson!({"$add": []}), bson!(0)),
        (bson!({"$add": ["$int", 1]}), bson!(8)),
        (bson!({"$add": "$int"}), bson!(7)),
        (bson!({"$add": ["$long", 1]}), bson!(8i64)),
        (bson!({"$add": [max, 1]}), bson!(2_147_483_648i64)),
        (bson!({"$add": [max, 1, -1]}), bson!(max)),
        (bson!({"$add": [max_long, 1]}), bson!(9_223_372_036_854_775_808.0)),
        (bson!({"$add": [0.1, 0.2]}), bson!(0.30000000000000004)),
        (bson!({"$add": ["$decimal", 0.1]}), dec("2.600000000000000")),
        (bson!({"$add": ["$int", "$null", "$none"]}), bson!(null)),
        (bson!({"$add": ["$date", 5]}), date(1005)),
        (bson!({"$add": [1.5, "$date", dec("2.5")]}), date(1004)),
        (bson!({"$subtract": ["$int", 10]}), bson!(-3)),
        (bson!({"$subtract": [i64::MIN, 1]}), bson!(-9_223_372_036_854_775_808.0)),
        (bson!({"$subtract": ["$date", 1]}), date(999)),
        (bson!({"$subtract": ["$date", date(1)]}), bson!(999i64)),
        (bson!({"$subtract": ["$date", "$null"]}), bson!(null)),
        (bson!({"$multiply": []}), bson!(1)),
        (bson!({"$multiply": ["$int", "$double"]}), bson!(17.5)),
        (bson!({"$multiply": [max, 2]}), bson!(4_294_967_294i64)),
        (bson!({"$multiply": [max_long, 2]}), bson!(18_446_744_073_709_551_616.0)),
        (bson!({"$multiply": ["$decimal", 2]}), dec("5.00")),
        (bson!({"$multiply": [3, null]}), bson!(null)),
        (bson!({"$divide": ["$int", 2]}), bson!(3.5)),
        (bson!({"$divide": [6, 2]}), bson!(3.0)),
        (bson!({"$divide": ["$decimal", 2]}), dec("1.25")),
        (bson!({"$divide": ["$none", 0]}), bson!(null)),
        (bson!({"$mod": [-7, 3]}), bson!(-1)),
        (bson!({"$mod": [7, 3i64]}), bson!(1i64)),
        (bson!({"$mod": [7, 2.5]}), bson!(2.0)),
        (bson!({"$mod": ["$decimal", 2]}), dec("0.50")),
        (bson!({"$mod": [i32::MIN, -1]}), bson!(0)),
        (bson!({"$mod": [7, "$null"]}), bson!(null)),
    ]);
    check_errors([
        (bson!({"$add": [1, "$text"]}), 14),
        (bson!({"$add": ["$date", "$date"]}), 16612),
        (bson!({"$add": ["$date", i64::MAX]}), 15),
        (bson!({"$add": ["$date", f64::NAN]}), 15),
        (bson!({"$subtract": [1, "$date"]}), 14),
        (bson!({"$subtract": ["$text", 1]}), 14),
        (bson!({"$subtract": [date(i64::MIN), date(1)]}), 15),
        (bson!({"$multiply": [1, "$yes"]}), 14),
        (bson!({"$divide": [1, 0.0]}), 2),
        (bson!({"$divide": [1, dec("0.0")]}), 2),
        (bson!({"$divide": [1, "$text"]}), 14),
        (bson!({"$mod": [1, 0]}), 16610),
        (bson!({"$mod": [1, dec("0")]}), 5_733_415),
        (bson!({"$mod": ["$text", 1]}), 16611),
    ]);
}

#[test]
fn rounding() {
    check([
        (bson!({"$abs": -3}), bson!(3)),
        (bson!({"$abs": i32::MIN}), bson!(2_147_483_648i64)),
        (bson!({"$abs": dec("-1.50")}), dec("1.50")),
        (bson!({"$abs": -0.0}), bson!(0.0)),
        (bson!({"$abs": "$none"}), bson!(null)),
        (bson!({"$ceil": 2.1}), bson!(3.0)),
        (bson!({"$ceil": dec("-2.9")}), dec("-2")),
        (bson!({"$ceil": "$long"}), bson!(7i64)),
        (bson!({"$floor": -2.1}), bson!(-3.0)),
        (bson!({"$floor": dec("2.9")}), dec("2")),
        (bson!({"$floor": "$null"}), bson!(null)),
        (bson!({"$round": 2.5}), bson!(2.0)),
        (bson!({"$round": 3.5}), bson!(4.0)),
        (bson!({"$round": [2.675, 2]}), bson!(2.67)),
        (bson!({"$round": [-1234.5678, -2]}), bson!(-1200.0)),
        (bson!({"$round": [1.5, 100]}), bson!(1.5)),
        (bson!({"$round": [f64::NEG_INFINITY, 3]}), bson!(f64::NEG_INFINITY)),
        (bson!({"$round": [dec("1.298912343250054252245154325"), 20]}), dec("1.29891234325005425225")),
        (bson!({"$round": [15, -1]}), bson!(20)),
        (bson!({"$round": [25i64, -1]}), bson!(20i64)),
        (bson!({"$round": [i32::MAX, -1]}), bson!(2_147_483_650i64)),
        (bson!({"$round": ["$int", 3]}), bson!(7)),
        (bson!({"$round": ["$double", "$null"]}), bson!(null)),
        (bson!({"$trunc": -2.9}), bson!(-2.0)),
        (bson!({"$trunc": [19.99, 1]}), bson!(19.9)),
        (bson!({"$trunc": [1999, -3]}), bson!(1000)),
    ]);
    check_errors([
        (bson!({"$abs": i64::MIN}), 28680),
        (bson!({"$abs": "$text"}), 28765),
        (bson!({"$ceil": "$date"}), 28765),
        (bson!({"$round": "$text"}), 51081),
        (bson!({"$round": [1, 1.5]}), 51082),
        (bson!({"$round": [1, 101]}), 51083),
        (bson!({"$trunc": [1, -21]}), 51083),
        (bson!({"$round": [i64::MAX, -1]}), 51080),
    ]);
}

#[test]
fn bits() {
    check([
        (bson!({"$bitAnd": [12, 10]}), bson!(8)),
        (bson!({"$bitAnd": []}), bson!(-1)),
        (bson!({"$bitOr": [12, 3i64]}), bson!(15i64)),
        (bson!({"$bitOr": []}), bson!(0)),
        (bson!({"$bitXor": [-1, 1]}), bson!(-2)),
        (bson!({"$bitXor": [-1, 1i64]}), bson!(-2i64)),
        (bson!({"$bitXor": [1, "$none"]}), bson!(null)),
        (bson!({"$bitNot": 0}), bson!(-1)),
        (bson!({"$bitNot": "$long"}), bson!(-8i64)),
        (bson!({"$bitNot": "$null"}), bson!(null)),
    ]);
    check_errors([
        (bson!({"$bitAnd": [1, 1.0]}), 14),
        (bson!({"$bitNot": 1.0}), 14),
        (bson!({"$bitNot": "$text"}), 28765),
    ]);
}
