//! Finds the matches of a filter by a plan, in parts.
//!
//! Invariant: all matches are from one snapshot, each is returned once, and they follow the order of the plan.

use std::sync::Arc;

use bson::Document;
use coffer_document::ErrorCode;
use coffer_document::{
    Direction, Filter, GroupEnds, Hint, IndexCandidate, IndexSpec, KeyRange, Lead, Match, MetDocuments,
    Metadata, Nearest, Plan, PlanRequest, ReadCollection, Scan, ScanFilter, Sort, Source,
};
use coffer_proto::internal::v1::CollectionRecord;

use super::{
    examined::Examined,
    resumed_reader::ResumedReader,
    series::{for_series, scan_copies},
};
use crate::engine::state::{Cancel, State};
use crate::{
    engine::state::{
        CollectionReader, Effort, ParallelScan, Prepare, Progress, Scanned, StoredDocument, Undecoded,
        scan_documents,
    },
    error::StorageError,
    instance::{CollectionId, Index, Key},
    raft_types::wire::WireError,
};

/// A scan reports its documents in steps, so that the log shows how far it got before a deadline.
const COUNTED_TOGETHER: u64 = 1024;

/// What a paused search keeps of the documents that it has met. Idle cursors don't count that.
const MAX_IDLE_MET_BYTES: usize = 16 << 10;

/// The input of a search in a collection.
pub struct SearchRequest<'a> {
    /// The filter.
    pub filter: Filter,
    /// The order, if an index provides it.
    pub sort: Option<&'a Sort>,
    /// The required paths; `None` for whole documents.
    pub needed: Option<&'a [String]>,
    /// The index to use.
    pub hint: Option<&'a Hint>,
    /// The maximum number of matches, if they are in order.
    pub limit: Option<u64>,
    /// What is added to each match.
    pub metadata: Metadata,
    /// How its plan is chosen.
    pub effort: Effort,
}

impl<'a> SearchRequest<'a> {
    /// All matching documents, whole and in any order.
    pub fn new(filter: Filter) -> Self {
        Self {
            filter,
            sort: None,
            needed: None,
            hint: None,
            limit: None,
            metadata: Metadata::default(),
            effort: Effort::Read,
        }
    }

    fn request<'r>(&self, filter: &'r Filter, documents: u64) -> PlanRequest<'r>
    where
        'a: 'r,
    {
        PlanRequest {
            sort: self.sort,
            // Only a text index has the metadata of its matches. Other kinds are computed from whole documents.
            needed: self.needed.filter(|_| self.metadata.is_empty() || filter.has_text()),
            hint: self.hint,
            limit: self.limit,
            ranks: true,
            ..PlanRequest::new(filter, documents)
        }
    }
}

/// Its cancellation and its statistics.
#[derive(Clone, Default)]
pub struct Reader {
    /// Ends the read.
    pub cancel: Cancel,
    /// What it has looked at.
    pub examined: Arc<Examined>,
}

