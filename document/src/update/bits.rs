//! `$bit`.

use bson::Bson;

use crate::{DocumentError, compare::type_name};

/// Consecutive operations on the bits of an integer.
#[derive(Clone)]
pub(super) struct Bits {
    operations: Vec<(Operator, Bson)>,
}

#[derive(Clone, Copy)]
enum Operator {
    And,
    Or,
    Xor,
}

impl Bits {
    /// Parses `{and: ..., or: ..., xor: ...}`.
    ///
    /// # Errors
    ///
    /// `BadValue` for anything else.
    pub(super) fn parse(path: &str, argument: &Bson) -> Result<Self, DocumentError> {
        let Bson::Document(named) = argument else {
            return Err(DocumentError::bad_value(format!(
                "The $bit modifier is not compatible with a {}. You must pass in an embedded document: \
                 {{$bit: {{'{path}': {{and/or/xor: #}}}}}}",
                type_name(argument)
            )));
        };
        let mut operations = Vec::with_capacity(named.len());
        for (name, operand) in named {
            let operator = match name.as_str() {
                "and" => Operator::And,
                "or" => Operator::Or,
                "xor" => Operator::Xor,
                _ => {
                    return Err(DocumentError::bad_value(format!(
                        "The $bit modifier only supports 'and', 'or', and 'xor', not '{name}' which is an unknown operator"
                    )));
                }
            };
            if !matches!(operand, Bson::Int32(_) | Bson::Int64(_)) {
                return Err(DocumentError::bad_value(format!(
                    "The $bit modifier field must be an Integer(32/64 bit); a '{}' is not supported here: '{path}'",
                    type_name(operand)
                )));
            }
            operations.push((operator, operand.clone()));
        }
        if operations.is_empty() {
            return Err(DocumentError::bad_value(format!(
                "You must pass in at least one bitwise operation for '{path}'. The format is: {{and/or/xor: #}}"
            )));
        }
        Ok(Self { operations })
    }

    /// The result for an integer, in the widest type involved; None for other values.
    pub(super) fn apply(&self, value: &Bson) -> Option<Bson> {
        self.operations.iter().try_fold(value.clone(), |value, (operator, operand)| {
            let (Some(a), Some(b)) = (integer(&value), integer(operand)) else { return None };
            let result = match operator {
                Operator::And => a & b,
                Operator::Or => a | b,
                Operator::Xor => a ^ b,
            };
            Some(match (value, operand, i32::try_from(result)) {
                (Bson::Int32(_), Bson::Int32(_), Ok(result)) => Bson::Int32(result),
                _ => Bson::Int64(result),
            })
        })
    }
}

fn integer(value: &Bson) -> Option<i64> {
    match value {
        Bson::Int32(value) => Some(i64::from(*value)),
        Bson::Int64(value) => Some(*value),
        _ => None,
    }
}
