//! Accessors for the operands of operators.

use std::borrow::Cow;

use bson::Bson;

use super::{Value, elements::Elements};
use crate::{DocumentError, compare::type_name, number::Number};

/// Whether the value is null, undefined or missing, for which most operators return null.
pub(super) fn is_nullish(value: &Value<'_>) -> bool {
    matches!(value.as_deref(), None | Some(Bson::Null | Bson::Undefined))
}

/// The name of the value's type, for messages and `$type`.
pub(super) fn type_of(value: &Value<'_>) -> &'static str {
    value.as_deref().map_or("missing", type_name)
}

/// Null as a result.
pub(super) fn null<'v>() -> Value<'v> {
    Some(Cow::Owned(Bson::Null))
}

/// The value as a number.
pub(super) fn number(value: &Value<'_>) -> Option<Number> {
    value.as_deref().and_then(Number::of)
}

/// The value as an int32, if it equals one, whatever its type.
pub(super) fn int32(value: &Value<'_>) -> Option<i32> {
    number(value)?.to_integer()?.try_into().ok()
}

/// The elements of an array; `None` for null and missing values.
///
/// # Errors
///
/// The result of `refuse` for the name of another type.
pub(super) fn array<'v>(
    value: Value<'v>,
    refuse: impl FnOnce(&'static str) -> DocumentError,
) -> Result<Option<Elements<'v>>, DocumentError> {
    match value {
        None => Ok(None),
        Some(Cow::Borrowed(Bson::Array(elements))) => Ok(Some(Elements::Borrowed(elements.iter()))),
        Some(Cow::Owned(Bson::Array(elements))) => Ok(Some(Elements::Owned(elements.into_iter()))),
        value if is_nullish(&value) => Ok(None),
        value => Err(refuse(type_of(&value))),
    }
}

/// As [`array()`], for a borrowed value.
pub(super) fn array_ref<'v>(
    value: &'v Value<'_>,
    refuse: impl FnOnce(&'static str) -> DocumentError,
) -> Result<Option<&'v [Bson]>, DocumentError> {
    match value.as_deref() {
        Some(Bson::Array(elements)) => Ok(Some(elements)),
        _ if is_nullish(value) => Ok(None),
        _ => Err(refuse(type_of(value))),
    }
}
