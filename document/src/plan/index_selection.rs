//! Selects indexes.
//!
//! A collection scan is used only if no index has bounds for the filter or the order of the sort, as in MongoDB.
//! Otherwise the cheapest index is used, the first among equals.

use super::{
    Clause, Direction, Hint, IndexCandidate, KeyRange, Plan, PlanRequest, Source,
    access::Access,
    choice::{Choice, counted},
    conjunction::Conjunction,
    indexed::Indexed,
    order::{Order, order},
    ranked,
};
use crate::ErrorCode;
use crate::{Collation, DocumentError, IndexSpec, path::FieldPath};

/// Limit on the scans of a plan; an `$or` or an `$in` that needs more isn't used.
const MAX_SCANS: usize = 200;

/// Number of choices for which the planner counts keys in the indexes.
const MAX_COMPARED: usize = 8;

/// The most ranges of a plan that is built only to be tried.
const MAX_TRIED_RANGES: usize = 100_000;

/// The limits up to which the keys of an `$or`'s branch are counted, until an index has fewer.
const BRANCH_COUNTS: [usize; 4] = [16, 128, 1024, 8192];

/// Creates the plan for `request` by estimates.
///
/// # Errors
///
/// `BadValue` for a hint that names no index, `IndexNotFound` for a key pattern of several indexes.
pub fn plan(request: &PlanRequest<'_>, candidates: &[IndexCandidate<'_>]) -> Result<Plan, DocumentError> {
    Ok(select(request, candidates, false)?.swap_remove(0))
}

/// The plans that are worth a trial, the most promising first. There is at least one.
///
/// # Errors
///
/// As [`plan`].
pub fn plans(
    request: &PlanRequest<'_>,
    candidates: &[IndexCandidate<'_>],
) -> Result<Vec<Plan>, DocumentError> {
    select(request, candidates, true)
}

fn select(
    request: &PlanRequest<'_>,
    candidates: &[IndexCandidate<'_>],
    for_trial: bool,
) -> Result<Vec<Plan>, DocumentError> {
    let asked = request.filter.collation();
    let partials: Vec<Option<Clause>> =
        candidates.iter().map(|candidate| partial_clause(candidate.spec, asked)).collect();
    let sources = sources(request.hint, request, candidates, &partials)?;
    if let Some(Hint::Range(range)) = request.hint
        && !request.filter.searches()
    {
        // A hint leaves a single source.
        return Ok(vec![range.plan(request, sources[0])?]);
    }
    let clause = request.filter.clause();
    let conjunction = Conjunction::new(&clause);
    if request.ranks
        && let Some(plan) = ranked::plan(request, &conjunction, &sources)?
    {
        return Ok(vec![plan]);
    }
    let first = sources[0].spec;
    let mut sources: Vec<_> = sources.into_iter().flat_map(|index| index.for_each_leaf(&clause)).collect();
    if request.hint.is_some() {
        sources.retain(|index| index.leaf.is_none() || index.has_derived_entries(&conjunction));
    }
    if sources.is_empty()
        && first.derived_position() > 0
        && !first.is_partial()
        && conjunction.on(&first.fields()[0].path).is_some()
    {
        // MongoDB's compound wildcard indexes also have the documents without any of their paths.
        return select(&PlanRequest { hint: None, ..request.clone() }, candidates, for_trial);
    }
    if sources.is_empty() {
        return Err(DocumentError::new(
            ErrorCode::NoQueryExecutionPlans,
            "the hinted wildcard index has no path that the filter requires",
        ));
    }
    let sort = request.sort.map_or_else(Vec::new, |sort| sort.fields().collect());
    let planner = Planner { request, sources, sort, for_trial };
    if conjunction.is_impossible() {
        return Ok(vec![Plan::nothing()]);
    }
    if request.has_insertion_order && matches!(request.hint, Some(Hint::Natural(_))) {
        return Ok(vec![planner.in_insertion_order()]);
    }
    let Some(choices) = planner.choices(&conjunction) else { return Ok(vec![Plan::nothing()]) };
    let chosen = match choices.len() {
        0 if request.has_insertion_order => return Ok(vec![planner.in_insertion_order()]),
        0 => vec![planner.whole(&conjunction)],
        1 => choices,
        _ if for_trial => contenders(by_cost(choices, request, &conjunction, false), request),
        _ => vec![cheapest(choices, request, &conjunction)],
    };
    Ok(chosen.into_iter().map(|choice| Plan::new(choice, request)).collect())
}

/// The condition of a partial index, as far as it is known in the collation of the request.
fn partial_clause(spec: &IndexSpec, asked: &Collation) -> Option<Clause> {
    let clause = spec.partial()?.clause();
    Some(if spec.collation() != asked && clause.depends_on_collation() { Clause::Opaque } else { clause })
}

/// The choice with the lowest estimated cost, or if several are similar, with the lowest counted one.
fn cheapest<'c>(
    choices: Vec<Choice<'c>>,
    request: &PlanRequest<'_>,
    conjunction: &Conjunction<'_>,
) -> Choice<'c> {
    let mut choices = by_cost(choices, request, conjunction, false);
    if request.count_keys.is_some() && !choices[0].is_unique() {
        choices.truncate(MAX_COMPARED);
        choices = by_cost(choices, request, conjunction, true);
    }
    choices.swap_remove(0)
}

