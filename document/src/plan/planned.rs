//! The result of planning.

use std::sync::Arc;

use super::{
    Direction, Hint, IndexCandidate, Intervals, KeyRange, Matches, PlanRequest, ReadCollection, Scan, Source,
    choice::Choice, index_selection::natural_direction, ranges::ranges, ranked::Ranking,
};
use crate::{Filter, IndexSpec, path::lies_within};

/// How to find the matches of a request; executed by [`Plan::matches`].
#[derive(Clone)]
pub struct Plan {
    pub(super) scans: Vec<Scan>,
    /// Whether the scans are merged by key; otherwise they are read sequentially.
    pub(super) merged: bool,
    /// Whether a document can be found more than once.
    pub(super) repeats: bool,
    pub(super) covered: bool,
    pub(super) filters: bool,
    pub(super) sorts: bool,
    /// Whether `min` and `max` bound the scan, instead of the filter.
    pub(super) ranged: bool,
    /// Whether a hint or the sort selected the source: the collection then counts as the index of `_id`.
    pub(super) asks_for_index: bool,
    pub(super) bounds: Vec<Bounds>,
    /// Whether each field descends that [`Plan::group_of`] covers.
    pub(super) group_fields: Vec<bool>,
    /// With what is left of the filter.
    pub(super) ranking: Option<(Ranking, Filter)>,
}

/// The key bounds of an index scan, field by field, for explanations.
#[derive(Clone)]
pub(super) struct Bounds {
    pub(super) source: Source,
    pub(super) direction: Direction,
    pub(super) fields: Vec<Intervals>,
    pub(super) multikey: u64,
}

impl Plan {
    /// The plan for an unsatisfiable request.
    pub(super) fn nothing() -> Self {
        Self {
            scans: Vec::new(),
            merged: false,
            repeats: false,
            covered: false,
            filters: false,
            sorts: false,
            ranged: false,
            asks_for_index: false,
            bounds: Vec::new(),
            group_fields: Vec::new(),
            ranking: None,
        }
    }

    /// The plan that tests the documents in these ranges of record keys, which ascend.
    pub fn of_records(ranges: Vec<KeyRange>) -> Self {
        let source = Source::Collection;
        let direction = Direction::Forward;
        let scan = Scan { source, ranges, direction, fixed: 0, entry_filter: None, jumps: None };
        Self { scans: vec![scan], filters: true, ..Self::nothing() }
    }

    pub(super) fn new(choice: Choice<'_>, request: &PlanRequest<'_>) -> Self {
        let wants_order = request.sort.is_some_and(|sort| !sort.is_empty());
        let is_ordered = wants_order && choice.is_ordered();
        let covered = choice.is_covered(request);
        let mut scans = Vec::new();
        let mut bounds = Vec::new();
        for (access, order) in &choice.accesses {
            let order = order.filter(|_| is_ordered);
            let source = access.index.source;
            let direction = order.map_or_else(|| natural_direction(request.hint), |order| order.direction);
            let fixed = order.filter(|order| order.contiguous).map_or(0, |order| order.fixed);
            let entry_filter = if covered { None } else { access.entry_filter(request.filter).map(Arc::new) };
            scans.extend(ranges(access, fixed).into_iter().map(|(fixed, ranges)| Scan {
                source,
                ranges,
                direction,
                fixed,
                entry_filter: entry_filter.clone(),
                jumps: access.jumps.clone(),
            }));
            let fields = access.bounds.iter().map(|bound| bound.keys.intervals.clone()).collect();
            bounds.push(Bounds { source, direction, fields, multikey: access.index.multikey });
        }
        Self {
            merged: is_ordered && scans.len() > 1,
            scans,
            repeats: choice.repeats(),
            covered,
            filters: !choice.is_exact(),
            sorts: wants_order && !is_ordered,
            ranged: false,
            asks_for_index: is_ordered || !matches!(request.hint, None | Some(Hint::Natural(_))),
            bounds,
            group_fields: Vec::new(),
            ranking: None,
        }
    }

    /// The scans; none if nothing can match.
    pub fn scans(&self) -> &[Scan] {
        &self.scans
    }

    /// The plan's only scan, if it reads the documents themselves. Its matches are those that pass the filter, if
    /// [`Plan::needs_filter`].
    pub fn collection_scan(&self) -> Option<&Scan> {
        match self.scans.as_slice() {
            [scan] if scan.source == Source::Collection && !self.repeats => Some(scan),
            _ => None,
        }
    }

