//! Memory and disk limits of a member's storage.

use std::{num::NonZero, path::PathBuf, sync::Arc, thread};

use coffer_disk::{Disk, machine_disk};
use coffer_keyring::RaftGeneration;
use coffer_memory::Budget;

use crate::{Clock, Thresholds};

/// The first directory of the Raft log; the prefix of all others.
pub(crate) const RAFT_DIR: &str = "raft";

/// The memory of an open database with a few collections and indexes. About 130 KiB of that is the RocksDB instance.
pub const OPEN_DATABASE_BYTES: usize = 192 << 10;

/// The options of all instances of a member.
#[derive(Clone)]
pub struct StorageOptions {
    /// The member's data directory; it exists and is locked by the caller.
    pub data_dir: PathBuf,
    /// The underlying disk; tests use a faulty one.
    pub disk: Arc<dyn Disk>,
    /// The member's wall clock, which dates the log's entries.
    pub clock: Clock,
    /// Size of the block cache, shared by all instances.
    pub block_cache_bytes: usize,
    /// Whether each database has its own part of that, which ends with it. A tenant's always has.
    pub own_caches: bool,
    /// Limit on the unflushed writes of all databases together; beyond it the largest is flushed.
    pub write_buffer_bytes: usize,
    /// Beyond so many open databases, those that were used least recently are closed.
    pub max_open_databases: usize,
    /// The file descriptors that all databases share.
    pub max_descriptors: usize,
    /// Free disk space below which a leader refuses writes that add data; 0: no limit.
    pub reserve_bytes: u64,
    /// Size of the log kept for lagging members; beyond it the log is purged and they need a snapshot.
    pub max_log_bytes: u64,
    /// Bytes of log that a start may have to replay; beyond it, all databases are flushed and a checkpoint is recorded.
    pub max_replay_bytes: u64,
    /// Memory limit for the sorts and groups of one read, before they write to temporary files.
    pub read_memory_bytes: usize,
    /// The memory of requests, in which applying entries counts too.
    pub memory: Budget,
    /// Limit on the temporary files of all reads together.
    pub max_temporary_bytes: u64,
    /// Threads for flushes and compactions, shared by all instances.
    pub background_threads: usize,
    /// Whether compactions read their inputs ahead. That takes fewer reads, but keeps a further copy of a large document for each input.
    pub compactions_read_ahead: bool,
    /// Threads that help long scans, shared by all instances. The default leaves a processor to the scan itself.
    pub scan_helpers: usize,
    /// Whether RocksDB counts its reads and seeks, which slows them.
    pub statistics: bool,
    /// The sizes at which reads and writes take other paths.
    pub thresholds: Thresholds,
}

impl StorageOptions {
    /// The defaults, for a directory of the operating system.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            data_dir: data_dir.into(),
            disk: machine_disk(),
            clock: Clock::system(),
            block_cache_bytes: 64 << 20,
            own_caches: false,
            // A quarter of the replay limit, so that flushes for memory rarely precede the checkpoint.
            write_buffer_bytes: 64 << 20,
            max_open_databases: 256,
            max_descriptors: 512,
            reserve_bytes: 0,
            max_log_bytes: 1 << 30,
            max_replay_bytes: 128 << 20,
            read_memory_bytes: coffer_document::DEFAULT_PIPELINE_MEMORY_BYTES,
            memory: Budget::unlimited(),
            max_temporary_bytes: 16 << 30,
            background_threads: 2,
            compactions_read_ahead: true,
            scan_helpers: thread::available_parallelism().map_or(1, NonZero::get) - 1,
            statistics: false,
            thresholds: Thresholds::default(),
        }
    }

    /// For tests, whose few small documents then take the paths of many large ones.
    #[cfg(test)]
    pub(crate) fn small(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            max_descriptors: 16,
            scan_helpers: 3,
            statistics: true,
            thresholds: Thresholds::SMALL,
            ..Self::new(data_dir)
        }
    }

    /// Directory of the Raft log's instance: initially `raft`, a new one whenever encryption was enabled or disabled.
    pub fn raft_dir(&self, generation: RaftGeneration) -> PathBuf {
        match generation.0 {
            0 => self.data_dir.join(RAFT_DIR),
            n => self.data_dir.join(format!("{RAFT_DIR}-{n}")),
        }
    }

    /// Directory of temporary files, cleared at each start.
    pub fn temporary_dir(&self) -> PathBuf {
        self.data_dir.join("temporary")
    }

    /// Directory that holds the generations of the databases.
    pub fn generations_dir(&self) -> PathBuf {
        self.data_dir.join("data")
    }

    /// Directory of one generation.
    pub fn generation_dir(&self, generation: u64) -> PathBuf {
        self.generations_dir().join(generation.to_string())
    }
}
