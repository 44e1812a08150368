//! Selects many documents in the order of their record keys, which no other write can change.

use coffer_document::{Plan, Source};
use coffer_proto::internal::v1::{ScanPlace, ScanPosition};

use super::{Selected, Selection, WindowEnd, WriteTarget, has_only, usable_indexes};
use crate::{
    engine::{
        evaluate::{Evaluator, Worklist, position, window::max_documents, worklist::Portion},
        state::CollectionReader,
    },
    error::StorageError,
    instance::CollectionCatalog,
};

impl WriteTarget<'_> {
    /// As [`WriteTarget::take`], for many documents from `place` on, or from the first. `by_index` is a plan over all indexes.
    pub(super) fn take_in_record_order(
        &self,
        wanted: &Selection,
        catalog: &CollectionCatalog,
        place: Option<&ScanPlace>,
        by_index: Option<Plan>,
        take: &mut dyn FnMut(Selected<'_>) -> Result<usize, StorageError>,
    ) -> Result<WindowEnd, StorageError> {
        let view = self.with_all_indexes(catalog);
        let own = Worklist::default();
        let worklist = self.worklist.unwrap_or(&own);
        let thresholds = self.state.instance.thresholds();
        let owner = (self.state.instance.id().0, self.record.id);
        let from = match place {
            Some(ScanPlace { after, with: false, .. }) if !after.is_empty() => [&after[..], &[0]].concat(),
            Some(ScanPlace { after, .. }) => after.to_vec(),
            None => Vec::new(),
        };
        let mut kept = worklist.listing();
        // The state of a sequencer changes, so it can't go on with a listing.
        let is_usable = kept.as_ref().is_some_and(|listing| {
            place.is_some()
                && listing.covers(owner, &from)
                && (listing.is_complete() || self.evaluator != Evaluator::Sequencer)
        });
        let listing = match &mut *kept {
            Some(listing) if is_usable => listing,
            kept => {
                let plan = by_index
                    .map_or_else(|| self.plan(wanted, wanted.hint.as_ref(), None, &view, false), Ok)?;
                // The hint of such an index selects documents.
                let is_optional = wanted.hint.is_none() || !omits_documents(&plan, &view);
                kept.insert(worklist.begin(owner, plan, &from, is_optional, thresholds.listing_bytes))
            }
        };
        listing.read(
            &view,
            self.record.documents,
            if self.worklist.is_some() { thresholds.entries_listed_at_once } else { u64::MAX },
        )?;
        if !listing.is_complete() {
            return Ok(WindowEnd::Next(position::at_record(from)));
        }
        let Portion { plan, next } = listing.portion(&view, &from, max_documents(&wanted.window) as usize);
        let within = self.take_window(wanted, &view, &plan, at(place), take)?;
        Ok(WindowEnd::Next(next.filter(|_| within.is_empty()).map_or(within, position::at_record)))
    }

    /// The best plan of an update of many documents, if it can't follow that even for one window: it has several scans, or an
    /// index that the update `changes`.
    pub(super) fn plan_for_worklist(
        &self,
        wanted: &Selection,
        catalog: &CollectionCatalog,
        changes: Option<&dyn Fn(&str) -> bool>,
    ) -> Result<Option<Plan>, StorageError> {
        let Some(changes) = changes.filter(|_| self.tries && wanted.multi) else { return Ok(None) };
        let indexes = usable_indexes(catalog, &|_| true, None);
        if indexes.is_empty() {
            return Ok(None);
        }
        let plan = self.plan(wanted, wanted.hint.as_ref(), None, &self.with_all_indexes(catalog), false)?;
        let is_changed = plan.scans().iter().any(
            |scan| matches!(scan.source, Source::Index(place) if !has_only(indexes[place], &|path| !changes(path))),
        );
        let selects = !plan.reads_all() || omits_documents(&plan, &self.with_all_indexes(catalog));
        Ok((selects && (is_changed || plan.scans().len() > 1)).then_some(plan))
    }

    pub(super) fn with_all_indexes<'c>(&'c self, catalog: &'c CollectionCatalog) -> CollectionReader<'c> {
        CollectionReader::new(self.state, self.record, usable_indexes(catalog, &|_| true, None))
    }
}

fn at(place: Option<&ScanPlace>) -> ScanPosition {
    let scans = vec![place.cloned().unwrap_or_default()];
    ScanPosition { scans, in_record_order: true, ..ScanPosition::default() }
}

/// Whether a plan has a sparse or partial index. Those with derived keys are sparse.
fn omits_documents(plan: &Plan, view: &CollectionReader<'_>) -> bool {
    let indexes = view.candidates();
    let omits = |place: usize| {
        indexes[place].spec.is_sparse() || indexes[place].spec.is_partial() || !indexes[place].spec.is_plain()
    };
    plan.scans().iter().any(|scan| matches!(scan.source, Source::Index(place) if omits(place)))
}
