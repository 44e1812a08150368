//! `$pull` and `$pullAll`.

use std::cell::Cell;

use bson::Bson;

use super::budget::Budget;
use crate::Variables;
use crate::{
    Collation, DocumentError, ElementFilter, Filter,
    compare::type_name,
    filter::{ValueSet, asks_elements_themselves},
};

/// The elements to remove from an array.
#[derive(Clone)]
pub(super) enum Pull {
    /// Those that equal one of these.
    Values(ValueSet),
    /// Documents that match, as in a collection.
    Documents(Box<Filter>),
    /// Those that meet a condition, as the value of a field.
    Elements(Box<ElementFilter>),
}

impl Pull {
    /// Parses the argument of `$pull`: a filter on documents, a condition such as `{$gt: 5}` or a regular expression,
    /// or a value. `patterns` counts the regular expressions of the whole update.
    ///
    /// # Errors
    ///
    /// Those of the filters.
    pub(super) fn parse(
        argument: &Bson,
        variables: &Variables,
        patterns: &Cell<usize>,
    ) -> Result<Self, DocumentError> {
        match argument {
            Bson::Document(filter) if !asks_elements_themselves(filter) => {
                Filter::parse_for_elements(filter, variables, patterns)
                    .map(|filter| Self::Documents(Box::new(filter)))
            }
            Bson::Document(filter)
                if !variables.rules().pulls_by_not()
                    && filter.keys().next().is_some_and(|name| name == "$not") =>
            {
                Err(DocumentError::bad_value(
                    "a $pull can't start with $not: use the opposite operator, such as $ne or $nin",
                ))
            }
            Bson::Document(_) | Bson::RegularExpression(_) => {
                ElementFilter::of_condition(argument, variables, patterns)
                    .map(|filter| Self::Elements(Box::new(filter)))
            }
            value => Ok(Self::Values(ValueSet::new(vec![value.clone()], variables.collation()))),
        }
    }

    /// Parses the argument of `$pullAll`, an array of values.
    ///
    /// # Errors
    ///
    /// `BadValue` for anything else.
    pub(super) fn parse_all(argument: &Bson, collation: &Collation) -> Result<Self, DocumentError> {
        match argument {
            Bson::Array(values) => Ok(Self::Values(ValueSet::new(values.clone(), collation))),
            _ => Err(DocumentError::bad_value(format!(
                "$pullAll requires an array argument but was given a {}",
                type_name(argument)
            ))),
        }
    }

    /// Removes them.
    ///
    /// # Errors
    ///
    /// `BadValue` past the steps of the update; those of the filters.
    pub(super) fn apply(&self, elements: &mut Vec<Bson>, budget: &mut Budget) -> Result<(), DocumentError> {
        let conditions = match self {
            Self::Values(_) => 1,
            Self::Documents(filter) => filter.conditions(),
            Self::Elements(filter) => filter.conditions(),
        };
        budget.work(elements.len().saturating_mul(conditions))?;
        let mut failure = None;
        elements.retain(|element| match self.takes(element) {
            _ if failure.is_some() => true,
            Ok(takes) => !takes,
            Err(error) => {
                failure = Some(error);
                true
            }
        });
        failure.map_or(Ok(()), Err)
    }

    fn takes(&self, element: &Bson) -> Result<bool, DocumentError> {
        match (self, element) {
            (Self::Values(values), element) => Ok(values.contains(element)),
            (Self::Documents(filter), Bson::Document(document)) => filter.matches(document),
            (Self::Documents(_), _) => Ok(false),
            (Self::Elements(filter), element) => filter.matches(element),
        }
    }
}
