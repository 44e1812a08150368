//! One database as it was at one moment, from which a copy reads its chunks.
//!
//! A source snapshot is a directory of hard links, so it outlives its process. A copy can therefore continue in the
//! middle of a large database, also after the leader has restarted.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use coffer_keyring::{DatabaseId, KeyOwner};
use coffer_proto::internal::v1::{
    AppliedRecord, CheckpointDatabase, CopiedDatabase, CopyBegin, CopyChunk, PartialCopy, ReadExportRequest,
};
use rocksdb::DB;

use crate::{
    engine::{ADMIN, DatabaseSlot, Databases, Engine, SourceSnapshotName},
    error::StorageError,
    instance::{
        ImageReader, Key, OpenDb, OpenKind, Pinned, RepairStage, RingKeys, live::approximate_size,
        opener::instance_name,
    },
    raft_types::wire,
    snapshot::{entries, images},
};

/// The size of the chunks in one answer to another leader. The source snapshot is opened for each answer.
const ANSWER_BYTES: usize = 4 << 20;

/// An open source snapshot. Dropping it leaves its files.
pub(super) struct SourceSnapshot {
    dir: PathBuf,
    content: Content,
    chunk_bytes: usize,
}

enum Content {
    /// Keys and values, which the receiver encrypts under a key of its own. The database is absent for the admin database.
    Records(Pinned, Option<Arc<OpenDb>>),
    /// The files of a tenant's database.
    Image(ImageReader),
}

impl SourceSnapshot {
    /// Takes a source snapshot of a database as it is now. Returns the step that announces it too. Blocks, as all
    /// methods do.
    ///
    /// # Errors
    /// `DatabaseNotFound`; `Busy` or `Locked` while the database is being repaired; the disk fails.
    pub fn create(
        databases: &Databases,
        name: SourceSnapshotName,
    ) -> Result<(Self, CopyBegin), StorageError> {
        let slot = databases.map().get(name.database)?;
        if !databases.has_room_for_flush() {
            return Err(StorageError::Busy("the leader's disk is full"));
        }
        images::flush_ahead(databases, &slot)?;
        let mut database = CopiedDatabase::default();
        let mut begin = CopyBegin::default();
        let source_snapshot = {
            let _structure = databases.structure();
            if !databases.map().holds(&slot) {
                return Err(StorageError::DatabaseNotFound(slot.id()));
            }
            let (dir, _unsynced) = databases.source_snapshots().create(name)?;
            match images::image_of(databases, &slot, &dir)? {
                Some(image) => {
                    database.note = Some(image.note);
                    database.tenant_id = image.tenant.0;
                    begin.image_head = image.head();
                }
                None => {
                    images::link_files(databases, &slot, &dir, None)?;
                    // Checked last: if the damage was found meanwhile, the files may lack writes.
                    databases.isolation().check_no_repair_marker(slot.id())?;
                    slot.damage().check()?;
                }
            }
            Self::open_dir(databases, &slot, dir)?
        };
        if let Content::Records(pinned, _) = &source_snapshot.content {
            database.note = Some(note(slot.id(), pinned, &source_snapshot.dir)?);
        }
        database.files_end = {
            let _between_entries = databases.published_turn()?;
            slot.writes_end()
        };
        let source_id = databases.keyring().member_id().0;
        database.partial = Some(PartialCopy { source_id, export_id: name.id, ..PartialCopy::default() });
        Ok((source_snapshot, CopyBegin { database: Some(database), ..begin }))
    }

    /// Pins the admin database. It is small and comes last, so its source snapshot needs no files.
    ///
    /// # Errors
    /// The engine is closing.
    pub fn of_admin(databases: &Databases) -> Result<(Self, CopyBegin), StorageError> {
        let pinned = databases.admin()?.pin()?;
        let dir = databases.dir(ADMIN);
        let note = Some(note(ADMIN, &pinned, &dir)?);
        let database =
            CopiedDatabase { note, partial: Some(PartialCopy::default()), ..CopiedDatabase::default() };
        let chunk_bytes = databases.options().thresholds.copy_chunk_bytes;
        let source_snapshot = Self { dir, content: Content::Records(pinned, None), chunk_bytes };
        Ok((source_snapshot, CopyBegin { database: Some(database), ..CopyBegin::default() }))
    }

    /// Opens a source snapshot that was made durable earlier.
    ///
    /// # Errors
    /// It was deleted, its database was dropped or converted, or the keys of its files were destroyed.
    pub fn open(databases: &Databases, name: SourceSnapshotName) -> Result<Self, StorageError> {
        let _structure = databases.structure();
        let slot = databases.map().get(name.database)?;
        Self::open_dir(databases, &slot, databases.source_snapshots().durable_dir(name)?)
    }

