//! Evaluates expressions on encoded documents.
//!
//! Operators that select or arrange values, and the most common ones on scalars, have a [`Shortcut`]. Any other gets its
//! own arguments decoded. If one fails, the whole expression is evaluated again on the decoded document, which gives the error.

mod collections;
mod scalars;
mod sets;

use std::borrow::Cow;

use bson::Bson;

use super::{
    Expression, Value,
    meter::Meter,
    node::{Node, Root},
    path,
};
use crate::{
    DocumentError,
    raw::{Declined, InPlace, RawValue, Row},
};

/// What an operator without a shortcut may allocate.
const MAX_OPERATOR_BYTES: usize = 8 << 20;

/// An operator for its usual arguments. It declines all others.
pub(super) type Shortcut = for<'r> fn(&[RawValue<'r>], &'r Row<'r>) -> InPlace<'r>;

/// The shortcut of the operator `name`.
pub(super) fn shortcut(name: &str) -> Option<Shortcut> {
    shortcuts().find(|(known, _)| *known == name).map(|(_, shortcut)| *shortcut)
}

pub(super) fn shortcuts() -> impl Iterator<Item = &'static (&'static str, Shortcut)> {
    scalars::SHORTCUTS.iter().chain(collections::SHORTCUTS).chain(sets::SHORTCUTS)
}

/// A row, and the values that enclosing operators have bound.
pub(super) struct Bindings<'r, 'f> {
    pub(super) row: &'r Row<'r>,
    values: &'f [RawValue<'r>],
    outer: Option<&'f Bindings<'r, 'f>>,
}

impl<'r> Bindings<'r, '_> {
    /// Those inside of an operator that binds `values`.
    #[inline]
    pub(super) fn with<'s>(&'s self, values: &'s [RawValue<'r>]) -> Bindings<'r, 's> {
        Bindings { row: self.row, values, outer: Some(self) }
    }

    #[inline]
    fn bound(&self, frame: usize, index: usize) -> Option<RawValue<'r>> {
        (0..frame).try_fold(self, |inner, _| inner.outer)?.values.get(index).copied()
    }
}

impl Expression {
    /// The value for an encoded document.
    #[inline]
    pub(crate) fn of_row<'r>(&'r self, row: &'r Row<'r>) -> Result<RawValue<'r>, DocumentError> {
        self.in_place(row).or_else(|Declined| self.of_decoded(row))
    }

    #[cold]
    fn of_decoded<'r>(&self, row: &'r Row<'r>) -> Result<RawValue<'r>, DocumentError> {
        let variables = row.decoded_variables()?;
        self.value(row.document()?, &variables)?.map_or(Ok(RawValue::Missing), |value| row.encode(&value))
    }

    /// As [`Expression::of_row`], without ever decoding the row.
    #[inline]
    pub(crate) fn in_place<'r>(&'r self, row: &'r Row<'r>) -> InPlace<'r> {
        let value = self.root.in_place(&Bindings { row, values: &[], outer: None })?;
        row.spend_copy(value).map(|()| value)
    }
}

impl Node {
    /// As [`Node::evaluate`].
    #[inline]
    pub(super) fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        bindings.row.spend(1)?;
        match self {
            Self::Constant(Some(value)) => bindings.row.borrow(value),
            Self::Path(root, path) => follow(root, path, bindings),
            Self::Operator(_, arguments, shortcut) | Self::Metered(_, arguments, shortcut) => {
                self.operate(arguments, *shortcut, bindings)
            }
            Self::Lazy(operator) => operator.in_place(bindings),
            Self::Call(call) => call.in_place(bindings),
            Self::Document(fields) => document(fields, bindings),
            Self::Array(elements) => array(elements, bindings),
            Self::Constant(None) => Ok(RawValue::Missing),
            Self::Now => Ok(RawValue::Date(bindings.row.variables().now().timestamp_millis())),
        }
    }

    /// The value of a node that must be an array; `None` for null.
    pub(super) fn array_in_place<'r>(
        &'r self,
        bindings: &Bindings<'r, '_>,
    ) -> Result<Option<RawValue<'r>>, Declined> {
        match self.in_place(bindings)? {
            value if value.is_array() => Ok(Some(value)),
            value if value.is_nullish() => Ok(None),
            _ => Err(Declined),
        }
    }

    /// The value as the argument of an operator without a shortcut.
    pub(super) fn decoded<'r>(&'r self, bindings: &Bindings<'r, '_>) -> Result<Value<'r>, Declined> {
        match self {
            Self::Constant(value) => Ok(value.as_ref().map(Cow::Borrowed)),
            _ => decode(self.in_place(bindings)?, bindings.row),
        }
    }

    #[inline(never)]
    fn operate<'r>(
        &self,
        arguments: &'r [Node],
        shortcut: Option<Shortcut>,
        bindings: &Bindings<'r, '_>,
    ) -> InPlace<'r> {
        let Some(shortcut) = shortcut else {
            return self
                .apply_decoded(arguments.iter().map(|argument| argument.decoded(bindings)), bindings.row);
        };
        let values: &[RawValue<'r>] = match arguments {
            [one] => &[one.in_place(bindings)?],
            [one, two] => &[one.in_place(bindings)?, two.in_place(bindings)?],
            [one, two, three] => {
                &[one.in_place(bindings)?, two.in_place(bindings)?, three.in_place(bindings)?]
            }
            more => all_in_place(more, bindings)?,
        };
        let row = bindings.row;
        shortcut(values, row)
            .or_else(|Declined| self.apply_decoded(values.iter().map(|value| decode(*value, row)), row))
    }

    #[inline(never)]
    fn apply_decoded<'r>(
        &self,
        arguments: impl ExactSizeIterator<Item = Result<Value<'r>, Declined>>,
        row: &'r Row<'r>,
    ) -> InPlace<'r> {
        let mut values = Vec::with_capacity(arguments.len());
        for argument in arguments {
            values.push(argument?);
        }
        let result = match self {
            Self::Operator(operator, ..) => {
                metered(row, |meter| meter.read(&values).and_then(|()| (operator.apply)(&values, meter)))??
                    .map(Cow::Owned)
            }
            Self::Metered(operator, ..) => metered(row, |meter| (operator.apply)(&mut values, meter))??,
            _ => return Err(Declined),
        };
        result.map_or(Ok(RawValue::Missing), |value| encode(&value, row))
    }
}

