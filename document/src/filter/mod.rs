//! Query filters.
//!
//! Invariants:
//! - A parsed filter is bounded: it comes from a document within the limits of size and nesting, and its evaluation
//!   recurses no deeper than it and the tested document are nested.
//! - [`Filter::id_range`] can be wider than the matches, never narrower.
//!
//! | file | content |
//! | --- | --- |
//! | `condition`, `predicate` | the tree: conditions on documents, and on one value |
//! | `parse`, `operators` | from BSON to the tree: top-level operators, and operators on a field |
//! | `comparison`, `value_set`, `type_set`, `regex_test`, `modulus`, `bit_test` | the predicates |
//! | `search` | `$text` and `$near`, which depend on an index |
//! | `schema/` | `$jsonSchema` |
//! | `id_range`, `equality`, `matched_element`, `explain` | derived from a tree: ranges of `_id`, fields of upserts, the element of `$`, reasons for a mismatch |
//! | `encoded` | tests documents without decoding them |
//! | `grouped` | shortens the test of a long `$or` |
//! | `scan_filter` | orders the conditions by a sample of a scan |
//! | `element_filter` | the array filters of updates |

mod bit_test;
mod clauses;
mod comparison;
mod condition;
mod element_filter;
mod encoded;
mod equality;
mod explain;
mod grouped;
mod id_range;
mod matched_element;
mod modulus;
mod operators;
mod parse;
mod predicate;
mod regex_test;
mod scan_filter;
mod schema;
mod search;
mod type_set;
mod value_set;
mod whole_number;

use std::{
    cell::Cell,
    fmt,
    sync::{Arc, OnceLock},
};

use bson::{Bson, Document};

pub use element_filter::ElementFilter;
pub use id_range::IdRange;
pub(crate) use operators::asks_elements_themselves;
pub use scan_filter::ScanFilter;
pub(crate) use value_set::ValueSet;

use crate::ErrorCode;
use crate::{Collation, DocumentError, MAX_FILTER_CONDITIONS, Variables, path::Origin, work};
use condition::Condition;
use explain::Room;
use parse::{Parser, Scope};

/// A query filter with MongoDB's semantics: equality with a value, dotted paths, and all query operators except
/// JavaScript.
///
/// ```
/// use bson::doc;
/// use coffer_document::Filter;
/// let filter = Filter::parse(&doc! {"name": "eng", "parts.size": {"$gt": 5}})?;
/// assert!(filter.matches(&doc! {"name": "eng", "parts": [{"size": 3}, {"size": 9}]})?);
/// assert!(!filter.matches(&doc! {"name": "eng", "parts": [{"size": 3}]})?);
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
#[derive(Clone)]
pub struct Filter {
    root: Arc<Condition>,
    variables: Arc<Variables>,
    /// `root` as `matched_element` orders it, created on first use.
    ordered: OnceLock<Box<Condition>>,
    /// See [`Filter::cheapest_first`].
    defers_arrays: bool,
}

impl Filter {
    /// Parses a filter. The empty one matches every document.
    ///
    /// # Errors
    ///
    /// `BadValue` for an unknown or unsupported operator, for most arguments of the wrong form, for a path with more
    /// than [`crate::MAX_PATH_INDEXES`] array indexes, and for more than [`MAX_FILTER_CONDITIONS`] conditions or
    /// [`crate::MAX_FILTER_PATTERNS`] regular expressions; those of [`crate::Pattern::parse`]; `Overflow` for a filter
    /// nested too deep or a path with more names than a document can be nested; other codes where MongoDB has them.
    pub fn parse(filter: &Document) -> Result<Self, DocumentError> {
        Self::parse_with(filter, Arc::default())
    }

    /// As [`Filter::parse`], with variables for its `$expr`.
    ///
    /// # Errors
    ///
    /// As [`Filter::parse`], and those of [`crate::Expression::parse`].
    pub fn parse_with(filter: &Document, variables: Arc<Variables>) -> Result<Self, DocumentError> {
        Self::parse_query(filter, variables)?.without_search()
    }

    /// As [`Filter::parse_with`], for a collection: it can have a `$text` or a `$near`. See [`Filter::for_indexes`].
    ///
    /// # Errors
    /// Those of the function named above.
    pub fn parse_query(filter: &Document, variables: Arc<Variables>) -> Result<Self, DocumentError> {
        Self::read(filter, variables, Scope::Documents, &Cell::new(0))
    }

