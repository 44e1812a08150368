//! Receives a whole view from a leader of release 0.2.0 or earlier, into a staging generation under this member's keys.

use std::sync::Arc;

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    CheckpointDatabase, SnapshotChunk, SnapshotDatabase, SnapshotHeader, SnapshotTrailer,
};

use super::{
    Snapshot, SnapshotSource, StagedGeneration,
    digest::DatabaseDigest,
    entries,
    staged::{check_room, read_header, take_place},
};
use crate::{
    engine::{ADMIN, Engine, database_dir, note_of, stored_membership},
    error::StorageError,
    instance::{DatabaseInstance, Image, ImageWriter, Loader, WrittenImage, staged_keys},
    raft_types::{SnapshotMeta, Vote},
};

/// An incoming snapshot. If dropped before it is finished, it leaves nothing.
pub struct SnapshotReceiver {
    engine: Arc<Engine>,
    vote: Vote,
    meta: SnapshotMeta,
    expected: u64,
    feature: u32,
    // Fields are dropped in this order: a database is closed before its directory is removed.
    open: Option<OpenDatabase>,
    staged: StagedGeneration,
    received: Vec<SnapshotDatabase>,
}

struct OpenDatabase {
    intake: Intake,
    digest: DatabaseDigest,
    last_key: Option<Vec<u8>>,
}

enum Intake {
    Records(Box<Loader>),
    Image(Box<ImageWriter>),
}

impl SnapshotReceiver {
    /// Starts with the header. Blocks.
    ///
    /// # Errors
    /// The header is invalid, or the disk fails.
    pub fn begin(engine: &Arc<Engine>, header: &SnapshotHeader) -> Result<Self, StorageError> {
        let (vote, meta) = read_header(header)?;
        let place = take_place(engine)?;
        // Left by an earlier attempt.
        engine.databases().remove_next_generation()?;
        check_room(engine)?;
        Ok(Self {
            engine: engine.clone(),
            vote,
            meta,
            expected: header.databases,
            feature: header.feature,
            staged: StagedGeneration::new(engine, place),
            open: None,
            received: Vec::new(),
        })
    }

    /// Adds entries. The chunks of a database must be consecutive, with ascending keys. Blocks.
    ///
    /// # Errors
    /// The order is wrong, or the disk fails.
    pub fn chunk(&mut self, chunk: &SnapshotChunk) -> Result<(), StorageError> {
        check_room(&self.engine)?;
        let packed = entries::of_chunk(chunk)?;
        if self.open.as_ref().is_none_or(|open| open.digest.database() != chunk.database_id) {
            self.finish_database()?;
            let mut first = None;
            entries::unpack(&packed, |key, value| {
                first.get_or_insert((key, value));
                Ok(())
            })?;
            let head = first.filter(|(key, _)| Image::begins_with(key)).map(|(_, head)| head);
            self.open_database(chunk.database_id, head)?;
        }
        let Some(open) = &mut self.open else { return Ok(()) };
        let mut last_key = open.last_key.as_deref();
        let count = entries::unpack(&packed, |key, value| {
            if last_key.replace(key).is_some_and(|last| last >= key) {
                return Err(StorageError::Snapshot("keys are not sorted".to_owned()));
            }
            match &mut open.intake {
                Intake::Records(loader) => loader.put(key, value),
                Intake::Image(_) if Image::begins_with(key) => Ok(()),
                Intake::Image(writer) => writer.put(key, value),
            }
        })?;
        open.last_key = last_key.map(<[u8]>::to_vec);
        open.digest.add_packed(&packed, count);
        Ok(())
    }

    /// Ends with the trailer: the received data must match the sent data. Blocks.
    ///
    /// # Errors
    /// Something is missing or differs, or the disk fails.
    pub fn finish(mut self, trailer: &SnapshotTrailer) -> Result<(Vote, Snapshot), StorageError> {
        self.finish_database()?;
        if self.received.len() as u64 != self.expected || self.received != trailer.databases {
            return Err(StorageError::Snapshot("the received data differs from the sent data".to_owned()));
        }
        if !self.received.iter().any(|database| database.database_id == ADMIN.0) {
            return Err(StorageError::Snapshot("the admin database is missing".to_owned()));
        }
        let disk = &*self.staged.disk;
        disk.sync_dir(&self.staged.dir)
            .map_err(|error| StorageError::io("sync the staged generation", error))?;
        let data = SnapshotSource::Staged(Arc::new(self.staged));
        Ok((self.vote, Snapshot { meta: self.meta, snapshot: data }))
    }

    /// Begins a database; one that is an image with its `head`.
    fn open_database(&mut self, id: u64, head: Option<&[u8]>) -> Result<(), StorageError> {
        if self.received.iter().any(|received| received.database_id >= id) {
            return Err(StorageError::Snapshot("databases are not sorted".to_owned()));
        }
        if self.received.len() as u64 >= self.expected {
            return Err(StorageError::Snapshot("there are more databases than announced".to_owned()));
        }
        let databases = self.engine.databases();
        let dir = self.staged.dir.join(database_dir(DatabaseId(id)));
        let (intake, key) = match head {
            Some(head) => {
                databases.check_takes_images()?;
                let (writer, halves) = ImageWriter::begin(&self.staged.disk, &dir, DatabaseId(id), head)?;
                (Intake::Image(Box::new(writer)), halves)
            }
            None => {
                let key = databases.keyring().stage_database_key(DatabaseId(id))?;
                (Intake::Records(Box::new(Loader::create(databases.opener(), &dir, staged_keys(&key))?)), key)
            }
        };
        self.staged.keys.get_mut().get_or_insert_default().push(key);
        self.open =
            Some(OpenDatabase { intake, digest: DatabaseDigest::new(id, self.feature), last_key: None });
        Ok(())
    }

    /// Syncs the open database, and compares its position with the snapshot's label.
    fn finish_database(&mut self) -> Result<(), StorageError> {
        let Some(open) = self.open.take() else { return Ok(()) };
        let note = match open.intake {
            Intake::Records(loader) => self.finish_records(DatabaseId(open.digest.database()), *loader)?,
            Intake::Image(writer) => {
                let WrittenImage { note, damage } = writer.finish()?;
                self.staged.damaged.extend(damage.map(|error| (DatabaseId(note.database_id), error)));
                note
            }
        };
        let label_end = self.meta.last_log_id.map_or(0, |id| id.index + 1);
        if note.writes_end.max(note.backlog.unwrap_or_default().end) > label_end {
            return Err(StorageError::Snapshot(
                "a database has writes beyond the snapshot's log id".to_owned(),
            ));
        }
        self.staged.databases.push(note);
        self.received.push(open.digest.finish());
        Ok(())
    }

    fn finish_records(&self, id: DatabaseId, loader: Loader) -> Result<CheckpointDatabase, StorageError> {
        let db = loader.finish()?;
        let dir = self.staged.dir.join(database_dir(id));
        db.cancel_all_background_work(true);
        let instance = Arc::new(DatabaseInstance::new(id, &dir, db, self.engine.databases().opener())?);
        if id == ADMIN && stored_membership(&instance)? != self.meta.last_membership {
            return Err(StorageError::Snapshot("its membership differs from that in its data".to_owned()));
        }
        note_of(&instance)
    }
}
