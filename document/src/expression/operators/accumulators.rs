//! The accumulators of `$group` as operators: `$avg`, `$max`, `$min`, `$stdDevPop`, `$stdDevSamp`, `$sum`. They apply
//! to their arguments, or to the elements of a single array.

use bson::Bson;

use super::{Arguments, Operator, Value};
use crate::{
    expression::meter::Meter,
    number::{Deviation, Sum},
};

/// The operators of this family.
pub(super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$avg",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, meter| Ok(or_null(sum(values, meter).average())),
    },
    Operator {
        name: "$max",
        arguments: Arguments::Listed(0, usize::MAX),
        // The first of equal values.
        apply: |values, meter| {
            Ok(or_null(
                not_null(values)
                    .reduce(|a, b| if meter.collation().compare(b, a).is_gt() { b } else { a })
                    .cloned(),
            ))
        },
    },
    Operator {
        name: "$min",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, meter| {
            Ok(or_null(
                not_null(values)
                    .reduce(|a, b| if meter.collation().compare(b, a).is_lt() { b } else { a })
                    .cloned(),
            ))
        },
    },
    Operator {
        name: "$stdDevPop",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, _| Ok(or_null(deviation(values).of_population())),
    },
    Operator {
        name: "$stdDevSamp",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, _| Ok(or_null(deviation(values).of_sample())),
    },
    Operator {
        name: "$sum",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, meter| Ok(Some(sum(values, meter).total())),
    },
];

/// The elements of a single array, or the arguments that are not missing.
pub(super) fn operands<'v>(values: &'v [Value<'_>]) -> impl Iterator<Item = &'v Bson> {
    let elements = match values {
        [Some(value)] => value.as_array(),
        _ => None,
    };
    let arguments = if elements.is_some() { &[] } else { values };
    elements.into_iter().flatten().chain(arguments.iter().flatten().map(|value| &**value))
}

fn not_null<'v>(values: &'v [Value<'_>]) -> impl Iterator<Item = &'v Bson> {
    operands(values).filter(|value| !matches!(value, Bson::Null | Bson::Undefined))
}

fn or_null(value: Option<Bson>) -> Option<Bson> {
    value.or(Some(Bson::Null))
}

fn sum(values: &[Value<'_>], meter: &Meter) -> Sum {
    let mut sum = Sum::by(meter.rules());
    operands(values).for_each(|value| sum.add(value));
    sum
}

fn deviation(values: &[Value<'_>]) -> Deviation {
    let mut deviation = Deviation::default();
    operands(values).for_each(|value| deviation.add(value));
    deviation
}
