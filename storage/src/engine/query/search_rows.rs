//! The rows of `$search`, `$searchMeta`, `$vectorSearch` and `$listSearchIndexes`.

use std::{sync::Arc, vec};

use bson::{Bson, Document, doc};
use coffer_document::{DocumentError, ErrorCode};
use coffer_proto::internal::v1::CollectionRecord;
use coffer_search::{Hit, IndexKind, SearchError, TextQuery, TextSearch, VectorQuery, record_key};

use super::search::Reader;
use crate::{
    engine::{
        records::list_search_indexes,
        state::{SearchStore, State, to_bytes},
    },
    error::StorageError,
    instance::{CollectionId, Key, SearchIndex},
};

/// An encoded row, with its score unless it describes an index or counts.
pub struct ScoredRow {
    /// The document.
    pub document: Vec<u8>,
    /// Higher is better.
    pub score: Option<f64>,
}

/// The rows of one stage, best first.
pub struct SearchRows {
    /// `None` if the stage reads no index, or its index doesn't exist.
    searched: Option<Searched>,
    rows: Rows,
}

enum Rows {
    Ready(vec::IntoIter<Document>),
    Vectors(vec::IntoIter<Hit>),
    Text(Box<TextSearch>),
}

/// An index in one state.
struct Searched {
    state: State,
    collection: CollectionId,
    index: Arc<SearchIndex>,
    reader: Reader,
}

impl SearchRows {
    /// Starts the stage with this name. `wanted` is the number of rows that the later stages need, if it is known.
    ///
    /// # Errors
    /// The stage is invalid, or the disk fails.
    pub fn open(
        state: &State,
        collection: &str,
        stage: &str,
        specification: &Document,
        wanted: Option<u64>,
        reader: &Reader,
    ) -> Result<Self, StorageError> {
        // Only a commit updates search indexes, so a search would miss the transaction's own writes.
        if state.overlay().is_some() || state.notes_reads() {
            let message = format!("{stage} can't be used in a transaction: search before it or after it");
            return Err(DocumentError::new(ErrorCode::OperationNotSupportedInTransaction, message).into());
        }
        let collection = state.collection(collection)?;
        let find = |name: &str, kind| Searched::find(state, collection.as_ref(), name, kind, reader);
        let ready = |rows: Vec<Document>| Rows::Ready(rows.into_iter());
        if stage == "$listSearchIndexes" {
            return Ok(Self {
                searched: None,
                rows: ready(listed(state, collection.as_ref(), specification)?),
            });
        }
        if stage == "$vectorSearch" {
            let query = VectorQuery::parse(specification)?;
            let searched = find(&query.index, IndexKind::Vectors)?;
            let hits = searched.as_ref().map(|searched| {
                searched
                    .read(|store| query.run(store, &searched.index.definition, &|key| searched.document(key)))
            });
            return Ok(Self {
                rows: Rows::Vectors(hits.transpose()?.unwrap_or_default().into_iter()),
                searched,
            });
        }
        let query = TextQuery::parse(stage, specification)?;
        let searched = find(&query.index, IndexKind::Text)?;
        let rows = match (&searched, stage) {
            (None, "$searchMeta") => ready(vec![query.meta(0)]),
            (None, _) => ready(Vec::new()),
            (Some(searched), "$searchMeta") => ready(vec![
                query.meta(searched.read(|store| query.count(store, &searched.index.definition))?),
            ]),
            (Some(searched), _) => {
                let start = |store: &SearchStore<'_>| {
                    TextSearch::start(store, &searched.index.definition, query, wanted)
                };
                Rows::Text(Box::new(searched.read(start)?))
            }
        };
        Ok(Self { searched, rows })
    }

    /// The next row.
    ///
    /// # Errors
    /// The disk fails, or the read was cancelled.
    pub fn next_row(&mut self) -> Result<Option<ScoredRow>, StorageError> {
        let (rows, Some(searched)) = (&mut self.rows, &self.searched) else { return self.next_ready() };
        let hit = match rows {
            Rows::Ready(_) => return self.next_ready(),
            Rows::Vectors(hits) => hits.next(),
            Rows::Text(search) => {
                searched.read(|store| search.next_hit(store, &searched.index.definition))?
            }
        };
        let Some(hit) = hit else { return Ok(None) };
        let document = searched.read(|store| searched.document(&record_key(store, hit)?))?;
        Ok(Some(ScoredRow { document, score: Some(hit.score.into()) }))
    }

    fn next_ready(&mut self) -> Result<Option<ScoredRow>, StorageError> {
        let Rows::Ready(rows) = &mut self.rows else { return Ok(None) };
        rows.next().map(|row| Ok(ScoredRow { document: to_bytes(&row)?, score: None })).transpose()
    }

    /// What `explain` shows of the stage, with the work done so far.
    pub fn explain(&self) -> Document {
        let Some(Searched { index, reader, .. }) = &self.searched else {
            return doc! { "index": Bson::Null };
        };
        doc! {
            "index": &index.given.name,
            "indexVersion": i64::from(index.record.version),
            "keysExamined": reader.examined.keys().cast_signed(),
            "docsExamined": reader.examined.documents().cast_signed(),
        }
    }
}