/// Sorts by [`Choice::cost`].
fn by_cost<'c>(
    choices: Vec<Choice<'c>>,
    request: &PlanRequest<'_>,
    conjunction: &Conjunction<'_>,
    looks: bool,
) -> Vec<Choice<'c>> {
    let cost = |choice: Choice<'c>| (choice.cost(request, conjunction, looks), choice);
    let mut costs: Vec<(f64, Choice<'c>)> = choices.into_iter().map(cost).collect();
    costs.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    costs.into_iter().map(|(_, choice)| choice).collect()
}

/// Those of the sorted `choices` that can be the best. One that reads only what it returns has no rival.
fn contenders<'c>(mut choices: Vec<Choice<'c>>, request: &PlanRequest<'_>) -> Vec<Choice<'c>> {
    let is_ideal = |choice: &Choice<'_>| {
        choice.is_unique() || (choice.is_exact() && !choice.sorts(request) && !choice.repeats())
    };
    if let Some(place) = choices.iter().position(is_ideal) {
        return vec![choices.swap_remove(place)];
    }
    // Up to each match, the bounded scan passes a part of the documents that the other one does.
    if choices.iter().any(Choice::is_ordered_and_bounded) {
        choices.retain(|choice| !choice.is_only_ordered(request));
    }
    let mut choices = choices.into_iter();
    let first = choices.next();
    first
        .into_iter()
        .chain(choices.filter(|choice| choice.ranges() <= MAX_TRIED_RANGES))
        .take(MAX_COMPARED)
        .collect()
}

/// The available sources, the collection first.
fn sources<'c>(
    hint: Option<&Hint>,
    request: &PlanRequest<'c>,
    candidates: &[IndexCandidate<'c>],
    partials: &'c [Option<Clause>],
) -> Result<Vec<Indexed<'c>>, DocumentError> {
    let asked = request.filter.collation();
    let has_insertion_order = request.has_insertion_order;
    let collection = Indexed {
        source: Source::Collection,
        spec: IndexSpec::shared_id_index(),
        multikey: 0,
        partial: None,
        asked,
        has_insertion_order,
        leaf: None,
        finds_nearest: false,
    };
    let indexes = candidates.iter().zip(partials).enumerate().map(|(place, (candidate, partial))| Indexed {
        source: Source::Index(place),
        spec: candidate.spec,
        multikey: candidate.multikey,
        partial: partial.as_ref(),
        ..collection
    });
    let indexes = indexes.filter(|index| !index.spec.is_hidden());
    let all = std::iter::once(collection).chain(indexes);
    let named: Vec<Indexed<'c>> = match hint {
        None => return Ok(all.collect()),
        Some(Hint::Range(range)) => return sources(Some(&range.index), request, candidates, partials),
        Some(Hint::Natural(_)) => return Ok(vec![collection]),
        Some(Hint::Name(name)) => all.filter(|index| index.spec.name() == name).collect(),
        Some(Hint::Keys(keys)) => all.filter(|index| index.spec.has_keys(keys)).collect(),
    };
    match named.len() {
        1 if named[0].source == Source::Collection && !request.has_id_index => {
            Err(DocumentError::bad_value("a time series has no index of _id"))
        }
        0 => Err(DocumentError::bad_value("hint provided does not correspond to an existing index")),
        1 => Ok(named),
        // With a default collation, the index of `_id` is not the collection itself.
        2 if named[1].spec.is_id_index() => Ok(vec![named[1]]),
        _ => Err(DocumentError::index_not_found("Hint matched multiple indexes, must hint by index name")),
    }
}

