//! Conditions on one value.

use std::sync::Arc;

use bson::Bson;

use super::{
    bit_test::BitTest, comparison::Comparison, condition::Condition, modulus::Modulus, regex_test::RegexTest,
    type_set::TypeSet, value_set::ValueSet,
};
use crate::{
    DocumentError, Variables,
    geo::Area,
    path::{FinalArray, Origin},
};

/// A test of one value.
#[derive(Clone)]
pub(super) enum Predicate {
    /// The comparison with an operand holds.
    Compare(Comparison, Bson),
    /// It is one of a set.
    In(ValueSet),
    /// It satisfies one of these: an `$in` with regular expressions.
    Any(Vec<Predicate>),
    /// It exists.
    Exists,
    /// It has one of these types.
    Type(TypeSet),
    /// It is a matching string, or an equal regular expression.
    Regex(RegexTest),
    /// It is a number with this remainder.
    Modulus(Modulus),
    /// It is a number or binary data with these bits.
    Bits(BitTest),
    /// It is a geometry in an area.
    Area(Arc<Area>),
    /// It is an array of this length.
    Size(usize),
    /// `$elemMatch` with fields: it is an array with a document or an array that matches the condition.
    ElementWith(Box<Condition>),
    /// `$elemMatch` with operators: it is an array with an element that satisfies all of them. The paths of the
    /// condition's fields are empty and refer to the element.
    ElementThat(Box<Condition>),
}

impl Predicate {
    /// Whether it applies to an array at the end of a path, to its elements, or both.
    pub(super) fn final_array(&self) -> FinalArray {
        match self {
            Self::Size(_) | Self::ElementWith(_) | Self::ElementThat(_) => FinalArray::Whole,
            _ => FinalArray::Elements,
        }
    }

    /// Its number of conditions.
    pub(super) fn conditions(&self) -> usize {
        match self {
            Self::ElementWith(condition) | Self::ElementThat(condition) => 1 + condition.conditions(),
            Self::Any(predicates) => predicates.iter().map(Self::conditions).sum(),
            _ => 1,
        }
    }

    /// Its operator in a filter.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Compare(comparison, _) => comparison.name(),
            Self::In(_) | Self::Any(_) => "$in",
            Self::Exists => "$exists",
            Self::Type(_) => "$type",
            Self::Regex(_) => "$regex",
            Self::Modulus(_) => "$mod",
            Self::Bits(test) => test.name(),
            Self::Area(area) => area.operator(),
            Self::Size(_) => "$size",
            Self::ElementWith(_) | Self::ElementThat(_) => "$elemMatch",
        }
    }

    /// Whether `value`, None if missing, satisfies it. `position` is set to the index of the matching element, if the
    /// elements are tested.
    pub(super) fn matches(
        &self,
        value: Option<&Bson>,
        variables: &Variables,
        position: &mut Option<usize>,
    ) -> Result<bool, DocumentError> {
        Ok(match self {
            Self::Compare(comparison, operand) => {
                variables.collation().spend(operand)?;
                comparison.holds(value, operand, variables.collation())
            }
            Self::In(set) => {
                let value = value.unwrap_or(&Bson::Null);
                variables.collation().spend(value)?;
                set.contains(value)
            }
            Self::Any(predicates) => {
                for predicate in predicates {
                    if predicate.matches(value, variables, position)? {
                        return Ok(true);
                    }
                }
                false
            }
            Self::Exists => value.is_some(),
            Self::Type(types) => value.is_some_and(|value| types.contains(value)),
            Self::Regex(test) => return value.map_or(Ok(false), |value| test.matches(value)),
            Self::Modulus(modulus) => value.is_some_and(|value| modulus.matches(value)),
            Self::Bits(test) => value.is_some_and(|value| test.matches(value)),
            Self::Area(area) => return value.map_or(Ok(false), |value| area.matches(value)),
            Self::Size(size) => matches!(value, Some(Bson::Array(elements)) if elements.len() == *size),
            Self::ElementWith(condition) => {
                return find_element(value, position, |element| match element {
                    Bson::Document(fields) => {
                        condition.matches(Origin::Document(fields), variables, &mut None)
                    }
                    Bson::Array(elements) => condition.matches(Origin::Array(elements), variables, &mut None),
                    _ => Ok(false),
                });
            }
            Self::ElementThat(condition) => {
                return find_element(value, position, |element| condition.matches_value(element, variables));
            }
        })
    }
}

fn find_element(
    value: Option<&Bson>,
    position: &mut Option<usize>,
    test: impl Fn(&Bson) -> Result<bool, DocumentError>,
) -> Result<bool, DocumentError> {
    let Some(Bson::Array(elements)) = value else { return Ok(false) };
    for (index, element) in elements.iter().enumerate() {
        if test(element)? {
            *position = Some(index);
            return Ok(true);
        }
    }
    Ok(false)
}
