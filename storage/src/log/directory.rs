//! Names, creates, opens and deletes the segment files of a log.
//!
//! `segment-N.log` is the segment that is being written, and each `segment-N.seg` is complete. Because the name marks
//! the newest segment, recovery notices when that segment is lost, instead of mistaking the previous one for the end of
//! the log.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use coffer_disk::{Disk, OpenMode};

use crate::{
    StorageOptions,
    encrypted_fs::{KeySource, Segment},
    error::StorageError,
    instance::opener::{create_dirs, list, remove_tree},
    options::RAFT_DIR,
};

const PREFIX: &str = "segment-";

/// Whether a segment is still being written, as shown by its file extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// `segment-N.log`: the segment starts with the log's state, and new records are appended to it.
    Open,
    /// `segment-N.seg`: the segment is complete, or is a copy that the log refers to only once it is complete.
    Closed,
}

impl Phase {
    fn extension(self) -> &'static str {
        match self {
            Self::Open => "log",
            Self::Closed => "seg",
        }
    }
}

/// The directory of a log, with the keys that encrypt its segments.
pub(crate) struct LogDirectory {
    pub(super) disk: Arc<dyn Disk>,
    /// The source of the raft keys; `None` if encryption is off.
    pub(crate) keys: Option<Arc<dyn KeySource>>,
    pub(crate) path: PathBuf,
    /// The size at which a segment is closed. Purges free disk space only in whole segments.
    pub(super) segment_bytes: u64,
    /// The number for the next new segment.
    next_number: AtomicU64,
}

impl LogDirectory {
    /// Describes the log directory at `path`, which need not exist yet. New segments are numbered after the existing
    /// ones.
    ///
    /// # Errors
    /// The directory cannot be listed.
    pub(crate) fn new(
        options: &StorageOptions,
        path: PathBuf,
        keys: Option<Arc<dyn KeySource>>,
    ) -> Result<Self, StorageError> {
        let segment_bytes = (options.max_log_bytes / 16).clamp(16 << 10, 64 << 20);
        let dir = Self { disk: options.disk.clone(), keys, path, segment_bytes, next_number: 1.into() };
        let last = dir.segments()?.last().map_or(0, |(number, _)| *number);
        dir.next_number.store(last.saturating_add(1), Ordering::Release);
        Ok(dir)
    }

    /// The size at which a run of entries ends. Reading a single entry decrypts up to about this much, while each run
    /// costs 32 bytes of memory.
    pub(super) fn run_bytes(&self) -> u64 {
        self.segment_bytes / 256
    }

    /// The number that the next new segment will get. Segments with this number or a higher one choose their key after
    /// this call, because `create` takes the number first.
    pub(super) fn next_number(&self) -> u64 {
        self.next_number.load(Ordering::Acquire)
    }

    /// The names of all files in the directory, including those that are not segments.
    pub(crate) fn names(&self) -> Result<Vec<String>, StorageError> {
        list(&*self.disk, &self.path)
    }

    /// The number and phase of every segment file, sorted by number, which is the order of creation.
    pub(crate) fn segments(&self) -> Result<Vec<(u64, Phase)>, StorageError> {
        let parse = |name: &String| {
            let (number, extension) = name.strip_prefix(PREFIX)?.split_once('.')?;
            let phase = [Phase::Open, Phase::Closed].into_iter().find(|phase| phase.extension() == extension);
            Some((number.parse().ok()?, phase?))
        };
        let mut segments: Vec<_> = self.names()?.iter().filter_map(parse).collect();
        segments.sort_unstable();
        Ok(segments)
    }

    /// Creates the directory and its parents if they do not exist.
    pub(super) fn create_itself(&self) -> Result<(), StorageError> {
        create_dirs(&*self.disk, &self.path)
    }

    /// Creates an empty segment under the current key, and returns it with its number. The name is durable after
    /// [`Self::sync`].
    pub(super) fn create(&self, phase: Phase) -> Result<(u64, Arc<Segment>), StorageError> {
        let number = self.next_number.fetch_add(1, Ordering::AcqRel);
        let segment = Segment::create(&*self.disk, self.keys.as_deref(), self.path_of(number, phase))?;
        Ok((number, Arc::new(segment)))
    }

    /// Opens `segment-N.log` for reading and writing. Returns `None` if a crash interrupted the creation of the file.
    pub(super) fn open_newest(&self, number: u64) -> Result<Option<Arc<Segment>>, StorageError> {
        let path = self.path_of(number, Phase::Open);
        Ok(Segment::open(&*self.disk, self.keys.as_deref(), path, OpenMode::Edit)?.map(Arc::new))
    }

    /// Opens `segment-N.seg` for reading. A file whose creation was never completed is a `RolledBack` error.
    pub(super) fn open_closed(&self, number: u64) -> Result<Arc<Segment>, StorageError> {
        let path = self.path_of(number, Phase::Closed);
        let segment = Segment::open(&*self.disk, self.keys.as_deref(), path, OpenMode::Read)?;
        segment.map(Arc::new).ok_or_else(|| self.missing(number))
    }

    /// The error for a segment that the log needs, but that is missing or empty.
    pub(super) fn missing(&self, number: u64) -> StorageError {
        let path = self.path_of(number, Phase::Closed);
        StorageError::RolledBack { what: format!("{} is missing or empty", path.display()) }
    }

    /// Marks a segment as complete by renaming it from `.log` to `.seg`. The new name is durable after [`Self::sync`].
    pub(super) fn close(&self, number: u64) -> Result<(), StorageError> {
        let from = self.path_of(number, Phase::Open);
        self.disk.rename(&from, &self.path_of(number, Phase::Closed)).map_err(failed("rename", &from))
    }

    /// Deletes a segment. The deletion is durable after [`Self::sync`].
    pub(crate) fn remove(&self, number: u64, phase: Phase) -> Result<(), StorageError> {
        self.remove_file(&self.path_of(number, phase))
    }

    /// Deletes the file at `path`, which need not be a segment. The deletion is durable after [`Self::sync`].
    pub(crate) fn remove_file(&self, path: &Path) -> Result<(), StorageError> {
        self.disk.remove(path).map_err(failed("delete", path))
    }

    /// Syncs the directory, which makes earlier creations, renames and deletions of files durable.
    pub(crate) fn sync(&self) -> Result<(), StorageError> {
        self.disk.sync_dir(&self.path).map_err(failed("sync", &self.path))
    }

    fn path_of(&self, number: u64, phase: Phase) -> PathBuf {
        self.path.join(format!("{PREFIX}{number:08}.{}", phase.extension()))
    }
}

/// Deletes all log directories (`raft` and `raft-N`) in the data directory except `live`. Turning encryption on or off
/// copies the log to a new directory, and can leave the old one or an incomplete new one behind.
pub(super) fn remove_other_logs(options: &StorageOptions, live: &Path) -> Result<(), StorageError> {
    for name in list(&*options.disk, &options.data_dir)? {
        let is_log = name
            .strip_prefix(RAFT_DIR)
            .is_some_and(|rest| rest.is_empty() || rest.strip_prefix('-').is_some_and(is_number));
        let dir = options.data_dir.join(&name);
        if is_log && dir != live {
            remove_tree(&*options.disk, &dir)?;
        }
    }
    Ok(())
}

/// Whether `text` consists of one or more ASCII digits.
pub(crate) fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns a function for `map_err` that adds the operation and the path to an I/O error.
fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> StorageError {
    move |error| StorageError::io(format!("{verb} {}", path.display()), error)
}
