//! The results of every operator for the same six inputs; a missing operator fails the test. The neighbouring tables
//! test the specifics of each operator.

use super::*;
use crate::expression::{
    lazy,
    operators::{self, Arguments},
};

/// A value, undefined if it is missing, or an error code.
type Outcome = Result<Bson, i32>;

/// The inputs: missing, null, a string, a boolean, an array and a document.
const INPUTS: [&str; 6] = ["$none", "$null", "$text", "$yes", "$array", "$object"];

/// A call of the operator in which all arguments are `input` where possible; other required arguments are as simple as
/// possible.
fn call(name: &str, arguments: Option<Arguments>, input: &str) -> Bson {
    let argument = match (name, arguments) {
        ("$toHashedIndexKey", _) => input.into(),
        (_, Some(Arguments::Listed(least, _))) => bson!(vec![input; least.max(1)]),
        (_, Some(Arguments::Form(form))) => {
            let required = form.required.iter().map(|(name, _)| *name);
            // All arguments of `$dateFromParts` are optional, but not at the same time.
            let names = if form.required.is_empty() { vec![form.names[0]] } else { required.collect() };
            names.into_iter().map(|name| (name.to_owned(), input.into())).collect::<Document>().into()
        }
        ("$and" | "$or", None) => bson!([input]),
        ("$cond", None) => bson!([input, 1, 2]),
        ("$filter", None) => bson!({"input": input, "cond": true}),
        ("$getField" | "$unsetField", None) => bson!({"field": "x", "input": input}),
        ("$ifNull", None) => bson!([input, 0]),
        ("$let", None) => bson!({"vars": {"a": input}, "in": "$$a"}),
        ("$map", None) => bson!({"input": input, "in": "$$this"}),
        ("$reduce", None) => {
            bson!({"input": input, "initialValue": 0, "in": {"$add": ["$$value", "$$this"]}})
        }
        ("$setField", None) => bson!({"field": "x", "input": input, "value": 5}),
        ("$sortArray", None) => bson!({"input": input, "sortBy": 1}),
        ("$switch", None) => bson!({"branches": [{"case": input, "then": 1}]}),
        ("$zip", None) => bson!({"inputs": [input]}),
        _ => input.into(),
    };
    bson!({name: argument})
}

/// The same for all inputs.
fn always(outcome: Outcome) -> [Outcome; 6] {
    std::array::from_fn(|_| outcome.clone())
}

/// Null for missing and null, and an error for all others.
fn refuses(code: i32) -> [Outcome; 6] {
    accepts(code, |_| None)
}

/// As [`refuses`], except for some of the inputs.
fn accepts(code: i32, values: impl Fn(&str) -> Option<Bson>) -> [Outcome; 6] {
    INPUTS.map(|input| match (values(input), input) {
        (Some(value), _) => Ok(value),
        (None, "$none" | "$null") => Ok(Bson::Null),
        (None, _) => Err(code),
    })
}

/// As [`refuses`], except for the array.
fn of_array(code: i32, value: Bson) -> [Outcome; 6] {
    accepts(code, |input| (input == "$array").then(|| value.clone()))
}

/// An error for everything except an array.
fn of_array_alone(code: i32, value: Bson) -> [Outcome; 6] {
    INPUTS.map(|input| if input == "$array" { Ok(value.clone()) } else { Err(code) })
}

/// As [`refuses`], except for the string.
fn of_text(code: i32, value: Bson) -> [Outcome; 6] {
    accepts(code, |input| (input == "$text").then(|| value.clone()))
}

fn of_object(code: i32, value: Bson) -> [Outcome; 6] {
    accepts(code, |input| (input == "$object").then(|| value.clone()))
}

/// Booleans, in the order of the inputs.
fn truths(truths: [bool; 6]) -> [Outcome; 6] {
    truths.map(|truth| Ok(truth.into()))
}