impl Searched {
    /// The version of an index that serves. As in Atlas, a search without its index has no matches.
    fn find(
        state: &State,
        collection: Option<&CollectionRecord>,
        name: &str,
        kind: IndexKind,
        reader: &Reader,
    ) -> Result<Option<Self>, DocumentError> {
        let Some(collection) = collection.map(|record| CollectionId(record.id)) else { return Ok(None) };
        let catalog = state.catalog().collection(collection);
        let Some(index) = catalog.search_versions(name).next() else { return Ok(None) };
        let problem = if index.definition.kind() != kind {
            format!(
                "has the type {}, but this stage needs one of the type {}",
                index.given.r#type,
                kind.name()
            )
        } else if index.has_failed() {
            "could not be built: see its message in $listSearchIndexes".to_owned()
        } else if index.is_building() {
            // A part of the documents would look like a complete answer.
            "is still being built: wait until $listSearchIndexes shows it as queryable".to_owned()
        } else {
            return Ok(Some(Self {
                state: state.clone(),
                collection,
                index: index.clone(),
                reader: reader.clone(),
            }));
        };
        Err(DocumentError::new(ErrorCode::UnknownError, format!("the search index '{name}' {problem}")))
    }

    fn read<T>(
        &self,
        work: impl FnOnce(&SearchStore<'_>) -> Result<T, SearchError>,
    ) -> Result<T, StorageError> {
        let store = SearchStore::new(&self.state, &self.index, Some(&self.reader.cancel));
        let result = work(&store);
        self.reader.examined.add(store.keys_read(), 0);
        result.map_err(|error| store.error(error))
    }

    fn document(&self, record_key: &[u8]) -> Result<Vec<u8>, SearchError> {
        self.reader.examined.add(0, 1);
        let document = self.state.get_once(&Key::document(self.collection, record_key))?;
        document.ok_or(SearchError::Damaged("it has a deleted document"))
    }
}

/// The indexes with the `name` and the `id` of the specification, where it has them.
fn listed(
    state: &State,
    collection: Option<&CollectionRecord>,
    specification: &Document,
) -> Result<Vec<Document>, StorageError> {
    if specification
        .iter()
        .any(|(option, value)| !["name", "id"].contains(&option.as_str()) || value.as_str().is_none())
    {
        return Err(DocumentError::bad_value(
            "$listSearchIndexes takes only the strings \"name\" and \"id\"",
        )
        .into());
    }
    let mut rows =
        collection.map(|collection| list_search_indexes(state, collection)).transpose()?.unwrap_or_default();
    rows.retain(|row| specification.iter().all(|(option, value)| row.get(option) == Some(value)));
    Ok(rows)
}
