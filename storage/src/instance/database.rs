//! One database of this member.
//!
//! Invariants: every write batch contains the applied record, so the data on disk is exactly the effect of all entries
//! up to it. The applied record only increases. Nothing is written after `close`. The catalog in memory changes
//! atomically with its records, so a [`DatabaseState`] has both from one state.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, RwLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bson::Document;
use coffer_document::{code, decode_stored};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{AppliedRecord, CollectionRecord, RetryRecord};
use prost::Message;
use rocksdb::{
    DB, ErrorKind, FlushOptions, IteratorMode, ReadOptions, ReadTier, WriteBatch, WriteOptions, properties,
};

use super::{
    Catalog, CollectionId, Key, OpenDb, Pinned, Remains, live::end_manual_compactions, opener::instance_name,
    recent_sessions::RecentSessions, usage::Usage,
};
use crate::{
    error::StorageError,
    raft_types::{LogId, wire},
};

/// A key and its value.
pub type KeyAndValue = (Box<[u8]>, Box<[u8]>);

/// An open database.
pub struct DatabaseInstance {
    id: DatabaseId,
    name: String,
    db: Arc<OpenDb>,
    closed: AtomicBool,
    /// Replaced under the lock that protects its records.
    catalog: RwLock<Arc<Catalog>>,
    sessions: Mutex<RecentSessions>,
    usage: Usage,
    /// One more than the index of the last entry written here; 0 for none.
    writes_end: AtomicU64,
    /// The same, as far as known to be flushed.
    flushed_end: AtomicU64,
}

impl DatabaseInstance {
    /// Wraps an open RocksDB and reads its position and its catalog.
    ///
    /// # Errors
    /// A record is unreadable.
    pub fn new(id: DatabaseId, dir: &Path, db: DB) -> Result<Self, StorageError> {
        let instance = Self {
            id,
            name: instance_name(dir),
            db: Arc::new(db.into()),
            closed: AtomicBool::new(false),
            catalog: RwLock::default(),
            sessions: Mutex::default(),
            usage: Usage::default(),
            writes_end: AtomicU64::new(0),
            flushed_end: AtomicU64::new(0),
        };
        let applied = instance.applied()?.map_or(0, |id| id.index + 1);
        instance.writes_end.store(applied, Ordering::Release);
        // After opening, everything is in files, since there is no WAL to replay.
        instance.flushed_end.store(applied, Ordering::Release);
        let catalog = Arc::new(Catalog::read(&instance)?);
        Ok(Self { catalog: RwLock::new(catalog), ..instance })
    }

    /// Its id.
    pub fn id(&self) -> DatabaseId {
        self.id
    }

    /// Its name in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// One more than the index of the last entry written to it; 0 for none.
    pub fn writes_end(&self) -> u64 {
        self.writes_end.load(Ordering::Acquire)
    }

    /// Checks that its writes reach the recorded position.
    ///
    /// # Errors
    /// `PutBack`: its files are older than that.
    pub fn check_reaches(&self, recorded: u64) -> Result<(), StorageError> {
        let writes_end = self.writes_end();
        if writes_end >= recorded {
            return Ok(());
        }
        Err(StorageError::PutBack {
            what: format!(
                "{} contains writes up to log index {writes_end}, but had {recorded} when it was last \
                 recorded",
                self.name
            ),
        })
    }

    /// Whether a view of it still exists, even if its creator has gone.
    pub fn is_viewed(&self) -> bool {
        Arc::strong_count(&self.db) > 1
    }

    /// Whether it already includes the effect of the entry `index`.
    pub fn has(&self, index: u64) -> bool {
        index < self.writes_end()
    }

    /// Whether it has unflushed writes.
    pub fn is_dirty(&self) -> bool {
        self.flushed_end.load(Ordering::Acquire) < self.writes_end()
    }

    /// Bytes in its memtables.
    pub fn memory(&self) -> u64 {
        self.db.property_int_value(rocksdb::properties::CUR_SIZE_ALL_MEM_TABLES).ok().flatten().unwrap_or(0)
    }

    /// Bytes of its live files.
    pub fn size_on_disk(&self) -> u64 {
        self.db.property_int_value(rocksdb::properties::LIVE_SST_FILES_SIZE).ok().flatten().unwrap_or(0)
    }

