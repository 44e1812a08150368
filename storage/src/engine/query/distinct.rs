//! The distinct values of a field.

use std::{
    cell::{Cell, RefCell},
    iter,
};

use bson::{Bson, Document, doc};
use coffer_document::{
    Direction, DistinctValues, FieldSet, Filter, IndexCandidate, KeyRange, Plan, ReadCollection, Scan, Sort,
    Source, Stream,
};

use super::{
    FindQuery, Queries,
    search::{Found, Reader, Search, SearchRequest},
    views::ViewRead,
};
use crate::engine::state::State;
use crate::{
    engine::state::{CollectionReader, Effort, StoredDocument, as_it_is},
    error::StorageError,
};

impl Queries {
    /// The distinct values at the dotted path `key` in the matches of `query`, with the index of the
    /// state. Array elements count one by one. Sort, projection, skip and limit are ignored. Blocks.
    ///
    /// # Errors
    /// As [`Queries::find`]; 17217 if the values exceed 16 MiB.
    pub fn distinct(&self, mut query: FindQuery, key: &str) -> Result<(Vec<Bson>, u64), StorageError> {
        let database = query.start(&self.databases)?;
        if let Some(pipeline) = query.on_view(&self.databases, &database)? {
            return Ok((ViewRead(self, database.clone(), pipeline).distinct(key)?, database.index));
        }
        let reader = Reader { cancel: query.cancel.clone(), ..Reader::default() };
        let found = DistinctSearch::new(&database, &query, key, &reader)?;
        Ok((found.map_or_else(|| Ok(Vec::new()), DistinctSearch::run)?, database.index))
    }
}

/// A search for values.
pub(super) struct DistinctSearch {
    search: Search,
    values: DistinctValues,
    field: FieldSet,
    /// Whether an index can skip from each value to the next.
    skips: bool,
}

impl DistinctSearch {
    /// Plans the search; `None` if the collection does not exist.
    pub(super) fn new(
        database: &State,
        query: &FindQuery,
        key: &str,
        reader: &Reader,
    ) -> Result<Option<Self>, StorageError> {
        let filter = Filter::parse_query(&query.filter, query.variables.clone())?;
        let values = DistinctValues::new(key)?.with_collation(filter.collation().clone());
        let needed = [key.to_owned()];
        let field = FieldSet::of_paths([key]);
        let search = |sort: Option<&Sort>, effort| {
            let wanted = SearchRequest {
                sort,
                needed: Some(&needed),
                hint: query.hint.as_ref(),
                effort,
                ..SearchRequest::new(filter.clone())
            };
            Search::new(database, &query.collection, wanted, reader)
        };
        // Sorted by the values, equal ones are adjacent. A key that can't be used in a sort has no such index.
        if let Ok(sort) = Sort::parse_with(&doc! {key: 1}, filter.collation())
            && let Some(search) = search(Some(&sort), Effort::Exact)?
            && leads_to_next(&search, &values)
        {
            return Ok(Some(Self { search, values, field, skips: true }));
        }
        Ok(search(None, Effort::Read)?.map(|search| Self {
            skips: leads_to_next(&search, &values),
            search,
            values,
            field,
        }))
    }

    /// The stages of its plan.
    pub(super) fn explain(&self, filter: &Document) -> Document {
        let mut tree = self.search.explain(None, None, filter, &Document::new());
        if self.skips && tree.get_str("stage").is_ok_and(|stage| stage == "IXSCAN") {
            tree.insert("stage", "DISTINCT_SCAN");
        }
        tree
    }

    /// Gathers the values.
    pub(super) fn run(mut self) -> Result<Vec<Bson>, StorageError> {
        let plan = self.search.plan();
        let is_plain = plan.collection_scan().is_some()
            || plan.fetching_scan(&self.search.view().candidates()).is_some();
        if self.skips || !is_plain {
            return self.follow_entries();
        }
        let prepare = |document: &[u8], out: &mut Vec<u8>| {
            out.clear();
            self.field.copy(document, out).is_ok()
        };
        let ran = self.search.run(&prepare, |found| {
            match found {
                Found::Stored(document) | Found::WithMetadata(document, _) => {
                    self.values.add_encoded(&document.into_encoded()?)?
                }
                Found::Prepared(document) => self.values.add_encoded(document)?,
            }
            Ok(true)
        });
        ran.map_err(|error| self.search.damaged(error))?;
        Ok(self.values.into_values())
    }

