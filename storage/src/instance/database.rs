//! One database of this member.
//!
//! Invariants: every write batch contains the applied record, so the data on disk is exactly the effect of all entries
//! up to it. The applied record only increases. Nothing is written after `close`. One thread writes; requests
//! read only the [`Version`] that it has published.

use std::{
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bson::Document;
use coffer_disk::Disk;
use coffer_document::ErrorCode;
use coffer_document::decode_stored;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{AppliedRecord, CollectionRecord, RetryRecord, TableCount};
use parking_lot::Mutex;
use prost::Message;
use rocksdb::{DB, ErrorKind, FlushOptions, IteratorMode, ReadOptions, WriteBatch, WriteOptions, properties};

use super::ScanHelpers;
use super::{
    APPLY_STALLS, Catalog, Changes, Damage, DamageRecord, DeadKeys, HeldKey, Key, OpenDb, Opener, Pinned,
    RemainsCell, TenantHalf, gaps::Gaps, live::end_manual_compactions, live::size_in_files,
    opener::instance_name, record_cache::CachedRecords, tables::count_tables, tuning,
    unflushed_sizes::UnflushedSizes, usage::Usage, write_pressure::WritePressure,
};
use crate::Thresholds;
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
    disk: Arc<dyn Disk>,
    closed: AtomicBool,
    /// Set if it is a tenant's, unless it was converted and has been locked since.
    tenant_key: TenantHalf,
    /// Absent in the admin database, and in a database that is not live, such as one that is being received.
    damage: OnceLock<Arc<Damage>>,
    /// Where the live admin database records corruption.
    damage_record: Option<Arc<DamageRecord>>,
    versions: Mutex<Versions>,
    usage: Usage,
    gaps: Gaps,
    dead_keys: DeadKeys,
    /// Counted only in the database of a tenant.
    unflushed_sizes: UnflushedSizes,
    pressure: WritePressure,
    records: CachedRecords,
    scan_helpers: Arc<ScanHelpers>,
    /// Counts it among the [open instances](Opener::open_count).
    _counted: Arc<()>,
    thresholds: Thresholds,
    /// Also when it is opened, for those from before.
    has_deleted_ranges: AtomicBool,
    /// Whether RocksDB may rewrite tables for their age. The first flush of a large database allows that.
    rewrites_old_tables: AtomicBool,
    /// One more than the index of the last entry written here; 0 for none.
    writes_end: AtomicU64,
    /// The same, as far as known to be flushed.
    flushed_end: AtomicU64,
    /// The index of the last entry that has replaced all collections by restored ones; 0 for none since the instance was opened.
    last_switch: AtomicU64,
}

/// The data after an entry, with its catalog. Indexes that are ready in the catalog are complete in the data.
pub struct Version {
    /// The data.
    pub data: Pinned,
    /// The metadata of the collections.
    pub catalog: Arc<Catalog>,
    /// One more than the index of the last entry that changed it; 0 for none.
    pub writes_end: u64,
}

struct Versions {
    written: Arc<Version>,
    published: Arc<Version>,
}

impl DatabaseInstance {
    /// Wraps an open RocksDB and reads its position and its catalog.
    ///
    /// # Errors
    /// A record is unreadable.
    pub fn new(id: DatabaseId, dir: &Path, db: DB, opener: &Opener) -> Result<Self, StorageError> {
        let db = Arc::new(OpenDb::from(db));
        let unread =
            Arc::new(Version { data: Pinned::new(db.clone()), catalog: Arc::default(), writes_end: 0 });
        let instance = Self {
            id,
            name: instance_name(dir),
            db,
            disk: opener.disk().clone(),
            closed: AtomicBool::new(false),
            tenant_key: TenantHalf::default(),
            damage: OnceLock::new(),
            damage_record: None,
            versions: Mutex::new(Versions { written: unread.clone(), published: unread }),
            usage: Usage::default(),
            gaps: Gaps::default(),
            dead_keys: DeadKeys::new(id, opener.slowed.clone()),
            unflushed_sizes: UnflushedSizes::default(),
            pressure: WritePressure::default(),
            records: CachedRecords::new(&opener.caches.records),
            scan_helpers: opener.scan_helpers.clone(),
            _counted: opener.counter.clone(),
            thresholds: opener.thresholds,
            has_deleted_ranges: AtomicBool::new(true),
            rewrites_old_tables: AtomicBool::new(false),
            writes_end: AtomicU64::new(0),
            flushed_end: AtomicU64::new(0),
            last_switch: AtomicU64::new(0),
        };
        let applied = instance.applied()?.map_or(0, |id| id.index + 1);
        instance.writes_end.store(applied, Ordering::Release);
        // After opening, everything is in files, since there is no WAL to replay.
        instance.flushed_end.store(applied, Ordering::Release);
        instance.gaps.announce(applied, |_| None);
        instance.leave_sequence_zero()?;
        instance.pin_written(Arc::new(Catalog::read(&instance)?), applied);
        instance.publish();
        Ok(instance)
    }

