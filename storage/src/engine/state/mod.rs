//! The one thing that reads and evaluations see of a database: an immutable version, and over it the changes that it
//! doesn't contain yet.
//!
//! Invariant: a published state has exactly the effects of the entries up to its index, so no reader sees data ahead of
//! the index that it reports.

mod buckets;
mod byte_list;
mod cancel;
mod collection;
mod document_bytes;
mod document_scan;
mod heads;
mod index_scan;
mod lookup;
mod pace;
mod parallel_scan;
mod plain_keys;
mod planning;
mod presence;
mod progress;
mod read_set;
mod requested_sort;
mod scan;
mod search_store;
mod seek;
mod sequence_scan;
mod stored_document;
mod stored_keys;

use std::{ops::Range, sync::Arc};

use bson::Document;
use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_document::{Direction, DocumentError, View};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{CollectionKind, CollectionRecord, RetryRecord};
use rocksdb::{DBPinnableSlice, ErrorKind};

pub use self::{
    buckets::{Bucket, BucketFinder, NewBucket, Removals},
    cancel::Cancel,
    collection::{CollectionReader, Entries, as_it_is},
    document_bytes::DocumentBytes,
    document_scan::scan_documents,
    heads::{Head, Heads},
    lookup::Lookup,
    parallel_scan::{ParallelScan, Prepare, Scanned},
    planning::{Effort, Undecoded},
    progress::Progress,
    read_set::ReadSet,
    requested_sort::read_sort,
    scan::KeyScan,
    search_store::SearchStore,
    stored_document::StoredDocument,
};
use self::{
    plain_keys::PlainKeys,
    stored_keys::{SharedIterator, StoredKeys},
};
pub use crate::instance::Changes;
use crate::{
    error::StorageError,
    instance::{Catalog, ChangedKeys, DatabaseInstance, Key, Version},
    raft_types::wire,
};

/// Deleted keys that a quick search passes before it gives up.
const MAX_SKIPPED: u64 = 1000;

/// The one thing that reads and evaluations see of a database: an immutable version, and over it the changes that it doesn't contain yet. Cheap to clone.
#[derive(Clone)]
pub struct State {
    /// The instance, for its errors and statistics, and to check whether it is still open.
    pub instance: Arc<DatabaseInstance>,
    /// The version contains all entries up to this one.
    pub index: u64,
    version: Arc<Version>,
    /// Never deletes a range. The version may contain some of its changes already.
    overlay: Option<Arc<Changes>>,
    /// If the overlay changes that of the version.
    catalog: Option<Arc<Catalog>>,
    /// Notes what is read, for a serializable transaction.
    reads: Option<Arc<ReadSet>>,
}

/// What a query reads instead of the newest state: that of a snapshot or a transaction.
#[derive(Clone)]
pub struct ReadState(pub(crate) State);

impl ReadState {
    /// The database of the query.
    pub fn database(&self) -> DatabaseId {
        self.0.instance.id()
    }
}

impl State {
    /// A version that contains all entries up to `applied`, and maybe later ones.
    pub(super) fn new(instance: Arc<DatabaseInstance>, version: Arc<Version>, applied: u64) -> Self {
        let index = applied.max(version.writes_end.saturating_sub(1));
        Self { instance, index, version, overlay: None, catalog: None, reads: None }
    }

    /// Everything that was written to `instance`, published or not: not for requests.
    pub(crate) fn written(instance: Arc<DatabaseInstance>) -> Self {
        let version = instance.written();
        Self::new(instance, version, 0)
    }

    /// The same as the state after the entry `index`, because no entry between them has changed it.
    pub(super) fn at(self, index: u64) -> Self {
        Self { index, ..self }
    }

    /// The same with the changes that [`State::into_overlay`] has returned.
    pub(super) fn with_overlay(self, overlay: Option<Arc<Changes>>) -> Self {
        Self { overlay, ..self }
    }

    /// The changes over its version.
    pub(super) fn into_overlay(self) -> Option<Arc<Changes>> {
        self.overlay
    }

    /// Adds changes that are no [barrier](Changes::is_barrier). Clones don't see them.
    pub(super) fn add(&mut self, changes: Arc<Changes>) {
        Changes::merge(&mut self.overlay, changes);
    }

    /// As [`State::add`], for changes that may also change the catalog.
    ///
    /// # Errors
    /// As [`State::collection`].
    pub(super) fn add_with_catalog(&mut self, changes: Arc<Changes>) -> Result<(), StorageError> {
        let collections = changes.catalog_changes();
        self.add(changes);
        if !collections.is_empty() {
            let mut catalog = self.catalog().clone();
            for id in collections {
                let indexes =
                    self.with_prefix(&Key::indexes(id)).chain(self.with_prefix(&Key::search_indexes(id)));
                let options = self.get(&Key::options(id))?;
                catalog.replace(&self.instance, id, indexes, options)?;
            }
            self.catalog = Some(Arc::new(catalog));
        }
        Ok(())
    }

