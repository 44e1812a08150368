//! Operators that evaluate their own arguments: they may evaluate only some, bind variables, or require constants.

mod conditional;
mod field;
mod filter;
mod if_null;
mod junction;
mod let_in;
mod map;
mod random;
mod reduce;
mod sort_array;
mod switch;
mod zip;

use bson::Bson;

use super::{Value, environment::Environment, in_place::Bindings, node::Node, parse::Scope};
use crate::{
    DocumentError,
    raw::{Declined, InPlace},
};

/// An operator that evaluates its arguments itself.
pub(super) trait Lazy: Send + Sync {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError>;

    /// As [`Lazy::evaluate`], on an encoded document.
    fn in_place<'r>(&'r self, _: &Bindings<'r, '_>) -> InPlace<'r> {
        Err(Declined)
    }

    /// Operands that are true whenever the operator is.
    fn all_true(&self) -> &[Node] {
        &[]
    }
}

/// Parses the argument of the operator with this name.
pub(super) type Parse = fn(&str, &Bson, &Scope<'_>) -> Result<Node, DocumentError>;

const OPERATORS: &[(&str, Parse)] = &[
    ("$and", junction::parse),
    ("$cond", conditional::parse),
    ("$filter", filter::parse),
    ("$getField", field::parse_get),
    ("$ifNull", if_null::parse),
    ("$let", let_in::parse),
    ("$map", map::parse),
    ("$or", junction::parse),
    ("$rand", random::parse),
    ("$reduce", reduce::parse),
    ("$setField", field::parse_set),
    ("$sortArray", sort_array::parse),
    ("$switch", switch::parse),
    ("$unsetField", field::parse_set),
    ("$zip", zip::parse),
];

/// The parser of the operator `name`, if it is one of these.
pub(super) fn find(name: &str) -> Option<Parse> {
    OPERATORS.iter().find(|(operator, _)| *operator == name).map(|(_, parse)| *parse)
}

/// All names, for tests.
#[cfg(test)]
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    OPERATORS.iter().map(|(name, _)| *name)
}