    /// As [`Filter::parse`], for the documents in an array that a `$pull` removes: `$expr` and `$jsonSchema` can't
    /// apply to them. `patterns` counts the regular expressions of the whole update.
    pub(crate) fn parse_for_elements(
        filter: &Document,
        command: &Variables,
        patterns: &Cell<usize>,
    ) -> Result<Self, DocumentError> {
        Self::read(filter, Arc::new(command.for_elements()), Scope::ArrayFilter, patterns)
    }

    fn new(root: Condition, variables: Arc<Variables>) -> Self {
        Self { root: Arc::new(root), variables, ordered: OnceLock::new(), defers_arrays: false }
    }

    fn read(
        filter: &Document,
        variables: Arc<Variables>,
        scope: Scope,
        patterns: &Cell<usize>,
    ) -> Result<Self, DocumentError> {
        crate::decode::measure(filter)?;
        let root = Parser::new(&variables, scope, patterns).parse(filter)?;
        check_conditions(&root)?;
        root.check_searches()?;
        Ok(Self::new(root, variables))
    }

    /// The conjunction of both, with the variables of this one.
    ///
    /// # Errors
    ///
    /// `BadValue` if they have more than [`MAX_FILTER_CONDITIONS`] together.
    pub fn and(&self, other: &Self) -> Result<Self, DocumentError> {
        match (self.is_empty(), other.is_empty()) {
            (_, true) => return Ok(self.clone()),
            (true, false) => return Ok(other.with_variables(&self.variables)),
            (false, false) => {}
        }
        let root = Condition::And([self, other].map(|filter| Condition::clone(&filter.root)).into());
        check_conditions(&root)?;
        Ok(Self::new(root, self.variables.clone()))
    }

    /// The same filter, which tests its required conditions on long arrays, negations and each `$or` after the others, and each `$expr`
    /// last. Only for reads: it can fail for other documents, and all members must agree on a write.
    #[must_use]
    pub fn cheapest_first(&self) -> Self {
        let filter = self.reordered().unwrap_or_else(|| self.with_variables(&self.variables));
        Self { defers_arrays: matches!(*filter.root, Condition::And(_)), ..filter }
    }

    /// The same filter, which tests each required `$expr` after its other conditions. One of those may keep the expression from
    /// failing, as `{n: {$gt: 0}}` does for a division by `n`.
    #[must_use]
    pub fn with_expressions_last(&self) -> Self {
        let mut required = self.conjuncts();
        let computes = |part: &&Condition| equality::computes(part);
        if self.variables.rules().tests_expressions_where_written()
            || required.iter().is_sorted_by_key(computes)
        {
            return self.clone();
        }
        required.sort_by_key(computes);
        Self::new(Condition::And(required.into_iter().cloned().collect()), self.variables.clone())
    }

    /// `None` if that changes nothing.
    fn reordered(&self) -> Option<Self> {
        let mut required =
            matches!(*self.root, Condition::And(_) | Condition::Or(_)).then(|| self.conjuncts())?;
        let rank = |part: &&Condition| match part {
            // An `$or` can have an expression too, which an earlier one may guard.
            _ if equality::computes(part) => 3,
            Condition::Or(_) => 2,
            // Most documents pass these.
            Condition::Not(_) => 1,
            _ => 0,
        };
        let was_sorted = required.iter().is_sorted_by_key(rank);
        required.sort_by_key(rank);
        let shorter = Vec::from_iter(required.iter().map(|part| grouped::grouped(part, &self.variables)));
        if was_sorted && shorter.iter().all(Option::is_none) {
            return None;
        }
        let parts =
            shorter.into_iter().zip(required).map(|(shorter, part)| shorter.unwrap_or_else(|| part.clone()));
        Some(Self::new(Condition::And(parts.collect()), self.variables.clone()))
    }

    /// The same filter with other values for its variables.
    #[must_use]
    pub fn with_variables(&self, variables: &Arc<Variables>) -> Self {
        Self { root: self.root.clone(), variables: variables.clone(), ordered: OnceLock::new(), ..*self }
    }

    /// The variables with which it was parsed.
    pub fn variables(&self) -> &Variables {
        &self.variables
    }

    /// How it compares strings.
    pub fn collation(&self) -> &Collation {
        self.variables.collation()
    }

    /// The maximum number of conditions tested per document: the approximate cost of a match.
    pub fn conditions(&self) -> usize {
        self.root.conditions()
    }

    /// Whether the filter has no conditions: it matches every document.
    pub fn is_empty(&self) -> bool {
        matches!(&*self.root, Condition::And(parts) if parts.is_empty())
    }

