//! Finds and counts documents.

use std::sync::Arc;

use bson::{Bson, Document, doc};
use coffer_document::{
    Collation, DocumentError, Filter, Hint, Metadata, Pipeline, Projection, Sort, encode_key,
};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CollectionKind;
use parking_lot::Mutex;

use super::{
    FindQuery, Queries,
    cursor::{Cursor, Rows},
    find_rows::FindRows,
    find_shape::{FindShape, project},
    pipeline_rows::PipelineRows,
    read_host::{FirstScan, ReadHost},
    search::{Reader, Search, SearchRequest, count_all},
    views::{DEFINITIONS, ViewRead},
};
use crate::engine::state::{State, StoredDocument, read_sort};
use crate::meter::{self, AccessPath, PlanSummary};
use crate::{
    engine::query::spill::Spill,
    error::StorageError,
    instance::{CollectionId, Key},
};

/// From this size on, a document is left to a thread that may block.
const LARGE_DOCUMENT_BYTES: usize = 64 << 10;

/// A parsed find.
pub(super) struct ParsedFind {
    pub(super) filter: Filter,
    pub(super) projection: Option<Projection>,
    pub(super) sort: Option<Sort>,
    pub(super) hint: Option<Hint>,
    /// The returned fields, if an index can cover them.
    pub(super) needed: Option<Vec<String>>,
    limit: Option<u64>,
    metadata: Metadata,
}

impl ParsedFind {
    /// Parses the parts of a query.
    ///
    /// # Errors
    /// Those of the filter, the projection and the sort.
    pub(super) fn new(query: &FindQuery) -> Result<Self, DocumentError> {
        let FindQuery { variables, .. } = query;
        let filter = Filter::parse_query(&query.filter, variables.clone())?;
        let projection = match &query.projection {
            Some(projection) if !projection.is_empty() => {
                Some(Projection::parse_with(projection, variables)?)
            }
            _ => None,
        };
        let mut hint = query.hint.clone();
        let sort = match &query.sort {
            None => None,
            Some(sort) => read_sort(sort, variables, &mut hint)?,
        };
        let needed = projection.as_ref().filter(|_| !query.return_key).and_then(Projection::fields);
        let limit = (query.limit > 0).then(|| query.limit.saturating_add(query.skip));
        let used_by = |part: &Option<Document>| part.as_ref().map(Metadata::used_by).unwrap_or_default();
        let metadata = used_by(&query.projection) | used_by(&query.sort);
        filter.check_metadata(metadata)?;
        Ok(Self { filter, projection, sort, hint, needed, limit, metadata })
    }

    /// The request of its plan.
    pub(super) fn wanted(&self) -> SearchRequest<'_> {
        SearchRequest {
            sort: self.sort.as_ref(),
            needed: self.needed.as_deref(),
            hint: self.hint.as_ref(),
            limit: self.limit,
            metadata: self.metadata,
            ..SearchRequest::new(self.filter.clone())
        }
    }
}

impl Queries {
    /// Opens a find on the current state. Blocks.
    ///
    /// # Errors
    /// The request is invalid, the database does not exist, or the disk fails.
    pub fn find(&self, mut query: FindQuery) -> Result<Cursor, StorageError> {
        if let Some(id) = only_id(&query) {
            let state = self.databases.state_or(query.state.clone(), query.database)?;
            if let Some(cursor) = find_by_id(&state, &query, &id, |key| state.get(key).map(Some))? {
                return Ok(cursor);
            }
        }
        let database = query.start(&self.databases)?;
        let applied_index = database.index;
        let reader = Reader { cancel: query.cancel.clone(), ..Reader::default() };
        let rows = match query.on_view(&self.databases, &database)? {
            Some(pipeline) => Some(ViewRead(self, database, pipeline).find(&query)?),
            None => self.find_rows(&database, &query, &reader)?,
        };
        drop(query);
        Ok(rows
            .map_or_else(|| Cursor::empty(applied_index), |rows| Cursor::new(applied_index, rows).opened()))
    }

