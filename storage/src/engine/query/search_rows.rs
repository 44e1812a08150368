//! The rows of `$search`, `$searchMeta`, `$vectorSearch` and `$listSearchIndexes`.

use std::{sync::Arc, vec};

use bson::{Bson, Document, doc};
use coffer_document::{DocumentError, ErrorCode, Metadata};
use coffer_proto::internal::v1::CollectionRecord;
use coffer_search::{
    Hit, IndexKind, SearchError, TextQuery, TextSearch, VectorQuery, WantedMetadata, record_key,
};

use super::search::Reader;
use crate::{
    engine::{
        records::list_search_indexes,
        state::{SearchStore, State, to_bytes},
    },
    error::StorageError,
    instance::{CollectionId, Key, SearchIndex},
};

/// An encoded row of a search index.
pub struct ScoredRow {
    /// The document.
    pub document: Vec<u8>,
    /// The kinds that were asked for, by their names; `None` if none was.
    pub metadata: Option<Document>,
}

/// The rows of one stage, in its order.
pub struct SearchRows {
    /// `None` if the stage reads no index, or its index doesn't exist.
    searched: Option<Searched>,
    rows: Rows,
    /// Whether the rows have only the fields of the index's `storedSource`.
    returns_stored_source: bool,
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
                returns_stored_source: false,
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
                returns_stored_source: query.returns_stored_source,
            });
        }
        let query = TextQuery::parse(stage, specification)?;
        let searched = find(&query.index, IndexKind::Text)?;
        let returns_stored_source = query.returns_stored_source;
        let rows = match (&searched, stage) {
            (None, "$searchMeta") => ready(vec![query.meta_without_index()]),
            (None, _) => ready(Vec::new()),
            (Some(searched), "$searchMeta") => {
                ready(vec![searched.read(|store| query.meta(store, &searched.index.definition))?])
            }
            (Some(searched), _) => {
                let start = |store: &SearchStore<'_>| {
                    TextSearch::start(store, &searched.index.definition, query, wanted)
                };
                Rows::Text(Box::new(searched.read(start)?))
            }
        };
        Ok(Self { searched, rows, returns_stored_source })
    }

    /// The next row, with the `wanted` kinds of metadata.
    ///
    /// # Errors
    /// The disk fails, or the read was cancelled.
    pub fn next_row(&mut self, wanted: Metadata) -> Result<Option<ScoredRow>, StorageError> {
        if let Rows::Ready(rows) = &mut self.rows {
            return rows
                .next()
                .map(|row| Ok(ScoredRow { document: to_bytes(&row)?, metadata: None }))
                .transpose();
        }
        let (Some(hit), Some(searched)) = (self.next_hit()?, &self.searched) else { return Ok(None) };
        let definition = &searched.index.definition;
        let mut document = searched.read(|store| searched.document(&record_key(store, hit)?))?;
        let mut metadata = (!wanted.is_empty()).then(|| wanted.with_score(hit.score.into()));
        if let (Some(metadata), Rows::Text(search)) = (&mut metadata, &mut self.rows) {
            let of_text = WantedMetadata {
                highlights: wanted.has_any(Metadata::HIGHLIGHTS),
                score_details: wanted.has_any(Metadata::SEARCH_SCORE_DETAILS | Metadata::SCORE_DETAILS),
                token: wanted.has_any(Metadata::SEQUENCE_TOKEN),
            };
            metadata.extend(
                searched.read(|store| search.metadata(store, definition, (hit, &document), of_text))?,
            );
            let details = metadata
                .get(Metadata::SEARCH_SCORE_DETAILS.name())
                .filter(|_| wanted.has_any(Metadata::SCORE_DETAILS));
            metadata
                .extend(details.cloned().map(|details| (Metadata::SCORE_DETAILS.name().to_owned(), details)));
        }
        if self.returns_stored_source {
            document = definition.stored_source(&document)?;
        }
        Ok(Some(ScoredRow { document, metadata }))
    }

    /// Passes the next row without reading its document. Returns whether there was one.
    ///
    /// # Errors
    /// As [`Self::next_row`].
    pub fn pass(&mut self) -> Result<bool, StorageError> {
        match &mut self.rows {
            Rows::Ready(rows) => Ok(rows.next().is_some()),
            _ => self.next_hit().map(|hit| hit.is_some()),
        }
    }

    fn next_hit(&mut self) -> Result<Option<Hit>, StorageError> {
        match (&mut self.rows, &self.searched) {
            (Rows::Vectors(hits), _) => Ok(hits.next()),
            (Rows::Text(search), Some(searched)) => {
                searched.read(|store| search.next_hit(store, &searched.index.definition))
            }
            _ => Ok(None),
        }
    }

    /// What `explain` shows of the stage, with the work done so far.
    ///
    /// # Errors
    /// As [`Self::next_row`].
    pub fn explain(&self) -> Result<Document, StorageError> {
        let Some(searched @ Searched { index, reader, .. }) = &self.searched else {
            return Ok(doc! { "index": Bson::Null });
        };
        let mut explanation = doc! {
            "index": &index.given.name,
            "indexVersion": i64::from(index.record.version),
            "keysExamined": reader.examined.keys().cast_signed(),
            "docsExamined": reader.examined.documents().cast_signed(),
        };
        if let Rows::Text(search) = &self.rows {
            explanation.insert(
                "analysis",
                searched.read(|store| search.query().analysis(store, &index.definition))?,
            );
        }
        Ok(explanation)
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
        let problem = if !index.definition.serves(kind) {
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
        let store = SearchStore::new(&self.state, &self.index, Some(&self.reader.cancel))
            .with_documents(self.collection);
        let result = work(&store);
        self.reader.examined.add(store.keys_read(), 0);
        result.map_err(|error| store.error(error))
    }

    fn document(&self, record_key: &[u8]) -> Result<Vec<u8>, SearchError> {
        self.reader.examined.add(0, 1);
        let document = self.state.get(&Key::document(self.collection, record_key))?;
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