    /// The same, with the half that the keys of its files use. It can be read only while that is not withdrawn.
    pub fn with_half(self, tenant_key: TenantHalf) -> Self {
        Self { tenant_key, ..self }
    }

    /// Makes the instance of the admin database note corruption in `record`.
    pub fn with_damage_record(self, record: Arc<DamageRecord>) -> Self {
        Self { damage_record: Some(record), ..self }
    }

    /// Makes an instance from before its conversion encrypt new files with `key`, which the keystore must know of.
    pub fn take_tenant_key(&self, key: &Arc<HeldKey>, opener: &Opener) {
        if self.tenant_key.set(key.clone()).is_ok() {
            opener.caches.empty_after(&self.tenant_key);
        }
    }

    /// Makes the instance record corruption in `damage`, and refuse all calls while that has a report.
    pub fn report_damage_to(&self, damage: &Arc<Damage>) {
        self.damage.get_or_init(|| damage.clone());
    }

    /// Whether the database was found damaged, and is out of service. Always false for the admin database.
    pub fn is_damaged(&self) -> bool {
        self.damage.get().is_some_and(|damage| damage.is_found())
    }

    /// The key that encrypts its sections, if it is a tenant's.
    pub fn tenant_key(&self) -> Option<&Arc<HeldKey>> {
        self.tenant_key.get()
    }

    /// The member's threads that help scans.
    pub fn scan_helpers(&self) -> &ScanHelpers {
        &self.scan_helpers
    }

    /// The sizes at which its reads and writes take other paths.
    pub fn thresholds(&self) -> &Thresholds {
        &self.thresholds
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
    /// `RolledBack`: its files are older than that.
    pub fn check_reaches(&self, recorded: u64) -> Result<(), StorageError> {
        let writes_end = self.writes_end();
        if writes_end >= recorded {
            return Ok(());
        }
        Err(StorageError::RolledBack {
            what: format!(
                "{} contains writes up to log index {writes_end}, but had {recorded} when it was last \
                 recorded",
                self.name
            ),
        })
    }

    /// Whether a snapshot of it exists besides its own version.
    pub fn is_pinned(&self) -> bool {
        Arc::strong_count(&self.db) > 2
    }

    /// Whether it already includes the effect of the entry `index`.
    pub fn has(&self, index: u64) -> bool {
        index < self.writes_end()
    }

    /// One more than the index of the last entry that is known to be in its files; 0 for none.
    pub fn flushed_end(&self) -> u64 {
        self.flushed_end.load(Ordering::Acquire)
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

    /// The bytes that the keys with these `prefixes` take in a tenant's database: compressed in its files, and uncompressed in its memtables.
    /// Each prefix is that of a collection, of an index, or of a kind of keys without ids.
    ///
    /// # Errors
    /// The disk fails.
    pub fn stored_bytes(&self, prefixes: impl IntoIterator<Item = Vec<u8>>) -> Result<u64, StorageError> {
        self.unflushed_sizes.shrink_to(|| self.memory());
        let bytes_of = |prefix: Vec<u8>| {
            // The memtables come first, so that a concurrent flush hides no bytes.
            let unflushed = self.unflushed_sizes.of(&prefix);
            let in_files = size_in_files(self.db(), &prefix, &Key::after_prefix(&prefix));
            Ok(unflushed
                + in_files.map_err(|error| StorageError::io(format!("measure {}", self.name), error))?)
        };
        prefixes.into_iter().map(bytes_of).sum()
    }

    /// The number of tables of a tenant's database, for its note. `None` for any other database, which a member can always open. Blocks.
    pub fn table_count(&self) -> Option<TableCount> {
        self.tenant_key().and_then(|_| count_tables(&*self.disk, self.db()))
    }

    /// About how many bytes of existing files RocksDB would rewrite because of one more flushed file.
    pub fn bytes_rewritten_after_flush(&self) -> u64 {
        let flushed_files = self.db.property_int_value(rocksdb::properties::num_files_at_level(0));
        let starts_compaction = flushed_files.ok().flatten().unwrap_or(0) + 1 >= tuning::MERGED_FLUSHES;
        if starts_compaction { self.size_on_disk().min(tuning::FIRST_LEVEL_BYTES) } else { 0 }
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

    /// The keys with this `prefix` and their values, in order, from the current state.
    pub fn with_prefix(&self, prefix: &[u8]) -> impl Iterator<Item = Result<KeyAndValue, StorageError>> + '_ {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(prefix);
        options.set_iterate_upper_bound(Key::after_prefix(prefix));
        self.db.iterator_opt(IteratorMode::Start, options).map(|item| item.map_err(|e| self.engine(e)))
    }

    /// Decodes a collection record of this instance.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn decode_collection(&self, bytes: &[u8]) -> Result<CollectionRecord, StorageError> {
        let format = |r: &CollectionRecord| {
            if matches!(r.format, wire::SEQUENCED_FORMAT | wire::KINDS_FORMAT) {
                wire::FORMAT
            } else {
                r.format
            }
        };
        wire::decode("collection record", bytes, format).map_err(|e| self.record(e))
    }

    /// Decodes a document of this instance.
    ///
    /// # Errors
    /// It is corrupted: an error of this member, not of a request.
    pub fn decode_document(&self, bytes: &[u8]) -> Result<Document, StorageError> {
        decode_stored(bytes).map_err(|error| match ErrorCode::of(error.code) {
            Some(ErrorCode::InvalidBSON) => self.record(wire::WireError::refused("document", &error)),
            _ => error.into(),
        })
    }

    /// The result of a session's last write, if stored.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn retry_record(&self, session: &[u8]) -> Result<Option<RetryRecord>, StorageError> {
        self.get(&Key::session(session))?.map(|bytes| self.decode_session(&bytes)).transpose()
    }