    /// Log id of the last entry that changed it, from the instance's record.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn applied(&self) -> Result<Option<LogId>, StorageError> {
        let Some(bytes) = self.get(Key::APPLIED)? else { return Ok(None) };
        self.decode_applied(&bytes)
    }

    /// Decodes an applied record of this instance.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn decode_applied(&self, bytes: &[u8]) -> Result<Option<LogId>, StorageError> {
        let record: AppliedRecord = wire::decode("applied record", bytes, |r: &AppliedRecord| r.format)
            .map_err(|e| self.record(e))?;
        Ok(record.log_id.as_ref().map(wire::log_id_from_pb))
    }

    /// Reads a key of the current state.
    ///
    /// # Errors
    /// RocksDB's, or the instance is closed.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.check_open()?;
        self.db.get(key).map_err(|e| self.engine(e))
    }

    /// Reads a key of the current state if this needs no disk access; else `None`.
    ///
    /// # Errors
    /// As [`DatabaseInstance::get`].
    pub fn get_in_memory(&self, key: &[u8]) -> Result<Option<Option<Vec<u8>>>, StorageError> {
        self.check_open()?;
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::BlockCache);
        match self.db.get_opt(key, &options) {
            Ok(value) => Ok(Some(value)),
            Err(error) if error.kind() == ErrorKind::Incomplete => Ok(None),
            Err(error) => Err(self.engine(error)),
        }
    }

    /// The keys with this `prefix` and their values, in order, from the current state.
    pub fn with_prefix(&self, prefix: &[u8]) -> impl Iterator<Item = Result<KeyAndValue, StorageError>> + '_ {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(prefix);
        options.set_iterate_upper_bound(Key::after_prefix(prefix));
        self.db.iterator_opt(IteratorMode::Start, options).map(|item| item.map_err(|e| self.engine(e)))
    }

    /// Whether one quick search shows that the current state has no key from `first` to `last`.
    pub fn has_surely_none(&self, first: Vec<u8>, mut last: Vec<u8>) -> bool {
        /// Deleted keys to pass before the search gives up.
        const MAX_SKIPPED: u64 = 1000;
        last.push(0);
        let mut options = ReadOptions::default();
        options.set_iterate_range(first..last);
        options.set_max_skippable_internal_keys(MAX_SKIPPED);
        let mut iterator = self.db.raw_iterator_opt(options);
        iterator.seek_to_first();
        !iterator.valid() && iterator.status().is_ok()
    }

    /// Reads a collection's record.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn collection(&self, name: &str) -> Result<Option<CollectionRecord>, StorageError> {
        let Some(bytes) = self.get(&Key::collection(name))? else { return Ok(None) };
        self.decode_collection(&bytes).map(Some)
    }

    /// Decodes a collection record of this instance.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn decode_collection(&self, bytes: &[u8]) -> Result<CollectionRecord, StorageError> {
        wire::decode("collection record", bytes, |r: &CollectionRecord| r.format).map_err(|e| self.record(e))
    }

    /// Decodes a document of this instance.
    ///
    /// # Errors
    /// It is corrupted: an error of this member, not of a request.
    pub fn decode_document(&self, bytes: &[u8]) -> Result<Document, StorageError> {
        decode_stored(bytes).map_err(|error| match error.code {
            code::INVALID_BSON => self.record(wire::WireError::refused("document", &error)),
            _ => error.into(),
        })
    }

    /// The result of a session's last write, if stored.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn retry_record(&self, session: &[u8]) -> Result<Option<RetryRecord>, StorageError> {
        if let Some(record) = self.recent_session(session) {
            return Ok(Some(record));
        }
        self.get(&Key::session(session))?.map(|bytes| self.decode_session(&bytes)).transpose()
    }

    /// The same if it is cached.
    pub fn recent_session(&self, session: &[u8]) -> Option<RetryRecord> {
        self.sessions().get(session)
    }

    /// Decodes a retry record of this instance.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn decode_session(&self, bytes: &[u8]) -> Result<RetryRecord, StorageError> {
        wire::decode("retry record", bytes, |r: &RetryRecord| r.format).map_err(|error| self.record(error))
    }

    /// Updates the cached record of a session; `None` if it was deleted.
    pub fn wrote_session(&self, session: Vec<u8>, record: Option<RetryRecord>) {
        self.sessions().wrote(session, record);
    }

    fn sessions(&self) -> MutexGuard<'_, RecentSessions> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A snapshot of the current data.
    ///
    /// # Errors
    /// The instance is closed.
    pub fn pin(&self) -> Result<Pinned, StorageError> {
        self.check_open()?;
        Ok(Pinned::new(self.db.clone()))
    }

    /// As [`DatabaseInstance::pin`], with the catalog of the same state.
    ///
    /// # Errors
    /// The instance is closed.
    pub fn view(&self) -> Result<DatabaseState, StorageError> {
        let catalog = self.catalog.read().unwrap_or_else(PoisonError::into_inner);
        Ok(DatabaseState { data: Arc::new(self.pin()?), catalog: catalog.clone() })
    }

    /// How its collections were searched.
    pub fn usage(&self) -> &Usage {
        &self.usage
    }

    /// The catalog of the current state.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.catalog.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// As [`DatabaseInstance::write`], for a batch that changes options or indexes of `collections`.
    ///
    /// # Errors
    /// As [`DatabaseInstance::write`], and a record that cannot be read.
    pub fn write_catalog(
        &self,
        batch: WriteBatch,
        log_id: &LogId,
        collections: &BTreeSet<CollectionId>,
    ) -> Result<(), StorageError> {
        // No view can be taken between the write and the update of the catalog.
        let mut catalog = self.catalog.write().unwrap_or_else(PoisonError::into_inner);
        self.write(batch, log_id)?;
        let mut changed = Catalog::clone(&catalog);
        collections.iter().try_for_each(|id| changed.refresh(self, *id))?;
        *catalog = Arc::new(changed);
        Ok(())
    }

    /// Writes the effects of the entry `log_id`, with its applied record, as one batch and without a WAL.
    ///
    /// # Errors
    /// RocksDB's: the member must then stop, since its data would diverge from the others'.
    pub fn write(&self, mut batch: WriteBatch, log_id: &LogId) -> Result<(), StorageError> {
        self.check_open()?;
        let record = AppliedRecord { format: wire::FORMAT, log_id: Some(wire::log_id_to_pb(log_id)) };
        batch.put(Key::APPLIED, record.encode_to_vec());
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        self.db.write_opt(batch, &options).map_err(|e| self.engine(e))?;
        self.writes_end.store(log_id.index + 1, Ordering::Release);
        Ok(())
    }

    /// Flushes and syncs all writes. Returns their end, as `writes_end`.
    ///
    /// # Errors
    /// RocksDB's.
    pub fn flush(&self) -> Result<u64, StorageError> {
        self.check_open()?;
        let through = self.writes_end();
        if self.flushed_end.load(Ordering::Acquire) < through {
            let mut options = FlushOptions::default();
            options.set_wait(true);
            self.db.flush_opt(&options).map_err(|e| self.engine(e))?;
            self.flushed_end.fetch_max(through, Ordering::AcqRel);
        }
        Ok(through)
    }

    /// Rejects all further calls, and aborts flushes and compactions. RocksDB closes without a flush when the last view
    /// is dropped.
    #[expect(
        clippy::disallowed_methods,
        reason = "RocksDB says by its numbers alone that its jobs have ended"
    )]
    pub fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.db.cancel_all_background_work(false);
        end_manual_compactions(&self.db);
        // Waits for running jobs. A job that hasn't started may wait for a thread used by another database; it will be
        // cancelled when it starts, and write nothing.
        let is_running =
            |name| self.db.property_int_value(name).is_ok_and(|count| count.is_some_and(|count| count > 0));
        while is_running(properties::NUM_RUNNING_COMPACTIONS) || is_running(properties::NUM_RUNNING_FLUSHES) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Keeps `remains`, the directory of its files, until its last reader has gone.
    pub fn leave(&self, remains: &Arc<Remains>) {
        self.db.leave(remains);
    }

    /// Whether `close` was called.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// RocksDB itself, for ingestion.
    pub fn db(&self) -> &DB {
        &self.db
    }

    /// A RocksDB error in this instance. After closing, files may be missing, which is no corruption.
    pub fn engine(&self, source: rocksdb::Error) -> StorageError {
        if self.is_closed() {
            return StorageError::DatabaseNotFound(self.id);
        }
        StorageError::Engine { instance: self.name.clone(), source }
    }

    /// An unreadable record in this instance.
    pub fn record(&self, source: wire::WireError) -> StorageError {
        StorageError::Record { instance: self.name.clone(), source }
    }

    fn check_open(&self) -> Result<(), StorageError> {
        if self.is_closed() {
            return Err(StorageError::DatabaseNotFound(self.id));
        }
        Ok(())
    }
}

/// A pinned state with its catalog. Indexes that are ready in this catalog are complete in this state.
pub struct DatabaseState {
    /// The data.
    pub data: Arc<Pinned>,
    /// The metadata of the collections.
    pub catalog: Arc<Catalog>,
}
