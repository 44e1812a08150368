//! `$isArray`, `$isNumber`, `$not`, `$type`.

use std::borrow::Cow;

use bson::Bson;

use super::{Arguments, MeteredOperator, Value};
use crate::{
    DocumentError,
    expression::{
        Expression,
        value::{number, type_of},
    },
};

/// The operators of this family.
pub(super) const OPERATORS: &[MeteredOperator] = &[
    MeteredOperator {
        name: "$isArray",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| boolean(matches!(values[0].as_deref(), Some(Bson::Array(_)))),
    },
    MeteredOperator {
        name: "$isNumber",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| boolean(number(&values[0]).is_some()),
    },
    MeteredOperator {
        name: "$not",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| boolean(!Expression::is_true(&values[0])),
    },
    MeteredOperator {
        name: "$type",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| Ok(Some(Cow::Owned(type_of(&values[0]).into()))),
    },
];

fn boolean<'v>(value: bool) -> Result<Value<'v>, DocumentError> {
    Ok(Some(Cow::Owned(Bson::Boolean(value))))
}
