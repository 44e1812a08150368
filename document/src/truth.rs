//! What counts as true.

use bson::Bson;

use crate::number::Number;

/// MongoDB's truth value: true for everything except false, zero, null and undefined.
pub(crate) fn is_true(value: &Bson) -> bool {
    match value {
        Bson::Boolean(value) => *value,
        Bson::Null | Bson::Undefined => false,
        _ => Number::of(value).is_none_or(|number| !number.is_zero()),
    }
}