    /// For a plan that can skip entries, or need not care whether it finds a document twice.
    fn follow_entries(self) -> Result<Vec<Bson>, StorageError> {
        let values = RefCell::new(self.values);
        let view = self.search.view();
        view.count_usage(self.search.plan());
        let candidates = view.candidates();
        let passed = Cell::new(0);
        let skipping = SkippingReader {
            view: &view,
            candidates: self.skips.then_some(&candidates),
            is_covered: self.search.plan().is_covered(),
            values: &values,
            passed: &passed,
        };
        let plan: Plan = self.search.plan().clone().with_repetitions();
        let mut matches = plan.matches(&skipping, self.search.filter(), &candidates);
        let result = matches.by_ref().try_for_each(|found| {
            let document = found?.document.into_encoded()?;
            Ok(values.borrow_mut().add_encoded(&document)?)
        });
        self.search
            .reader()
            .examined
            .add(matches.keys_examined() + passed.get(), matches.documents_examined());
        drop(matches);
        result.map_err(|error| self.search.damaged(error))?;
        Ok(values.into_inner().into_values())
    }
}

/// Whether a single scan finds all matches, and can skip entries with a known value.
fn leads_to_next(search: &Search, values: &DistinctValues) -> bool {
    let plan = search.plan();
    let [scan] = plan.scans() else { return false };
    let Source::Index(index) = scan.source else { return false };
    let view = search.view();
    !plan.needs_sort() && !plan.needs_filter() && values.can_skip(&view.candidates()[index], scan)
}

/// A view of a collection whose index scans skip entries with known values.
struct SkippingReader<'a> {
    view: &'a CollectionReader<'a>,
    /// `None` if every entry must be read.
    candidates: Option<&'a Vec<IndexCandidate<'a>>>,
    is_covered: bool,
    values: &'a RefCell<DistinctValues>,
    /// Entries that were read and skipped.
    passed: &'a Cell<u64>,
}

impl ReadCollection for SkippingReader<'_> {
    type Error = StorageError;
    type Document = StoredDocument<'static>;

    fn entries<'v>(&'v self, scan: &'v Scan) -> Stream<'v, Vec<u8>, StorageError> {
        let mut entries =
            self.view.read(scan.source, scan.ranges.clone(), scan.direction, as_it_is).jumping(scan);
        Box::new(iter::from_fn(move || {
            loop {
                let entry = entries.next()?;
                let (Some(candidates), Source::Index(index), Ok((key, value))) =
                    (self.candidates, scan.source, &entry)
                else {
                    return Some(entry);
                };
                let known = match self.is_covered && value.is_empty() && !scan.has_jumps() {
                    true => self.values.borrow_mut().add_entry(&candidates[index], key),
                    false => Ok(self.values.borrow().known_start(candidates[index].spec, key)),
                };
                let Some(length) = known.map_err(StorageError::from).transpose() else { return Some(entry) };
                self.passed.set(self.passed.get() + 1);
                if let Err(error) = length.and_then(|length| entries.pass(&key[..length])) {
                    return Some(Err(error));
                }
            }
        }))
    }

    fn documents<'v>(
        &'v self,
        ranges: &'v [KeyRange],
        direction: Direction,
    ) -> Stream<'v, Self::Document, StorageError> {
        Box::new(self.view.read(Source::Collection, ranges.to_vec(), direction, StoredDocument::copied))
    }

    fn document(&self, id: &[u8]) -> Result<Self::Document, StorageError> {
        let value = self.view.value(id)?.ok_or_else(|| self.view.without_document())?;
        Ok(StoredDocument::new(value))
    }
}
