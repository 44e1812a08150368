//! Builds indexes on a sample, and runs a query there with the real planner, to count what it would examine.

use std::collections::BTreeMap;

use bson::Document;
use coffer_document::{
    Direction, DocumentError, Filter, IndexCandidate, IndexSpec, KeyRange, Plan, PlanRequest, ReadCollection,
    Scan, Sort, Source, Stream, encode_key, plans,
};
use coffer_replica::Deadline;

/// A first match that takes this many times the average is no accident: the matches lie at the end of the scan.
const LATE: f64 = 8.0;

/// An inconclusive trial: the index can't be built, the query fails, or time or memory is used up.
pub(super) struct NoResult;

impl From<DocumentError> for NoResult {
    fn from(_: DocumentError) -> Self {
        Self
    }
}

/// A query to try.
pub(super) struct Search {
    pub(super) filter: Filter,
    pub(super) sort: Sort,
    /// The matches after which it stops, including skipped ones.
    pub(super) limit: Option<u64>,
    /// The matches that it really had, for when they are too rare for the sample.
    pub(super) matches: u64,
}

/// An estimate for the whole collection. Less is better, field by field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Estimate {
    /// Keys or documents, whichever are more.
    pub(super) examined: u64,
    documents: u64,
    sorts: bool,
}

/// An index with the entries of the sample.
#[derive(Clone)]
pub(super) struct Built {
    pub(super) spec: IndexSpec,
    multikey: u64,
    entries: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// A sample as a collection.
pub(super) struct Trial {
    documents: BTreeMap<Vec<u8>, Document>,
    total: u64,
    deadline: Deadline,
}

impl Trial {
    /// `documents` stand for `total`.
    pub(super) fn new(documents: Vec<Document>, total: u64, deadline: Deadline) -> Self {
        let keyed = |document: Document| Some((encode_key(document.get("_id")?).ok()?, document));
        Self { documents: documents.into_iter().filter_map(keyed).collect(), total, deadline }
    }

    pub(super) fn sampled(&self) -> u64 {
        self.documents.len() as u64
    }

    pub(super) fn proceed(&self) -> Result<(), NoResult> {
        if self.deadline.is_over() { Err(NoResult) } else { coffer_memory::check().map_err(|_| NoResult) }
    }

    /// `multikey`: the arrays that the index has met outside of the sample.
    pub(super) fn build(&self, spec: IndexSpec, mut multikey: u64) -> Result<Built, NoResult> {
        let mut entries = BTreeMap::new();
        for (id, document) in &self.documents {
            self.proceed()?;
            let own = spec.entries(document)?;
            multikey |= own.multikey;
            for (position, key) in own.keys.iter().enumerate() {
                entries.insert([key.as_slice(), id].concat(), own.value_at(position).into_owned());
            }
        }
        Ok(Built { spec, multikey, entries })
    }

    /// What the best plan with these indexes examines.
    pub(super) fn estimate(&self, search: &Search, indexes: &[&Built]) -> Result<Estimate, NoResult> {
        let candidates: Vec<_> = indexes
            .iter()
            .map(|index| IndexCandidate { spec: &index.spec, multikey: index.multikey })
            .collect();
        let request = PlanRequest {
            sort: Some(&search.sort),
            limit: search.limit,
            ..PlanRequest::new(&search.filter, self.total)
        };
        let view = View { trial: self, indexes };
        let run = |plan: &Plan| self.run(search, plan, &view, &candidates);
        let estimates: Vec<_> = plans(&request, &candidates)?.iter().map(run).collect::<Result<_, _>>()?;
        estimates.into_iter().min().ok_or(NoResult)
    }

    fn run(
        &self,
        search: &Search,
        plan: &Plan,
        view: &View<'_>,
        candidates: &[IndexCandidate<'_>],
    ) -> Result<Estimate, NoResult> {
        let mut matches = plan.matches(view, &search.filter, candidates);
        let mut found = 0_u64;
        let mut until_first = 0;
        while matches.next().transpose()?.is_some() {
            if found == 0 {
                until_first = matches.keys_examined().max(matches.documents_examined());
            }
            found += 1;
        }
        let documents = matches.documents_examined() as f64;
        let work = documents.max(matches.keys_examined() as f64);
        let scale = self.total as f64 / self.sampled().max(1) as f64;
        let mut examined = work * scale;
        if work == 0.0 {
            // Too few to be in the sample: the matches alone, or up to what one of its documents stands for.
            examined = if plan.needs_filter() { scale } else { scale.min(search.matches.max(1) as f64) };
        } else if let Some(limit) = search.limit.filter(|_| found > 0 && !plan.needs_sort()) {
            let each = work / found as f64;
            let lead = if until_first as f64 > each * LATE { until_first as f64 * scale } else { 0.0 };
            examined = examined.min(lead + limit as f64 * each);
        }
        Ok(Estimate {
            examined: examined.round() as u64,
            documents: (examined * documents / work.max(1.0)).round() as u64,
            sorts: plan.needs_sort(),
        })
    }
}

struct View<'a> {
    trial: &'a Trial,
    indexes: &'a [&'a Built],
}

impl View<'_> {
    fn read<'v, T: Clone>(
        &'v self,
        map: &'v BTreeMap<Vec<u8>, T>,
        ranges: &'v [KeyRange],
        direction: Direction,
    ) -> Stream<'v, T, NoResult> {
        let ranges = ranges.iter().filter(|range| range.lower < range.upper);
        let items = ranges.flat_map(|range| map.range(range.lower.clone()..range.upper.clone()));
        let items = items.map(|(key, value)| self.trial.proceed().map(|()| (key.clone(), value.clone())));
        match direction {
            Direction::Forward => Box::new(items),
            Direction::Backward => Box::new(items.rev()),
        }
    }
}

impl ReadCollection for View<'_> {
    type Error = NoResult;
    type Document = Document;

    fn entries<'v>(&'v self, scan: &'v Scan) -> Stream<'v, Vec<u8>, NoResult> {
        let Source::Index(position) = scan.source else { return Box::new(std::iter::once(Err(NoResult))) };
        let mut target: Option<Vec<u8>> = None;
        // As the store does, it passes the keys that a jump leads past.
        Box::new(self.read(&self.indexes[position].entries, &scan.ranges, scan.direction).filter(
            move |entry| {
                let Ok((key, _)) = entry else { return true };
                let is_forward = scan.direction == Direction::Forward;
                let is_passed = target.as_ref().is_some_and(|target| (key < target) == is_forward);
                if !is_passed {
                    target = scan.jump_from(key);
                }
                !is_passed
            },
        ))
    }

    fn documents<'v>(
        &'v self,
        ranges: &'v [KeyRange],
        direction: Direction,
    ) -> Stream<'v, Document, NoResult> {
        self.read(&self.trial.documents, ranges, direction)
    }

    fn document(&self, id: &[u8]) -> Result<Document, NoResult> {
        self.trial.documents.get(id).cloned().ok_or(NoResult)
    }
}
