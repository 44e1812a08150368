//! One way to execute a request, and its cost.

use super::{
    CountKeys, PlanRequest, Source, access::Access, conjunction::Conjunction, order::Order, ranges::ranges,
};

/// Limit on the keys that the planner counts in an index.
const LOOKED_AT: usize = 100;

/// Limit on the ranges in which it counts.
const LOOKED_INTO: usize = 16;

/// The cost of reading an entry's document, in entries.
const FETCH: f64 = 4.0;

/// The cost of reading a document during a scan.
const PASS: f64 = 2.0;

/// Accesses that together find all matches.
pub(super) struct Choice<'c> {
    pub(super) accesses: Vec<(Access<'c>, Option<Order>)>,
}

impl Choice<'_> {
    /// Whether the matches come in the order of the sort.
    pub(super) fn is_ordered(&self) -> bool {
        self.accesses.iter().all(|(_, order)| order.is_some())
    }

    /// Whether its matches still have to be sorted.
    pub(super) fn sorts(&self, request: &PlanRequest<'_>) -> bool {
        request.sort.is_some_and(|sort| !sort.is_empty()) && !self.is_ordered()
    }

    /// The number of ranges that it reads.
    pub(super) fn ranges(&self) -> usize {
        self.accesses.iter().map(|(access, _)| access.combinations(access.bounds.len())).sum()
    }

    /// Whether every document that is found is a match.
    pub(super) fn is_exact(&self) -> bool {
        self.accesses.iter().all(|(access, _)| access.exact)
    }

    /// Whether it finds at most one document.
    pub(super) fn is_unique(&self) -> bool {
        matches!(self.accesses.as_slice(), [(access, _)]
            if access.is_unique() && access.combinations(access.bounds.len()) == 1)
    }

    /// Whether a document can be found more than once.
    pub(super) fn repeats(&self) -> bool {
        self.accesses.len() > 1 || self.accesses.iter().any(|(access, _)| access.repeats())
    }

    /// Whether it reads all that `single` does and more, without saving a sort. That is so for an `$or` with a branch that only
    /// the conditions beside the `$or` narrow.
    pub(super) fn contains(&self, single: &Self, request: &PlanRequest<'_>) -> bool {
        let [(only, _)] = single.accesses.as_slice() else { return false };
        let is_same = |access: &Access<'_>| {
            access.index.source == only.index.source
                && access.jumps.is_none()
                && access
                    .bounds
                    .iter()
                    .map(|bound| &bound.keys.intervals)
                    .eq(only.bounds.iter().map(|bound| &bound.keys.intervals))
        };
        self.accesses.len() > 1
            && !self.is_exact()
            && (self.sorts(request) || !single.sorts(request))
            && self.accesses.iter().any(|(access, _)| is_same(access))
    }

    /// Whether it has the order of a sort, from a part of an index.
    pub(super) fn is_ordered_and_bounded(&self) -> bool {
        matches!(self.accesses.as_slice(), [(access, Some(_))] if !access.bounds.is_empty() && !access.repeats())
    }

    /// Whether it passes every document, in an index that has only the fields of the sort.
    pub(super) fn is_only_ordered(&self, request: &PlanRequest<'_>) -> bool {
        let ([(access, Some(_))], Some(sort)) = (self.accesses.as_slice(), request.sort) else {
            return false;
        };
        let spec = access.index.spec;
        access.bounds.is_empty()
            && access.jumps.is_none()
            && !spec.is_partial()
            && !spec.is_sparse()
            && spec.fields().len() == sort.fields().count()
    }

    /// Whether index entries suffice.
    pub(super) fn is_covered(&self, request: &PlanRequest<'_>) -> bool {
        let Some(needed) = request.needed else { return false };
        let tested = if self.is_exact() { Some(Vec::new()) } else { request.filter.paths() };
        let Some(tested) = tested else { return false };
        let sort = request.sort.filter(|_| !self.is_ordered());
        let sorted: Vec<&str> =
            sort.iter().flat_map(|sort| sort.fields()).map(|(path, _)| path.text()).collect();
        !self.repeats()
            && self.accesses.iter().all(|(access, _)| {
                let tested = tested.iter().map(|path| path.text());
                access.covers(needed.iter().map(String::as_str).chain(tested).chain(sorted.iter().copied()))
            })
    }

    /// The cost of finding what `request` needs, in entries. `looks` allows counting in the indexes.
    pub(super) fn cost(&self, request: &PlanRequest<'_>, conjunction: &Conjunction<'_>, looks: bool) -> f64 {
        let documents = request.documents as f64;
        let fetch = if self.is_covered(request) { 0.0 } else { FETCH };
        let mut rows = 0.0;
        let mut cost = 0.0;
        for (access, _) in &self.accesses {
            let found = match request.count_keys.filter(|_| looks) {
                Some(_) => looked_up(access, request),
                None => access.rows(documents),
            };
            rows += found;
            let is_in_place = access.index.source == Source::Collection && !request.has_insertion_order;
            cost += found * if is_in_place { PASS } else { 1.0 + fetch };
        }
        let matches = (conjunction.share() * documents).min(rows).max(1.0);
        if self.sorts(request) {
            return cost + matches * f64::from((matches as u64).ilog2() + 1);
        }
        // It ends when there are enough.
        request.limit.map_or(cost, |limit| cost * (limit as f64 / matches).min(1.0))
    }
}

