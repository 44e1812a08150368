//! Some elements of an array: `$arrayElemAt`, `$first`, `$last`, `$slice`.

use std::borrow::Cow;

use bson::Bson;

use super::{Arguments, MeteredOperator, Value};
use crate::{
    DocumentError,
    expression::{
        meter::Meter,
        value::{array, int32, is_nullish, null, number, type_of},
    },
};

/// The operators of this family.
pub(super) const OPERATORS: &[MeteredOperator] = &[
    MeteredOperator {
        name: "$arrayElemAt",
        arguments: Arguments::Listed(2, 2),
        apply: |values, _| {
            if is_nullish(&values[1]) {
                return Ok(null());
            }
            let index = whole(&values[1], "$arrayElemAt's second argument", [28690, 28691]);
            at(values[0].take(), "$arrayElemAt's first argument", index)
        },
    },
    MeteredOperator {
        name: "$first",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| at(values[0].take(), "$first's argument", Ok(0)),
    },
    MeteredOperator {
        name: "$last",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| at(values[0].take(), "$last's argument", Ok(-1)),
    },
    MeteredOperator { name: "$slice", arguments: Arguments::Listed(2, 3), apply: slice },
];

/// A slice of an array.
pub(super) fn collect<'v>(
    elements: impl Iterator<Item = Cow<'v, Bson>>,
    meter: &Meter,
) -> Result<Value<'v>, DocumentError> {
    let elements = elements.map(|element| meter.own(element)).collect::<Result<Vec<_>, _>>()?;
    Ok(Some(Cow::Owned(Bson::Array(elements))))
}

/// The element at an index, negative from the end; missing if out of range. The array's type is checked before the
/// index.
fn at<'v>(
    value: Value<'v>,
    role: &str,
    index: Result<i32, DocumentError>,
) -> Result<Value<'v>, DocumentError> {
    let elements = array(value, |found| {
        DocumentError::location(28689, format!("{role} must be an array, but is {found}"))
    })?;
    let Some(mut elements) = elements else { return Ok(null()) };
    Ok(position(index?, elements.len()).and_then(|index| elements.nth(index)))
}

/// The index from the start; none if it is before the first element.
fn position(index: i32, length: usize) -> Option<usize> {
    let distance = index.unsigned_abs() as usize;
    if index < 0 { length.checked_sub(distance) } else { Some(distance) }
}

/// An int32, or the first error if it isn't numeric and the second for other numbers.
fn whole(value: &Value<'_>, role: &str, codes: [i32; 2]) -> Result<i32, DocumentError> {
    if number(value).is_none() {
        let found = type_of(value);
        return Err(DocumentError::location(
            codes[0],
            format!("{role} must be a numeric value, but is {found}"),
        ));
    }
    int32(value).ok_or_else(|| {
        DocumentError::location(codes[1], format!("{role} must be representable as a 32-bit integer"))
    })
}

fn slice<'v>(values: &mut [Value<'v>], meter: &Meter) -> Result<Value<'v>, DocumentError> {
    if values.iter().any(is_nullish) {
        return Ok(null());
    }
    let elements = array(values[0].take(), |found| {
        DocumentError::location(
            28724,
            format!("First argument to $slice must be an array, but is of type: {found}"),
        )
    })?;
    let Some(elements) = elements else { return Ok(null()) };
    let second = whole(&values[1], "Second argument to $slice", [28725, 28726])?;
    let (start, count) = match values.get(2) {
        None if second < 0 => (position(second, elements.len()).unwrap_or(0), usize::MAX),
        None => (0, second.unsigned_abs() as usize),
        Some(third) => {
            let count = whole(third, "Third argument to $slice", [28727, 28728])?;
            if count <= 0 {
                return Err(DocumentError::location(28729, "Third argument to $slice must be positive"));
            }
            (position(second, elements.len()).unwrap_or(0), count.unsigned_abs() as usize)
        }
    };
    collect(elements.skip(start).take(count), meter)
}
