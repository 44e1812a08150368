//! `$setWindowFields` and `$fill`.

use bson::{Bson, bson};

use super::{check, date, refused, run};

/// The values of `y` that a function returns for rows with these `x`, in order.
fn values(xs: Bson, function: Bson) -> Result<Bson, i32> {
    let rows: Bson = xs.as_array().unwrap().iter().map(|x| bson!({"x": x.clone(), "v": x.clone()})).collect();
    values_of(rows, function)
}

fn values_of(rows: Bson, function: Bson) -> Result<Bson, i32> {
    let stage = bson!({"$setWindowFields": {"sortBy": {"x": 1}, "output": {"y": function}}});
    let rows = run(&bson!([stage]), &rows)?;
    Ok(rows
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row.as_document().unwrap().get("y").unwrap().clone())
        .collect())
}

#[test]
fn windows_of_documents() {
    let cases = [
        (bson!(["unbounded", "unbounded"]), bson!([[1, 2, 3, 4], [1, 2, 3, 4], [1, 2, 3, 4], [1, 2, 3, 4]])),
        (bson!(["unbounded", "current"]), bson!([[1], [1, 2], [1, 2, 3], [1, 2, 3, 4]])),
        (bson!(["current", "unbounded"]), bson!([[1, 2, 3, 4], [2, 3, 4], [3, 4], [4]])),
        (bson!([-1, 1]), bson!([[1, 2], [1, 2, 3], [2, 3, 4], [3, 4]])),
        (bson!([-2, -1]), bson!([[], [1], [1, 2], [2, 3]])),
        (bson!([1, 2]), bson!([[2, 3], [3, 4], [4], []])),
        (bson!(["unbounded", -2]), bson!([[], [], [1], [1, 2]])),
        (bson!([2, "unbounded"]), bson!([[3, 4], [4], [], []])),
        (bson!([9, 10]), bson!([[], [], [], []])),
        (bson!([{"$add": [1, -2]}, 0]), bson!([[1], [1, 2], [2, 3], [3, 4]])),
        (bson!([0, "$$three"]), bson!([[1, 2, 3, 4], [2, 3, 4], [3, 4], [4]])),
    ];
    for (window, expected) in cases {
        let function = bson!({"$push": "$v", "window": {"documents": window.clone()}});
        assert_eq!(values(bson!([2, 1, 4, 3]), function), Ok(expected), "{window}");
    }
}

#[test]
fn windows_by_range() {
    let xs = || bson!([0, 1, 1.5, 2, 3, 100, 100, 101]);
    let cases = [
        (
            bson!([-1, 0]),
            bson!([[0], [0, 1], [1, 1.5], [1, 1.5, 2], [2, 3], [100, 100], [100, 100], [100, 100, 101]]),
        ),
        (bson!([-1, -1]), bson!([[], [0], [], [1], [2], [], [], [100, 100]])),
        (bson!([1, 1]), bson!([[1], [2], [], [3], [], [101], [101], []])),
        (bson!(["unbounded", -99]), bson!([[], [], [], [], [], [0, 1], [0, 1], [0, 1, 1.5, 2]])),
        (bson!([99, "unbounded"]), bson!([[100, 100, 101], [100, 100, 101], [101], [101], [], [], [], []])),
        // Unlike 0, the current row means only that one.
        (bson!(["current", "current"]), bson!([[0], [1], [1.5], [2], [3], [100], [100], [101]])),
        (
            bson!(["current", 1]),
            bson!([[0, 1], [1, 1.5, 2], [1.5, 2], [2, 3], [3], [100, 100, 101], [100, 101], [101]]),
        ),
        (
            bson!([-97, "current"]),
            bson!([
                [0],
                [0, 1],
                [0, 1, 1.5],
                [0, 1, 1.5, 2],
                [0, 1, 1.5, 2, 3],
                [3, 100],
                [3, 100, 100],
                [100, 100, 101]
            ]),
        ),
    ];
    for (window, expected) in cases {
        let function = bson!({"$push": "$v", "window": {"range": window.clone()}});
        assert_eq!(values(xs(), function), Ok(expected), "{window}");
    }
    let push = |window: Bson| bson!({"$push": "$v", "window": window});
    let day = |day: u32| date(&format!("2024-01-{day:02}T00:00:00"));
    let days = bson!([day(1), day(2), day(4)]);
    assert_eq!(
        values(days.clone(), push(bson!({"range": [-1, 0], "unit": "day"}))),
        Ok(bson!([[day(1)], [day(1), day(2)], [day(4)]]))
    );
    // No integer is too large for a window.
    let max = bson!([i64::MAX]);
    assert_eq!(values(max.clone(), push(bson!({"range": [-1, 1]}))), Ok(bson!([max])));
    // A row of another type is never in the first window.
    let stage = bson!({"$setWindowFields": {"sortBy": {"x": 1}, "output": {
        "n": {"$count": {}, "window": {"range": [0, "unbounded"]}}
    }}});
    let first = run(&bson!([stage, {"$limit": 1}]), &bson!([{"x": "a"}, {"x": 1}]));
    assert_eq!(first, Ok(bson!([{"x": 1, "n": 1}])));
    for (xs, window, code) in [
        (bson!([2, "x"]), bson!({"range": [3, "unbounded"]}), 5429414),
        (bson!([null]), bson!({"range": ["unbounded", "unbounded"]}), 5429414),
        (days, bson!({"range": [-1, 0]}), 5429413),
        (bson!([1]), bson!({"range": [-1, 0], "unit": "day"}), 5429513),
    ] {
        assert_eq!(values(xs, push(window.clone())), Err(code), "{window}");
    }
}

