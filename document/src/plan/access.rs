//! The keys of one index that can contain matches.

use std::sync::Arc;

use super::{
    FieldClause, Source,
    bound::Bound,
    conjunction::{Conjunction, Group},
    implication::{field_implies, implies},
    indexed::Indexed,
    jumps::Jumps,
};
use crate::{
    Filter,
    compare::TypeClass,
    index::FieldKind,
    limits::MAX_DOCUMENT_BYTES,
    path::{FieldPath, lies_within},
};

/// Limit on the ranges from combined lists of values for several fields. Beyond it, the filter tests the later fields.
const MAX_COMBINATIONS: usize = 10_000;

/// The location of a conjunction's matches in an index.
pub(super) struct Access<'c> {
    pub(super) index: Indexed<'c>,
    /// For the first fields, in order. All but the last are lists of single keys.
    pub(super) bounds: Vec<Bound<'c>>,
    /// Whether every document with one of the keys is a match.
    pub(super) exact: bool,
    pub(super) jumps: Option<Arc<Jumps>>,
}

impl<'c> Access<'c> {
    /// The keys of `index` that matches of `conjunction` can have; all if there are no bounds.
    pub(super) fn new(conjunction: &Conjunction<'c>, index: Indexed<'c>) -> Self {
        let mut bounds: Vec<Bound<'c>> = Vec::new();
        let mut combinations = 1;
        let mut bytes = 0;
        for (position, field) in index.fields().iter().enumerate() {
            let bound = match field.is_derived() {
                true => index.derived_keys(conjunction, position).map(Bound::derived),
                false => {
                    conjunction.on(&field.path).and_then(|group| Bound::new(group, index, position, &bounds))
                }
            };
            let Some(bound) = bound else { break };
            let is_points = bound.keys.is_points;
            let count = bound.keys.intervals.len();
            if bound.keys.intervals.is_full()
                || !(field.is_derived() || index.shares(&bound.keys.intervals))
                || (field.kind == FieldKind::Hashed && !is_points)
            {
                break;
            }
            bytes = bytes * count + combinations * bound.keys.bytes;
            combinations *= count;
            if position > 0 && (combinations > MAX_COMBINATIONS || bytes > MAX_DOCUMENT_BYTES) {
                break;
            }
            bounds.push(bound);
            if !is_points {
                break;
            }
        }
        let mut access = Self { index, bounds, exact: false, jumps: None };
        access.exact = access.answers(conjunction);
        access
    }

    /// The same, with [`Jumps`] if it `may_jump`.
    pub(super) fn jumping(self, conjunction: &Conjunction<'c>, may_jump: bool) -> Self {
        let jumps = if may_jump && !self.exact && self.index.spec.is_plain() {
            Jumps::new(&self, conjunction).map(Arc::new)
        } else {
            None
        };
        Self { jumps, ..self }
    }

    /// Whether nothing can match.
    pub(super) fn is_empty(&self) -> bool {
        self.bounds.iter().any(|bound| bound.keys.intervals.is_empty())
    }

    /// The number of combined lists of single keys for the first `fields`.
    pub(super) fn combinations(&self, fields: usize) -> usize {
        self.bounds[..fields].iter().map(|bound| bound.keys.intervals.len()).product()
    }

    /// Whether a document can have several of the keys.
    pub(super) fn repeats(&self) -> bool {
        let fixed = self.bounds.iter().take_while(|bound| bound.keys.is_point()).count();
        // Without its path, a wildcard index has all fields of a document.
        let has_many = |position| {
            self.index.has_array(position) || self.index.fields()[position].kind == FieldKind::LeafPath
        };
        (fixed..self.index.fields().len()).any(has_many)
    }

    /// Whether the index contains every match.
    pub(super) fn is_complete(&self, conjunction: &Conjunction<'_>) -> bool {
        let spec = self.index.spec;
        let partial = self.index.partial.is_none_or(|partial| implies(conjunction, partial));
        partial
            && match spec.is_plain() {
                true => !spec.is_sparse() || self.has_all_of_sparse(conjunction),
                false => self.index.has_derived_entries(conjunction),
            }
    }

