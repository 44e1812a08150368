//! The committed sections of a database that are not in its tables: because the database is a tenant's that this member can't
//! decrypt, because its files are damaged, or because the sections are too few to be worth opening or flushing the database.
//!
//! Each section is one *part*. The newest parts are in memory, like a memtable: the log has them too. A checkpoint stores them
//! under this member's key of the database, and then the log can be purged. Small backlogs go into a
//! [shared file](super::shared_files), and others into files of their own in the database's directory.
//!
//! Invariants:
//! - The database's files and its backlog have every committed section in order, and each part says which one it follows.
//! - The parts in the database's own backlog files precede those in shared files, which precede those in memory.

use std::{collections::BTreeSet, io::ErrorKind, path::PathBuf, sync::Arc};

use bytes::{Buf, Bytes};
use coffer_disk::Disk;
use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::{
    BacklogNote, BacklogPart, RetryRecord, SealedSection, Section, key_change::Value,
};
use prost::Message;

use super::{
    Key, SharedFileWriter, SharedRange,
    opener::{create_dirs, instance_name},
};
use crate::{
    encrypted_fs::{KeySource, direct::Files},
    error::StorageError,
    raft_types::{LogId, wire},
};

/// The committed sections of a database that are not in its tables. A clone is a view of one moment.
#[derive(Clone, Default)]
pub struct Backlog {
    /// Describes the database's own backlog files, and has the times of all sections.
    stored: BacklogNote,
    shared: Vec<SharedRange>,
    unstored: Vec<BacklogPart>,
    unstored_bytes: u64,
    run: Run,
}

/// The newest parts of a backlog between which the database had no other write.
#[derive(Clone, Copy, Default)]
struct Run {
    /// Where the database's writes ended before the first of these parts.
    follows: u64,
    bytes: u64,
}

/// Where the files of a backlog are, and their keys: `None` with encryption off.
pub struct BacklogFiles {
    pub disk: Arc<dyn Disk>,
    pub keys: Option<Arc<dyn KeySource>>,
    pub dir: PathBuf,
}

impl Backlog {
    pub fn new(stored: BacklogNote) -> Self {
        Self::with_shared(stored, Vec::new())
    }

    /// The backlog that a checkpoint has recorded.
    pub fn with_shared(stored: BacklogNote, shared: Vec<SharedRange>) -> Self {
        let mut backlog = Self { stored, shared, ..Self::default() };
        backlog.run.bytes = backlog.bytes();
        backlog
    }

    /// The same backlog without its parts in memory.
    pub fn only_stored(&self) -> Self {
        Self::with_shared(self.stored, self.shared.clone())
    }

    /// Describes the database's own backlog files.
    pub fn note(&self) -> BacklogNote {
        self.stored
    }

    /// The ranges in shared files, the oldest first.
    pub fn shared(&self) -> &[SharedRange] {
        &self.shared
    }

    /// Whether any part is in a file, and so needs a key of the database.
    pub fn has_stored_parts(&self) -> bool {
        self.stored.files > 0 || !self.shared.is_empty()
    }

    /// One more than the index of its last part; 0 for none.
    pub fn end(&self) -> u64 {
        let stored_end = self.shared.last().map_or(self.stored.end, |range| range.record.end);
        self.unstored.last().map_or(stored_end, end_of)
    }

    pub fn bytes(&self) -> u64 {
        self.stored.bytes + self.shared_bytes() + self.unstored_bytes
    }

    pub fn shared_bytes(&self) -> u64 {
        self.shared.iter().map(|range| range.record.length).sum()
    }

    /// About how many bytes of parts a database lacks whose writes end at `writes_end`.
    pub fn bytes_beyond(&self, writes_end: u64) -> u64 {
        if self.end() > writes_end { self.run.bytes } else { 0 }
    }

    /// Whether a database whose writes end at `writes_end` lacks a part that must not wait for a request: one that was not
    /// [deferred](Self::defer), or that is in the database's own backlog files.
    pub fn is_urgent(&self, writes_end: u64) -> bool {
        self.stored.urgent_end.max(self.stored.end).min(self.end()) > writes_end
    }