    fn open_dir(databases: &Databases, slot: &DatabaseSlot, dir: PathBuf) -> Result<Self, StorageError> {
        let opener = databases.opener();
        let content = match slot.lock() {
            Some(lock) => {
                let damage = (lock.damage.stage() != Some(RepairStage::Failed)).then(|| lock.damage.clone());
                Content::Image(ImageReader::new(opener.disk().clone(), &dir, damage)?)
            }
            None => {
                let keys = RingKeys::new(databases.keyring().clone(), KeyOwner::Database(slot.id()));
                let options = opener.options(OpenKind::Database, Arc::new(keys))?;
                let db =
                    DB::open_for_read_only(&options, &dir, false).map_err(|error| failed(&dir, error))?;
                let db = Arc::new(OpenDb::from(db));
                Content::Records(Pinned::new(db.clone()), Some(db))
            }
        };
        Ok(Self { dir, content, chunk_bytes: databases.options().thresholds.copy_chunk_bytes })
    }

    /// Reads the chunk that begins at the key `from`.
    ///
    /// # Errors
    /// `Busy` if a file of an image is damaged, which starts its repair; the source snapshot was deleted; the disk fails.
    pub fn read(&self, from: &[u8]) -> Result<CopyChunk, StorageError> {
        let mut packed = Vec::with_capacity(self.chunk_bytes + self.chunk_bytes / 4);
        // Returns whether the chunk has room for more.
        let mut add = |key: &[u8], value: &[u8]| {
            entries::pack(key, value, |part| packed.extend_from_slice(part));
            packed.len() < self.chunk_bytes
        };
        let (next, file_bytes) = match &self.content {
            Content::Image(reader) => {
                let next = reader
                    .read(from, self.chunk_bytes, |key, piece| Ok::<_, StorageError>(add(key, piece)))?;
                let file_bytes = reader.bytes_before(&next);
                (next, file_bytes)
            }
            Content::Records(pinned, db) => {
                let mut iterator = pinned.iterate(None, None, true);
                iterator.seek(from);
                let mut has_room = true;
                while let Some((key, value)) = iterator.item().filter(|_| has_room) {
                    has_room = add(key, value);
                    iterator.next();
                }
                iterator.status().map_err(|error| failed(&self.dir, error))?;
                let next = iterator.key().unwrap_or_default().to_vec();
                let file_bytes = db.as_ref().and_then(|db| approximate_size(db, &[], &next).ok());
                (next, file_bytes.unwrap_or(0))
            }
        };
        let crc32 = crc32fast::hash(&packed);
        Ok(CopyChunk {
            from: from.to_vec().into(),
            next: next.into(),
            packed: packed.into(),
            crc32,
            file_bytes,
        })
    }
}

/// Reads the next chunks of a source snapshot that this member made while it led, for the leader that continues the
/// copy. Returns none if the source snapshot is lost, so that the leader sends its own copy of the database. Blocks.
///
/// # Errors
/// `Closed`: this member is stopping, and will have the source snapshot again after its start.
pub fn read_export(engine: &Engine, request: &ReadExportRequest) -> Result<Vec<CopyChunk>, StorageError> {
    let databases = engine.databases();
    let read = || {
        let database = DatabaseId(request.database_id);
        let source_snapshot = SourceSnapshot::open(
            databases,
            SourceSnapshotName { receiver: request.receiver_id, database, id: request.export_id },
        )?;
        let mut chunks = Vec::new();
        let mut from = request.from.clone();
        let mut bytes = 0;
        while chunks.is_empty() || (bytes < ANSWER_BYTES && !from.is_empty()) {
            let chunk = source_snapshot.read(&from)?;
            bytes += chunk.packed.len();
            from = chunk.next.clone();
            chunks.push(chunk);
        }
        Ok::<_, StorageError>(chunks)
    };
    read().or_else(|error| {
        tracing::debug!(%error, "a source snapshot can't be read");
        if databases.is_closed() { Err(StorageError::Closed) } else { Ok(Vec::new()) }
    })
}

/// How far these records are. Writes go on while files are linked, so only the records themselves show their position.
fn note(id: DatabaseId, records: &Pinned, dir: &Path) -> Result<CheckpointDatabase, StorageError> {
    let decode =
        |bytes: Vec<u8>| wire::decode("applied record", &bytes, |record: &AppliedRecord| record.format);
    let applied = records.get(Key::APPLIED).map_err(|error| failed(dir, error))?.map(decode).transpose();
    let applied = applied.map_err(|source| StorageError::Record { instance: instance_name(dir), source })?;
    let writes_end = applied.and_then(|record| record.log_id).map_or(0, |id| id.index + 1);
    Ok(CheckpointDatabase { database_id: id.0, writes_end, ..CheckpointDatabase::default() })
}

fn failed(dir: &Path, source: rocksdb::Error) -> StorageError {
    StorageError::Engine { instance: instance_name(dir), source }
}