/// The number of keys of an access, estimated if there are many.
fn looked_up(access: &Access<'_>, request: &PlanRequest<'_>) -> f64 {
    let guess = access.rows(request.documents as f64);
    let Some(count) = request.count_keys else { return guess };
    if access.is_unique()
        || access.bounds.is_empty()
        || access.combinations(access.bounds.len()) > LOOKED_INTO
    {
        return guess;
    }
    counted(access, count, LOOKED_AT).map_or(guess.max(LOOKED_AT as f64), |keys| keys as f64)
}

/// The number of keys of an access; `None` from `limit` on, or if it has more ranges than that.
pub(super) fn counted(access: &Access<'_>, count: &CountKeys<'_>, limit: usize) -> Option<usize> {
    if access.combinations(access.bounds.len()) > limit {
        return None;
    }
    ranges(access, 0).iter().flat_map(|(_, ranges)| ranges).try_fold(0, |seen, range| {
        Some(seen + count(access.index.source, range, limit - seen)).filter(|seen| *seen < limit)
    })
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use crate::{Filter, IndexCandidate, IndexSpec, PlanRequest, Sort, plans};

    #[test]
    fn an_index_of_the_sort_alone_is_tried_only_if_no_narrower_scan_has_the_order() {
        let specs =
            [doc! {"a": 1, "at": 1}, doc! {"at": 1}].map(|key| IndexSpec::parse(&doc! {"key": key}).unwrap());
        let candidates = specs.each_ref().map(|spec| IndexCandidate { spec, multikey: 0 });
        let sort = Sort::parse(&doc! {"at": -1}).unwrap();
        for (condition, tried) in [(doc! {"$eq": 1}, 1), (doc! {"$in": [1, 5]}, 1), (doc! {"$gt": 1}, 2)] {
            let filter = Filter::parse(&doc! {"a": &condition, "other": 1}).unwrap();
            let request =
                PlanRequest { sort: Some(&sort), limit: Some(20), ..PlanRequest::new(&filter, 1000) };
            assert_eq!(plans(&request, &candidates).unwrap().len(), tried, "{condition}");
        }
    }

    #[test]
    fn a_union_is_tried_only_if_each_branch_reads_less_than_a_single_scan() {
        let specs = [doc! {"a": 1}, doc! {"b": 1}].map(|key| IndexSpec::parse(&doc! {"key": key}).unwrap());
        let candidates = specs.each_ref().map(|spec| IndexCandidate { spec, multikey: 0 });
        for (branches, has_union) in [
            ([doc! {"c": 1}, doc! {"d": 1}], false),
            ([doc! {"b": 1}, doc! {"d": 1}], false),
            ([doc! {"b": 1}, doc! {"a": 7, "d": 1}], true),
        ] {
            let filter = Filter::parse(&doc! {"a": {"$gt": 1}, "$or": branches.to_vec()}).unwrap();
            let plans = plans(&PlanRequest::new(&filter, 1000), &candidates).unwrap();
            assert_eq!(plans.iter().any(|plan| plan.scans().len() > 1), has_union, "{branches:?}");
        }
    }
}
