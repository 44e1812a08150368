//! Accumulators over the values of `v`, in one table.

use bson::{Bson, Decimal128, bson, doc};

use super::{
    Accumulator,
    definition::{DEFINITIONS, Form},
};
use crate::{Variables, compare::identical_documents};

fn gather(accumulator: &Bson, values: &[Bson]) -> Result<Bson, i32> {
    let variables = Variables::default();
    let (operator, argument) = accumulator.as_document().unwrap().iter().next().unwrap();
    let run = || {
        let accumulator = Accumulator::parse(operator, argument, &variables)?;
        let mut state = accumulator.start(&doc! {}, &variables)?;
        for (index, value) in values.iter().enumerate() {
            // The symbol represents a row without the field.
            let mut row = doc! {"i": index as i32};
            if !matches!(value, Bson::Symbol(_)) {
                row.insert("v", value.clone());
            }
            state.add_raw(accumulator.input(&crate::raw::Row::new(&row.to_vec().unwrap(), &variables))?)?;
        }
        assert!(state.held() > 0);
        state.value()
    };
    run().map_err(|error: crate::DocumentError| error.code)
}

fn decimal(text: &str) -> Bson {
    Bson::Decimal128(text.parse::<Decimal128>().unwrap())
}

#[test]
fn results() {
    let none = || Bson::Symbol("none".to_owned());
    let numbers = || vec![bson!(3), bson!("x"), bson!(1), none(), bson!(2), bson!(null)];
    let long = Bson::Int64;
    let same = || vec![bson!(1), bson!(1.0), bson!([2]), none(), bson!(null), long(1), bson!({"a": 1})];
    let of = |operator: &str| bson!({operator: "$v"});
    let many = |operator: &str, n: i32| bson!({operator: {"input": "$v", "n": n}});
    let ranked = |operator: &str| bson!({operator: {"output": "$i", "sortBy": {"v": 1}}});
    let ranked_many =
        |operator: &str, n: i32| bson!({operator: {"output": "$i", "sortBy": {"v": 1}, "n": n}});
    let cases = [
        (of("$sum"), numbers(), bson!(6)),
        (of("$sum"), vec![], bson!(0)),
        (of("$sum"), vec![bson!(i32::MAX), bson!(1)], long(1 << 31)),
        (of("$sum"), vec![long(i64::MAX), bson!(1)], bson!(2f64.powi(63))),
        (of("$sum"), vec![bson!(0.1); 10], bson!(1.0)),
        (of("$sum"), vec![bson!(1), bson!(2), long(3)], long(6)),
        (of("$avg"), vec![bson!(1), bson!(2), bson!(4.5)], bson!(2.5)),
        (of("$sum"), vec![decimal("0.1"), bson!(2)], decimal("2.1")),
        (bson!({"$sum": 1}), numbers(), bson!(6)),
        (bson!({"$sum": ["$v"]}), numbers(), bson!(6)),
        (of("$avg"), numbers(), bson!(2.0)),
        (of("$avg"), vec![bson!("x"), none()], bson!(null)),
        (of("$avg"), vec![decimal("0.1"), decimal("0.2")], decimal("0.15")),
        (bson!({"$count": {}}), numbers(), bson!(6)),
        (of("$stdDevPop"), numbers(), bson!((2f64 / 3.0).sqrt())),
        (of("$stdDevPop"), vec![bson!("x")], bson!(null)),
        (of("$stdDevSamp"), numbers(), bson!(1.0)),
        (of("$stdDevSamp"), vec![bson!(1)], bson!(null)),
        (of("$min"), numbers(), bson!(1)),
        (of("$max"), numbers(), bson!("x")),
        (of("$max"), vec![bson!(null), none()], bson!(null)),
        (of("$min"), vec![bson!(1), bson!(1.0)], bson!(1)),
        (of("$first"), vec![none(), bson!(1)], bson!(null)),
        (of("$first"), vec![bson!({"a": 1}), bson!(1)], bson!({"a": 1})),
        (of("$last"), vec![bson!(1), bson!([2])], bson!([2])),
        (of("$last"), vec![bson!(1), none()], bson!(null)),
        (of("$push"), numbers(), bson!([3, "x", 1, 2, null])),
        (of("$push"), vec![], bson!([])),
        (of("$concatArrays"), vec![bson!([1, 2]), bson!([2])], bson!([1, 2, 2])),
        (of("$setUnion"), vec![bson!([1, 2]), bson!([2])], bson!([1, 2])),
        // In the order of all values; the first of equal ones.
        (of("$addToSet"), same(), bson!([null, 1, {"a": 1}, [2]])),
        (
            of("$mergeObjects"),
            vec![bson!({"a": 1, "b": 2}), bson!(null), none(), bson!({"c": 3, "a": 4})],
            bson!({"a": 4, "b": 2, "c": 3}),
        ),
        (of("$mergeObjects"), vec![], bson!({})),
        (many("$firstN", 4), numbers(), bson!([3, "x", 1, null])),
        (many("$firstN", 9), vec![bson!(1)], bson!([1])),
        (many("$lastN", 3), numbers(), bson!([null, 2, null])),
        (many("$minN", 2), numbers(), bson!([1, 2])),
        (many("$maxN", 2), numbers(), bson!(["x", 3])),
        (many("$maxN", 2), vec![bson!(null)], bson!([])),
        // Among equal numbers, the first is evicted, and the last sorts first.
        (many("$maxN", 3), vec![long(1), bson!(1), bson!(1.0), bson!(2)], bson!([2, 1.0, 1])),
        (many("$minN", 2), vec![long(1), bson!(1), bson!(0)], bson!([0, 1i64])),
        (ranked("$top"), vec![bson!(3), bson!(1), bson!(1)], bson!(1)),
        (ranked("$bottom"), vec![bson!(3), bson!(1), bson!(3)], bson!(0)),
        (ranked("$top"), vec![], bson!(null)),
        (bson!({"$top": {"output": "$none", "sortBy": {"v": -1}}}), vec![bson!(1)], bson!(null)),
        (ranked_many("$topN", 2), vec![bson!(3), bson!(1), bson!(2)], bson!([1, 2])),
        (ranked_many("$bottomN", 2), vec![bson!(3), bson!(1), bson!(2)], bson!([2, 0])),
        (ranked_many("$bottomN", 2), vec![bson!(1), bson!(1), bson!(1), bson!(2)], bson!([1, 3])),
        (bson!({"$median": {"input": "$v", "method": "approximate"}}), numbers(), bson!(2.0)),
        (bson!({"$median": {"input": "$v", "method": "approximate"}}), vec![bson!("x")], bson!(null)),
        (
            bson!({"$percentile": {"input": "$v", "p": [0, 0.5, 0.51, 1.0], "method": "approximate"}}),
            vec![bson!(4), bson!(1), bson!(3), bson!(2)],
            bson!([1.0, 2.0, 3.0, 4.0]),
        ),
        (
            bson!({"$percentile": {"input": "$v", "p": [0.5, 1], "method": "approximate"}}),
            vec![],
            bson!([null, null]),
        ),
    ];
    for definition in DEFINITIONS {
        let has_case = cases
            .iter()
            .any(|(accumulator, ..)| accumulator.as_document().unwrap().contains_key(definition.name));
        assert!(has_case, "{} needs cases", definition.name);
    }
    for (accumulator, values, expected) in cases {
        let result = gather(&accumulator, &values).unwrap();
        let is_expected = identical_documents(&doc! {"": result.clone()}, &doc! {"": expected.clone()});
        assert!(is_expected, "{accumulator} of {values:?} is {result}, not {expected}");
    }
    assert_eq!(gather(&of("$mergeObjects"), &[bson!(1)]), Err(40400));
}

