//! The values of an `$in`.

use std::{cmp::Ordering, sync::Arc};

use bson::Bson;

use crate::{Collation, compare::TypeClass, raw::RawValue};

/// A set of values, with the equality of a collation.
///
/// Invariant: ascending and distinct, so that a large `$in` uses binary search.
#[derive(Clone)]
pub(crate) struct ValueSet {
    /// Shared, since filters are cloned and an `$in` can be long.
    ascending: Arc<Vec<Bson>>,
    collation: Collation,
}

impl ValueSet {
    pub(crate) fn new(mut values: Vec<Bson>, collation: &Collation) -> Self {
        if !values.is_sorted_by(|a, b| collation.compare(a, b).is_le()) {
            values.sort_by(|a, b| collation.compare(a, b));
        }
        values.dedup_by(|a, b| collation.compare(a, b).is_eq());
        Self { ascending: Arc::new(values), collation: collation.clone() }
    }

    pub(crate) fn contains(&self, value: &Bson) -> bool {
        self.ascending.binary_search_by(|member| self.collation.compare(member, value)).is_ok()
    }

    /// As [`ValueSet::contains`], if that needs no decoding.
    pub(super) fn contains_raw(&self, value: RawValue<'_>) -> Option<bool> {
        let mut members = &self.ascending[..];
        while let (below, [middle, above @ ..]) = members.split_at(members.len() / 2) {
            members = match value.compare_undecoded(RawValue::of_scalar(middle)?, &self.collation)? {
                Ordering::Less => below,
                Ordering::Equal => return Some(true),
                Ordering::Greater => above,
            };
        }
        Some(false)
    }

    pub(super) fn has_arrays(&self) -> bool {
        let first = self.ascending.partition_point(|member| TypeClass::of(member) < TypeClass::Array);
        matches!(self.ascending.get(first), Some(Bson::Array(_)))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Bson> {
        self.ascending.iter()
    }
}
