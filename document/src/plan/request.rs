//! The input of the planner: the request and the available indexes.

use std::fmt;

use super::{Hint, KeyRange, Source};
use crate::{Filter, IndexSpec, Sort};

/// Counts the keys of a source in a range, up to a limit: returns the lesser of both.
pub type CountKeys<'a> = dyn Fn(Source, &KeyRange, usize) -> usize + 'a;

/// What is looked for.
#[derive(Clone)]
pub struct PlanRequest<'a> {
    /// Which documents.
    pub filter: &'a Filter,
    /// The sort order; None or empty: any.
    pub sort: Option<&'a Sort>,
    /// Dotted paths of the required fields, such as those of an including projection; none to count matches. None:
    /// whole documents.
    pub needed: Option<&'a [String]>,
    /// The caller's hint.
    pub hint: Option<&'a Hint>,
    /// The maximum number of matches, including skipped ones.
    pub limit: Option<u64>,
    /// Whether the plan must be a single scan, which can be interrupted and resumed.
    pub one_scan: bool,
    /// The number of documents in the collection.
    pub documents: u64,
    /// Whether its record keys have sequence numbers.
    pub has_insertion_order: bool,
    /// Whether documents can be found by their `_id`.
    pub has_id_index: bool,
    /// Whether `$text` and `$near` get their own plans. Otherwise they are conditions like others, as writes need them.
    pub ranks: bool,
    /// Lets the planner count the keys in a range. Only allowed if all members that must create the same plan see the
    /// same state.
    pub count_keys: Option<&'a CountKeys<'a>>,
}

impl<'a> PlanRequest<'a> {
    /// A request for all matches of `filter` in a collection of this size, as whole documents in any order.
    pub fn new(filter: &'a Filter, documents: u64) -> Self {
        Self {
            filter,
            sort: None,
            needed: None,
            hint: None,
            limit: None,
            one_scan: false,
            documents,
            has_insertion_order: false,
            has_id_index: true,
            ranks: false,
            count_keys: None,
        }
    }
}

impl fmt::Debug for PlanRequest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlanRequest").field("documents", &self.documents).finish_non_exhaustive()
    }
}

/// An index that a plan can use: it is built, and complete.
#[derive(Clone, Copy, Debug)]
pub struct IndexCandidate<'a> {
    /// What it is.
    pub spec: &'a IndexSpec,
    /// Its multikey fields: the union of the bits of all [`crate::IndexEntries::multikey`].
    pub multikey: u64,
}
