//! `$mod`.

use bson::Bson;

use super::whole_number;
use crate::{DocumentError, number::Number};

/// A division with a required remainder, both truncated to integers; the remainder has the sign of the dividend.
#[derive(Clone, Copy)]
pub(super) struct Modulus {
    divisor: i64,
    remainder: i64,
}

impl Modulus {
    /// Parses `[divisor, remainder]`.
    ///
    /// # Errors
    ///
    /// `BadValue` for anything else, and for a divisor of zero.
    pub(super) fn parse(argument: &Bson) -> Result<Self, DocumentError> {
        let refuse = |what: &str| Err(DocumentError::bad_value(format!("malformed mod, {what}")));
        let Bson::Array(elements) = argument else { return refuse("needs to be an array") };
        let (divisor, remainder) = match elements.as_slice() {
            [divisor, remainder] => (integer("divisor", divisor)?, integer("remainder", remainder)?),
            [] | [_] => return refuse("not enough elements"),
            _ => return refuse("too many elements"),
        };
        if divisor == 0 {
            return Err(DocumentError::bad_value("divisor cannot be 0"));
        }
        Ok(Self { divisor, remainder })
    }

    pub(super) fn matches(self, value: &Bson) -> bool {
        Number::of(value)
            .and_then(whole_number::truncate)
            .is_some_and(|dividend| dividend.wrapping_rem(self.divisor) == self.remainder)
    }
}

fn integer(name: &str, value: &Bson) -> Result<i64, DocumentError> {
    let Some(number) = Number::of(value) else {
        return Err(DocumentError::bad_value(format!("malformed mod, {name} not a number")));
    };
    whole_number::truncate(number).ok_or_else(|| {
        DocumentError::bad_value(format!(
            "malformed mod, {name} value is invalid: it must be finite and fit a 64-bit integer"
        ))
    })
}
