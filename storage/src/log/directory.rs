//! The files of a log: `segment-N.log` is written to, and each `segment-N.seg` is complete.
//!
//! The name shows which segment is the newest. If that one is lost, the one before it is therefore not taken for the log.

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

/// Whether a segment is written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Open,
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

/// The directory of a log, with its keys.
pub(crate) struct LogDirectory {
    pub(super) disk: Arc<dyn Disk>,
    /// `None` with encryption off.
    pub(crate) keys: Option<Arc<dyn KeySource>>,
    pub(crate) path: PathBuf,
    /// The size at which a segment is closed: the unit in which purged entries leave the disk.
    pub(super) segment_bytes: u64,
    next_number: AtomicU64,
}

impl LogDirectory {
    /// The log in `path`, which need not exist.
    ///
    /// # Errors
    /// The disk fails.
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

    /// The size of a run: a read of one entry decrypts up to this much, and the log keeps 32 bytes in memory for it.
    pub(super) fn run_bytes(&self) -> u64 {
        self.segment_bytes / 256
    }

    /// The number of the next segment. All later ones choose their key after this call.
    pub(super) fn next_number(&self) -> u64 {
        self.next_number.load(Ordering::Acquire)
    }

    /// The names of all files.
    pub(crate) fn names(&self) -> Result<Vec<String>, StorageError> {
        list(&*self.disk, &self.path)
    }

    /// All segments, in the order of their creation.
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

    pub(super) fn create_itself(&self) -> Result<(), StorageError> {
        create_dirs(&*self.disk, &self.path)
    }

    /// Creates the next segment.
    pub(super) fn create(&self, phase: Phase) -> Result<(u64, Arc<Segment>), StorageError> {
        let number = self.next_number.fetch_add(1, Ordering::AcqRel);
        let segment = Segment::create(&*self.disk, self.keys.as_deref(), self.path_of(number, phase))?;
        Ok((number, Arc::new(segment)))
    }

    /// Opens a segment that is written to; `None` if its creation was interrupted.
    pub(super) fn open_newest(&self, number: u64) -> Result<Option<Arc<Segment>>, StorageError> {
        let path = self.path_of(number, Phase::Open);
        Ok(Segment::open(&*self.disk, self.keys.as_deref(), path, OpenMode::Edit)?.map(Arc::new))
    }

    /// Opens a complete segment.
    pub(super) fn open_closed(&self, number: u64) -> Result<Arc<Segment>, StorageError> {
        let path = self.path_of(number, Phase::Closed);
        let segment = Segment::open(&*self.disk, self.keys.as_deref(), path, OpenMode::Read)?;
        segment.map(Arc::new).ok_or_else(|| self.missing(number))
    }

    /// The error for a segment that the log needs.
    pub(super) fn missing(&self, number: u64) -> StorageError {
        let path = self.path_of(number, Phase::Closed);
        StorageError::RolledBack { what: format!("{} is missing or empty", path.display()) }
    }

    /// Gives a segment the name of a complete one. Durable after [`Self::sync`].
    pub(super) fn close(&self, number: u64) -> Result<(), StorageError> {
        let from = self.path_of(number, Phase::Open);
        self.disk.rename(&from, &self.path_of(number, Phase::Closed)).map_err(failed("rename", &from))
    }

    /// Deletes a segment. Durable after [`Self::sync`].
    pub(crate) fn remove(&self, number: u64, phase: Phase) -> Result<(), StorageError> {
        self.remove_file(&self.path_of(number, phase))
    }

    pub(crate) fn remove_file(&self, path: &Path) -> Result<(), StorageError> {
        self.disk.remove(path).map_err(failed("delete", path))
    }

    /// Makes all names durable.
    pub(crate) fn sync(&self) -> Result<(), StorageError> {
        self.disk.sync_dir(&self.path).map_err(failed("sync", &self.path))
    }

    fn path_of(&self, number: u64, phase: Phase) -> PathBuf {
        self.path.join(format!("{PREFIX}{number:08}.{}", phase.extension()))
    }
}

/// Removes directories of logs that are not live.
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

pub(crate) fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> StorageError {
    move |error| StorageError::io(format!("{verb} {}", path.display()), error)
}