struct Planner<'r, 'c> {
    request: &'r PlanRequest<'r>,
    sources: Vec<Indexed<'c>>,
    sort: Vec<(&'r FieldPath, bool)>,
    for_trial: bool,
}

impl<'c> Planner<'_, 'c> {
    /// The sources whose keys can be searched.
    fn indexes(&self) -> impl Iterator<Item = &Indexed<'c>> {
        self.sources.iter().filter(|index| self.request.has_id_index || index.source != Source::Collection)
    }

    /// The choices that are better than a collection scan; None if nothing can match.
    fn choices(&self, conjunction: &Conjunction<'c>) -> Option<Vec<Choice<'c>>> {
        let mut choices = Vec::new();
        for index in self.indexes() {
            let access = Access::new(conjunction, *index);
            if self.request.hint.is_none() && !access.is_complete(conjunction) {
                continue;
            }
            if access.is_empty() && access.is_complete(conjunction) {
                return None;
            }
            let order = self.order(&access, conjunction, true);
            let is_ordered = order.is_some() && !self.sort.is_empty();
            if !access.bounds.is_empty() || is_ordered || self.request.hint.is_some() {
                choices.push(Choice { accesses: vec![(access.jumping(conjunction, self.for_trial), order)] });
            }
        }
        if !self.request.one_scan && !matches!(self.request.hint, Some(Hint::Natural(_))) {
            for branches in &conjunction.alternatives {
                let orders = if self.sort.is_empty() { &[false][..] } else { &[true, false] };
                let unions = orders.iter().filter_map(|ordered| self.union(conjunction, branches, *ordered));
                for union in unions.map(|accesses| Choice { accesses }) {
                    // Without a trial, all versions must choose the same.
                    if !self.for_trial || !choices.iter().any(|single| union.contains(single, self.request)) {
                        choices.push(union);
                    }
                }
            }
        }
        Some(choices)
    }

    /// The scan of the collection, or of the hinted index.
    fn whole(&self, conjunction: &Conjunction<'c>) -> Choice<'c> {
        // The collection is first, and a hint leaves a single source.
        let access = Access::new(conjunction, self.sources[0]);
        let order = self.order(&access, conjunction, true);
        Choice { accesses: vec![(access, order)] }
    }

    /// The scan of all documents by their sequence numbers, which no condition narrows.
    fn in_insertion_order(&self) -> Plan {
        let access = Access {
            index: self.sources[0],
            bounds: Vec::new(),
            exact: self.request.filter.is_empty(),
            jumps: None,
        };
        let mut plan = Plan::new(Choice { accesses: vec![(access, None)] }, self.request);
        // An access without bounds is a single scan.
        plan.scans[0].ranges = vec![KeyRange::insertion_order()];
        plan
    }

    /// The order of an access, if it is available and matches the sort. Without a sort, any order is accepted.
    fn order(&self, access: &Access<'_>, conjunction: &Conjunction<'_>, alone: bool) -> Option<Order> {
        if !self.sort.is_empty() && !access.index.spec.is_plain() {
            return None;
        }
        let order = order(access, conjunction, &self.sort, alone)?;
        let scans = access.combinations(order.fixed);
        let can_merge = !self.request.one_scan && order.contiguous && scans <= MAX_SCANS;
        (can_merge || (alone && scans == 1)).then_some(order)
    }

    /// One or more accesses for each branch of an `$or`; None if a branch has none.
    fn union(
        &self,
        conjunction: &Conjunction<'c>,
        branches: &'c [Clause],
        ordered: bool,
    ) -> Option<Vec<(Access<'c>, Option<Order>)>> {
        if branches.len() > MAX_SCANS {
            return None;
        }
        let mut union = Vec::new();
        for branch in branches {
            union.extend(self.branch(&conjunction.branch(branch), ordered)?);
            let scans: usize = union
                .iter()
                .map(|(access, order): &(Access<'c>, Option<Order>)| {
                    order.map_or(1, |order| access.combinations(order.fixed))
                })
                .sum();
            if scans > MAX_SCANS {
                return None;
            }
        }
        Some(union)
    }

    fn branch(
        &self,
        conjunction: &Conjunction<'c>,
        ordered: bool,
    ) -> Option<Vec<(Access<'c>, Option<Order>)>> {
        if conjunction.is_impossible() {
            return Some(Vec::new());
        }
        let documents = self.request.documents as f64;
        let mut usable = Vec::new();
        for index in self.indexes() {
            let access = Access::new(conjunction, *index);
            if access.bounds.is_empty() || !access.is_complete(conjunction) {
                continue;
            }
            if access.is_empty() {
                return Some(Vec::new());
            }
            let order = if ordered { self.order(&access, conjunction, false) } else { None };
            if order.is_some() || !ordered {
                // They decide in which branch a document counts, and a write's next window may be planned without them.
                usable.push((
                    access.jumping(conjunction, self.for_trial && self.request.count_keys.is_some()),
                    order,
                ));
            }
        }
        if usable.is_empty() {
            let mut inner = conjunction.alternatives.iter();
            return inner.find_map(|branches| self.union(conjunction, branches, ordered));
        }
        usable.sort_by(|(a, _), (b, _)| a.rows(documents).total_cmp(&b.rows(documents)));
        let place = self.with_fewest_keys(&usable).unwrap_or(0);
        Some(vec![usable.swap_remove(place)])
    }

    /// The place of the access with the fewest keys, if they may be counted and the first is not plainly the best.
    fn with_fewest_keys(&self, usable: &[(Access<'c>, Option<Order>)]) -> Option<usize> {
        let first = &usable[0].0;
        if !self.for_trial || usable.len() == 1 || first.exact || first.is_unique() {
            return None;
        }
        let count = self.request.count_keys?;
        BRANCH_COUNTS.into_iter().find_map(|limit| {
            let counts = usable.iter().take(MAX_COMPARED).map(|(access, _)| counted(access, count, limit));
            counts.enumerate().filter_map(|(place, keys)| Some((keys?, place))).min().map(|(_, place)| place)
        })
    }
}

/// The direction that a hint requests.
pub(super) fn natural_direction(hint: Option<&Hint>) -> Direction {
    match hint {
        Some(Hint::Natural(direction)) => *direction,
        _ => Direction::Forward,
    }
}