/// A sliding window returns the same as the accumulator over the same rows.
#[test]
fn accumulators_in_moving_windows() {
    let xs: Vec<Bson> = [3, -7, 12, 0, 5, 5, -2, 9, 1, 4].into_iter().map(Bson::Int32).collect();
    let rows: Bson = xs
        .iter()
        .enumerate()
        .map(|(i, x)| bson!({"x": i as i32, "v": x.clone(), "o": [x.clone(), 1]}))
        .collect();
    for function in [
        bson!({"$sum": "$v"}),
        bson!({"$avg": "$v"}),
        bson!({"$count": {}}),
        bson!({"$min": "$v"}),
        bson!({"$max": "$v"}),
        bson!({"$first": "$v"}),
        bson!({"$last": "$v"}),
        bson!({"$push": "$v"}),
        bson!({"$addToSet": "$v"}),
        bson!({"$firstN": {"input": "$v", "n": 2}}),
        bson!({"$lastN": {"input": "$v", "n": 2}}),
        bson!({"$minN": {"input": "$v", "n": 2}}),
        bson!({"$maxN": {"input": "$v", "n": 2}}),
        bson!({"$top": {"output": "$v", "sortBy": {"v": 1}}}),
        bson!({"$bottomN": {"output": "$v", "sortBy": {"v": 1}, "n": 2}}),
        bson!({"$median": {"input": "$v", "method": "approximate"}}),
        bson!({"$percentile": {"input": "$v", "p": [0.1, 0.9], "method": "approximate"}}),
    ] {
        let mut moving = function.as_document().unwrap().clone();
        moving.insert("window", bson!({"documents": [-2, 1]}));
        let moving = values_of(rows.clone(), moving.into()).unwrap();
        for (index, value) in moving.as_array().unwrap().iter().enumerate() {
            let window: Bson = rows.as_array().unwrap()[index.saturating_sub(2)..(index + 2).min(xs.len())]
                .iter()
                .cloned()
                .collect();
            let at_once = run(&bson!([{"$group": {"_id": null, "y": function.clone()}}]), &window).unwrap();
            assert_eq!(at_once, bson!([{"_id": null, "y": value.clone()}]), "{function} at {index}");
        }
    }
    // Deviations are only approximately equal.
    for operator in ["$stdDevPop", "$stdDevSamp"] {
        let moving =
            values_of(rows.clone(), bson!({operator: "$v", "window": {"documents": [-1, 0]}})).unwrap();
        let moving: Vec<_> = moving.as_array().unwrap().iter().map(Bson::as_f64).collect();
        let expected = if operator == "$stdDevPop" { 5.0 } else { 50f64.sqrt() };
        assert!((moving[1].unwrap() - expected).abs() < 1e-9, "{operator}: {moving:?}");
    }
}