    /// A sparse index lacks documents whose key would be null in all fields.
    fn has_all_of_sparse(&self, conjunction: &Conjunction<'_>) -> bool {
        if self.bounds.iter().any(|bound| !bound.keys.intervals.meets(TypeClass::Null)) {
            return true;
        }
        // A field exists; known from the key that contains it.
        let is_there = |clause: &FieldClause| match clause.negated {
            // For an expression, an array without such a field exists.
            _ if clause.computed => false,
            false => !clause.values.missing,
            true => clause.values.missing && clause.values.exact,
        };
        let fields = self.index.fields().iter().enumerate();
        let mut there = fields.filter(|(position, field)| {
            conjunction.on(&field.path).is_some_and(|group| {
                let mut clauses = group.clauses.iter();
                clauses
                    .any(|clause| is_there(clause) && (!clause.negated || !self.index.has_array(*position)))
            })
        });
        (self.bounds.is_empty() || self.index.multikey == 0) && there.next().is_some()
    }

    /// Whether the keys, and the filter of a partial index, imply the whole conjunction.
    pub(super) fn answers(&self, conjunction: &Conjunction<'_>) -> bool {
        let known = self.index.partial.map(Conjunction::new);
        let is_known = |clause: &FieldClause| {
            clause.values.exact
                && known
                    .as_ref()
                    .is_some_and(|known| known.clauses().any(|known| field_implies(known, clause)))
        };
        let is_bound = |group: &Group<'_>| self.is_bound(&group.clauses[0].path);
        !conjunction.opaque
            && conjunction.alternatives.is_empty()
            && conjunction
                .groups()
                .all(|group| is_bound(group) || group.clauses.iter().all(|clause| is_known(clause)))
    }

    /// Whether entries suffice, without documents: they contain the values at `needed`, for the result and for the
    /// remaining work.
    pub(super) fn covers<'p>(&self, mut needed: impl Iterator<Item = &'p str>) -> bool {
        self.index.source != Source::Collection
            && self.index.spec.shows_values()
            && !self.repeats()
            && needed.all(|path| self.shows(path))
    }

    /// Whether entries contain the value at `path`.
    fn shows(&self, path: &str) -> bool {
        let mut fields = self.index.fields().iter().enumerate();
        if !self.index.spec.shows_values() {
            return false;
        }
        lies_within(path, "_id")
            || fields.any(|(position, field)| {
                !self.index.has_array(position)
                    && field.kind != FieldKind::Hashed
                    && self.index.spec.collation().is_simple()
                    && lies_within(path, field.path.text())
            })
    }

    /// The conditions that can be tested on an entry before its document is read, except those that its key always
    /// satisfies.
    pub(super) fn entry_filter(&self, filter: &Filter) -> Option<Filter> {
        if self.exact || self.index.source == Source::Collection {
            return None;
        }
        filter.part(|paths| {
            paths.iter().all(|path| self.shows(path.text())) && paths.iter().any(|path| !self.is_bound(path))
        })
    }

    /// Whether the keys suffice to evaluate all conditions on `path`.
    fn is_bound(&self, path: &FieldPath) -> bool {
        self.bounds
            .iter()
            .zip(self.index.fields())
            .any(|(bound, field)| bound.keys.exact && field.path == *path)
    }

    /// Whether at most one document per list of keys can be found.
    pub(super) fn is_unique(&self) -> bool {
        ((self.index.spec.is_unique() && self.index.spec.is_plain())
            || self.index.source == Source::Collection)
            && self.bounds.len() == self.index.fields().len()
            && self.bounds.iter().all(|bound| bound.keys.is_points)
    }

    /// The estimated number of documents found.
    pub(super) fn rows(&self, documents: f64) -> f64 {
        if self.is_unique() {
            return self.combinations(self.bounds.len()) as f64;
        }
        self.bounds.iter().map(|bound| bound.keys.share).product::<f64>() * documents
    }
}