/// Families of operators, and their results.
fn families() -> Vec<(&'static [&'static str], [Outcome; 6])> {
    let ok = Ok::<Bson, i32>;
    let null = || Ok(Bson::Null);
    let object = || bson!({"x": 1, "y.z": 2, "$w": 3});
    let array = || bson!([3, 1, 2]);
    let numbers = |of_array: Bson| {
        accepts(0, |input| Some(if input == "$array" { of_array.clone() } else { Bson::Null }))
    };
    let found = || bson!({"match": "x", "idx": 0, "captures": []});
    let converts = |truth: Bson| accepts(241, |input| (input == "$yes").then(|| truth.clone()));
    vec![
        (&["$avg"], numbers(bson!(2.0))),
        (&["$stdDevPop"], numbers(bson!(0.816496580927726))),
        (&["$stdDevSamp"], numbers(bson!(1.0))),
        (&["$sum"], [0, 0, 0, 0, 6, 0].map(|sum| ok(sum.into()))),
        (&["$max"], [null(), null(), ok("x".into()), ok(true.into()), ok(3.into()), ok(object())]),
        (&["$min"], [null(), null(), ok("x".into()), ok(true.into()), ok(1.into()), ok(object())]),
        (&["$add", "$divide", "$multiply", "$subtract", "$bitAnd", "$bitOr", "$bitXor"], refuses(14)),
        (
            &[
                "$abs",
                "$bitNot",
                "$ceil",
                "$floor",
                "$exp",
                "$ln",
                "$log10",
                "$sqrt",
                "$acos",
                "$acosh",
                "$asin",
                "$asinh",
                "$atan",
                "$atanh",
                "$cos",
                "$cosh",
                "$degreesToRadians",
                "$radiansToDegrees",
                "$sin",
                "$sinh",
                "$tan",
                "$tanh",
            ],
            refuses(28765),
        ),
        (&["$mod"], refuses(16611)),
        (&["$round", "$trunc"], refuses(51081)),
        (&["$log"], refuses(28756)),
        (&["$pow"], refuses(28762)),
        (&["$atan2"], refuses(51044)),
        (&["$cmp"], always(ok(0.into()))),
        (&["$eq", "$gte", "$lte"], always(ok(true.into()))),
        (&["$ne", "$gt", "$lt"], always(ok(false.into()))),
        (&["$and", "$or"], truths([false, false, true, true, true, true])),
        (&["$not"], truths([true, true, false, false, false, false])),
        (&["$isArray"], truths([false, false, false, false, true, false])),
        (&["$isNumber"], always(ok(false.into()))),
        (&["$type"], ["missing", "null", "string", "bool", "array", "object"].map(|name| ok(name.into()))),
        // Conversions. The one with arguments gets an invalid target type.
        (&["$convert"], [null(), null(), Err(2), Err(9), Err(9), Err(9)]),
        (&["$toBool"], [null(), null(), ok(true.into()), ok(true.into()), ok(true.into()), ok(true.into())]),
        (&["$toDate", "$toObjectId"], refuses(241)),
        (&["$toUUID"], of_array(241, bson::Binary { subtype: 9.into(), bytes: vec![3, 0, 3, 1, 2] }.into())),
        (&["$toDecimal"], converts(dec("1"))),
        (&["$toDouble"], converts(bson!(1.0))),
        (&["$toInt"], converts(bson!(1))),
        (&["$toLong"], converts(bson!(1i64))),
        (
            &["$toString"],
            [
                null(),
                null(),
                ok("x".into()),
                ok("true".into()),
                ok("[3,1,2]".into()),
                ok(r#"{"x":1,"y.z":2,"$w":3}"#.into()),
            ],
        ),
        (&["$toArray", "$toObject"], refuses(241)),
        (
            &["$toHashedIndexKey"],
            [
                2338878944348059895,
                2338878944348059895,
                -5169800095944007213,
                6405873908747105701,
                8163724977354184917,
                -2179660466866749632,
            ]
            .map(|hash| ok(Bson::Int64(hash))),
        ),
        (&["$binarySize"], of_text(51276, bson!(1))),
        (&["$bsonSize"], of_object(31393, bson!(29))),
        // Dates.
        (
            &["$dateAdd", "$dateSubtract"],
            [null(), null(), Err(9), Err(5_439_013), Err(5_439_013), Err(5_439_013)],
        ),
        (
            &["$dateDiff", "$dateTrunc"],
            [null(), null(), Err(9), Err(5_439_013), Err(5_439_013), Err(5_439_013)],
        ),
        (
            &[
                "$year",
                "$month",
                "$dayOfMonth",
                "$dayOfWeek",
                "$dayOfYear",
                "$hour",
                "$isoDayOfWeek",
                "$isoWeek",
                "$isoWeekYear",
                "$millisecond",
                "$minute",
                "$second",
                "$week",
                "$dateToParts",
                "$dateToString",
            ],
            refuses(16006),
        ),
        (&["$dateFromParts"], refuses(40515)),
        (&["$dateFromString"], refuses(241)),
        (&["$tsSecond"], refuses(5_687_301)),
        (&["$tsIncrement"], refuses(5_687_302)),
        // Texts.
        (&["$concat"], of_text(16702, bson!("x"))),
        (&["$split"], of_text(40085, bson!(["", ""]))),
        (&["$strLenBytes"], INPUTS.map(|input| if input == "$text" { ok(1.into()) } else { Err(34473) })),
        (&["$strLenCP"], INPUTS.map(|input| if input == "$text" { ok(1.into()) } else { Err(34471) })),
        (&["$strcasecmp"], [ok(0.into()), ok(0.into()), ok(0.into()), Err(16007), Err(16007), Err(16007)]),
        (&["$toLower"], [ok("".into()), ok("".into()), ok("x".into()), Err(16007), Err(16007), Err(16007)]),
        (&["$toUpper"], [ok("".into()), ok("".into()), ok("X".into()), Err(16007), Err(16007), Err(16007)]),
        (&["$indexOfBytes"], of_text(40091, bson!(0))),
        (&["$indexOfCP"], of_text(40093, bson!(0))),
        (
            &["$substr", "$substrBytes"],
            [Err(16034), Err(16034), Err(16034), Err(16007), Err(16007), Err(16007)],
        ),
        (&["$substrCP"], [Err(34450), Err(34450), Err(34450), Err(16007), Err(16007), Err(16007)]),
        (&["$trim", "$ltrim", "$rtrim"], of_text(50699, bson!("x"))),
        (&["$replaceOne", "$replaceAll"], of_text(10_503_904, bson!("x"))),
        (&["$regexFind"], of_text(51104, found())),
        (
            &["$regexFindAll"],
            [ok(bson!([])), ok(bson!([])), ok(bson!([found()])), Err(51104), Err(51104), Err(51104)],
        ),
        (
            &["$regexMatch"],
            [ok(false.into()), ok(false.into()), ok(true.into()), Err(51104), Err(51104), Err(51104)],
        ),
        // Arrays.
        (&["$arrayElemAt"], [null(), null(), Err(28689), Err(28689), Err(28690), Err(28689)]),
        (&["$first"], of_array(28689, bson!(3))),
        (&["$last"], of_array(28689, bson!(2))),
        (&["$firstN", "$lastN", "$maxN", "$minN"], always(Err(5_787_902))),
        (&["$slice"], [null(), null(), Err(28724), Err(28724), Err(28725), Err(28724)]),
        (&["$concatArrays"], of_array(28664, array())),
        (&["$range"], always(Err(34443))),
        (&["$reverseArray"], of_array(34435, bson!([2, 1, 3]))),
        (&["$size"], of_array_alone(17124, bson!(3))),
        (&["$filter"], of_array(28651, array())),
        (&["$map"], of_array(16883, array())),
        (&["$reduce"], of_array(40080, bson!(6))),
        (&["$sortArray"], of_array(2_942_504, bson!([1, 2, 3]))),
        (&["$zip"], of_array(34468, bson!([[3], [1], [2]]))),
        (&["$median"], [Err(14), Err(14), Err(2), Err(14), Err(14), Err(14)]),
        (&["$percentile"], [Err(14), Err(14), Err(2), Err(14), Err(14), Err(14)]),
        // Sets.
        (&["$allElementsTrue"], of_array_alone(17040, bson!(true))),
        (&["$anyElementTrue"], of_array_alone(17041, bson!(true))),
        (&["$in"], of_array_alone(40081, bson!(false))),
        (&["$indexOfArray"], of_array(40090, bson!(-1))),
        (&["$setDifference"], of_array(17048, bson!([]))),
        (&["$setEquals"], of_array_alone(17044, bson!(true))),
        (&["$setIntersection"], of_array(17047, bson!([1, 2, 3]))),
        (&["$setIsSubset"], of_array_alone(17046, bson!(true))),
        (&["$setUnion"], of_array(17043, bson!([1, 2, 3]))),
        // Documents.
        (&["$arrayToObject"], [null(), null(), Err(40386), Err(40386), Err(40398), Err(40386)]),
        (
            &["$objectToArray"],
            of_object(40390, bson!([{"k": "x", "v": 1}, {"k": "y.z", "v": 2}, {"k": "$w", "v": 3}])),
        ),
        (
            &["$mergeObjects"],
            [ok(bson!({})), ok(bson!({})), Err(40400), Err(40400), Err(40400), ok(object())],
        ),
        (
            &["$getField"],
            [Bson::Undefined, Bson::Null, Bson::Undefined, Bson::Undefined, Bson::Undefined, 1.into()]
                .map(ok),
        ),
        (&["$setField"], of_object(4_161_105, bson!({"x": 5, "y.z": 2, "$w": 3}))),
        (&["$unsetField"], of_object(4_161_105, bson!({"y.z": 2, "$w": 3}))),
        // Operators that accept any value.
        (&["$cond"], [2, 2, 1, 1, 1, 1].map(|value| ok(value.into()))),
        (
            &["$ifNull"],
            [ok(0.into()), ok(0.into()), ok("x".into()), ok(true.into()), ok(array()), ok(object())],
        ),
        (
            &["$let"],
            [ok(Bson::Undefined), null(), ok("x".into()), ok(true.into()), ok(array()), ok(object())],
        ),
        (&["$switch"], [Err(40066), Err(40066), ok(1.into()), ok(1.into()), ok(1.into()), ok(1.into())]),
        (&["$rand"], always(Err(10065))),
    ]
}

#[test]
fn every_operator_has_its_answers_to_bad_input() {
    let registered: Vec<(&str, Option<Arguments>)> = operators::all()
        .into_iter()
        .map(|(name, arguments)| (name, Some(arguments)))
        .chain(lazy::names().map(|name| (name, None)))
        .collect();
    let families = families();
    for (name, arguments) in &registered {
        let mut rows = families.iter().filter(|(names, _)| names.contains(name));
        let (Some((_, outcomes)), None) = (rows.next(), rows.next()) else {
            panic!("{name} needs one row in this table, and cases of its own in one of those beside it")
        };
        for (input, expected) in INPUTS.into_iter().zip(outcomes) {
            let outcome = evaluate(&call(name, *arguments, input));
            let is_expected = match (&outcome, expected) {
                (Ok(value), Ok(expected)) => identical(value, expected),
                (outcome, expected) => outcome == expected,
            };
            assert!(is_expected, "{name} of {input} is {outcome:?}, not {expected:?}");
        }
    }
    let rows: usize = families.iter().map(|(names, _)| names.len()).sum();
    assert_eq!(rows, registered.len(), "a row is of no operator");
}
