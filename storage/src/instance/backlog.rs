//! The committed sections of a tenant's database that this member could not decrypt.
//!
//! The newest are in memory, like a memtable: the log has them too. A checkpoint writes them to a file that never
//! changes, under this member's half of the database's key, and then the log can be purged.
//!
//! Invariant: the database's files and its backlog have every committed section in order, and each part says which
//! one it follows.

use std::{io::ErrorKind, path::PathBuf, sync::Arc};

use bytes::Bytes;
use coffer_disk::Disk;
use coffer_keyring::planted;
use coffer_proto::internal::v1::{BacklogNote, BacklogPart, SealedSection};
use prost::Message;

use super::opener::{create_dirs, instance_name};
use crate::{
    encrypted_fs::{KeySource, direct::Files},
    error::StorageError,
    raft_types::{LogId, wire},
};

/// The committed sections of a tenant's database that this member could not decrypt. A clone is a view of one moment.
#[derive(Clone, Default)]
pub struct Backlog {
    stored: BacklogNote,
    unstored: Vec<BacklogPart>,
    unstored_bytes: u64,
}

/// Where the files of a backlog are, and their keys: `None` with encryption off.
pub struct BacklogFiles {
    pub disk: Arc<dyn Disk>,
    pub keys: Option<Arc<dyn KeySource>>,
    pub dir: PathBuf,
}

impl Backlog {
    pub fn new(stored: BacklogNote) -> Self {
        Self { stored, ..Self::default() }
    }

    /// What of it is in files.
    pub fn note(&self) -> BacklogNote {
        self.stored
    }

    /// One more than the index of its last part; 0 for none.
    pub fn end(&self) -> u64 {
        self.unstored.last().map_or(self.stored.end, end_of)
    }

    pub fn bytes(&self) -> u64 {
        self.stored.bytes + self.unstored_bytes
    }

    pub fn unstored_bytes(&self) -> u64 {
        self.unstored_bytes
    }

    /// Notes the log time of a write.
    pub fn note_time(&mut self, time_ms: i64) {
        self.stored.time_ms = self.stored.time_ms.max(time_ms);
    }

    /// Notes the log time and the wall time of the section in the entry `index`, also of one that is applied at once. By the
    /// wall time, streams can pass the database while it is locked.
    pub fn note_section(&mut self, index: u64, wall_ms: i64, sealed: &SealedSection) {
        self.note_time(sealed.time_ms);
        self.stored.wall_ms = self.stored.wall_ms.max(wall_ms);
        self.stored.wall_end = self.stored.wall_end.max(index + 1);
    }

    /// The database's files came in an image, and may have writes up to this entry.
    pub fn ahead_until(&self) -> Option<LogId> {
        self.stored.ahead_until.as_ref().map(wire::log_id_from_pb)
    }

    /// Raises [`Backlog::ahead_until`].
    pub fn note_ahead(&mut self, until: Option<LogId>) {
        self.stored.ahead_until = self.ahead_until().max(until).as_ref().map(wire::log_id_to_pb);
    }

    /// Adds the section of an entry, unless it has it or the database, whose writes end at `writes_end`.
    pub fn append(&mut self, writes_end: u64, log_id: &LogId, now_ms: i64, sealed: &SealedSection) {
        self.note_section(log_id.index, now_ms, sealed);
        let follows = writes_end.max(self.end());
        if log_id.index >= follows {
            // A copy: its bytes would keep the whole message in which the entry has arrived.
            let sealed = SealedSection { bytes: Bytes::copy_from_slice(&sealed.bytes), ..*sealed };
            let part = BacklogPart {
                log_id: Some(wire::log_id_to_pb(log_id)),
                now_ms,
                follows,
                sealed: Some(sealed),
            };
            self.unstored_bytes += part.encoded_len() as u64;
            self.unstored.push(part);
        }
    }