#[test]
fn functions_of_their_own() {
    let cases = [
        (bson!([5, 3, 5, 7]), bson!({"$rank": {}}), Ok(bson!([1, 2, 2, 4]))),
        (bson!([5, 3, 5, 7]), bson!({"$denseRank": {}}), Ok(bson!([1, 2, 2, 3]))),
        (bson!([5, 3, 5, 7]), bson!({"$documentNumber": {}}), Ok(bson!([1, 2, 3, 4]))),
        (bson!([1, 2, 3]), bson!({"$shift": {"output": "$v", "by": 1}}), Ok(bson!([2, 3, null]))),
        (
            bson!([1, 2, 3]),
            bson!({"$shift": {"output": "$v", "by": -2, "default": "none"}}),
            Ok(bson!(["none", "none", 1])),
        ),
        (
            bson!([1, 2, 3]),
            bson!({"$shift": {"output": "$none", "by": 0, "default": 1}}),
            Ok(bson!([1, 1, 1])),
        ),
        (
            // MongoDB's manual, "$expMovingAvg".
            bson!([13, 15.4, 12, 11.7]),
            bson!({"$expMovingAvg": {"input": "$v", "N": 2}}),
            Ok(bson!([11.7, 11.9, 12.633333333333333, 14.477777777777778])),
        ),
        (bson!([1, 2]), bson!({"$expMovingAvg": {"input": "$v", "alpha": 0.75}}), Ok(bson!([1.0, 1.75]))),
        (bson!(["a"]), bson!({"$expMovingAvg": {"input": "$v", "alpha": 0.75}}), Ok(bson!([null]))),
    ];
    for (xs, function, expected) in cases {
        assert_eq!(values(xs, function.clone()), expected, "{function}");
    }
}

#[test]
fn slopes_and_areas() {
    let points =
        |points: &[(i32, i32)]| -> Bson { points.iter().map(|(x, v)| bson!({"x": *x, "v": *v})).collect() };
    let times = |step: i64, values: &[i32]| -> Bson {
        let time = |i: usize| Bson::DateTime(bson::DateTime::from_millis(step * i as i64));
        values.iter().enumerate().map(|(i, v)| bson!({"x": time(i), "v": *v})).collect()
    };
    let derivative = |window: Bson| bson!({"$derivative": {"input": "$v"}, "window": window});
    let integral = |window: Bson| bson!({"$integral": {"input": "$v"}, "window": window});
    let cases = [
        (
            points(&[(0, 1), (1, 2), (2, 1), (3, 4)]),
            derivative(bson!({"documents": [-1, 0]})),
            Ok(bson!([null, 1.0, -1.0, 3.0])),
        ),
        (
            // Bounds beyond the partition are its first and last rows.
            points(&[(0, 100), (1, 105), (2, 108), (3, 108), (4, 115)]),
            derivative(bson!({"documents": [-3, 1]})),
            Ok(bson!([5.0, 4.0, 8.0 / 3.0, 3.75, 10.0 / 3.0])),
        ),
        (
            points(&[(0, 10), (10, 12), (11, 15), (20, 30)]),
            derivative(bson!({"range": [-10, 0]})),
            Ok(bson!([null, 0.2, 3.0, 1.8])),
        ),
        (
            points(&[(0, 0), (1, 1), (3, 9)]),
            derivative(bson!({"documents": ["unbounded", "unbounded"]})),
            Ok(bson!([3.0, 3.0, 3.0])),
        ),
        (
            times(1, &[5, 4, 6]),
            bson!({"$derivative": {"input": "$v", "unit": "minute"}, "window": {"documents": [-1, 0]}}),
            Ok(bson!([null, -60000.0, 120000.0])),
        ),
        (times(1, &[5]), derivative(bson!({"documents": [-1, 0]})), Err(5624901)),
        (bson!([{"x": 1}]), derivative(bson!({"documents": [-1, 0]})), Err(5624903)),
        (bson!([{"x": "a", "v": 1}]), derivative(bson!({"documents": [-1, 0]})), Err(5624902)),
        (bson!([{"x": 1, "v": "a"}]), derivative(bson!({"documents": [-1, 0]})), Err(14)),
        (
            // Only the ends count.
            bson!([{"x": 0, "v": 1}, {"x": 1, "v": null}, {"x": 2, "v": 2}]),
            derivative(bson!({"documents": ["unbounded", "unbounded"]})),
            Ok(bson!([0.5, 0.5, 0.5])),
        ),
        (
            points(&[(0, 1)]),
            bson!({"$derivative": {"input": "$v", "unit": "minute"}, "window": {"documents": [-1, 0]}}),
            Err(5624900),
        ),
        (
            points(&[(0, 1), (1, 2), (2, 1), (3, 4)]),
            integral(bson!({"documents": [-1, 0]})),
            Ok(bson!([0, 1.5, 1.5, 2.5])),
        ),
        (
            points(&[(0, 100), (2, 105), (6, -100)]),
            bson!({"$integral": {"input": "$v"}}),
            Ok(bson!([215.0, 215.0, 215.0])),
        ),
        (points(&[(0, 100), (2, 105)]), integral(bson!({"range": [-1, -1]})), Ok(bson!([null, null]))),
        (
            times(2, &[0, 2, 4, 6]),
            bson!({"$integral": {"input": "$v", "unit": "second"}, "window": {"documents": [-1, 1]}}),
            Ok(bson!([0.002, 0.008, 0.016, 0.01])),
        ),
        (times(1, &[5]), integral(bson!({"documents": [-1, 0]})), Err(5423902)),
        (bson!([{"x": 1}, {"x": 2, "v": 1}]), integral(bson!({"documents": [-1, 0]})), Err(5423900)),
        (
            points(&[(0, 1)]),
            bson!({"$integral": {"input": "$v", "unit": "minute"}, "window": {"documents": [-1, 0]}}),
            Err(5423901),
        ),
    ];
    for (rows, function, expected) in cases {
        assert_eq!(values_of(rows, function.clone()), expected, "{function}");
    }
    let pairs: Bson = [(1, 2), (2, 4), (3, 9)].iter().map(|(a, b)| bson!({"x": *a, "v": [*a, *b]})).collect();
    for (operator, expected) in [("$covariancePop", 7.0 / 3.0), ("$covarianceSamp", 3.5)] {
        let all = values_of(pairs.clone(), bson!({operator: "$v"})).unwrap();
        assert!((all.as_array().unwrap()[0].as_f64().unwrap() - expected).abs() < 1e-12, "{operator}: {all}");
        let two =
            values_of(pairs.clone(), bson!({operator: "$v", "window": {"documents": [-1, 0]}})).unwrap();
        let expected = if operator == "$covariancePop" { 1.25 } else { 2.5 };
        assert!((two.as_array().unwrap()[2].as_f64().unwrap() - expected).abs() < 1e-12, "{operator}: {two}");
    }
}

