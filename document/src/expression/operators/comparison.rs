//! `$cmp`, `$eq`, `$ne`, `$gt`, `$gte`, `$lt`, `$lte`: by the order of all values, in which a missing one is less than
//! all others except MinKey.

use std::cmp::Ordering;

use bson::Bson;

use super::{Arguments, Operator, Value};
use crate::{DocumentError, expression::meter::Meter};

/// The operators of this family.
pub(super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$cmp",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| order(values, meter).map(|order| Some(Bson::Int32(order as i32))),
    },
    Operator {
        name: "$eq",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| test(values, meter, Ordering::is_eq),
    },
    Operator {
        name: "$ne",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| test(values, meter, Ordering::is_ne),
    },
    Operator {
        name: "$gt",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| test(values, meter, Ordering::is_gt),
    },
    Operator {
        name: "$gte",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| test(values, meter, Ordering::is_ge),
    },
    Operator {
        name: "$lt",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| test(values, meter, Ordering::is_lt),
    },
    Operator {
        name: "$lte",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| test(values, meter, Ordering::is_le),
    },
];

fn test(
    values: &[Value<'_>],
    meter: &Meter,
    holds: fn(Ordering) -> bool,
) -> Result<Option<Bson>, DocumentError> {
    order(values, meter).map(|order| Some(Bson::Boolean(holds(order))))
}

fn order(values: &[Value<'_>], meter: &Meter) -> Result<Ordering, DocumentError> {
    // A missing value compares as undefined does: after MinKey, before null.
    let value = |index: usize| values.get(index).and_then(Option::as_deref).unwrap_or(&Bson::Undefined);
    Ok(meter.collation().compare(value(0), value(1)))
}