    /// Finds one document by its `_id` if this needs no disk access; `None` for all other finds. Never blocks.
    ///
    /// # Errors
    /// As [`Queries::find`].
    pub fn find_in_memory(
        &self,
        database: DatabaseId,
        query: &FindQuery,
    ) -> Result<Option<Cursor>, StorageError> {
        // Expressions can take any time and memory.
        let mut projected = query.projection.iter().flat_map(Document::values);
        let is_plain = projected.all(|shown| {
            matches!(shown, Bson::Boolean(_) | Bson::Int32(_) | Bson::Int64(_) | Bson::Double(_))
        });
        let Some(id) = only_id(query).filter(|_| is_plain && query.state.is_none()) else { return Ok(None) };
        let slot = self.databases.map().get(database)?;
        let Some(instance) = slot.used_instance() else { return Ok(None) };
        self.databases.gate().admit_current(database)?;
        let state = self.databases.published(instance);
        // A large document takes long to project, and may have to wait for memory.
        let is_quick = |bytes: &Vec<u8>| bytes.len() < LARGE_DOCUMENT_BYTES;
        let get = |key: &[u8]| Ok(state.get_in_memory(key)?.filter(|found| found.iter().all(is_quick)));
        find_by_id(&state, query, &id, get)
    }

    /// The rows of a find; `None` if the collection does not exist.
    pub(super) fn find_rows(
        &self,
        database: &State,
        query: &FindQuery,
        reader: &Reader,
    ) -> Result<Option<Rows>, StorageError> {
        let mut parsed = ParsedFind::new(query)?;
        let Some(search) = Search::new(database, &query.collection, parsed.wanted(), reader)? else {
            return Ok(None);
        };
        let shape = FindShape::new(query, parsed.projection.take(), &search);
        if !search.plan().needs_sort() {
            let rows = FindRows::new(search, shape, query.skip, query.limit);
            return Ok(Some(Rows::Find(Box::new(rows))));
        }
        // A pipeline can sort more than the memory limit.
        let host = ReadHost {
            database: database.clone(),
            reader: reader.clone(),
            first: Arc::new(Mutex::new(Some(FirstScan::Planned(Box::new(search))))),
            spill: Arc::new(Spill::new(&self.spill)),
            name: Arc::from(""),
            observer: None,
        };
        let options = self.execution_options(query.allow_disk_use);
        let mut pipeline =
            Pipeline::parse_after_search(&sorting_stages(query, &parsed), parsed.metadata, &query.variables)?;
        if let Some(needed) = &parsed.needed {
            pipeline.keep_only(needed.iter().map(String::as_str).chain(["_id"]));
        }
        let execution = pipeline.execute(host, &query.collection, &query.variables, options)?;
        let rows = PipelineRows::new(execution, shape).with_limit(query.limit);
        Ok(Some(Rows::Pipeline(Box::new(rows))))
    }

    /// Counts the matching documents, respecting `skip` and `limit`; sort and projection are ignored. Returns the count
    /// and the index of the state. Blocks.
    ///
    /// # Errors
    /// As [`Queries::find`].
    pub fn count(&self, mut query: FindQuery) -> Result<(u64, u64), StorageError> {
        let database = query.start(&self.databases)?;
        if let Some(pipeline) = query.on_view(&self.databases, &database)? {
            return Ok((ViewRead(self, database.clone(), pipeline).count()?, database.index));
        }
        let reader = Reader { cancel: query.cancel.clone(), ..Reader::default() };
        Ok((count(&database, &query, &reader)?, database.index))
    }
}

/// The search of a count: matches without any of their fields.
pub(super) fn counted<'a>(query: &'a FindQuery, filter: Filter) -> SearchRequest<'a> {
    let limit = (query.limit > 0).then(|| query.limit.saturating_add(query.skip));
    SearchRequest { hint: query.hint.as_ref(), needed: Some(&[]), limit, ..SearchRequest::new(filter) }
}

