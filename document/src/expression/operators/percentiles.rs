//! `$median` and `$percentile` of an array.
//!
//! The only method is `approximate`. The values are exact, as MongoDB's are for arrays of usual sizes.

use bson::Bson;

use super::{Arguments, Operator, Value, accumulators::operands};
use crate::{
    DocumentError,
    expression::{form::Form, value::type_of},
    number::{Number, double},
};

/// The operators of this family.
pub(super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$median",
        arguments: Arguments::Form(&MEDIAN),
        apply: |values, _| {
            check_method(&values[1])?;
            Ok(Some(at(&ascending(&values[..1]), 0.5)))
        },
    },
    Operator {
        name: "$percentile",
        arguments: Arguments::Form(&PERCENTILE),
        apply: |values, _| {
            check_method(&values[2])?;
            let parts = match values[1].as_deref() {
                Some(Bson::Array(parts)) if !parts.is_empty() => parts,
                _ => return Err(wrong_parts(7_750_301, type_of(&values[1]))),
            };
            let numbers = ascending(&values[..1]);
            let mut results = Vec::with_capacity(parts.len());
            for part in parts {
                let part =
                    Number::of(part).ok_or_else(|| wrong_parts(7_750_302, "another element"))?.to_double();
                if !(0.0..=1.0).contains(&part) {
                    return Err(wrong_parts(7_750_303, "a number outside"));
                }
                results.push(at(&numbers, part));
            }
            Ok(Some(Bson::Array(results)))
        },
    },
];

const MEDIAN: Form = Form {
    names: &["input", "method"],
    required: &[("input", 40414), ("method", 40414)],
    unknown: 40415,
    no_document: Some(7_436_201),
    fallbacks: &[],
};
const PERCENTILE: Form = Form {
    names: &["input", "p", "method"],
    required: &[("input", 40414), ("p", 40414), ("method", 40414)],
    unknown: 40415,
    no_document: Some(7_436_200),
    fallbacks: &[],
};

fn wrong_parts(code: i32, found: &str) -> DocumentError {
    DocumentError::location(
        code,
        format!("'p' of $percentile must be an array of numbers from 0.0 to 1.0, not empty; found {found}"),
    )
}

fn check_method(method: &Value<'_>) -> Result<(), DocumentError> {
    match method.as_deref() {
        Some(Bson::String(method)) if method == "approximate" => Ok(()),
        Some(Bson::String(_)) => Err(DocumentError::bad_value("'method' must be 'approximate'")),
        _ => Err(DocumentError::type_mismatch(format!("'method' must be a string, not {}", type_of(method)))),
    }
}

fn ascending(input: &[Value<'_>]) -> Vec<f64> {
    let mut numbers: Vec<f64> = operands(input)
        .filter_map(Number::of)
        .map(Number::to_double)
        .filter(|number| !number.is_nan())
        .collect();
    numbers.sort_by(f64::total_cmp);
    numbers
}

/// The least number that is not below at least `part` of all; null without numbers.
fn at(ascending: &[f64], part: f64) -> Bson {
    let rank = (part * ascending.len() as f64).ceil() as usize;
    ascending.get(rank.saturating_sub(1)).map_or(Bson::Null, |number| double(*number))
}