#[test]
fn gaps() {
    let rows = |rows: &[(f64, Option<f64>)]| -> Bson {
        rows.iter().map(|(x, v)| bson!({"x": *x, "v": v.map_or(Bson::Null, Bson::Double)})).collect()
    };
    let cases = [
        (
            rows(&[(10.0, Some(10.0)), (0.0, Some(0.0)), (1.0, None), (9.0, None)]),
            Ok(bson!([0.0, 1.0, 9.0, 10.0])),
        ),
        (
            rows(&[(0.5, Some(0.0)), (1.0, None), (4.384, None), (9.0, None), (10.09283, Some(11.28374))]),
            Ok(bson!([0.0, 0.5881340542884634, 4.5686253337127845, 9.998278922903879, 11.28374])),
        ),
        // Before the first and after the last known value, there is no interpolation.
        (
            rows(&[(0.0, None), (1.0, Some(5.0)), (2.0, None), (3.0, Some(-5.0)), (4.0, None)]),
            Ok(bson!([null, 5.0, 0.0, -5.0, null])),
        ),
        (rows(&[(1.0, Some(1.0)), (1.0, None), (2.0, Some(2.0))]), Err(6050106)),
        (bson!([{"x": null, "v": 1}, {"x": 1, "v": null}]), Err(14)),
        (bson!([{"x": 0, "v": "a"}]), Err(14)),
        (bson!([{"x": 0, "v": 1}, {"x": date("2020-01-01T00:00:00")}]), Err(14)),
        (
            bson!([{"x": date("2020-01-01T00:00:00"), "v": 1}, {"x": date("2020-01-02T00:00:00")}, {"x": date("2020-01-03T00:00:00"), "v": 2}]),
            Ok(bson!([1, 1.5, 2])),
        ),
    ];
    for (rows, expected) in cases {
        assert_eq!(values_of(rows.clone(), bson!({"$linearFill": "$v"})), expected, "{rows}");
    }
    assert_eq!(
        values_of(rows(&[(0.0, None), (1.0, Some(5.0)), (2.0, None), (3.0, None)]), bson!({"$locf": "$v"})),
        Ok(bson!([null, 5.0, 5.0, 5.0]))
    );
}