/// A match.
pub enum Found<'a> {
    Stored(StoredDocument<'a>),
    /// With the metadata that the search was asked for.
    WithMetadata(StoredDocument<'a>, Box<Document>),
    /// What another thread has [made](Prepare) of it.
    Prepared(&'a [u8]),
}

/// Finds the matches of a filter by a plan, in parts.
pub struct Search {
    database: State,
    collection: CollectionRecord,
    indexes: Vec<Arc<Index>>,
    filter: Arc<Filter>,
    /// The same conditions, in the order that is quickest to test.
    tested: ScanFilter,
    plan: Plan,
    /// The matches that its trial has found, until they are taken.
    lead: Option<Lead>,
    /// Whether a limit may end it at any match.
    is_limited: bool,
    metadata: Metadata,
    progress: Vec<Progress>,
    met: MetDocuments,
    /// Instead of the progress, for a `$near`.
    nearest: Option<Box<Nearest>>,
    is_done: bool,
    reader: Reader,
}

impl Search {
    /// Plans the search; `None` if the collection does not exist.
    ///
    /// # Errors
    /// Those of the hint, and the disk fails.
    pub fn new(
        database: &State,
        collection: &str,
        mut wanted: SearchRequest<'_>,
        reader: &Reader,
    ) -> Result<Option<Self>, StorageError> {
        let Some(record) = database.collection(collection)? else {
            return Ok(wanted.filter.check_without_collection().map(|()| None)?);
        };
        let catalog = database.catalog().collection(CollectionId(record.id));
        let indexes: Vec<Arc<Index>> =
            catalog.indexes.iter().filter(|index| index.is_ready()).cloned().collect();
        let view = view(database, &record, &indexes, reader);
        // As `measure_without_index` asks for it.
        let may_scan = catalog.options.time_series.is_some()
            && wanted.filter.orders_by_distance()
            && !wanted.metadata.is_empty()
            && matches!(wanted.hint, Some(Hint::Natural(_)));
        let mut ranks = true;
        match wanted.filter.for_indexes(catalog.ready_specs()) {
            Err(error) if may_scan && error.code == coffer_document::ErrorCode::NoQueryExecutionPlans => {
                ranks = false
            }
            bound => wanted.filter = bound?,
        }
        let is_clustered = matches!(wanted.hint, Some(Hint::Name(name)) if catalog.options.clustered_index.as_ref() == Some(name));
        let mut hint = is_clustered.then(|| Hint::Keys(bson::doc! { "_id": 1 }));
        if let Some(series) = &catalog.options.time_series
            && let Some(narrowed) =
                for_series(&view, series, &wanted.request(&wanted.filter, record.documents))?
        {
            (wanted.filter, hint) = narrowed;
        }
        let request = PlanRequest {
            hint: hint.as_ref().or(wanted.hint),
            ranks,
            ..wanted.request(&wanted.filter, record.documents)
        };
        let (plan, lead) = view.best_plan(&request, wanted.effort)?;
        Ok(Some(Self {
            is_done: plan.scans().is_empty(),
            database: database.clone(),
            collection: record,
            indexes,
            tested: ScanFilter::new(&wanted.filter),
            lead: lead.filter(|_| wanted.metadata.is_empty()),
            is_limited: wanted.limit.is_some() && !plan.needs_sort(),
            filter: Arc::new(wanted.filter),
            nearest: plan.nearest().map(Box::new),
            metadata: wanted.metadata,
            plan,
            progress: Vec::new(),
            met: MetDocuments::at_start(),
            reader: reader.clone(),
        }))
    }

    /// See [`Plan::keep_to_ends`]; before the search begins.
    pub fn keep_to_ends(&mut self, ends: &GroupEnds) -> bool {
        let candidates = view(&self.database, &self.collection, &self.indexes, &self.reader).candidates();
        self.lead = None;
        self.plan.keep_to_ends(ends, self.filter.collation(), &candidates)
    }

    /// The plan.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The candidates of the plan.
    pub fn indexes(&self) -> &[Arc<Index>] {
        &self.indexes
    }

    /// The collection with the indexes used by the plan.
    pub fn view(&self) -> CollectionReader<'_> {
        view(&self.database, &self.collection, &self.indexes, &self.reader)
    }

    /// The record of the collection.
    pub fn collection(&self) -> &CollectionRecord {
        &self.collection
    }

    /// The searched state.
    pub fn database(&self) -> &State {
        &self.database
    }

    /// Who reads.
    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// The error for unreadable stored data, which is this member's fault and not that of the request. Other errors are
    /// returned unchanged.
    pub fn damaged(&self, error: StorageError) -> StorageError {
        match error {
            StorageError::Document(error) if error.code == ErrorCode::InvalidBSON => {
                let what = "a document or an entry of an index";
                self.database.instance.record(WireError::refused(what, &error))
            }
            other => other,
        }
    }

    /// The condition on the matches.
    pub fn filter(&self) -> &Arc<Filter> {
        &self.filter
    }

    /// Whether there are no more matches: known after reaching the end.
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Passes matches to `take` until it returns false, or there are none.
    ///
    /// # Errors
    /// Those of `take` and of the filter; the read was cancelled, the database was dropped, or the disk fails. The
    /// search can't continue then.
    pub fn run(
        &mut self,
        prepare: Prepare<'_>,
        take: impl FnMut(Found<'_>) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        self.advance(Some(prepare), take)
    }

    /// As [`Search::run`]. Without `prepare`, `take` only counts.
    fn advance(
        &mut self,
        prepare: Option<Prepare<'_>>,
        mut take: impl FnMut(Found<'_>) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        if self.is_done {
            return Ok(());
        }
        if let Some(mut nearest) = self.nearest.take() {
            let result = self.follow_distances(&mut nearest, take);
            (self.is_done, self.nearest) = (result.is_err() || nearest.is_done(), Some(nearest));
            return result;
        }
        if !self.follow_lead(prepare.is_some(), &mut take).inspect_err(|_| self.is_done = true)? {
            return Ok(());
        }
        let mut met = std::mem::take(&mut self.met);
        let view = self.view();
        if self.progress.is_empty() {
            view.count_usage(&self.plan);
        }
        let candidates = view.candidates();
        let plain = match self.plan.collection_scan() {
            Some(scan) => Some((scan, None)),
            None => self.plan.fetching_scan(&candidates).map(|(scan, index)| (scan, Some(index))),
        };
        let paused = match plain {
            Some(scan) if self.metadata.is_empty() && !self.filter.searches() => {
                // For a count, other threads pass on nothing of a match.
                self.scan_in_place(scan, prepare.unwrap_or(&|_, _| true), take)
            }
            _ => self.follow_plan(
                &view,
                &candidates,
                &mut met,
                prepare.is_some() || !self.metadata.is_empty(),
                take,
            ),
        };
        if met.bytes() <= MAX_IDLE_MET_BYTES {
            self.met = met;
        }
        self.is_done = !matches!(paused, Ok(Some(_)));
        self.progress = paused?.unwrap_or_default();
        Ok(())
    }

    /// Passes the matches of the trial to `take`. Returns whether that wants more.
    fn follow_lead(
        &mut self,
        needs_documents: bool,
        mut take: impl FnMut(Found<'_>) -> Result<bool, StorageError>,
    ) -> Result<bool, StorageError> {
        let Some(lead) = &mut self.lead else { return Ok(true) };
        let view = Undecoded(view(&self.database, &self.collection, &self.indexes, &self.reader));
        if self.progress.is_empty() {
            view.0.count_usage(&self.plan);
            self.reader.examined.add(lead.keys, lead.keys);
            self.progress.push(Progress::Behind(std::mem::take(&mut lead.last)));
        }
        while let Some(id) = lead.matches.pop_front() {
            view.0.check()?;
            if !take(if needs_documents { Found::Stored(view.document(&id)?) } else { Found::Prepared(&[]) })?
            {
                return Ok(false);
            }
        }
        self.lead = None;
        Ok(true)
    }

    /// Tests documents where RocksDB has them, so that those that don't match are never copied. Returns where to
    /// continue; `None` at the end.
    fn scan_in_place(
        &self,
        (scan, index): (&Scan, Option<&IndexSpec>),
        prepare: Prepare<'_>,
        mut take: impl FnMut(Found<'_>) -> Result<bool, StorageError>,
    ) -> Result<Option<Vec<Progress>>, StorageError> {
        let filter = self.plan.needs_filter().then_some(&self.tested);
        let progress = self.progress.first().unwrap_or(&Progress::Beginning);
        let count = |documents| self.reader.examined.add(index.map_or(0, |_| documents), documents);
        let matches = |bytes: &[u8]| {
            filter.map_or(Ok(true), |filter| {
                filter.matches_encoded(bytes).map_err(|error| self.damaged(error.into()))
            })
        };
        let mut examined = 0;
        let mut examine = |scanned: Scanned<'_>| {
            examined += if let Scanned::Rejected(documents) = scanned { documents } else { 1 };
            if examined >= COUNTED_TOGETHER {
                count(std::mem::take(&mut examined));
            }
            match scanned {
                Scanned::Rejected(_) => Ok(true),
                Scanned::Untested(bytes) if !matches(bytes)? => Ok(true),
                Scanned::Untested(bytes) | Scanned::Matching(bytes) => {
                    take(Found::Stored(StoredDocument::new(bytes)))
                }
                Scanned::Prepared(row) => take(Found::Prepared(row)),
            }
        };
        let view = &|| self.view();
        let parallel = ParallelScan { view, filter, prepare };
        let paused = match index {
            Some(index) => parallel.by_index((scan, index), progress, self.is_limited, &mut examine),
            None if scan.direction == Direction::Forward && scan.ranges == [KeyRange::insertion_order()] => {
                parallel.by_sequence(&self.collection, progress, &mut examine)
            }
            None => scan_documents(view, scan, progress, |_, bytes| examine(Scanned::Untested(bytes))),
        };
        count(examined);
        Ok(paused?.map(|progress| vec![progress]))
    }

    /// As [`Search::scan_in_place`], for any plan.
    fn follow_plan(
        &self,
        view: &CollectionReader<'_>,
        candidates: &[IndexCandidate<'_>],
        met: &mut MetDocuments,
        needs_documents: bool,
        mut take: impl FnMut(Found<'_>) -> Result<bool, StorageError>,
    ) -> Result<Option<Vec<Progress>>, StorageError> {
        if let Some(scan) = self.plan.scan_of_copies(candidates).filter(|_| self.metadata.is_empty()) {
            return scan_copies(view, scan, &self.progress, &self.reader.examined, |copy| {
                take(Found::Stored(copy))
            });
        }
        let resumed = ResumedReader::new(view, &self.plan, &self.progress);
        let mut matches = self
            .plan
            .matches(&resumed, self.tested.initial(), candidates)
            .resuming(std::mem::take(met), needs_documents);
        let result = loop {
            match matches.next() {
                None => break Ok(true),
                Some(Err(error)) => break Err(self.damaged(error)),
                Some(Ok(found)) => match self.row(found, candidates).and_then(&mut take) {
                    Ok(true) => resumed.note_match(),
                    Ok(false) => break Ok(false),
                    Err(error) => break Err(error),
                },
            }
        };
        self.reader.examined.add(matches.keys_examined(), matches.documents_examined());
        *met = matches.into_met();
        Ok((!result?).then(|| resumed.progress()))
    }

    fn follow_distances(
        &self,
        nearest: &mut Nearest,
        mut take: impl FnMut(Found<'_>) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let view = Undecoded(self.view());
        let before = nearest.examined;
        if before == (0, 0) {
            view.0.count_usage(&self.plan);
        }
        let candidates = view.0.candidates();
        while !nearest.is_done() {
            view.0.check()?;
            if let Some(found) = nearest.step(&view, &candidates).map_err(|error| self.damaged(error))?
                && !take(self.row(found, &candidates)?)?
            {
                break;
            }
        }
        self.reader.examined.add(nearest.examined.0 - before.0, nearest.examined.1 - before.1);
        Ok(())
    }

    fn row<'d>(
        &self,
        mut found: Match<StoredDocument<'d>>,
        candidates: &[IndexCandidate<'_>],
    ) -> Result<Found<'d>, StorageError> {
        if self.metadata.is_empty() {
            return Ok(Found::Stored(found.document));
        }
        let metadata = self.plan.metadata(&mut found, self.metadata, &self.filter, candidates)?;
        Ok(Found::WithMetadata(found.document, Box::new(metadata)))
    }

    /// Passes the first `most` matches, before any was taken. Returns how many there were.
    ///
    /// # Errors
    /// As [`Search::run`].
    pub fn pass(&mut self, most: u64) -> Result<u64, StorageError> {
        let mut passed = 0;
        if most == 0 || self.is_done {
            return Ok(0);
        }
        if !self.plan.counts_by_keys() || self.plan.is_merged() {
            self.advance(None, |_| {
                passed += 1;
                Ok(passed < most)
            })?;
            return Ok(passed);
        }
        self.view().count_usage(&self.plan);
        if self.plan.collection_scan().is_some() && self.plan.reads_all() && self.collection.documents <= most
        {
            self.is_done = true;
            return Ok(count_all(&self.database, &self.collection));
        }
        for scan in self.plan.scans() {
            let (keys, progress) = self.pass_keys(scan, most - passed)?;
            passed += keys;
            self.progress.push(progress);
        }
        self.is_done = passed < most;
        Ok(passed)
    }

    /// Passes at most `most` keys of a scan. Returns their number, and where it continues.
    fn pass_keys(&self, scan: &Scan, most: u64) -> Result<(u64, Progress), StorageError> {
        let view = self.view();
        let mut ranges = scan.ranges.iter();
        let mut keys = 0;
        let mut progress = if most == 0 { Progress::Beginning } else { Progress::End };
        while keys < most
            && let Some(range) =
                if scan.direction == Direction::Forward { ranges.next() } else { ranges.next_back() }
        {
            let (passed, last) = view.pass_keys(scan.source, range, scan.direction, most - keys)?;
            keys += passed;
            progress = last.map_or(Progress::End, Progress::Behind);
        }
        let entries = if scan.source == Source::Collection { 0 } else { keys };
        self.reader.examined.add(entries, keys - entries);
        Ok((keys, progress))
    }

    /// The stages of the plan in MongoDB's format: see [`Plan::explain`]. `sort` is that of the request, `limit` the
    /// number of documents to return in that order.
    pub fn explain(
        &self,
        sort: Option<&Sort>,
        limit: Option<u64>,
        filter: &Document,
        projection: &Document,
    ) -> Document {
        let request =
            PlanRequest { sort, limit, ..PlanRequest::new(&self.filter, self.collection.documents) };
        self.plan.explain(&request, &self.view().candidates(), filter, projection)
    }
}

/// The number of a collection's documents, as if they had all been read.
pub fn count_all(database: &State, collection: &CollectionRecord) -> u64 {
    let documents = Key::documents(CollectionId(collection.id));
    database.note_read(&documents..&Key::after_prefix(&documents));
    collection.documents
}

fn view<'a>(
    database: &'a State,
    collection: &CollectionRecord,
    indexes: &'a [Arc<Index>],
    reader: &'a Reader,
) -> CollectionReader<'a> {
    let indexes = indexes.iter().map(|index| &**index).collect();
    let view = CollectionReader::new(database, collection, indexes);
    view.cancelled_by(&reader.cancel)
}
