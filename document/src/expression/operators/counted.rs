//! Operators that return n elements of an array: `$firstN`, `$lastN`, `$maxN`, `$minN`.

use std::cmp::Ordering;

use bson::Bson;

use super::{Arguments, Operator, Value, is_null};
use crate::{
    DocumentError,
    expression::{
        form::Form,
        value::{array_ref, number, type_of},
    },
};

/// The operators of this family.
pub(super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$firstN",
        arguments: Arguments::Form(&FORM),
        apply: |values, _| {
            let (count, elements) = read(values)?;
            Ok(Some(Bson::Array(elements.iter().take(count).cloned().collect())))
        },
    },
    Operator {
        name: "$lastN",
        arguments: Arguments::Form(&FORM),
        apply: |values, _| {
            let (count, elements) = read(values)?;
            Ok(Some(Bson::Array(elements[elements.len().saturating_sub(count)..].to_vec())))
        },
    },
    Operator {
        name: "$maxN",
        arguments: Arguments::Form(&EXTREME_FORM),
        apply: |values, meter| extreme(values, |a, b| meter.collation().compare(b, a)),
    },
    Operator {
        name: "$minN",
        arguments: Arguments::Form(&EXTREME_FORM),
        apply: |values, meter| extreme(values, |a, b| meter.collation().compare(a, b)),
    },
];

const FORM: Form = Form {
    names: &["n", "input"],
    required: &[("n", 5_787_906), ("input", 5_787_907)],
    unknown: 5_787_901,
    no_document: Some(5_787_801),
    fallbacks: &[],
};
const EXTREME_FORM: Form = Form { no_document: Some(5_787_900), ..FORM };

fn read<'v>(values: &'v [Value<'_>]) -> Result<(usize, &'v [Bson]), DocumentError> {
    let Some(count) = number(&values[0]) else {
        let found = type_of(&values[0]);
        return Err(DocumentError::location(
            5_787_902,
            format!("Value for 'n' must be of integral type, but found {found}"),
        ));
    };
    let Some(count) = count.to_integer() else {
        return Err(DocumentError::location(5_787_903, "Value for 'n' must be a 64-bit integer"));
    };
    if count <= 0 {
        return Err(DocumentError::location(5_787_908, "'n' must be greater than 0"));
    }
    let refuse =
        |found: &str| DocumentError::location(5_788_200, format!("Input must be an array, but is {found}"));
    let elements = array_ref(&values[1], refuse)?.ok_or_else(|| refuse(type_of(&values[1])))?;
    Ok((usize::try_from(count).unwrap_or(usize::MAX), elements))
}

/// The first elements in an order, without nulls.
fn extreme(
    values: &[Value<'_>],
    order: impl Fn(&Bson, &Bson) -> Ordering,
) -> Result<Option<Bson>, DocumentError> {
    let (count, elements) = read(values)?;
    let mut sorted: Vec<&Bson> = elements.iter().filter(|element| !is_null(element)).collect();
    sorted.sort_by(|a, b| order(a, b));
    Ok(Some(Bson::Array(sorted.into_iter().take(count).cloned().collect())))
}
