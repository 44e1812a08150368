//! Numeric results of `$setWindowFields`: the examples of MongoDB's manual to the last bit, and the limits of the
//! types.

use bson::{Bson, Decimal128, bson};

use super::{date, run, same};

fn dec(text: &str) -> Bson {
    Bson::Decimal128(text.parse::<Decimal128>().unwrap())
}

/// Rows in the order of `x` with the value `v`.
fn rows(pairs: impl IntoIterator<Item = (Bson, Bson)>) -> Bson {
    pairs.into_iter().map(|(x, v)| bson!({"x": x, "v": v})).collect()
}

/// Rows in this order.
fn listed(values: &[Bson]) -> Bson {
    rows((0..).map(Bson::Int32).zip(values.iter().cloned()))
}

/// Compares the results of a function for each row, bit by bit.
fn check(cases: impl IntoIterator<Item = (Bson, Bson, Bson)>) {
    for (rows, function, expected) in cases {
        let stage = bson!({"$setWindowFields": {"sortBy": {"x": 1}, "output": {"y": function}}});
        let result = run(&bson!([stage.clone(), {"$project": {"_id": 0, "y": 1}}]), &rows);
        let expected: Bson =
            expected.as_array().unwrap().iter().map(|value| bson!({"y": value.clone()})).collect();
        assert!(same(&result, &Ok(expected.clone())), "{stage}\ngave {result:?}\nnot  {expected:?}");
    }
}

#[test]
fn examples_of_the_manual() {
    let each_30_seconds = |values: [f64; 4]| {
        let time = |i: usize| date(&format!("2020-05-18T14:{:02}:{:02}", 10 + i / 2, i % 2 * 30));
        rows(values.into_iter().enumerate().map(|(i, value)| (time(i), bson!(value))))
    };
    let miles = each_30_seconds([1295.1, 1295.63, 1296.25, 1296.76]);
    let kilowatts = each_30_seconds([2.95, 2.7, 2.6, 2.98]);
    let sales = rows([(2019, 162), (2020, 120), (2021, 145)].map(|(year, sold)| (bson!(year), bson!(sold))));
    let prices = listed(&[bson!(13.0), bson!(15.4), bson!(12.0), bson!(11.7)]);
    let window = bson!({"range": [-30, 0], "unit": "second"});
    check([
        (
            miles,
            bson!({"$derivative": {"input": "$v", "unit": "hour"}, "window": window}),
            bson!([null, 63.60000000002401, 74.3999999999869, 61.199999999998916]),
        ),
        (
            kilowatts,
            bson!({"$integral": {"input": "$v", "unit": "hour"}, "window": {"range": ["unbounded", "current"], "unit": "hour"}}),
            bson!([0.0, 0.023541666666666666, 0.045625, 0.068875]),
        ),
        (
            sales,
            bson!({"$covariancePop": ["$x", "$v"], "window": {"documents": ["unbounded", "current"]}}),
            bson!([0.0, -10.5, -5.666666666666671]),
        ),
        (
            prices,
            bson!({"$expMovingAvg": {"input": "$v", "N": 2}}),
            bson!([13.0, 14.6, 12.866666666666667, 12.088888888888889]),
        ),
    ]);
}

#[test]
fn ends_of_the_types() {
    let infinity = f64::INFINITY;
    let nan = f64::NAN;
    let pair = || bson!({"documents": [-1, 0]});
    let with_infinity = || listed(&[bson!(1), bson!(infinity), bson!(2), bson!(4)]);
    let with_nan = || listed(&[bson!(1), dec("NaN"), bson!(2), bson!(4)]);
    check([
        // Digits hidden by a large number reappear when it leaves.
        (
            listed(&[dec("1E+40"), dec("0.1"), dec("0.2"), bson!(3)]),
            bson!({"$sum": "$v", "window": pair()}),
            bson!([
                dec("1.000000000000000000000000000000000E+40"),
                dec("1.000000000000000000000000000000000E+40"),
                dec("0.3"),
                dec("3.2")
            ]),
        ),
        (
            listed(&[bson!(i64::MAX), bson!(1i64), bson!(i32::MAX), bson!(1)]),
            bson!({"$sum": "$v", "window": pair()}),
            bson!([i64::MAX, 9_223_372_036_854_775_808.0, 2_147_483_648i64, 2_147_483_648i64]),
        ),
        (with_infinity(), bson!({"$avg": "$v", "window": pair()}), bson!([1.0, infinity, infinity, 3.0])),
        (with_nan(), bson!({"$min": "$v", "window": pair()}), bson!([1, dec("NaN"), dec("NaN"), 2])),
        (with_nan(), bson!({"$max": "$v", "window": pair()}), bson!([1, 1, 2, 4])),
        // MongoDB's manual, "$stdDevPop", "Window Values".
        (with_infinity(), bson!({"$stdDevPop": "$v", "window": pair()}), bson!([0.0, null, null, 1.0])),
        (with_nan(), bson!({"$stdDevPop": "$v", "window": pair()}), bson!([0.0, null, null, 1.0])),
        (
            listed(&[dec("1"), bson!(2), bson!(infinity), bson!(-infinity)]),
            bson!({"$covarianceSamp": ["$x", "$v"], "window": pair()}),
            bson!([null, dec("0.5"), infinity, nan]),
        ),
        // Computed in decimals, which take 15 digits of a double.
        (listed(&[bson!(0.1 + 0.2)]), bson!({"$expMovingAvg": {"input": "$v", "alpha": 0.5}}), bson!([0.3])),
        (
            listed(&[dec("1"), bson!(2)]),
            bson!({"$expMovingAvg": {"input": "$v", "alpha": dec("0.5")}}),
            bson!([dec("1"), dec("1.5")]),
        ),
        (
            rows([(dec("1"), dec("1")), (dec("4"), dec("2"))]),
            bson!({"$derivative": {"input": "$v"}, "window": pair()}),
            bson!([null, dec("0.3333333333333333333333333333333333")]),
        ),
    ]);
}
