//! Lets the planner look into the indexes of a collection.

use std::cell::RefCell;

use coffer_document::{
    Direction, KeyRange, Lead, Plan, PlanRequest, ReadCollection, Scan, Source, Stream, Winner,
    best_by_trial, plan, plans,
};

use super::{CollectionReader, StoredDocument};
use crate::error::StorageError;

/// The keys that a plan may always pass in a trial, which takes some milliseconds, and the most.
const TRIAL_KEYS: (u64, u64) = (32 << 10, 512 << 10);

/// Between these it may pass this part of the collection. So a trial that stays undecided errs by no greater factor.
const TRIAL_SHARE: u64 = 8;

/// How hard the best plan is looked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effort {
    /// The caller has use only for a plan that neither filters nor sorts, so there is no trial.
    Exact,
    /// Only its own client waits.
    Read,
    /// Other writes wait too.
    Write,
    /// The same, for a write that can't start again: its later windows must find the plan among [`CollectionReader::plans`].
    Repeatable,
}

impl CollectionReader<'_> {
    /// Plans `request` as every member of any version does that has the same state.
    ///
    /// # Errors
    /// Those of the request, and the disk fails.
    pub fn agreed_plan(&self, request: &PlanRequest<'_>) -> Result<Plan, StorageError> {
        let failed = RefCell::new(None);
        let count_keys = |source, range: &KeyRange, limit| {
            self.count_keys(source, range, limit).unwrap_or_else(|error| {
                failed.borrow_mut().get_or_insert(error);
                limit
            })
        };
        let request = PlanRequest {
            count_keys: Some(&count_keys),
            has_insertion_order: self.is_sequenced,
            has_id_index: self.has_id_index,
            ..request.clone()
        };
        let plan = plan(&request, &self.candidates())?;
        // After a read error, this member's plan could differ from that of the others.
        match failed.into_inner() {
            Some(error) => Err(error),
            None => Ok(plan),
        }
    }

    /// The plans that `request` could have.
    ///
    /// # Errors
    /// Those of the request.
    pub fn plans(&self, request: &PlanRequest<'_>) -> Result<Vec<Plan>, StorageError> {
        Ok(plans(
            &PlanRequest {
                has_insertion_order: self.is_sequenced,
                has_id_index: self.has_id_index,
                ..request.clone()
            },
            &self.candidates(),
        )?)
    }

    /// The one of them that wins a trial, and how far that has executed it.
    ///
    /// # Errors
    /// Those of the request. One of the trial is left to the execution, which may never meet it.
    pub fn best_plan(
        &self,
        request: &PlanRequest<'_>,
        effort: Effort,
    ) -> Result<(Plan, Option<Lead>), StorageError> {
        // What only a trial reads causes no conflict of a transaction, and ends no window.
        let state = self.state.clone().noting(None);
        let tried = Undecoded(self.on(&state));
        let count_keys =
            |source, range: &KeyRange, limit| tried.0.count_keys(source, range, limit).unwrap_or(limit);
        let mut plans = match effort {
            Effort::Exact | Effort::Repeatable => self.plans(request)?,
            Effort::Read | Effort::Write => {
                self.plans(&PlanRequest { count_keys: Some(&count_keys), ..request.clone() })?
            }
        };
        let max_keys = match effort {
            Effort::Exact => {
                let exact = plans.iter().position(|plan| !plan.needs_filter() && !plan.needs_sort());
                return Ok((plans.swap_remove(exact.unwrap_or(0)), None));
            }
            Effort::Read => (request.documents / TRIAL_SHARE).clamp(TRIAL_KEYS.0, TRIAL_KEYS.1),
            Effort::Write | Effort::Repeatable => TRIAL_KEYS.0,
        };
        let Winner { place, lead } = match plans.len() {
            1 => Winner::default(),
            _ => best_by_trial(&plans, &tried, request, &self.candidates(), max_keys).unwrap_or_default(),
        };
        // The reads of a lead were not noted.
        Ok((plans.swap_remove(place), lead.filter(|_| !self.state.notes_reads())))
    }
}

/// A collection whose documents stay encoded.
pub struct Undecoded<'a>(pub CollectionReader<'a>);

impl ReadCollection for Undecoded<'_> {
    type Error = StorageError;
    type Document = StoredDocument<'static>;

    fn entries<'v>(&'v self, scan: &'v Scan) -> Stream<'v, Vec<u8>, StorageError> {
        self.0.entries(scan)
    }

    fn documents<'v>(
        &'v self,
        ranges: &'v [KeyRange],
        direction: Direction,
    ) -> Stream<'v, Self::Document, StorageError> {
        Box::new(self.0.read(Source::Collection, ranges.to_vec(), direction, StoredDocument::copied))
    }

    fn document(&self, id: &[u8]) -> Result<Self::Document, StorageError> {
        self.0.shared_value(id)?.map(StoredDocument::new).ok_or_else(|| self.0.without_document())
    }
}