    /// Decodes a retry record of this instance.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn decode_session(&self, bytes: &[u8]) -> Result<RetryRecord, StorageError> {
        wire::decode("retry record", bytes, |r: &RetryRecord| r.format).map_err(|error| self.record(error))
    }

    /// A snapshot of the current data.
    ///
    /// # Errors
    /// The instance is closed.
    pub fn pin(&self) -> Result<Pinned, StorageError> {
        self.check_open()?;
        Ok(Pinned::new(self.db.clone()))
    }

    /// The version after the last write, which may not be published yet.
    pub fn written(&self) -> Arc<Version> {
        self.versions.lock().written.clone()
    }

    /// The version for requests.
    pub fn published(&self) -> Arc<Version> {
        self.versions.lock().published.clone()
    }

    /// Lets requests read all writes. Returns the replaced version, whose release takes a lock of RocksDB.
    pub fn publish(&self) -> Arc<Version> {
        let Versions { written, published } = &mut *self.versions.lock();
        std::mem::replace(published, written.clone())
    }

    fn pin_written(&self, catalog: Arc<Catalog>, writes_end: u64) {
        let version = Arc::new(Version { data: Pinned::new(self.db.clone()), catalog, writes_end });
        let _replaced = std::mem::replace(&mut self.versions.lock().written, version);
    }

    /// How its collections were searched.
    pub fn usage(&self) -> &Usage {
        &self.usage
    }

    /// Its part of the member's cache of records.
    pub fn records(&self) -> &CachedRecords {
        &self.records
    }

    /// Whether a write may have deleted ranges of keys since the last call.
    pub fn take_deleted_ranges(&self) -> bool {
        self.has_deleted_ranges.swap(false, Ordering::AcqRel)
    }

    /// Where it has only deleted keys.
    pub fn gaps(&self) -> &Gaps {
        &self.gaps
    }

    /// What its deleted and replaced keys cost.
    pub fn dead_keys(&self) -> &DeadKeys {
        &self.dead_keys
    }

    /// How long its writers should pause now, so that its flushes and compactions keep up.
    pub fn take_write_pause(&self) -> Duration {
        self.pressure.take_pause(&self.db)
    }

    /// The catalog of the published version.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.versions.lock().published.catalog.clone()
    }

    /// Writes the effects of the entries up to `log_id`, with the applied record, as one batch and without a WAL.
    ///
    /// # Errors
    /// RocksDB's, or a record can't be read: the member must then stop, since its data would diverge from the others'.
    pub fn write(&self, changes: &Changes, log_id: &LogId) -> Result<(), StorageError> {
        self.check_open()?;
        let version = log_id.index + 1;
        let record = AppliedRecord { format: wire::FORMAT, log_id: Some(wire::log_id_to_pb(log_id)) };
        self.gaps.announce(version, |keys| changes.put_in(keys));
        self.records.update(changes, version);
        self.write_batch(|| {
            let mut batch = changes.to_batch();
            batch.put(Key::APPLIED, record.encode_to_vec());
            batch
        })?;
        self.dead_keys.note_deletions(changes.deletions() as u64);
        if self.tenant_key().is_some() {
            self.unflushed_sizes.add(changes);
        }
        let mut catalog = self.written().catalog.clone();
        for id in changes.catalog_changes() {
            Arc::make_mut(&mut catalog).refresh(self, id)?;
            // Only a drop deletes options.
            if changes.get(&Key::options(id)) == Some(None) {
                self.usage.forget(id);
            }
        }
        // First, so that the written version is never older than `writes_end` says.
        self.pin_written(catalog, version);
        self.writes_end.store(version, Ordering::Release);
        self.has_deleted_ranges.fetch_or(!changes.ranges().is_empty(), Ordering::AcqRel);
        Ok(())
    }

    /// Writes a part of the next [`DatabaseInstance::write`] that changes no answer, under a new key that no `KeyScan` reads.
    ///
    /// # Errors
    /// As [`DatabaseInstance::write`].
    pub fn write_ahead(&self, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        self.check_open()?;
        self.write_batch(|| {
            let mut batch = WriteBatch::default();
            batch.put(key, value);
            batch
        })
    }

    /// Data that was only loaded from tables has the sequence number 0. Compactions take a snapshot with that number for none,
    /// and remove from it what is deleted later. Writing a key again gives the database a higher one.
    fn leave_sequence_zero(&self) -> Result<(), StorageError> {
        if self.db.latest_sequence_number() > 0 {
            return Ok(());
        }
        self.get(Key::APPLIED)?.map_or(Ok(()), |applied| self.write_ahead(Key::APPLIED, &applied))
    }

    /// The first attempt doesn't wait in a stall of RocksDB, so that stalls can be counted.
    fn write_batch(&self, new_batch: impl Fn() -> WriteBatch) -> Result<(), StorageError> {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        options.set_no_slowdown(true);
        let batch = new_batch();
        self.pressure.note_write(batch.size_in_bytes());
        let mut written = self.db.write_opt(batch, &options);
        if written.as_ref().is_err_and(|error| error.kind() == ErrorKind::Incomplete) {
            metrics::counter!(APPLY_STALLS).increment(1);
            options.set_no_slowdown(false);
            written = self.db.write_opt(new_batch(), &options);
        }
        written.map_err(|e| self.engine(e))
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
            self.unflushed_sizes.shrink_to(|| self.memory());
            if self.size_on_disk() >= tuning::MIN_REWRITTEN_BYTES
                && !self.rewrites_old_tables.swap(true, Ordering::AcqRel)
            {
                tuning::rewrite_old_tables(&self.db, self.thresholds.old_table_age)
                    .map_err(|e| self.engine(e))?;
            }
        }
        Ok(through)
    }

    /// Rejects all further calls, and aborts flushes and compactions. RocksDB closes without a flush when the last view
    /// is dropped.
    pub fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.end_background_work();
    }

    /// Aborts flushes and compactions for good, so that its files stay as they are.
    #[expect(
        clippy::disallowed_methods,
        reason = "RocksDB says by its numbers alone that its jobs have ended"
    )]
    pub fn end_background_work(&self) {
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

    /// Where to put the directory of its files, so that it stays until the last reader has gone.
    pub fn remains_cell(&self) -> std::sync::Weak<RemainsCell> {
        self.db.remains_cell()
    }

    /// Whether `close` was called, or will be because it is damaged.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire) || self.is_damaged()
    }

    /// RocksDB itself, for its maintenance.
    pub fn db(&self) -> &DB {
        &self.db
    }

    /// A RocksDB error in this instance. After closing, files may be missing, which is no corruption.
    pub fn engine(&self, source: rocksdb::Error) -> StorageError {
        let error = StorageError::Engine { instance: self.name.clone(), source };
        if error.is_corruption() && self.check_open().is_ok() {
            match (self.damage.get(), &self.damage_record) {
                (Some(damage), _) => damage.record(&error),
                (None, Some(record)) => record.note(&error),
                (None, None) => {}
            }
        }
        self.check_open().err().unwrap_or(error)
    }

    /// An unreadable record in this instance.
    pub fn record(&self, source: wire::WireError) -> StorageError {
        StorageError::Record { instance: self.name.clone(), source }
    }

    /// Notes that the published entry `index` has replaced all collections by restored ones, which ends the open cursors.
    pub fn note_switch(&self, index: u64) {
        self.last_switch.store(index, Ordering::Release);
    }

    /// The index of the last [`Self::note_switch`]; 0 if there was none.
    pub fn last_switch(&self) -> u64 {
        self.last_switch.load(Ordering::Acquire)
    }

    /// Whether it may still be read.
    ///
    /// # Errors
    /// The database was dropped, replaced by a snapshot, locked, or found damaged.
    pub fn check_open(&self) -> Result<(), StorageError> {
        // In this order: a lock withdraws the key before it closes, and must not look like a drop.
        let is_closed = self.is_closed();
        self.tenant_key().map_or(Ok(()), |key| key.check())?;
        if is_closed {
            self.damage.get().map_or(Ok(()), |damage| damage.check())?;
            return Err(StorageError::DatabaseNotFound(self.id));
        }
        Ok(())
    }
}