/// Counts in one state.
pub(super) fn count(database: &State, query: &FindQuery, reader: &Reader) -> Result<u64, StorageError> {
    let filter = Filter::parse_query(&query.filter, query.variables.clone())?;
    let wanted = counted(query, filter);
    let most = wanted.limit.unwrap_or(u64::MAX);
    let all = if wanted.filter.is_empty() && wanted.hint.is_none() {
        let Some(record) = database.collection(&query.collection)? else { return Ok(0) };
        count_all(database, &record).min(most)
    } else if let Some(mut search) = Search::new(database, &query.collection, wanted, reader)? {
        search.pass(most)?
    } else {
        0
    };
    Ok(all.saturating_sub(query.skip))
}

/// The key of the `_id`, if a find consists only of that, as most do.
fn only_id(query: &FindQuery) -> Option<Vec<u8>> {
    let (name, value) = query.filter.iter().next()?;
    let is_plain = matches!(
        value,
        Bson::ObjectId(_)
            | Bson::String(_)
            | Bson::Int32(_)
            | Bson::Int64(_)
            | Bson::Double(_)
            | Bson::Decimal128(_)
            | Bson::Binary(_)
            | Bson::DateTime(_)
            | Bson::Boolean(_)
    );
    let is_only = query.filter.len() == 1 && query.skip == 0 && query.sort.is_none() && query.hint.is_none();
    let has_options = query.return_key
        || query.show_record_id
        || !query.collation.as_ref().is_none_or(Collation::is_simple);
    if name != "_id" || !is_plain || !is_only || has_options || query.collection == DEFINITIONS {
        return None;
    }
    encode_key(value).ok()
}

/// Gets one document without a plan. `None` if `get` returns `None`, because it needs the disk, or if the default
/// collation of the collection can change the result.
fn find_by_id(
    state: &State,
    query: &FindQuery,
    id: &[u8],
    get: impl Fn(&[u8]) -> Result<Option<Option<Vec<u8>>>, StorageError>,
) -> Result<Option<Cursor>, StorageError> {
    let parsed = query.projection.as_ref().map(|_| ParsedFind::new(query)).transpose()?;
    let Some(record) = get(&Key::collection(&query.collection))? else { return Ok(None) };
    let Some(record) = record else { return Ok(Some(Cursor::empty(state.index))) };
    let record = state.instance.decode_collection(&record)?;
    if record.kind() != CollectionKind::Plain
        || parsed.as_ref().is_some_and(|parsed| !parsed.metadata.is_empty())
    {
        return Ok(None);
    }
    let collection = record.id;
    let found = match get(&Key::by_id(&record, id))? {
        Some(Some(sequence)) if record.next_sequence > 0 => {
            get(&Key::document(CollectionId(collection), &[&sequence, id].concat()))?
        }
        found => found,
    };
    let Some(bytes) = found else { return Ok(None) };
    // A document with exactly this `_id` is the only match in the default collation too.
    if (parsed.is_some() || (bytes.is_none() && matches!(query.filter.get("_id"), Some(Bson::String(_)))))
        && !state.catalog().default_collation(|| Ok(Some(collection)))?.is_simple()
    {
        return Ok(None);
    }
    state.instance.usage().of(CollectionId(collection)).by_id.count();
    meter::planned(|| PlanSummary { path: AccessPath::Id, sorts: false });
    meter::examined(bytes.is_some().into(), bytes.is_some().into());
    let Some(mut found) = bytes.map(StoredDocument::new) else { return Ok(Some(Cursor::empty(state.index))) };
    let bytes = match parsed {
        Some(ParsedFind { projection: Some(projection), filter, .. }) => {
            project(&projection, &filter, &mut found)?
        }
        _ => found.into_bytes()?,
    };
    Ok(Some(Cursor::new(state.index, Rows::Ready([bytes].into_iter().collect()))))
}

/// The stages of a find between its filter and its projection.
pub(super) fn sorting_stages(query: &FindQuery, parsed: &ParsedFind) -> Vec<Document> {
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let mut stages =
        Vec::from_iter(query.sort.iter().filter(|_| parsed.sort.is_some()).map(|sort| doc! {"$sort": sort}));
    if query.skip > 0 {
        stages.push(doc! {"$skip": number(query.skip)});
    }
    if query.limit > 0 {
        stages.push(doc! {"$limit": number(query.limit)});
    }
    stages
}
