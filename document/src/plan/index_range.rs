//! `min` and `max` of a find: bounds on whole keys, in the order and the collation of an index.
//!
//! Source: `cursor.min()` and `cursor.max()` in MongoDB's manual.

use bson::Document;

use super::{
    Clause, Hint, KeyRange, Plan, PlanRequest, access::Access, choice::Choice, conjunction::Conjunction,
    indexed::Indexed, order::order,
};
use crate::{DocumentError, IndexSpec, index::FieldKind};

/// The keys of an index from `min`, included, to `max`, excluded. Created by [`Hint::with_range`].
#[derive(Clone, PartialEq)]
pub struct IndexRange {
    pub(super) index: Hint,
    min: Document,
    max: Document,
}

impl Hint {
    /// Limits the index of `hint` to a range. An empty document is no bound.
    ///
    /// # Errors
    ///
    /// 51173 for a bound without the hint of an index, 51176 for bounds with different fields. Planning fails with
    /// 51174 if the fields are not those of the index, and with 51175 if the range is empty.
    pub fn with_range(
        hint: Option<Self>,
        min: Document,
        max: Document,
    ) -> Result<Option<Self>, DocumentError> {
        if min.is_empty() && max.is_empty() {
            return Ok(hint);
        }
        if !min.is_empty() && !max.is_empty() && !min.keys().eq(max.keys()) {
            return Err(DocumentError::location(51176, "min and max must have the same field names"));
        }
        match hint {
            Some(index @ (Self::Name(_) | Self::Keys(_))) => {
                Ok(Some(Self::Range(Box::new(IndexRange { index, min, max }))))
            }
            _ => Err(DocumentError::location(51173, "min and max require a hint that specifies an index")),
        }
    }
}

impl IndexRange {
    /// A scan of the range. The filter doesn't narrow it: another element of an array may satisfy the filter.
    pub(super) fn plan(&self, request: &PlanRequest<'_>, index: Indexed<'_>) -> Result<Plan, DocumentError> {
        let full = KeyRange::full();
        let lower = key(index.spec, &self.min)?.unwrap_or(full.lower);
        let upper = key(index.spec, &self.max)?.unwrap_or(full.upper);
        if lower >= upper {
            return Err(DocumentError::location(51175, "min must come before max in the order of the index"));
        }
        let clause = Clause::Opaque;
        let conjunction = Conjunction::new(&clause);
        let access = Access::new(&conjunction, index);
        let sort = request.sort.map_or_else(Vec::new, |sort| sort.fields().collect());
        // The element by which an array sorts can be outside of the range.
        let order = order(&access, &conjunction, &sort, true).filter(|_| index.multikey == 0);
        let mut plan = Plan::new(Choice { accesses: vec![(access, order)] }, request);
        // An access without bounds is a single scan.
        plan.scans[0].ranges = vec![KeyRange { lower, upper }];
        plan.ranged = true;
        Ok(plan)
    }
}

fn key(spec: &IndexSpec, bound: &Document) -> Result<Option<Vec<u8>>, DocumentError> {
    if bound.is_empty() {
        return Ok(None);
    }
    if !bound.keys().eq(spec.key_pattern().keys()) {
        let message = "min and max must have the fields of the hinted index, in its order";
        return Err(DocumentError::location(51174, message));
    }
    if !spec.is_plain() || spec.fields().iter().any(|field| field.kind == FieldKind::Hashed) {
        return Err(DocumentError::location(
            51174,
            "min and max need an index with only ascending and descending fields",
        ));
    }
    spec.key_of(&bound.values().map(Some).collect::<Vec<_>>()).map(Some)
}
