//! `$bitAnd`, `$bitNot`, `$bitOr`, `$bitXor`.

use bson::Bson;

use super::{Arguments, Operator, Value, arithmetic::not_numeric};
use crate::{
    DocumentError,
    expression::value::{is_nullish, number, type_of},
};

/// The operators of this family.
pub(super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$bitAnd",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, _| combine("$bitAnd", values, -1, |a, b| a & b),
    },
    Operator { name: "$bitNot", arguments: Arguments::Listed(1, 1), apply: |values, _| invert(&values[0]) },
    Operator {
        name: "$bitOr",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, _| combine("$bitOr", values, 0, |a, b| a | b),
    },
    Operator {
        name: "$bitXor",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, _| combine("$bitXor", values, 0, |a, b| a ^ b),
    },
];

/// Combines all values; an int64 if one of them is. `neutral` is the result without values.
fn combine(
    name: &str,
    values: &[Value<'_>],
    neutral: i32,
    operation: fn(i64, i64) -> i64,
) -> Result<Option<Bson>, DocumentError> {
    let mut result = i64::from(neutral);
    let mut is_long = false;
    for value in values {
        let bits = match value.as_deref() {
            _ if is_nullish(value) => return Ok(Some(Bson::Null)),
            Some(Bson::Int32(bits)) => i64::from(*bits),
            Some(Bson::Int64(bits)) => {
                is_long = true;
                *bits
            }
            _ => {
                return Err(DocumentError::type_mismatch(format!(
                    "{name} only supports int and long operands, not {}",
                    type_of(value)
                )));
            }
        };
        result = operation(result, bits);
    }
    // The sign of an int32 fills the upper half, so the lower half alone is the int32 result.
    Ok(Some(if is_long { Bson::Int64(result) } else { Bson::Int32(result as i32) }))
}

fn invert(value: &Value<'_>) -> Result<Option<Bson>, DocumentError> {
    Ok(Some(match value.as_deref() {
        _ if is_nullish(value) => Bson::Null,
        Some(Bson::Int32(bits)) => Bson::Int32(!bits),
        Some(Bson::Int64(bits)) => Bson::Int64(!bits),
        _ if number(value).is_none() => return Err(not_numeric("$bitNot", value)),
        _ => {
            return Err(DocumentError::type_mismatch(format!(
                "$bitNot only supports int and long, not {}",
                type_of(value)
            )));
        }
    }))
}
