//! The `arrayFilters` of an update.

use std::{cell::Cell, collections::BTreeMap};

use bson::{Bson, Document};

use super::budget::Budget;
use crate::Variables;
use crate::{DocumentError, ElementFilter, MAX_FILTER_CONDITIONS};

/// Filters on array elements, which paths refer to by `$[identifier]`.
#[derive(Clone)]
pub(super) struct ArrayFilters {
    filters: Vec<ElementFilter>,
    /// The index of each, and whether a path has used it.
    identifiers: BTreeMap<String, (usize, bool)>,
}

impl ArrayFilters {
    /// Parses them; `patterns` counts the regular expressions of the whole update.
    ///
    /// # Errors
    ///
    /// Those of [`ElementFilter::parse`]; `FailedToParse` for two with the same identifier; `BadValue` if they have
    /// more conditions together than a filter may have.
    pub(super) fn parse(
        documents: &[Document],
        variables: &Variables,
        patterns: &Cell<usize>,
    ) -> Result<Self, DocumentError> {
        let mut filters = Vec::new();
        let mut identifiers = BTreeMap::new();
        let mut conditions = 0;
        for document in documents {
            let filter = ElementFilter::parse_counting(document, variables, patterns)?;
            conditions += filter.conditions();
            if conditions > MAX_FILTER_CONDITIONS {
                return Err(DocumentError::bad_value(format!(
                    "the array filters have more than {MAX_FILTER_CONDITIONS} conditions in total"
                )));
            }
            if identifiers.insert(filter.identifier().to_owned(), (filters.len(), false)).is_some() {
                return Err(DocumentError::failed_to_parse(format!(
                    "Found multiple array filters with the same top-level field name {}",
                    filter.identifier()
                )));
            }
            filters.push(filter);
        }
        Ok(Self { filters, identifiers })
    }

    /// The index of the filter that a path refers to.
    pub(super) fn name(&mut self, identifier: &str) -> Option<usize> {
        let (place, used) = self.identifiers.get_mut(identifier)?;
        *used = true;
        Some(*place)
    }

    /// Rejects unused filters.
    pub(super) fn check_used(&self) -> Result<(), DocumentError> {
        match self.identifiers.iter().find(|(_, (_, used))| !used) {
            None => Ok(()),
            Some((identifier, _)) => Err(DocumentError::failed_to_parse(format!(
                "The array filter for identifier '{identifier}' was not used in the update"
            ))),
        }
    }

    /// Whether the filter at `place` matches an element.
    pub(super) fn matches(
        &self,
        place: usize,
        element: &Bson,
        budget: &mut Budget,
    ) -> Result<bool, DocumentError> {
        let Some(filter) = self.filters.get(place) else { return Ok(false) };
        budget.work(filter.conditions())?;
        filter.matches(element)
    }
}