    /// Whether `document` matches.
    ///
    /// # Errors
    ///
    /// Those of an `$expr`, such as a division by zero, 51156 for a regular expression that takes too many steps, and
    /// `MaxTimeMSExpired` if all conditions together do.
    pub fn matches(&self, document: &Document) -> Result<bool, DocumentError> {
        self.matches_with(document, &self.variables)
    }

    /// As [`Filter::matches`], with other values for the variables.
    ///
    /// # Errors
    ///
    /// As [`Filter::matches`].
    pub fn matches_with(&self, document: &Document, variables: &Variables) -> Result<bool, DocumentError> {
        work::for_document(|| self.root.matches(Origin::Document(document), variables, &mut None))
    }

    /// The index of the array element that made `document` match: the positional `$` of an update or a projection. None
    /// if the document doesn't match, or no array was traversed.
    ///
    /// For nested arrays it is the index in the outer one. If several conditions traverse arrays, the last one in
    /// MongoDB's order of conditions determines it.
    /// Conditions below a negation don't count, nor below an `$or`, unless that lists several values for one path.
    ///
    /// # Errors
    ///
    /// As [`Filter::matches`].
    pub fn array_position(&self, document: &Document) -> Result<Option<usize>, DocumentError> {
        let condition = self.by_influence();
        let mut position = None;
        let matches = work::for_document(|| {
            condition.matches(Origin::Document(document), &self.variables, &mut position)
        })?;
        Ok(position.filter(|_| matches))
    }

    /// Its conditions, with the one last that decides the positional `$`.
    fn by_influence(&self) -> &Condition {
        if self.variables.rules().matches_in_written_order() {
            return &self.root;
        }
        self.ordered.get_or_init(|| Box::new(matched_element::in_order(&self.root)))
    }

    /// Why `document` doesn't match, for the `errInfo.details` of a failed validation; empty if it matches. It contains
    /// operators, field names and the failed rules of a schema, but no values of the document. It can be incomplete if
    /// much is wrong: see [`crate::MAX_EXPLANATION_BYTES`].
    pub fn explain_mismatch(&self, document: &Document) -> Document {
        explain::explain(&self.root, document, &self.variables, &mut Room::new()).unwrap_or_default()
    }

    /// As [`Filter::explain_mismatch`], with other values for the variables; `None` if it exceeds this many steps.
    pub fn explain_mismatch_within(
        &self,
        document: &Document,
        variables: &Variables,
        steps: u64,
    ) -> Option<Document> {
        let begin = work::steps_taken();
        let explained =
            work::within(steps, || explain::explain(&self.root, document, variables, &mut Room::new()));
        // Conditions without remaining steps would count as failed.
        (work::steps_taken() - begin <= steps).then(|| explained.unwrap_or_default())
    }

    /// The range of possible matches: `_id` keys from [`crate::encode_key`].
    pub fn id_range(&self) -> IdRange {
        // Documents are stored by the bytes of their `_id`.
        if self.collation().is_simple() { id_range::of(&self.root) } else { IdRange::full() }
    }

    /// Checks that an upsert can use the filter.
    ///
    /// # Errors
    ///
    /// `QueryFeatureNotAllowed` for an `$expr`, which doesn't define the fields of a new document.
    pub fn check_upsert(&self) -> Result<(), DocumentError> {
        if equality::computes(&self.root) {
            return Err(DocumentError::new(
                ErrorCode::QueryFeatureNotAllowed,
                "$expr is not allowed in the query predicate for an upsert",
            ));
        }
        Ok(())
    }

    /// The fields for which every match has exactly this value, in the order of the filter: dotted paths and values. An
    /// upsert initializes its document with them.
    ///
    /// # Errors
    ///
    /// `NotSingleValueField` if a path has two values, or one path lies within another.
    pub fn equality_fields(&self) -> Result<Vec<(String, Bson)>, DocumentError> {
        equality::fields(&self.root, false, self.variables.rules())
    }

    /// Those of them in `_id`. The others may conflict.
    pub(crate) fn equality_fields_of_id(&self) -> Result<Vec<(String, Bson)>, DocumentError> {
        equality::fields(&self.root, true, self.variables.rules())
    }
}

/// Rejects a filter that takes too long to evaluate.
fn check_conditions(root: &Condition) -> Result<(), DocumentError> {
    let conditions = root.conditions();
    if conditions > MAX_FILTER_CONDITIONS {
        return Err(DocumentError::bad_value(format!(
            "the filter has {conditions} conditions, the limit is {MAX_FILTER_CONDITIONS}: use $in for \
             many values of one field, or several calls"
        )));
    }
    Ok(())
}

impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Filter").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
