//! `$tsSecond`, `$tsIncrement`.

use bson::{Bson, Timestamp};

use super::{Arguments, Operator, Value, argument, is_null};
use crate::{DocumentError, compare::type_name};

/// The operators of this family.
pub(in super::super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$tsSecond",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| part(values, "$tsSecond", 5_687_301, |timestamp| timestamp.time),
    },
    Operator {
        name: "$tsIncrement",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| part(values, "$tsIncrement", 5_687_302, |timestamp| timestamp.increment),
    },
];

fn part(
    values: &[Value<'_>],
    name: &str,
    code: i32,
    part: fn(&Timestamp) -> u32,
) -> Result<Option<Bson>, DocumentError> {
    match argument(values, 0) {
        Bson::Timestamp(timestamp) => Ok(Some(Bson::Int64(part(timestamp).into()))),
        value if is_null(value) => Ok(Some(Bson::Null)),
        other => Err(DocumentError::location(
            code,
            format!("Argument to {name} must be a timestamp, but is {}", type_name(other)),
        )),
    }
}