#[test]
fn partitions_and_fields() {
    let rows =
        || bson!([{"p": 2, "x": 1}, {"p": 1, "x": 5}, {"x": 3}, {"p": 1, "x": 4}, {"p": null, "x": 2}]);
    check([
        (
            bson!([{"$setWindowFields": {"partitionBy": "$p", "sortBy": {"x": 1}, "output": {
                "n": {"$documentNumber": {}}, "all.sum": {"$sum": "$x"}, "x": {"$first": "$x"}
            }}}]),
            rows(),
            // Null and missing form one partition; functions see the original rows.
            Ok(bson!([
                {"p": null, "x": 2, "n": 1, "all": {"sum": 5}}, {"x": 2, "n": 2, "all": {"sum": 5}},
                {"p": 1, "x": 4, "n": 1, "all": {"sum": 9}}, {"p": 1, "x": 4, "n": 2, "all": {"sum": 9}},
                {"p": 2, "x": 1, "n": 1, "all": {"sum": 1}}
            ])),
        ),
        (
            // Without a sort and partitions, rows keep their order.
            bson!([{"$setWindowFields": {"output": {"n": {"$count": {}}}}}, {"$project": {"x": 1, "n": 1}}]),
            rows(),
            Ok(
                bson!([{"x": 1, "n": 5}, {"x": 5, "n": 5}, {"x": 3, "n": 5}, {"x": 4, "n": 5}, {"x": 2, "n": 5}]),
            ),
        ),
        (bson!([{"$setWindowFields": {"partitionBy": "$p", "output": {}}}]), bson!([{"p": [1]}]), Err(14)),
        (
            bson!([{"$fill": {"partitionByFields": ["p"], "sortBy": {"x": 1}, "output": {"v": {"method": "locf"}}}}]),
            bson!([{"p": 1, "x": 2}, {"p": 1, "x": 1, "v": 7}, {"p": 0, "x": 1}]),
            Ok(bson!([{"p": 0, "x": 1, "v": null}, {"p": 1, "x": 1, "v": 7}, {"p": 1, "x": 2, "v": 7}])),
        ),
        (
            bson!([{"$fill": {"sortBy": {"x": 1}, "output": {
                "a": {"value": "none"}, "v": {"method": "locf"}, "b": {"value": "$x"}
            }}}]),
            bson!([{"x": 1, "v": 5, "a": null}, {"x": 2, "a": 3, "b": 4}]),
            Ok(bson!([{"x": 1, "v": 5, "a": "none", "b": 1}, {"x": 2, "a": 3, "b": 4, "v": 5}])),
        ),
        (
            bson!([{"$fill": {"sortBy": {"x": 1}, "output": {"v": {"method": "linear"}}}}]),
            bson!([{"x": 1, "v": 0}, {"x": 2}, {"x": 4, "v": 3}]),
            Ok(bson!([{"x": 1, "v": 0}, {"x": 2, "v": 1.0}, {"x": 4, "v": 3}])),
        ),
    ]);
}