    /// The changes over its version.
    pub(super) fn overlay(&self) -> Option<&Changes> {
        self.overlay.as_deref()
    }

    /// The same, which notes in `reads` what it and its clones read.
    pub(super) fn noting(self, reads: Option<Arc<ReadSet>>) -> Self {
        Self { reads, ..self }
    }

    /// Notes that an answer depends on the keys in `range`.
    pub fn note_read(&self, range: Range<&[u8]>) {
        if let Some(reads) = &self.reads {
            reads.note(range);
        }
    }

    fn note_key(&self, key: &[u8]) {
        if let Some(reads) = &self.reads {
            reads.note_key(key);
        }
    }

    /// One more than the index of the last entry that has changed its version; 0 for none.
    pub(super) fn writes_end(&self) -> u64 {
        self.version.writes_end
    }

    /// The options and indexes of the collections.
    pub fn catalog(&self) -> &Catalog {
        self.catalog.as_ref().unwrap_or(&self.version.catalog)
    }

    /// Reads a key.
    ///
    /// # Errors
    /// The database was dropped, or the disk fails.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.get_near(key, &mut BucketFinder::default())
    }

    /// As [`State::get`], for one of many keys that may share a bucket.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn get_near(&self, key: &[u8], buckets: &mut BucketFinder) -> Result<Option<Vec<u8>>, StorageError> {
        self.instance.check_open()?;
        if let Some(value) = self.cached(key) {
            return Ok(value);
        }
        if self.catalog().may_be_in_bucket(key)
            && let Some(found) = buckets.locate(self, key)?
        {
            self.note_key(key);
            return Ok(Some(found.value().to_vec()));
        }
        Ok(self.cache(key, self.stored(key)?))
    }

    /// As [`State::get`], for a plain value that is not read again: it doesn't enter the cache.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn get_once(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.instance.check_open()?;
        self.cached(key).map_or_else(|| self.stored(key), Ok)
    }

    fn stored(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.note_key(key);
        self.version.data.get(key).map_err(|error| self.instance.engine(error))
    }

    /// As [`State::get`] without a copy, for a plain key that is not [cached](State::cached).
    fn stored_in_place(&self, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>, StorageError> {
        self.instance.check_open()?;
        self.note_key(key);
        let stored = self.version.data.get_in_place(key).map_err(|error| self.instance.engine(error))?;
        self.instance.records().fill_for_lending(key, stored.as_deref(), self.version.writes_end);
        Ok(stored)
    }

    /// The answer of the overlay or of the cache, if one has it.
    fn cached(&self, key: &[u8]) -> Option<Option<Vec<u8>>> {
        let changed = self.changed(key).map(|value| value.map(|value| value.to_vec()));
        changed
            .or_else(|| self.instance.records().get(key, self.version.writes_end))
            .inspect(|_| self.note_key(key))
    }

    fn cache(&self, key: &[u8], stored: Option<Vec<u8>>) -> Option<Vec<u8>> {
        self.instance.records().fill(key, stored.as_deref(), self.version.writes_end);
        stored
    }

    /// As [`State::get`] for a plain key, if this needs no disk access; else `None`.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn get_in_memory(&self, key: &[u8]) -> Result<Option<Option<Vec<u8>>>, StorageError> {
        self.instance.check_open()?;
        if let Some(value) = self.cached(key) {
            return Ok(Some(value));
        }
        self.note_key(key);
        match self.version.data.get_in_memory(key) {
            Ok(value) => Ok(Some(self.cache(key, value))),
            Err(error) if error.kind() == ErrorKind::Incomplete => Ok(None),
            Err(error) => Err(self.instance.engine(error)),
        }
    }

    /// The keys in `range`. A scan that `is_long` bypasses the block cache.
    pub fn scan(&self, range: Range<Vec<u8>>, direction: Direction, is_long: bool) -> KeyScan<'_> {
        self.note_read(&range.start..&range.end);
        self.scan_unnoted(range, direction, is_long)
    }

    /// As [`State::scan`], for a caller that uses only keys whose reading is noted otherwise.
    fn scan_unnoted(&self, range: Range<Vec<u8>>, direction: Direction, is_long: bool) -> KeyScan<'_> {
        KeyScan::new(self, range, (direction, is_long), |range| self.plain_keys(range, direction, is_long))
    }

    fn plain_keys(&self, range: Range<Vec<u8>>, direction: Direction, is_long: bool) -> PlainKeys<'_> {
        PlainKeys::new(self.changed_in(&range), StoredKeys::new(self, range, direction, is_long))
    }

    /// As [`State::scan`], for one of many ranges.
    fn scan_with<'a>(&'a self, iterator: SharedIterator<'a>, range: Range<Vec<u8>>) -> KeyScan<'a> {
        self.note_read(&range.start..&range.end);
        KeyScan::new(self, range, (iterator.direction(), false), |range| {
            PlainKeys::new(self.changed_in(&range), iterator.enter(range))
        })
    }

    /// The keys with this `prefix`, in order.
    pub fn with_prefix(&self, prefix: &[u8]) -> KeyScan<'_> {
        self.scan(prefix.to_vec()..Key::after_prefix(prefix), Direction::Forward, false)
    }

    /// Whether one of the prefixes, which lie in `span`, starts another key than the one beside it.
    ///
    /// # Errors
    /// The disk fails.
    pub fn has_other_key<'k>(
        &self,
        span: Range<Vec<u8>>,
        prefixes: impl Iterator<Item = (&'k [u8], &'k [u8])>,
    ) -> Result<bool, StorageError> {
        let mut shared = Some(SharedIterator::new(self, span, Direction::Forward));
        for (prefix, own) in prefixes {
            let mut keys = match shared {
                Some(shared) => self.scan_with(shared, prefix.to_vec()..Key::after_prefix(prefix)),
                None => self.with_prefix(prefix),
            };
            while let Some((key, _)) = keys.item()? {
                if key != own {
                    return Ok(true);
                }
                keys.advance();
            }
            shared = keys.into_shared();
        }
        Ok(false)
    }

    /// Whether one quick search shows that there is no plain key from `first` to `last`.
    pub fn has_surely_none(&self, first: Vec<u8>, mut last: Vec<u8>) -> bool {
        last.push(0);
        self.note_read(&first..&last);
        let range = first..last;
        self.changed_in(&range).next().is_none() && self.version.data.has_surely_none(range, MAX_SKIPPED)
    }

    /// The record of a collection, if it exists.
    ///
    /// # Errors
    /// As [`State::get`], or the record is unreadable.
    /// `CommandNotSupportedOnView` for a view.
    pub fn collection(&self, name: &str) -> Result<Option<CollectionRecord>, StorageError> {
        match self.collection_or_view(name)? {
            Some(record) if record.kind() == CollectionKind::View => Err(is_a_view().into()),
            record => Ok(record),
        }
    }

    /// The definition of the view with this name.
    ///
    /// # Errors
    /// As [`State::collection_or_view`].
    pub fn view(&self, name: &str) -> Result<Option<View>, StorageError> {
        Ok(self.collection_or_view(name)?.and_then(|record| {
            self.catalog().collection(crate::instance::CollectionId(record.id)).view.clone()
        }))
    }

    /// The record of whatever has this name.
    ///
    /// # Errors
    /// The disk fails, or the record is corrupted.
    pub fn collection_or_view(&self, name: &str) -> Result<Option<CollectionRecord>, StorageError> {
        self.get(&Key::collection(name))?.map(|bytes| self.instance.decode_collection(&bytes)).transpose()
    }

    /// The records of all collections and views, sorted by name.
    ///
    /// # Errors
    /// As [`State::collection`].
    pub fn collections(&self) -> Result<Vec<CollectionRecord>, StorageError> {
        self.with_prefix(Key::COLLECTIONS).map(|item| self.instance.decode_collection(&item?.1)).collect()
    }

    /// The record of a session's last write, if it is stored.
    ///
    /// # Errors
    /// As [`State::collection`].
    pub fn session(&self, id: &[u8]) -> Result<Option<RetryRecord>, StorageError> {
        self.get(&Key::session(id))?.map(|bytes| self.instance.decode_session(&bytes)).transpose()
    }

    /// Decodes one of its records, whose version `format` returns.
    ///
    /// # Errors
    /// It is unreadable.
    pub fn decode<M: prost::Message + Default>(
        &self,
        what: &'static str,
        bytes: &[u8],
        format: impl Fn(&M) -> u32,
    ) -> Result<M, StorageError> {
        wire::decode(what, bytes, format).map_err(|error| self.instance.record(error))
    }

    fn changed_in(&self, range: &Range<Vec<u8>>) -> ChangedKeys<'_> {
        self.overlay().map(|overlay| overlay.range(&range.start, &range.end)).unwrap_or_default()
    }

    fn changed(&self, key: &[u8]) -> Option<Option<&Bytes>> {
        self.overlay.as_ref()?.get(key)
    }

    /// Whether it is that of a serializable transaction, which should read no more than it needs.
    pub fn notes_reads(&self) -> bool {
        self.reads.is_some()
    }
}

/// The error of a command that needs a collection.
pub fn is_a_view() -> DocumentError {
    DocumentError::new(
        ErrorCode::CommandNotSupportedOnView,
        "the namespace is a view, not a collection: use the collection that it reads",
    )
}

/// Encodes a document created here.
pub fn to_bytes(document: &Document) -> Result<Vec<u8>, DocumentError> {
    document
        .to_vec()
        .map_err(|_| DocumentError::bad_value("the resulting document cannot be encoded as BSON"))
}
