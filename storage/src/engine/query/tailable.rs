//! Tailable cursors, which follow a capped collection.
//!
//! Sequence numbers are given in the order of the log, so no document can appear behind a cursor.

use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_document::{Direction, DocumentError, split_record_key};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CollectionRecord;

use super::{FindQuery, find::ParsedFind};
use crate::{
    engine::{
        records::Position,
        state::{State, to_bytes},
        streams::{Batch, Streams, Tail, Wanted, Watched, Watcher},
    },
    error::StorageError,
    instance::{CollectionId, Key},
};

/// Tailable cursors, which follow a capped collection.
pub struct TailableCursor {
    database: DatabaseId,
    collection: CollectionRecord,
    find: ParsedFind,
    /// The encoded sequence number of the last document that it has looked at; empty: none.
    after: Vec<u8>,
    skip: u64,
    /// The documents that its limit still allows.
    left: u64,
    watcher: Watcher,
}

impl TailableCursor {
    /// Opens a cursor in the database with this name. As in MongoDB, an empty or missing collection has none. Blocks.
    ///
    /// # Errors
    /// The collection is not capped, or the query is invalid or sorts; the database does not exist, or the disk fails.
    pub fn open(
        streams: &Streams,
        database: &str,
        mut query: FindQuery,
    ) -> Result<Option<Self>, StorageError> {
        let state = query.start(streams.databases())?;
        let find = ParsedFind::new(&query)?;
        let runs_forward = |sort: &bson::Document| {
            sort.iter().all(|(name, order)| name == "$natural" && !order.to_string().starts_with('-'))
        };
        if !query.sort.iter().all(runs_forward) {
            return Err(DocumentError::bad_value(
                "a tailable cursor can't have another sort than {$natural: 1}",
            )
            .into());
        }
        if state.view(&query.collection)?.is_some() {
            return Err(super::views::unsupported_option().into());
        }
        let Some(collection) = state.collection(&query.collection)? else { return Ok(None) };
        if collection.capped.is_none() {
            let message = "error processing query: tailable cursor requested on non capped collection";
            return Err(DocumentError::bad_value(message).into());
        }
        let watched = Watched::Collection(database.to_owned(), query.collection);
        Ok((collection.documents > 0).then(|| Self {
            database: query.database,
            collection,
            find,
            after: Vec::new(),
            skip: query.skip,
            left: if query.limit == 0 { u64::MAX } else { query.limit },
            watcher: Watcher::new(streams, &watched, Position::default()),
        }))
    }

    fn fill(&mut self, state: &State, batch: &mut Batch<'_>) -> Result<(), StorageError> {
        let record = state.collection(&self.collection.name)?.filter(|now| now.id == self.collection.id);
        let evicted = record.ok_or_else(gone)?.capped.unwrap_or_default().evicted_through;
        if !self.after.is_empty() && *evicted > *self.after {
            let message = "the capped collection has evicted documents that the cursor had not read: read faster, or \
                 raise its size";
            return Err(DocumentError::new(ErrorCode::CappedPositionLost, message).into());
        }
        let all = Key::documents(CollectionId(self.collection.id));
        let from = match std::cmp::max(&evicted[..], &self.after[..]) {
            [] => all.clone(),
            last => Key::after_prefix(&[&all[..], last].concat()),
        };
        let mut documents = state.scan(from..Key::after_prefix(&all), Direction::Forward, false);
        while let Some((key, bytes)) = documents.item()? {
            if batch.is_complete() || self.left == 0 || !self.pass(state, bytes, batch)? {
                return Ok(());
            }
            self.after = split_record_key(Key::rest_of(key)).0.to_vec();
            documents.advance();
        }
        self.watcher.position = Position::end_of(state.index);
        Ok(())
    }

    /// Adds a document if it is wanted. Returns whether the next one can follow.
    fn pass(&mut self, state: &State, bytes: &[u8], batch: &mut Batch<'_>) -> Result<bool, StorageError> {
        let ParsedFind { filter, projection, .. } = &self.find;
        if !filter.matches_encoded(bytes)? {
            return Ok(true);
        }
        if self.skip > 0 {
            self.skip -= 1;
            return Ok(true);
        }
        let shown = match projection {
            Some(projection) => {
                to_bytes(&projection.apply_matched(&state.instance.decode_document(bytes)?, filter)?)?
            }
            None => bytes.to_vec(),
        };
        let fits = batch.add(shown.into());
        self.left -= u64::from(fits);
        Ok(fits)
    }
}

impl Tail for TailableCursor {
    fn watcher(&mut self) -> &mut Watcher {
        &mut self.watcher
    }

    fn next_batch(&mut self, streams: &Streams, wanted: &Wanted<'_>) -> Result<Vec<Bytes>, StorageError> {
        let mut batch = Batch::new(wanted);
        let filled =
            match streams.databases().state(self.database).and_then(|state| self.fill(&state, &mut batch)) {
                Err(StorageError::DatabaseNotFound(_)) if !streams.databases().is_closed() => {
                    // Unless a snapshot has replaced it just now.
                    streams.databases().name(self.database).map(drop).ok_or_else(|| gone().into())
                }
                filled => filled,
            };
        batch.finish(filled)
    }

    fn is_done(&self) -> bool {
        self.left == 0
    }
}

fn gone() -> DocumentError {
    DocumentError::new(
        ErrorCode::QueryPlanKilled,
        "the collection of the tailable cursor was dropped or renamed",
    )
}
