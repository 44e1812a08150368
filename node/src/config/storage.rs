//! `[storage]`: where the data is, and what it may take.

use std::path::{Path, PathBuf};

use coffer_keys::repair::ScrubPolicy;
use coffer_replica::Span;
use serde::{Deserialize, Serialize};

use super::problems::Problems;
use super::size::{AutoSize, Size};

/// Where the data is, and what it may take.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StorageSection {
    /// The data directory, used by this member only; created if missing.
    pub data_dir: PathBuf,
    /// Memory for blocks read, shared by all databases.
    pub block_cache: AutoSize,
    /// Whether a dropped database also leaves the memory.
    pub wipe_memory: bool,
    /// Memory for what is not in database files yet, shared by all databases.
    pub write_buffers: AutoSize,
    /// The free disk space below which writes that add data are refused; 0B: never.
    pub reserve: AutoSize,
    /// The Raft log is bounded to this; a member that is further behind gets a snapshot.
    pub max_log_size: Size,
    /// Limit on the log that a start must replay; beyond it databases are flushed.
    pub max_replay_size: Size,
    /// Memory for the sorts and groups of one read, before they write to temporary files.
    pub read_memory: Size,
    /// What the temporary files of all reads together may take.
    pub max_temporary_size: Size,
    /// Threads for flushes and compactions.
    pub background_threads: usize,
    /// How often the leader has all members hash a database, and compares; more often with many databases. 0s: never.
    pub compare_interval: Span,
    /// The time in which this member checks the files of every tenant once; 0s: never.
    pub scrub_interval: Span,
    /// How much of those files is read per second.
    pub scrub_bandwidth: Size,
    /// How often the leader deletes documents that have expired.
    pub expiry_interval: Span,
}

impl Default for StorageSection {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::new(),
            block_cache: AutoSize::Auto,
            wipe_memory: false,
            write_buffers: AutoSize::Auto,
            reserve: AutoSize::Auto,
            max_log_size: Size::mib(1024),
            max_replay_size: Size::mib(128),
            read_memory: Size::mib(100),
            max_temporary_size: Size::mib(16 << 10),
            background_threads: 2,
            compare_interval: Span::secs(3600),
            scrub_interval: Span::secs(24 * 3600),
            scrub_bandwidth: Size::mib(32),
            expiry_interval: Span::secs(60),
        }
    }
}

impl StorageSection {
    /// `<data_dir>/keyring`.
    pub fn keyring_dir(&self) -> PathBuf {
        self.data_dir.join("keyring")
    }

    /// `<data_dir>/keyring/keystore.json`.
    pub fn keystore(&self) -> PathBuf {
        self.keyring_dir().join("keystore.json")
    }

    /// The reserve on a disk of this size. The automatic one has room for the flushes and compactions that are under way.
    pub(crate) fn reserve_bytes(&self, disk_bytes: u64) -> u64 {
        self.reserve.or((disk_bytes / 20).clamp(Size::mib(128).0, Size::mib(4096).0))
    }

    pub(crate) fn scrub_policy(&self) -> ScrubPolicy {
        ScrubPolicy { interval: self.scrub_interval.0, bandwidth: self.scrub_bandwidth.0 }
    }

    /// Notes what is wrong.
    pub(super) fn check(&self, problems: &mut Problems) {
        problems.unless(
            self.data_dir != Path::new(""),
            "storage.data_dir",
            "required: set this member's data directory, here or with --data-dir",
        );
        let at_least = |size: Size, least: Size, key: &str, problems: &mut Problems| {
            problems.unless(size >= least, key, format_args!("{size} is too small: the minimum is {least}"));
        };
        // The least of each lets one entry of the largest size (one 16 MiB document and its frame) pass.
        if let AutoSize::Fixed(size) = self.block_cache {
            at_least(size, Size::mib(1), "storage.block_cache", problems);
        }
        if let AutoSize::Fixed(size) = self.write_buffers {
            at_least(size, Size::mib(8), "storage.write_buffers", problems);
        }
        if let AutoSize::Fixed(size @ Size(1..)) = self.reserve {
            at_least(size, Size::mib(64), "storage.reserve", problems);
        }
        at_least(self.read_memory, Size::mib(1), "storage.read_memory", problems);
        at_least(self.max_log_size, Size::mib(32), "storage.max_log_size", problems);
        at_least(self.max_replay_size, Size::mib(1), "storage.max_replay_size", problems);
        at_least(self.scrub_bandwidth, Size::mib(1), "storage.scrub_bandwidth", problems);
        problems.unless(
            self.max_replay_size <= self.max_log_size,
            "storage.max_replay_size",
            "must not exceed storage.max_log_size",
        );
        problems.unless(
            self.expiry_interval >= Span::secs(1),
            "storage.expiry_interval",
            "must be at least 1s",
        );
        problems.unless(
            (1..=64).contains(&self.background_threads),
            "storage.background_threads",
            "must be 1 to 64",
        );
    }
}
