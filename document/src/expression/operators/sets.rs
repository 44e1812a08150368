//! Set operators and array search: `$allElementsTrue`, `$anyElementTrue`, `$in`, `$indexOfArray`, `$setDifference`,
//! `$setEquals`, `$setIntersection`, `$setIsSubset`, `$setUnion`.
//!
//! Values that compare as equal are the same element, whatever their types: 1 and 1.0.

use bson::Bson;

use super::{Arguments, Operator, Value};
use crate::{
    Collation, DocumentError,
    expression::value::{array_ref, int32, type_of},
    truth::is_true,
};

/// The operators of this family.
pub(super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$allElementsTrue",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| boolean(members("$allElementsTrue", values, 0, 17040)?.iter().all(is_true)),
    },
    Operator {
        name: "$anyElementTrue",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| boolean(members("$anyElementTrue", values, 0, 17041)?.iter().any(is_true)),
    },
    Operator {
        name: "$in",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| {
            let members = members("$in", values, 1, 40081)?;
            boolean(
                members
                    .iter()
                    .any(|member| meter.collation().compare(member, or_undefined(&values[0])).is_eq()),
            )
        },
    },
    Operator {
        name: "$indexOfArray",
        arguments: Arguments::Listed(2, 4),
        apply: |values, meter| index_of(meter.collation(), values),
    },
    Operator {
        name: "$setDifference",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| {
            let (Some(first), Some(second)) = (
                array_ref(&values[0], |found| not_an_array("$setDifference", 0, found, 17048))?,
                array_ref(&values[1], |found| not_an_array("$setDifference", 1, found, 17049))?,
            ) else {
                return Ok(Some(Bson::Null));
            };
            let second = Set::new(meter.collation(), second);
            // Distinct elements in the order of the first array.
            let mut indexed: Vec<(usize, &Bson)> =
                first.iter().enumerate().filter(|(_, member)| !second.contains(member)).collect();
            indexed.sort_by(|(_, a), (_, b)| meter.collation().compare(a, b));
            indexed.dedup_by(|(_, a), (_, b)| meter.collation().compare(a, b).is_eq());
            indexed.sort_by_key(|(index, _)| *index);
            Ok(Some(Bson::Array(indexed.into_iter().map(|(_, member)| member.clone()).collect())))
        },
    },
    Operator {
        name: "$setEquals",
        arguments: Arguments::Listed(2, usize::MAX),
        apply: |values, meter| {
            let first = Set::new(meter.collation(), members("$setEquals", values, 0, 17044)?);
            for index in 1..values.len() {
                if !first.equals(&Set::new(meter.collation(), members("$setEquals", values, index, 17044)?)) {
                    return boolean(false);
                }
            }
            boolean(true)
        },
    },
    Operator {
        name: "$setIntersection",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, meter| {
            let mut common: Option<Set<'_>> = None;
            for (index, value) in values.iter().enumerate() {
                let refuse = |found| not_an_array("$setIntersection", index, found, 17047);
                let Some(members) = array_ref(value, refuse)? else { return Ok(Some(Bson::Null)) };
                let members = Set::new(meter.collation(), members);
                common = Some(match common {
                    Some(common) => common.retain(|member| members.contains(member)),
                    None => members,
                });
            }
            Ok(Some(common.map_or(Bson::Array(Vec::new()), Set::into_array)))
        },
    },
    Operator {
        name: "$setIsSubset",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| {
            let first = members("$setIsSubset", values, 0, 17046)?;
            let second = Set::new(meter.collation(), members("$setIsSubset", values, 1, 17042)?);
            boolean(first.iter().all(|member| second.contains(member)))
        },
    },
    Operator {
        name: "$setUnion",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, meter| {
            let mut all = Vec::new();
            for (index, value) in values.iter().enumerate() {
                let refuse = |found| not_an_array("$setUnion", index, found, 17043);
                let Some(members) = array_ref(value, refuse)? else { return Ok(Some(Bson::Null)) };
                all.extend(members);
            }
            Ok(Some(Set::of(meter.collation(), all).into_array()))
        },
    },
];

/// Distinct elements in ascending order; the first of equal ones.
struct Set<'v> {
    ascending: Vec<&'v Bson>,
    collation: &'v Collation,
}

impl<'v> Set<'v> {
    fn new(collation: &'v Collation, members: &'v [Bson]) -> Self {
        Self::of(collation, members.iter().collect())
    }

    fn of(collation: &'v Collation, mut members: Vec<&'v Bson>) -> Self {
        members.sort_by(|a, b| collation.compare(a, b));
        members.dedup_by(|a, b| collation.compare(a, b).is_eq());
        Self { ascending: members, collation }
    }

    fn contains(&self, value: &Bson) -> bool {
        self.ascending.binary_search_by(|member| self.collation.compare(member, value)).is_ok()
    }

    fn equals(&self, other: &Self) -> bool {
        self.ascending.len() == other.ascending.len()
            && self.ascending.iter().zip(&other.ascending).all(|(a, b)| self.collation.compare(a, b).is_eq())
    }

    fn retain(mut self, keep: impl Fn(&Bson) -> bool) -> Self {
        self.ascending.retain(|member| keep(member));
        self
    }

    fn into_array(self) -> Bson {
        Bson::Array(self.ascending.into_iter().cloned().collect())
    }
}

fn boolean(value: bool) -> Result<Option<Bson>, DocumentError> {
    Ok(Some(Bson::Boolean(value)))
}

fn or_undefined<'v>(value: &'v Value<'_>) -> &'v Bson {
    value.as_deref().unwrap_or(&Bson::Undefined)
}

fn not_an_array(operator: &str, index: usize, found: &str, code: i32) -> DocumentError {
    DocumentError::location(
        code,
        format!("{operator} requires arrays. Argument {} is of type: {found}", index + 1),
    )
}

/// The argument at an index, which must be an array; None for null.
fn members<'v>(
    operator: &str,
    values: &'v [Value<'_>],
    index: usize,
    code: i32,
) -> Result<&'v [Bson], DocumentError> {
    let refuse = |found: &str| not_an_array(operator, index, found, code);
    array_ref(&values[index], refuse)?.ok_or_else(|| refuse(type_of(&values[index])))
}

fn index_of(collation: &Collation, values: &[Value<'_>]) -> Result<Option<Bson>, DocumentError> {
    let elements = array_ref(&values[0], |found| {
        DocumentError::location(
            40090,
            format!("$indexOfArray requires an array as a first argument, found: {found}"),
        )
    })?;
    let Some(elements) = elements else { return Ok(Some(Bson::Null)) };
    let bound = |index: usize, role: &str, default: usize| {
        let Some(value) = values.get(index) else { return Ok(default) };
        let Some(number) = int32(value) else {
            return Err(DocumentError::location(
                9_711_600,
                format!(
                    "$indexOfArray requires an integral {role} index, found a value of type: {}",
                    type_of(value)
                ),
            ));
        };
        usize::try_from(number).map_err(|_| {
            DocumentError::location(9_711_601, format!("$indexOfArray requires a nonnegative {role} index"))
        })
    };
    let start = bound(2, "starting", 0)?;
    let end = bound(3, "ending", elements.len())?.min(elements.len());
    let wanted = or_undefined(&values[1]);
    let found = elements
        .get(start..end)
        .and_then(|part| part.iter().position(|element| collation.compare(element, wanted).is_eq()));
    Ok(Some(Bson::Int32(found.map_or(-1, |index| (start + index) as i32))))
}