#[test]
fn wrong_specifications() {
    let with = |function: Bson| bson!({"$setWindowFields": {"sortBy": {"x": 1}, "output": {"y": function}}});
    let window = |window: Bson| with(bson!({"$sum": "$a", "window": window}));
    let unsorted = |function: Bson| bson!({"$setWindowFields": {"output": {"y": function}}});
    let two =
        |function: Bson| bson!({"$setWindowFields": {"sortBy": {"x": 1, "z": 1}, "output": {"y": function}}});
    refused([
        (bson!({"$setWindowFields": 1}), 9),
        (bson!({"$setWindowFields": {}}), 40414),
        (bson!({"$setWindowFields": {"sortBy": "x", "output": {}}}), 14),
        (bson!({"$setWindowFields": {"output": 1}}), 14),
        (bson!({"$setWindowFields": {"partitionBy": {"$none": 1}, "output": {}}}), 168),
        (bson!({"$setWindowFields": {"what": 1}}), 40415),
        (bson!({"$setWindowFields": {"output": {"a": {"$sum": 1}, "a.b": {"$sum": 1}}}}), 6307900),
        (with(bson!({"abcde": 1})), 9),
        (with(bson!({})), 9),
        (with(bson!({"$sum": "$a", "$avg": "$a"})), 9),
        (window(bson!({"documents": [{"$literal": "current"}, 3]})), 9),
        (window(bson!({"documents": [1.5, 3]})), 9),
        (window(bson!({"documents": [1]})), 9),
        (window(bson!({"documents": [-1, 1], "range": [-1, 1]})), 9),
        (window(bson!({"documents": [-1, 1], "unit": "day"})), 9),
        (window(bson!({"range": [-1, 1], "unit": 1})), 9),
        (window(bson!({"documents": [-1, 1], "x": 1})), 9),
        (window(bson!({"documents": [0, 1i64 << 31]})), 9),
        (unsorted(bson!({"$sum": "$a", "window": {"documents": [1, -1]}})), 5339900),
        (window(bson!({"range": [-1.5, 1], "unit": "day"})), 9),
        (window(bson!({"range": [-1, 1], "unit": "days"})), 9),
        (window(bson!({"documents": [1, -1]})), 5339900),
        (window(bson!({"range": ["current", -1]})), 5339900),
        (window(bson!({"range": [1, "current"], "unit": "day"})), 5339900),
        (unsorted(bson!({"$sum": "$a", "window": {"documents": ["unbounded", "current"]}})), 5339901),
        (unsorted(bson!({"$sum": "$a", "window": {"range": ["unbounded", "unbounded"]}})), 5339902),
        (two(bson!({"$sum": "$a", "window": {"range": ["unbounded", "current"]}})), 5339902),
        (with(bson!({"$rank": 1})), 5371603),
        (unsorted(bson!({"$rank": {}})), 5371602),
        (with(bson!({"$rank": {}, "window": {"documents": [-1, 0]}})), 5371601),
        (two(bson!({"$documentNumber": {}})), 5371602),
        (with(bson!({"$shift": {"output": "$a"}})), 9),
        (with(bson!({"$shift": {"output": "$a", "by": 1.5}})), 9),
        (with(bson!({"$derivative": {"input": "$a"}})), 9),
        (
            with(bson!({"$derivative": {"input": "$a", "unit": "year"}, "window": {"documents": [-1, 0]}})),
            5490710,
        ),
        (with(bson!({"$integral": {"input": "$a", "unit": "month"}})), 5490710),
        (with(bson!({"$expMovingAvg": {"input": "$a", "alpha": 0.5, "N": 2}})), 9),
        (with(bson!({"$expMovingAvg": {"input": "$a", "alpha": 1.0}})), 9),
        (with(bson!({"$expMovingAvg": {"input": "$a", "N": 0.5}})), 9),
        (unsorted(bson!({"$expMovingAvg": {"input": "$a", "N": 1}})), 9),
        (unsorted(bson!({"$linearFill": "$a"})), 605001),
        (two(bson!({"$linearFill": "$a"})), 605001),
        (with(bson!({"$linearFill": "$a", "window": []})), 9),
        (bson!({"$fill": "test"}), 9),
        (bson!({"$fill": {}}), 40414),
        (bson!({"$fill": {"output": {}}}), 6050203),
        (bson!({"$fill": {"output": {"a": {"method": "random"}}}}), 6050202),
        (bson!({"$fill": {"output": {"a": "random"}}}), 6050200),
        (bson!({"$fill": {"output": {"a": {"method": "locf", "value": 1}}}}), 6050201),
        (bson!({"$fill": {"output": {"a": {"method": "locf", "b": 1}}}}), 40415),
        (
            bson!({"$fill": {"output": {"a": {"method": "locf"}}, "partitionBy": "$a", "partitionByFields": ["a"]}}),
            6050204,
        ),
        (bson!({"$fill": {"output": {"a": {"method": "linear"}}}}), 605001),
    ]);
}

#[test]
fn bounds_and_defaults_take_variables_of_the_command_but_not_of_a_join() {
    let windows =
        |function: &Bson| bson!({"$setWindowFields": {"sortBy": {"_id": 1}, "output": {"w": function}}});
    let functions = [
        (bson!({"$sum": 1, "window": {"documents": [0, {"$ifNull": ["$$three", 0]}]}}), 2),
        (bson!({"$sum": 1, "window": {"range": [0, {"$ifNull": ["$$three", 0]}]}}), 2),
        (bson!({"$shift": {"output": "$_id", "by": -1, "default": "$$three"}}), 3),
    ];
    for (function, first) in &functions {
        let rows = bson!([{"_id": 1}, {"_id": 2}]);
        check([(bson!([windows(function), {"$limit": 1}]), rows, Ok(bson!([{"_id": 1, "w": first}])))]);
        let join = bson!({"from": "c", "let": {"three": "$_id"}, "pipeline": [windows(function)], "as": "j"});
        refused([(bson!({"$lookup": join}), 9)]);
    }
    refused([(windows(&bson!({"$shift": {"output": "$a", "by": 1, "default": "$a"}})), 9)]);
}