    /// The plan's only scan and the position of its index, if it takes every entry in its ranges.
    fn plain_index_scan(&self) -> Option<(&Scan, usize)> {
        let [scan @ Scan { source: Source::Index(index), entry_filter: None, jumps: None, .. }] =
            &self.scans[..]
        else {
            return None;
        };
        (!(self.merged || self.passes_groups())).then_some((scan, *index))
    }

    /// The plan's only scan, if the value of each of its entries is a copy of a match.
    pub fn scan_of_copies(&self, candidates: &[IndexCandidate<'_>]) -> Option<&Scan> {
        let (scan, index) = self.plain_index_scan()?;
        let IndexCandidate { spec, multikey } = candidates[index];
        (spec.holds_documents() && multikey == 0 && !self.filters).then_some(scan)
    }

    /// The plan's only scan and its index, if each of its entries names another document that must be read.
    pub fn fetching_scan<'c>(&self, candidates: &[IndexCandidate<'c>]) -> Option<(&Scan, &'c IndexSpec)> {
        let (scan, index) = self.plain_index_scan()?;
        let spec = candidates[index].spec;
        let needs_none = self.covered || spec.holds_documents();
        let passes_some = self.repeats || self.ranking.is_some();
        (!(needs_none || passes_some)).then_some((scan, spec))
    }

    /// Whether the scans are merged, each reading one key ahead; otherwise they are read sequentially.
    pub fn is_merged(&self) -> bool {
        self.merged
    }

    /// Whether each scanned key is one match: the keys alone then give the count.
    pub fn counts_by_keys(&self) -> bool {
        !self.filters && !self.repeats && (self.ranking.is_none() || !self.merged)
    }

    /// The same plan for callers that accept duplicates, which saves the work of detecting them.
    #[must_use]
    pub fn with_repetitions(self) -> Self {
        Self { repeats: false, ..self }
    }

    /// Whether the matches still have to be sorted.
    pub fn needs_sort(&self) -> bool {
        self.sorts
    }

    /// Whether a whole collection or index is scanned: no key supports the filter.
    pub fn reads_all(&self) -> bool {
        let is_whole = |range: &KeyRange| *range == KeyRange::full() || *range == KeyRange::insertion_order();
        self.scans.iter().any(|scan| matches!(&scan.ranges[..], [range] if is_whole(range)))
    }

    /// Whether each scan has bounds for the top-level field `name`, or for a part of it.
    pub fn is_narrowed_by(&self, name: &str, candidates: &[IndexCandidate<'_>]) -> bool {
        self.bounds.iter().all(|bounds| match bounds.source {
            Source::Index(index) => candidates[index].spec.fields()[..bounds.fields.len()]
                .iter()
                .any(|field| lies_within(field.path.text(), name)),
            Source::Collection => false,
        })
    }

    /// Whether the filter must still be evaluated for the results of the scans.
    pub fn needs_filter(&self) -> bool {
        self.filters
    }

    /// Whether only index entries are read.
    pub fn is_covered(&self) -> bool {
        self.covered
    }

    /// Finds the matches. `filter` and `candidates` must be those of the request.
    pub fn matches<'v, V: ReadCollection>(
        &'v self,
        view: &'v V,
        filter: &'v Filter,
        candidates: &'v [IndexCandidate<'v>],
    ) -> Matches<'v, V> {
        Matches::new(self, view, filter, candidates)
    }
}

impl std::fmt::Debug for Plan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Bounds are content.
        f.debug_struct("Plan")
            .field("scans", &self.scans.len())
            .field("covered", &self.covered)
            .field("filters", &self.filters)
            .field("sorts", &self.sorts)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;
    use crate::plan;

    #[test]
    fn without_a_key_all_is_read() {
        for (filter, reads_all) in [
            (doc! {}, true),
            (doc! {"a": 1}, true),
            (doc! {"_id": {"$gt": 1}}, false),
            (doc! {"_id": 1, "a": 1}, false),
            (doc! {"$or": [{"_id": 1}, {"a": 1}]}, true),
        ] {
            let filter = Filter::parse(&filter).unwrap();
            let plan = plan(&PlanRequest::new(&filter, 1000), &[]).unwrap();
            assert_eq!(plan.reads_all(), reads_all);
        }
    }
}
