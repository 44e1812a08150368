//! Operators that compute a new value from the old one.

use bson::Bson;

use super::{
    add_to_set::AddToSet, arithmetic::Arithmetic, bits::Bits, budget::Budget, current_path::CurrentPath,
    pull::Pull, push::Push,
};
use crate::{
    Collation, DocumentError, Rules,
    compare::{compare, identical, type_name},
    number::Number,
};

/// An operator with its argument.
#[derive(Clone)]
pub(super) enum Modifier {
    /// `$set`, and `$currentDate`, whose time is in the command.
    Set(Bson),
    /// `$inc` and `$mul`.
    Arithmetic(Arithmetic, Rules),
    /// `$min`.
    Least(Bson, Collation),
    /// `$max`.
    Greatest(Bson, Collation),
    /// `$bit`.
    Bits(Bits),
    /// `$push`.
    Push(Push),
    /// `$addToSet`.
    AddToSet(AddToSet),
    /// `$pop` of the first element.
    PopFirst,
    /// `$pop` of the last element.
    PopLast,
    /// `$pull` and `$pullAll`.
    Pull(Pull),
}

/// What an operator did to a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// Nothing.
    Kept,
    /// It is reported whole.
    Replaced,
    /// It was computed anew, which counts as a modification even if it is the same.
    Rewritten,
    /// Elements were appended from this index on; the others are as before.
    Appended(usize),
}

impl Effect {
    /// Of an operator that only removes elements.
    pub(super) fn of_removal(before: usize, after: usize) -> Self {
        if after == before { Self::Kept } else { Self::Replaced }
    }
}

impl Modifier {
    /// The value for a missing path; None if nothing is to be done.
    pub(super) fn create(&self) -> Option<Bson> {
        match self {
            Self::Set(value) | Self::Least(value, _) | Self::Greatest(value, _) => Some(value.clone()),
            Self::Arithmetic(arithmetic, _) => Some(arithmetic.create()),
            Self::Bits(bits) => bits.apply(&Bson::Int32(0)),
            Self::Push(push) => {
                let mut elements = Vec::new();
                push.apply(&mut elements);
                Some(Bson::Array(elements))
            }
            Self::AddToSet(values) => {
                let mut elements = Vec::new();
                values.apply(&mut elements);
                Some(Bson::Array(elements))
            }
            Self::PopFirst | Self::PopLast | Self::Pull(_) => None,
        }
    }

    /// Changes the value at `place`.
    pub(super) fn modify(
        &self,
        value: &mut Bson,
        place: &CurrentPath<'_>,
        budget: &mut Budget,
    ) -> Result<Effect, DocumentError> {
        let mut effect = Effect::Kept;
        match (self, value) {
            (Self::Set(new), value) => {
                if !identical(new, value) {
                    (*value, effect) = (new.clone(), Effect::Replaced);
                }
            }
            (Self::Least(new, collation), value) => {
                if collation.compare(new, value).is_lt() {
                    (*value, effect) = (new.clone(), Effect::Replaced);
                }
            }
            (Self::Greatest(new, collation), value) => {
                if collation.compare(new, value).is_gt() {
                    (*value, effect) = (new.clone(), Effect::Replaced);
                }
            }
            (Self::Arithmetic(arithmetic, rules), value) => {
                let result = arithmetic.apply(value, place)?;
                let is_nan = Number::of(&result).is_some_and(Number::is_nan);
                // An equal number keeps its sign and its digits.
                let is_equal =
                    result.element_type() == value.element_type() && compare(&result, value).is_eq();
                if !is_equal || (rules.rewrites_equal_numbers() && !identical(&result, value)) {
                    (*value, effect) = (result, Effect::Replaced);
                }
                if is_nan {
                    effect = Effect::Rewritten;
                }
            }
            (Self::Bits(bits), value) => {
                let result = bits.apply(value).ok_or_else(|| {
                    DocumentError::bad_value(format!(
                        "Cannot apply $bit to a value of non-integral type. The document has the field '{place}' of \
                         non-integer type {}",
                        type_name(value)
                    ))
                })?;
                if result != *value {
                    (*value, effect) = (result, Effect::Replaced);
                }
            }
            (Self::Push(push), Bson::Array(elements)) => effect = push.apply(elements),
            (Self::AddToSet(values), Bson::Array(elements)) => {
                let length = elements.len();
                values.apply(elements);
                if elements.len() > length {
                    effect = Effect::Appended(length);
                }
            }
            (Self::Pull(pull), Bson::Array(elements)) => {
                let length = elements.len();
                pull.apply(elements, budget)?;
                effect = Effect::of_removal(length, elements.len());
            }
            (Self::PopFirst, Bson::Array(elements)) => {
                if !elements.is_empty() {
                    elements.remove(0);
                    effect = Effect::Replaced;
                }
            }
            (Self::PopLast, Bson::Array(elements)) => {
                if elements.pop().is_some() {
                    effect = Effect::Replaced;
                }
            }
            (operator, other) => return Err(operator.needs_array(other, place)),
        }
        Ok(effect)
    }

    /// The error of an array operator on another value.
    fn needs_array(&self, value: &Bson, place: &CurrentPath<'_>) -> DocumentError {
        let found = type_name(value);
        match self {
            Self::AddToSet(_) => DocumentError::bad_value(format!(
                "Cannot apply $addToSet to non-array field. Field named '{place}' has non-array type {found}"
            )),
            Self::Pull(_) => DocumentError::bad_value(format!(
                "Cannot apply $pull to a non-array value: the field '{place}' is of type {found}"
            )),
            Self::PopFirst | Self::PopLast => DocumentError::type_mismatch(format!(
                "Path '{place}' contains an element of non-array type '{found}'"
            )),
            _ => DocumentError::bad_value(format!(
                "The field '{place}' must be an array but is of type {found}"
            )),
        }
    }
}
