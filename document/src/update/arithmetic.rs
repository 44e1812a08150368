//! `$inc` and `$mul`.

use bson::Bson;

use super::current_path::CurrentPath;
use crate::{
    DocumentError,
    compare::type_name,
    number::{Number, add, multiply},
};

/// One of them, with its operand.
#[derive(Clone)]
pub(super) enum Arithmetic {
    /// `$inc`.
    Add(Bson),
    /// `$mul`.
    Multiply(Bson),
}

impl Arithmetic {
    /// Parses the argument of `$inc`.
    ///
    /// # Errors
    ///
    /// `TypeMismatch` if it isn't numeric.
    pub(super) fn add(path: &str, argument: &Bson) -> Result<Self, DocumentError> {
        check_number("increment", path, argument)?;
        Ok(Self::Add(argument.clone()))
    }

    /// Parses the argument of `$mul`; errors as [`Arithmetic::add`].
    pub(super) fn multiply(path: &str, argument: &Bson) -> Result<Self, DocumentError> {
        check_number("multiply", path, argument)?;
        Ok(Self::Multiply(argument.clone()))
    }

    /// The value for a missing path: the sum or product with zero, in the argument's type.
    pub(super) fn create(&self) -> Bson {
        match self {
            Self::Add(amount) => amount.clone(),
            // The product of a number and a zero of the narrowest type always fits.
            Self::Multiply(factor) => multiply(factor, &Bson::Int32(0)).unwrap_or(Bson::Int32(0)),
        }
    }

    /// The sum or product with the value at `place`.
    ///
    /// # Errors
    ///
    /// `TypeMismatch` if that isn't numeric; `BadValue` if the result exceeds an int64.
    pub(super) fn apply(&self, value: &Bson, place: &CurrentPath<'_>) -> Result<Bson, DocumentError> {
        let (operator, result) = match self {
            Self::Add(amount) => ("$inc", add(value, amount)),
            Self::Multiply(factor) => ("$mul", multiply(value, factor)),
        };
        if Number::of(value).is_none() {
            return Err(DocumentError::type_mismatch(format!(
                "Cannot apply {operator} to a value of non-numeric type. The document has the field '{place}' of \
                 non-numeric type {}",
                type_name(value)
            )));
        }
        result.ok_or_else(|| {
            DocumentError::bad_value(format!(
                "Failed to apply {operator} operations to the current value of '{place}': the result does not fit a 64-bit \
                 integer"
            ))
        })
    }
}

fn check_number(verb: &str, path: &str, argument: &Bson) -> Result<(), DocumentError> {
    if Number::of(argument).is_some() {
        return Ok(());
    }
    Err(DocumentError::type_mismatch(format!(
        "Cannot {verb} '{path}' with non-numeric argument of type {}",
        type_name(argument)
    )))
}