    /// Whether the parts continue files that end at `files_end`. They don't if the database has had writes in between, which are
    /// only in its memtable.
    pub fn continues(&self, files_end: u64) -> bool {
        self.end() <= files_end || self.run.follows <= files_end
    }

    /// Whether the backlog has every write after files that end at `files_end` up to `writes_end`, and none is urgent. A database with
    /// such files and writes can be closed without a flush.
    pub fn covers(&self, files_end: u64, writes_end: u64) -> bool {
        self.end() == writes_end && self.continues(files_end) && !self.is_urgent(files_end)
    }

    pub fn unstored_parts(&self) -> usize {
        self.unstored.len()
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
        self.note_entry(index, wall_ms);
    }

    /// As [`Self::note_section`], without the log time.
    pub fn note_entry(&mut self, index: u64, wall_ms: i64) {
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

    /// Adds a section that is to be applied as soon as possible, unless the backlog has it, or the database, whose writes end at
    /// `writes_end`.
    pub fn append(&mut self, writes_end: u64, log_id: &LogId, now_ms: i64, sealed: &SealedSection) {
        if self.defer(writes_end, log_id, now_ms, sealed) {
            self.stored.urgent_end = log_id.index + 1;
        }
    }

    /// As [`Self::append`], for a section that can wait until the database is needed. Returns whether the section was added.
    pub fn defer(&mut self, writes_end: u64, log_id: &LogId, now_ms: i64, sealed: &SealedSection) -> bool {
        self.note_section(log_id.index, now_ms, sealed);
        let follows = writes_end.max(self.end());
        if log_id.index < follows {
            return false;
        }
        if writes_end >= self.end() {
            self.run = Run { follows, bytes: 0 };
        }
        self.stored.key_version = self.stored.key_version.max(sealed.key_version);
        // A copy: its bytes would keep the whole message in which the entry has arrived.
        let sealed = SealedSection { bytes: Bytes::copy_from_slice(&sealed.bytes), ..*sealed };
        let log_id = Some(wire::log_id_to_pb(log_id));
        let part = BacklogPart { log_id, now_ms, follows, sealed: Some(sealed) };
        self.run.bytes += part.encoded_len() as u64;
        self.unstored_bytes += part.encoded_len() as u64;
        self.unstored.push(part);
        true
    }

    /// Forgets the ranges and the parts in memory that the database's files have, which end at `files_end`.
    pub fn trim(&mut self, files_end: u64) {
        self.shared.retain(|range| range.record.end > files_end);
        self.drain_unstored(self.unstored.partition_point(|part| end_of(part) <= files_end));
    }

    /// Forgets the database's own backlog files if the database's files, which end at `files_end`, have all their parts. Returns
    /// the number of forgotten files.
    pub fn trim_own_files(&mut self, files_end: u64) -> u32 {
        if self.stored.end > files_end {
            return 0;
        }
        (self.stored.bytes, self.stored.end) = (0, 0);
        std::mem::take(&mut self.stored.files)
    }

    /// The number of ranges that can stay where they are when the parts in memory are [shared](Self::share). The others are
    /// merged with the new parts: all from the first one in a `wasteful` file on, and the newest ones while they are not much
    /// larger than what is written anyway. So a backlog has few ranges, and each byte is rewritten only a few times.
    pub fn lasting_ranges(&self, wasteful: &BTreeSet<u64>) -> usize {
        let first_wasteful = self.shared.iter().position(|range| wasteful.contains(&range.record.file));
        let mut lasting = first_wasteful.unwrap_or(self.shared.len());
        let moved: u64 = self.shared[lasting..].iter().map(|range| range.record.length).sum();
        let mut bytes = self.unstored_bytes + moved;
        while let Some(last) = self.shared[..lasting].last().filter(|last| last.record.length <= 2 * bytes) {
            bytes += last.record.length;
            lasting -= 1;
        }
        lasting
    }

    /// Reads the ranges from the number `first` on back into memory. Changes nothing if that fails. Blocks.
    ///
    /// # Errors
    /// The disk fails, or a range is damaged.
    pub fn unshare(&mut self, files: &BacklogFiles, first: usize) -> Result<(), StorageError> {
        let mut parts = Vec::new();
        for range in &self.shared[first..] {
            parts.extend(files.read_range(range)?);
        }
        self.shared.truncate(first);
        self.unstored_bytes += parts.iter().map(|part| part.encoded_len() as u64).sum::<u64>();
        self.unstored.splice(..0, parts);
        Ok(())
    }

    /// Moves the parts in memory into a new range of `file`, under the current key of `keys`.
    ///
    /// # Errors
    /// The disk fails.
    pub fn share(
        &mut self,
        database: DatabaseId,
        keys: Option<&dyn KeySource>,
        file: &mut SharedFileWriter,
    ) -> Result<(), StorageError> {
        if !self.unstored.is_empty() {
            let parts = Vec::from_iter(self.unstored.iter().map(framed)).concat();
            self.shared.push(file.add(database, keys, parts, self.end())?);
            self.drain_unstored(self.unstored.len());
        }
        Ok(())
    }

    /// Makes the parts in memory durable in one more file of the database's own. The backlog must have no shared range. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn store(&mut self, files: &BacklogFiles) -> Result<(), StorageError> {
        assert!(self.shared.is_empty(), "a database's own backlog files precede its shared ranges");
        if self.unstored.is_empty() {
            return Ok(());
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
        self.drain_unstored(self.unstored.len());
        Ok(())
    }

    /// Forgets all parts, which the database's own files have.
    pub fn clear(&mut self) {
        *self = Self::new(BacklogNote { files: 0, bytes: 0, end: 0, ..self.stored });
    }

    /// Follows an earlier `view`, which had `count` parts in memory, and has stored or forgotten them all.
    pub fn follow(&mut self, view: &Self, count: usize) {
        self.drain_unstored(count);
        let BacklogNote { files, bytes, end, key_version, .. } = view.stored;
        let key_version = key_version.max(self.stored.key_version);
        self.stored = BacklogNote { files, bytes, end, key_version, ..self.stored };
        self.shared.clone_from(&view.shared);
        if self.unstored.is_empty() {
            self.run = view.run;
        }
    }

    fn drain_unstored(&mut self, count: usize) {
        self.unstored_bytes -=
            self.unstored.drain(..count).map(|part| part.encoded_len() as u64).sum::<u64>();
        if self.unstored.is_empty() {
            // Thousands of idle backlogs would otherwise keep their capacity.
            self.unstored = Vec::new();
        }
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
        for range in self.shared.iter().filter(|range| range.record.end > from) {
            files.read_range(range)?.iter().try_for_each(&mut take)?;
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
            take(&self.decode(Bytes::from(bytes).slice(..read))?)?;
        }
        Ok(())
    }

    /// The parts in a range of a shared file. Blocks.
    fn read_range(&self, range: &SharedRange) -> Result<Vec<BacklogPart>, StorageError> {
        let mut rest = Bytes::from(range.read(self.keys.as_deref())?);
        let mut parts = Vec::new();
        while let Ok(length) = rest.try_get_u32() {
            parts.push(self.decode(rest.split_to(rest.len().min(length as usize)))?);
        }
        Ok(parts)
    }

    fn decode(&self, bytes: Bytes) -> Result<BacklogPart, StorageError> {
        BacklogPart::decode(bytes).map_err(|source| {
            let source = wire::WireError::Decode { what: "a backlog", source };
            StorageError::Record { instance: instance_name(&self.dir), source }
        })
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

/// The form in which a backlog holds `section`. An unencrypted section is encoded in place of the ciphertext.
pub fn as_part(section: &Section) -> SealedSection {
    let plain = || SealedSection { bytes: section.encode_to_vec().into(), ..SealedSection::default() };
    section.sealed.clone().unwrap_or_else(plain)
}

/// As [`as_part`], and an unencrypted section also gets the newest log time in the retry records that it writes. A new leader continues
/// from that time, without opening the database.
pub fn as_dated_part(section: &Section) -> SealedSection {
    let sessions = section.changes.iter().filter(|change| change.key.starts_with(Key::SESSIONS));
    let times = sessions.filter_map(|change| match &change.value {
        Some(Value::Whole(bytes)) => RetryRecord::decode(bytes.clone()).ok().map(|record| record.time_ms),
        _ => None,
    });
    let part = as_part(section);
    SealedSection { time_ms: times.fold(part.time_ms, i64::max), ..part }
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