/// Runs an operator on decoded values within the steps that `row` has left.
pub(super) fn metered<T>(row: &Row<'_>, apply: impl FnOnce(&Meter) -> T) -> Result<T, Declined> {
    let meter = Meter::with_limits(MAX_OPERATOR_BYTES, row.steps_left(), row.variables());
    let result = apply(&meter);
    row.spend(meter.new_steps()).map(|()| result)
}

pub(super) fn decode<'v>(value: RawValue<'_>, row: &Row<'_>) -> Result<Value<'v>, Declined> {
    row.spend_decoding(value)?;
    Ok(value.decode_optional()?.map(Cow::Owned))
}

/// The result of an operator on decoded values.
pub(super) fn encode<'r>(value: &Bson, row: &'r Row<'r>) -> InPlace<'r> {
    let value = row.encode(value)?;
    // Otherwise a loop could deepen it without end.
    value.check_nesting(crate::MAX_NESTING)?;
    row.spend_copy(value).map(|()| value)
}

/// The values of some nodes, in order.
pub(super) fn all_in_place<'r>(
    nodes: &'r [Node],
    bindings: &Bindings<'r, '_>,
) -> Result<&'r [RawValue<'r>], Declined> {
    bindings.row.spend(nodes.len())?;
    let mut values = bindings.row.list(nodes.len());
    for node in nodes {
        values.push(node.in_place(bindings)?);
    }
    Ok(values.into_bump_slice())
}

#[inline(never)]
fn array<'r>(elements: &'r [Node], bindings: &Bindings<'r, '_>) -> InPlace<'r> {
    bindings.row.collect(elements.iter().map(|element| element.in_place(bindings).map(RawValue::or_null)))
}

#[inline(never)]
fn document<'r>(nodes: &'r [(String, Node)], bindings: &Bindings<'r, '_>) -> InPlace<'r> {
    bindings.row.spend(2 * nodes.len())?;
    let mut fields = bindings.row.list(nodes.len());
    for (name, node) in nodes {
        let value = node.in_place(bindings)?;
        if !value.is_missing() {
            fields.push((name.as_bytes(), value));
        }
    }
    Ok(RawValue::Fields(fields.into_bump_slice()))
}

#[inline(never)]
fn follow<'r>(root: &'r Root, names: &[String], bindings: &Bindings<'r, '_>) -> InPlace<'r> {
    let row = bindings.row;
    let (start, rest) = match (root, names) {
        (Root::Document, [first, rest @ ..]) => {
            row.spend_pass(RawValue::Document(row.bytes()))?;
            (row.field(first.as_bytes())?, rest)
        }
        (Root::Bound(frame, index), _) => (bindings.bound(*frame, *index).ok_or(Declined)?, names),
        (Root::Document, []) => return Ok(RawValue::Document(row.bytes())),
        (Root::Metadata(kind), _) => return Ok(row.metadata(*kind)?),
        (Root::Variable(name), _) => return in_variable(name, names, row),
    };
    if rest.is_empty() { Ok(start) } else { in_value(start, rest, row) }
}

#[inline(never)]
fn in_variable<'r>(name: &str, names: &[String], row: &'r Row<'r>) -> InPlace<'r> {
    match row.variables().get(name).and_then(|value| path::in_value(value, names)) {
        Some(Cow::Borrowed(value)) => row.borrow(value),
        Some(Cow::Owned(value)) => encode(&value, row),
        None => Ok(RawValue::Missing),
    }
}

/// As [`path::in_value`].
fn in_value<'r>(mut value: RawValue<'r>, mut names: &[String], row: &'r Row<'r>) -> InPlace<'r> {
    while let [first, rest @ ..] = names {
        if value.is_array() {
            return in_elements(value, names, row);
        }
        row.spend_pass(value)?;
        (value, names) = (value.field(first.as_bytes())?, rest);
    }
    Ok(value)
}

#[inline(never)]
fn in_elements<'r>(array: RawValue<'r>, names: &[String], row: &'r Row<'r>) -> InPlace<'r> {
    let mut found = row.list(8);
    for element in array.values()? {
        row.spend(2)?;
        let element = element?;
        let value = if element.is_document() { in_value(element, names, row)? } else { RawValue::Missing };
        if !value.is_missing() {
            found.push(value);
        }
    }
    Ok(RawValue::List(found.into_bump_slice()))
}