#[test]
fn wrong_arguments() {
    let with = |operator: &str, name: &str, value: Option<Bson>| {
        let mut fields = match operator {
            "$percentile" => doc! {"input": "$v", "p": [0.5], "method": "approximate"},
            "$median" => doc! {"input": "$v", "method": "approximate"},
            "$firstN" | "$minN" => doc! {"input": "$v", "n": 1},
            "$top" => doc! {"output": "$v", "sortBy": {"v": 1}},
            _ => doc! {"output": "$v", "sortBy": {"v": 1}, "n": 1},
        };
        match value {
            Some(value) => fields.insert(name, value),
            None => fields.remove(name),
        };
        bson!({operator: fields})
    };
    for (accumulator, code) in [
        (bson!({"$none": 1}), 15952),
        (bson!({"$sum": []}), 40237),
        (bson!({"$count": "$v"}), 14),
        (bson!({"$firstN": 1}), 5787801),
        (bson!({"$maxN": 1}), 5787900),
        (with("$firstN", "n", Some(bson!("x"))), 5787902),
        (with("$firstN", "n", Some(bson!(3.2))), 5787903),
        (with("$minN", "n", Some(bson!(-1))), 5787908),
        (with("$minN", "x", Some(bson!(1))), 5787901),
        (with("$firstN", "n", None), 5787906),
        (with("$minN", "input", None), 5787907),
        (bson!({"$top": 1}), 5788001),
        (with("$top", "n", Some(bson!(1))), 5788002),
        (with("$topN", "n", None), 5788003),
        (with("$bottomN", "output", None), 5788004),
        (with("$bottomN", "sortBy", None), 5788005),
        (with("$bottomN", "sortBy", Some(bson!({"a": "x"}))), 15974),
        (with("$bottomN", "sortBy", Some(bson!("a"))), 10065),
        (with("$bottomN", "sortBy", Some(bson!({}))), 9657900),
        (with("$percentile", "p", Some(bson!(["$v"]))), 7750300),
        (with("$percentile", "p", Some(bson!(0.5))), 7750301),
        (with("$percentile", "p", Some(bson!([]))), 7750301),
        (with("$percentile", "p", Some(bson!(["x"]))), 7750302),
        (with("$percentile", "p", Some(bson!([f64::NAN]))), 7750303),
        (with("$percentile", "method", Some(bson!("discrete"))), 2),
        (with("$median", "method", Some(bson!(1))), 14),
        (with("$median", "method", None), 40414),
        (with("$median", "p", Some(bson!([0.5]))), 40415),
    ] {
        assert_eq!(gather(&accumulator, &[]), Err(code), "{accumulator}");
    }
}

