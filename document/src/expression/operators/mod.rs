//! Operators with evaluated arguments. Each family is a file with a table.

mod accumulators;
mod arithmetic;
mod arrays;
mod bitwise;
mod comparison;
mod convert;
mod counted;
mod date;
mod elements;
mod logarithms;
mod objects;
mod percentiles;
mod rounding;
mod sets;
mod text;
mod trigonometry;
mod types;

use bson::Bson;

use super::{Value, form::Form, meter::Meter};
use crate::DocumentError;

/// An operator of the expression language.
pub(super) struct Operator {
    /// With its dollar sign.
    pub(super) name: &'static str,
    /// How it is called.
    pub(super) arguments: Arguments,
    /// The operator's function; it returns `None` for a missing value, and gets as many values as `arguments` allows.
    /// The size of the arguments is counted as its work; functions that do more report it to the meter.
    pub(super) apply: fn(&[Value<'_>], &Meter) -> Result<Option<Bson>, DocumentError>,
}

/// A function that takes ownership of its arguments, so that it can return them or their parts without copies, and that
/// counts its own work: by argument size, `$arrayElemAt` would cost too much, and the sine of a decimal too little.
pub(super) struct MeteredOperator {
    /// With its dollar sign.
    pub(super) name: &'static str,
    /// How it is called.
    pub(super) arguments: Arguments,
    /// As [`Operator::apply`]. The size of the result is counted.
    pub(super) apply: for<'v> fn(&mut [Value<'v>], &Meter) -> Result<Value<'v>, DocumentError>,
}

/// The syntax of an operator's arguments.
#[derive(Clone, Copy)]
pub(super) enum Arguments {
    /// A list with a minimum and a maximum length; a single argument needs no brackets.
    Listed(usize, usize),
    /// A document with names, some of them optional; see [`Form`].
    Form(&'static Form),
}

/// All families.
const FAMILIES: &[&[Operator]] = &[
    accumulators::OPERATORS,
    arithmetic::OPERATORS,
    bitwise::OPERATORS,
    comparison::OPERATORS,
    convert::OPERATORS,
    convert::hashed::OPERATORS,
    convert::size::OPERATORS,
    counted::OPERATORS,
    date::arithmetic::OPERATORS,
    date::parts::OPERATORS,
    date::text::OPERATORS,
    date::timestamp::OPERATORS,
    percentiles::OPERATORS,
    rounding::OPERATORS,
    sets::OPERATORS,
    text::OPERATORS,
    text::position::OPERATORS,
    text::regex::OPERATORS,
    text::replace::OPERATORS,
    text::trim::OPERATORS,
];

/// The families of operators that take ownership of their arguments.
const METERED_FAMILIES: &[&[MeteredOperator]] = &[
    arrays::OPERATORS,
    elements::OPERATORS,
    logarithms::OPERATORS,
    objects::OPERATORS,
    trigonometry::OPERATORS,
    types::OPERATORS,
];

/// The operator of a name.
pub(super) fn find(name: &str) -> Option<&'static Operator> {
    FAMILIES.iter().flat_map(|family| family.iter()).find(|operator| operator.name == name)
}

/// Finds an operator that takes ownership of its arguments by name.
pub(super) fn find_metered(name: &str) -> Option<&'static MeteredOperator> {
    METERED_FAMILIES.iter().flat_map(|family| family.iter()).find(|operator| operator.name == name)
}

/// All operators with their arguments, for tests.
#[cfg(test)]
pub(super) fn all() -> Vec<(&'static str, Arguments)> {
    let simple = FAMILIES.iter().flat_map(|family| family.iter());
    let metered = METERED_FAMILIES.iter().flat_map(|family| family.iter());
    simple
        .map(|operator| (operator.name, operator.arguments))
        .chain(metered.map(|operator| (operator.name, operator.arguments)))
        .collect()
}

/// The value of an argument; null if it is missing.
fn argument<'v>(values: &'v [Value<'_>], index: usize) -> &'v Bson {
    values.get(index).and_then(Option::as_deref).unwrap_or(&Bson::Null)
}

/// Whether a value is null, or undefined, its deprecated equivalent.
fn is_null(value: &Bson) -> bool {
    matches!(value, Bson::Null | Bson::Undefined)
}

/// Whether an argument was given, and is null.
fn is_given_null(value: &Value<'_>) -> bool {
    value.as_deref().is_some_and(is_null)
}
