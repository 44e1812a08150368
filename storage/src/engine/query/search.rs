//! Finds the matches of a filter by a plan, in parts.
//!
//! Invariant: all matches are from one snapshot, each is returned once, and they follow the order of the plan.

use std::sync::Arc;

use bson::Document;
use coffer_document::{FieldReader, Filter, Hint, Plan, PlanRequest, Scan, Sort, Source, code};
use coffer_proto::internal::v1::CollectionRecord;

use super::{
    document_scan::scan_documents, examined::Examined, resumed_reader::ResumedReader,
    stored_document::StoredDocument,
};
use crate::engine::state::State;
use crate::{
    engine::{Cancel, state::CollectionReader, state::Progress},
    error::StorageError,
    instance::{CollectionId, Index},
    raft_types::wire::WireError,
};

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
}

impl<'a> SearchRequest<'a> {
    /// All matching documents, whole and in any order.
    pub fn new(filter: Filter) -> Self {
        Self { filter, sort: None, needed: None, hint: None, limit: None }
    }

    fn request<'r>(&self, filter: &'r Filter, documents: u64) -> PlanRequest<'r>
    where
        'a: 'r,
    {
        PlanRequest {
            sort: self.sort,
            needed: self.needed,
            hint: self.hint,
            limit: self.limit,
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

/// See the module.
pub struct Search {
    database: State,
    collection: CollectionRecord,
    indexes: Vec<Arc<Index>>,
    filter: Arc<Filter>,
    plan: Plan,
    progress: Vec<Progress>,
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
        wanted: SearchRequest<'_>,
        reader: &Reader,
    ) -> Result<Option<Self>, StorageError> {
        let Some(record) = database.collection(collection)? else { return Ok(None) };
        let catalog = database.catalog().collection(CollectionId(record.id));
        let indexes: Vec<Arc<Index>> =
            catalog.indexes.iter().filter(|index| index.is_ready()).cloned().collect();
        let view = view(database, &record, &indexes, reader);
        let plan = view.plan(&wanted.request(&wanted.filter, record.documents))?;
        Ok(Some(Self {
            is_done: plan.scans().is_empty(),
            database: database.clone(),
            collection: record,
            indexes,
            filter: Arc::new(wanted.filter),
            plan,
            progress: Vec::new(),
            reader: reader.clone(),
        }))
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
            StorageError::Document(error) if error.code == code::INVALID_BSON => {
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
        take: impl FnMut(StoredDocument<'_>) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        if self.is_done {
            return Ok(());
        }
        let view = self.view();
        if self.progress.is_empty() {
            view.count_usage(&self.plan);
        }
        let paused = match self.plan.collection_scan().map(|scan| (scan, self.filter.field_reader())) {
            Some((scan, Some(tested))) => self.scan_in_place(scan, tested, take),
            _ => self.follow_plan(&view, take),
        };
        self.is_done = !matches!(paused, Ok(Some(_)));
        self.progress = paused?.unwrap_or_default();
        Ok(())
    }

    /// Tests documents where RocksDB has them, so that those that don't match are never copied. Returns where to
    /// continue; `None` at the end.
    fn scan_in_place(
        &self,
        scan: &Scan,
        mut tested: FieldReader,
        mut take: impl FnMut(StoredDocument<'_>) -> Result<bool, StorageError>,
    ) -> Result<Option<Vec<Progress>>, StorageError> {
        let (filters, mut examined) = (self.plan.needs_filter(), 0);
        let progress = self.progress.first().unwrap_or(&Progress::Beginning);
        let examine = |bytes: &[u8]| {
            examined += 1;
            let is_match = if filters { self.filter.matches_stored(bytes, &mut tested) } else { Ok(true) };
            let is_match = is_match.map_err(|error| self.damaged(error.into()))?;
            Ok(!is_match || take(StoredDocument::new(bytes))?)
        };
        let paused = scan_documents(|| self.view(), scan, progress, examine);
        self.reader.examined.add(0, examined);
        Ok(paused?.map(|progress| vec![progress]))
    }

    /// As [`Search::scan_in_place`], for any plan.
    fn follow_plan(
        &self,
        view: &CollectionReader<'_>,
        mut take: impl FnMut(StoredDocument<'_>) -> Result<bool, StorageError>,
    ) -> Result<Option<Vec<Progress>>, StorageError> {
        let resumed = ResumedReader::new(view, &self.plan, &self.progress);
        let candidates = view.candidates();
        let mut matches = self.plan.matches(&resumed, &self.filter, &candidates);
        let result = loop {
            match matches.next() {
                None => break Ok(true),
                Some(Err(error)) => break Err(self.damaged(error)),
                Some(Ok(found)) => match take(found.document) {
                    Ok(true) => {}
                    Ok(false) => break Ok(false),
                    Err(error) => break Err(error),
                },
            }
        };
        self.reader.examined.add(matches.keys_examined(), matches.documents_examined());
        drop(matches);
        Ok((!result?).then(|| resumed.progress(&self.plan)))
    }

    /// The number of matches, up to `limit`, if keys alone determine it; `None` if documents must be read.
    ///
    /// # Errors
    /// As [`Search::run`].
    pub fn count_keys(&self, limit: u64) -> Result<Option<u64>, StorageError> {
        if !self.plan.counts_by_keys() {
            return Ok(None);
        }
        let view = self.view();
        view.count_usage(&self.plan);
        let (mut count, mut keys) = (0, 0);
        for scan in self.plan.scans() {
            let before = count;
            for range in &scan.ranges {
                view.each_key(scan.source, range, &mut || {
                    if count == limit {
                        return Ok(false);
                    }
                    count += 1;
                    Ok(true)
                })?;
            }
            keys += if scan.source == Source::Collection { 0 } else { count - before };
        }
        self.reader.examined.add(keys, count - keys);
        Ok(Some(count))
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