/// Arguments with an invalid syntax.
#[test]
fn every_accumulator_refuses_other_forms() {
    for definition in DEFINITIONS {
        assert_eq!(gather(&bson!({definition.name: ["$v", "$v"]}), &[]), Err(40237), "{}", definition.name);
        let code = match (definition.form, definition.name) {
            (Form::Single, _) => continue,
            (Form::Nothing, _) => 14,
            (Form::Many, "$firstN" | "$lastN") => 5787801,
            (Form::Many, _) => 5787900,
            (Form::Ranked | Form::RankedMany, _) => 5788001,
            (Form::Median, _) => 7436100,
            (Form::Percentile, _) => 7429703,
        };
        assert_eq!(gather(&bson!({definition.name: "$v"}), &[]), Err(code), "{}", definition.name);
    }
}

/// Beyond the capacity for individual numbers, a percentile is within a thousandth of its rank.
#[test]
fn percentiles_of_many() {
    let count = 60_000;
    // A permutation, so that the numbers aren't sorted.
    let values: Vec<Bson> =
        (0..count).map(|i| Bson::Int32((i as i64 * 7919 % count as i64) as i32)).collect();
    let parts = [0.0, 0.001, 0.25, 0.5, 0.9, 0.999, 1.0];
    let accumulator = bson!({"$percentile": {"input": "$v", "p": parts.to_vec(), "method": "approximate"}});
    let found = gather(&accumulator, &values).unwrap();
    for (part, found) in parts.iter().zip(found.as_array().unwrap()) {
        let place = found.as_f64().unwrap() / f64::from(count);
        assert!((place - part).abs() < 0.001, "{part} is at {place}");
    }
}

#[test]
fn what_is_gathered_is_limited() {
    let large = vec![Bson::String("x".repeat(15 << 20)); 8];
    for operator in ["$push", "$addToSet"] {
        let result = gather(&bson!({operator: ["$v"]}), &large);
        // Equal values count once in a set.
        assert_eq!(result.is_err(), operator == "$push");
        assert!(result.err().is_none_or(|code| code == 146));
    }
}