    /// Makes the parts in memory durable in one more file. Returns their number. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn store(&mut self, files: &BacklogFiles) -> Result<usize, StorageError> {
        if self.unstored.is_empty() {
            return Ok(0);
        }
        create_dirs(&*files.disk, &files.dir)?;
        // A crash may have left one, and an image may share it.
        files.remove(self.stored.files)?;
        let file = files.encrypted_files().create(&files.path(self.stored.files))?;
        for part in &self.unstored {
            file.append(&framed(part))?;
        }
        // Planted: it counts as durable.
        if !planted!(TenantBacklogUnsynced) {
            file.sync()?;
        }
        file.close()?;
        files.disk.sync_dir(&files.dir).map_err(|error| StorageError::io("sync a backlog", error))?;
        self.stored =
            BacklogNote { files: self.stored.files + 1, bytes: self.bytes(), end: self.end(), ..self.stored };
        self.unstored_bytes = 0;
        Ok(std::mem::take(&mut self.unstored).len())
    }

    /// Forgets all parts, which the database's own files have. Returns the number of those in memory.
    pub fn clear(&mut self) -> usize {
        let empty = Self::new(BacklogNote { files: 0, bytes: 0, end: 0, ..self.stored });
        std::mem::replace(self, empty).unstored.len()
    }

    /// Follows an earlier `view`, which has stored or cleared `count` parts.
    pub fn follow(&mut self, view: &Self, count: usize) {
        self.unstored_bytes -=
            self.unstored.drain(..count).map(|part| part.encoded_len() as u64).sum::<u64>();
        let BacklogNote { time_ms, wall_ms, wall_end, .. } = self.stored;
        self.stored = BacklogNote { time_ms, wall_ms, wall_end, ..view.stored };
    }

    /// Passes the parts of the entries from `from` on to `take`, in order. Blocks.
    ///
    /// # Errors
    /// Those of `take`; the disk fails, or a file is damaged.
    pub fn read(
        &self,
        files: &BacklogFiles,
        from: u64,
        mut take: impl FnMut(&BacklogPart) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut take = |part: &BacklogPart| if end_of(part) > from { take(part) } else { Ok(()) };
        for number in (0..self.stored.files).filter(|_| self.stored.end > from) {
            files.read(number, &mut take)?;
        }
        self.unstored.iter().try_for_each(take)
    }
}

impl BacklogFiles {
    /// Passes the parts in a file to `take`. A file that was cut shows as a gap between parts. Blocks.
    ///
    /// # Errors
    /// Those of `take`; the disk fails, or the file is damaged.
    pub fn read(
        &self,
        number: u32,
        mut take: impl FnMut(&BacklogPart) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut file = self.encrypted_files().stream(&self.path(number))?;
        let mut length = [0; 4];
        while file.read(&mut length)? == length.len() {
            let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
            let read = file.read(&mut bytes)?;
            let part = BacklogPart::decode(Bytes::from(bytes).slice(..read)).map_err(|source| {
                let source = wire::WireError::Decode { what: "a backlog", source };
                StorageError::Record { instance: instance_name(&self.dir), source }
            })?;
            take(&part)?;
        }
        Ok(())
    }

    /// Copies the first `count` files to `target`, under the keys of `target`, and makes the copies durable. Blocks.
    ///
    /// # Errors
    /// The disk fails, or a file is damaged.
    pub fn copy_to(&self, target: &Self, count: u32) -> Result<(), StorageError> {
        for number in 0..count {
            create_dirs(&*target.disk, &target.dir)?;
            let copy = target.encrypted_files().create(&target.path(number))?;
            self.read(number, |part| Ok(copy.append(&framed(part))?))?;
            copy.sync()?;
            copy.close()?;
            target.disk.sync_dir(&target.dir).map_err(|error| StorageError::io("sync a backlog", error))?;
        }
        Ok(())
    }

    /// Deletes a file, if it exists.
    ///
    /// # Errors
    /// The disk fails.
    pub fn remove(&self, number: u32) -> Result<(), StorageError> {
        match self.disk.remove(&self.path(number)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(StorageError::io("delete a backlog", error))
            }
            _ => Ok(()),
        }
    }

    /// Whether this is the name of such a file.
    pub fn is_name(name: &str) -> bool {
        name.starts_with("BACKLOG-")
    }

    /// The name of a file. RocksDB leaves alone what it doesn't know.
    pub fn name(number: u32) -> String {
        format!("BACKLOG-{number:06}")
    }

    fn path(&self, number: u32) -> PathBuf {
        self.dir.join(Self::name(number))
    }

    fn encrypted_files(&self) -> Files {
        Files::new(self.disk.clone(), self.keys.clone())
    }
}

/// Encodes a part as it is stored in a file: its length, and then its bytes.
fn framed(part: &BacklogPart) -> Vec<u8> {
    let length = part.encoded_len();
    let mut bytes = Vec::with_capacity(size_of::<u32>() + length);
    bytes.extend_from_slice(&(length as u32).to_be_bytes());
    part.encode(&mut bytes).expect("a vector grows as needed");
    bytes
}

fn end_of(part: &BacklogPart) -> u64 {
    part.log_id.map_or(0, |id| id.index + 1)
}
