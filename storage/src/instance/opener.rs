//! Opens RocksDB with the same settings for every instance: encrypted, hardened, and with shared memory.

use std::{path::Path, sync::Arc};

use coffer_disk::Disk;
use rocksdb::{BlockBasedIndexType, BlockBasedOptions, DB, Options, WriteBufferManager};

use super::ScanHelpers;
use super::{
    caches::Caches,
    compression::compress,
    database_disk::DatabaseDisk,
    dead_keys::{SlowedDatabases, count_skips},
    manifest,
    tuning::tune,
    write_pressure::raise_stall_limits,
};
use crate::Thresholds;
use crate::{
    StorageOptions,
    encrypted_fs::{self, InstanceState, KeySource},
    error::StorageError,
};

/// The purpose of an instance, which determines how it writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenKind {
    /// A Raft log of the first format, with a WAL: opened only to move it into segments.
    Log,
    /// A database. It has no WAL, because the Raft log is its WAL, and no OPTIONS file.
    Database,
    /// A tenant's database, whose cached blocks end with it.
    TenantDatabase,
}

/// The shared resources.
pub struct Opener {
    disk: Arc<dyn Disk>,
    database_disk: Arc<DatabaseDisk>,
    pub(crate) caches: Caches,
    own_caches: bool,
    write_buffers: WriteBufferManager,
    background_threads: i32,
    compactions_read_ahead: bool,
    pub(super) scan_helpers: Arc<ScanHelpers>,
    pub(crate) slowed: SlowedDatabases,
    /// Each instance has a clone.
    pub(super) counter: Arc<()>,
    statistics: bool,
    pub(super) thresholds: Thresholds,
    encryption: bool,
}

/// RocksDB flushes a database itself only beyond this size; normally, the checkpointer does.
pub const DATABASE_MEMTABLE_BYTES: usize = 64 << 20;

/// Memtables grow in steps of this size. RocksDB's default is an eighth of the memtable, up to 1 MiB, for every idle
/// database. With thousands of them, even 64 KiB would fill the write buffers before anything is in them.
const ARENA_BLOCK_BYTES: usize = 8 << 10;

/// Tables that one database keeps open: all of a terabyte's. They share the pool of descriptors.
const MAX_OPEN_TABLES: i32 = 16_384;

/// The cache of open tables has four shards. RocksDB's 64 take 20 KiB in each database.
const TABLE_CACHE_SHARD_BITS: i32 = 2;

/// A MANIFEST is replaced beyond this size, since a start reads it completely.
pub const MANIFEST_BYTES: usize = 4 << 20;

/// Block size, the unit of reads that miss the cache; a multiple of the 4 KiB chunks that are encrypted together.
const BLOCK_BYTES: usize = 8 << 10;

/// A lookup steps through this many entries of a block at most, each in another cache line. RocksDB's default is 16.
const RESTART_INTERVAL: i32 = 4;

impl Opener {
    /// Creates the shared resources. With `encryption` false files are not encrypted.
    pub fn new(options: &StorageOptions, encryption: bool) -> Self {
        Self {
            disk: options.disk.clone(),
            database_disk: Arc::new(DatabaseDisk::new(options)),
            // Only a fallback if the checkpointer is late: beyond this size, RocksDB flushes whichever database is written
            // next, however small. So there is room for one large writer's memtables.
            write_buffers: WriteBufferManager::new_write_buffer_manager(
                options.write_buffer_bytes.saturating_mul(2).saturating_add(3 * DATABASE_MEMTABLE_BYTES),
                false,
            ),
            caches: Caches::new(options.block_cache_bytes),
            own_caches: options.own_caches,
            background_threads: i32::try_from(options.background_threads).unwrap_or(i32::MAX).max(1),
            compactions_read_ahead: options.compactions_read_ahead,
            scan_helpers: Arc::new(ScanHelpers::new(options.scan_helpers)),
            slowed: SlowedDatabases::default(),
            counter: Arc::default(),
            statistics: options.statistics,
            thresholds: options.thresholds,
            encryption,
        }
    }

    /// The disk under all instances.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Whether the files of instances are encrypted.
    pub fn encrypts(&self) -> bool {
        self.encryption
    }

    /// The number of instances in memory, without a look at any of them.
    pub fn open_count(&self) -> usize {
        Arc::strong_count(&self.counter) - 1
    }

    /// The number of file descriptors that all instances use.
    pub fn descriptors(&self) -> usize {
        self.database_disk.descriptors()
    }

    /// Bytes in the memtables of all databases.
    pub fn write_buffer_usage(&self) -> usize {
        self.write_buffers.get_usage()
    }

    /// Options of an instance with file keys from `keys`.
    ///
    /// # Errors
    /// The environment can't be created.
    pub fn options(&self, kind: OpenKind, keys: Arc<dyn KeySource>) -> Result<Options, StorageError> {
        let blocks = match kind {
            OpenKind::TenantDatabase => self.caches.own_blocks(&keys),
            OpenKind::Database if self.own_caches => self.caches.own_blocks(&keys),
            OpenKind::Log | OpenKind::Database => self.caches.blocks.clone(),
        };
        let new_env = match kind {
            OpenKind::Log => encrypted_fs::encrypted_env,
            OpenKind::Database | OpenKind::TenantDatabase => encrypted_fs::database_env,
        };
        let env =
            new_env(self.database_disk.clone(), self.encryption.then_some(keys), self.background_threads)?;
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&blocks);
        table.set_block_size(BLOCK_BYTES);
        table.set_block_restart_interval(RESTART_INTERVAL);
        table.set_cache_index_and_filter_blocks(true);
        table.set_pin_l0_filter_and_index_blocks_in_cache(true);
        table.set_bloom_filter(10.0, false);
        // Partitioned: the whole filter of a file with small documents exceeds a shard of the cache, and would be read
        // and decrypted again for each lookup.
        table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        table.set_partition_filters(true);
        table.set_metadata_block_size(BLOCK_BYTES);
        table.set_pin_top_level_index_and_filter(true);
        let mut options = Options::default();
        options.set_block_based_table_factory(&table);
        tune(&mut options);
        if self.statistics {
            options.enable_statistics();
        }
        count_skips(&mut options);
        options.set_env(&env);
        compress(&mut options);
        options.set_arena_block_size(ARENA_BLOCK_BYTES);
        options.set_max_background_jobs(self.background_threads);
        if !self.compactions_read_ahead {
            options.set_compaction_readahead_size(0);
        }
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);
        options.set_max_open_files(MAX_OPEN_TABLES);
        options.set_table_cache_num_shard_bits(TABLE_CACHE_SHARD_BITS);
        // By default each opening starts fifteen threads, also without files. Databases are opened in parallel already.
        options.set_max_file_opening_threads(1);
        options.set_max_manifest_file_size(MANIFEST_BYTES);
        match kind {
            OpenKind::Log => {
                options.set_disable_auto_compactions(true);
                encrypted_fs::harden_options(&mut options);
            }
            OpenKind::Database | OpenKind::TenantDatabase => {
                options.set_write_buffer_size(DATABASE_MEMTABLE_BYTES);
                options.set_write_buffer_manager(&self.write_buffers);
                raise_stall_limits(&mut options);
                encrypted_fs::harden_options(&mut options);
                encrypted_fs::allow_missing_wal(&mut options);
                options.set_track_and_verify_wals_in_manifest(false);
            }
        }
        Ok(options)
    }

    /// Opens the instance in `dir`. `create` allows a new one, and one whose creation was interrupted before it had a
    /// WAL.
    ///
    /// Opening an encrypted database and closing it again changes no file, except after a crash or an earlier release.
    ///
    /// # Errors
    /// The directory is missing, corrupted or encrypted with other keys, or the disk fails.
    pub fn open(
        &self,
        kind: OpenKind,
        dir: &Path,
        keys: Arc<dyn KeySource>,
        create: bool,
    ) -> Result<DB, StorageError> {
        let instance = instance_name(dir);
        if create {
            create_dirs(&*self.disk, dir)?;
        }
        // RocksDB reports a wrong key as an invalid argument; this returns the actual error.
        let state =
            encrypted_fs::check_instance(self.disk.clone(), self.encryption.then(|| keys.clone()), dir)?;
        if state == InstanceState::Absent && !create {
            return Err(StorageError::RolledBack { what: format!("{instance} is missing") });
        }
        let names = list(&*self.disk, dir)?;
        self.remove_unused_files(kind, dir, &names)?;
        let mut options = self.options(kind, keys)?;
        options.create_if_missing(create);
        if kind == OpenKind::Log && state == InstanceState::WithoutWal {
            // The WAL is created last, and tables are created from WALs. If the log was in use, its WAL was deleted,
            // and acknowledged writes with it.
            if !create || names.iter().any(|name| name.ends_with(".sst")) {
                return Err(StorageError::RolledBack {
                    what: format!("the write-ahead log of {instance} is missing"),
                });
            }
            tracing::info!(instance, "resuming the interrupted creation of a RocksDB instance");
            encrypted_fs::allow_missing_wal(&mut options);
        }
        // Without encryption, a MANIFEST has no marks that show whether it was synced.
        let keeps_manifest = kind != OpenKind::Log
            && (state == InstanceState::Absent
                || self.encryption && manifest::is_durable(&*self.disk, dir, &names)?);
        if keeps_manifest {
            return manifest::open_unchanged(options, dir);
        }
        DB::open(&options, dir).map_err(|source| StorageError::Engine { instance, source })
    }

    /// Deletes the files among `names` that RocksDB would leave, and that would keep their key in use: the incomplete files of a
    /// crash, and a database's OPTIONS files from an earlier release.
    fn remove_unused_files(&self, kind: OpenKind, dir: &Path, names: &[String]) -> Result<(), StorageError> {
        let is_unused = |name: &&String| {
            name.ends_with(".dbtmp") || kind != OpenKind::Log && name.starts_with("OPTIONS-")
        };
        names.iter().filter(is_unused).map(|name| dir.join(name)).try_for_each(|path| {
            self.disk
                .remove(&path)
                .map_err(|error| StorageError::io(format!("delete {}", path.display()), error))
        })
    }
}

/// The name of an instance in messages: the end of its path.
pub fn instance_name(dir: &Path) -> String {
    let parts: Vec<_> = dir.iter().rev().take(2).map(|part| part.to_string_lossy().into_owned()).collect();
    match parts.as_slice() {
        [last, ..] if last == "raft" || last.starts_with("raft-") => "raft".to_owned(),
        [last, parent, ..] => format!("data/{parent}/{last}"),
        _ => dir.display().to_string(),
    }
}

/// The names in a directory; none if it does not exist.
///
/// # Errors
/// The disk fails.
pub fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, StorageError> {
    match disk.list(dir) {
        Ok(names) => Ok(names.into_iter().map(|name| name.to_string_lossy().into_owned()).collect()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(StorageError::io(format!("list {}", dir.display()), error)),
    }
}

/// Creates a directory and its parents, each durable in its parent.
///
/// # Errors
/// The disk fails.
pub fn create_dirs(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    match disk.metadata(dir) {
        Ok(meta) if meta.is_dir => return Ok(()),
        Ok(_) => {
            return Err(StorageError::io(
                format!("{} is not a directory", dir.display()),
                std::io::ErrorKind::NotADirectory.into(),
            ));
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(StorageError::io(format!("check {}", dir.display()), error)),
    }
    if let Some(parent) = dir.parent() {
        create_dirs(disk, parent)?;
        // Unlike `create_dir`, this accepts that another thread was first.
        disk.create_dir_all(dir)
            .and_then(|()| disk.sync_dir(parent))
            .map_err(|error| StorageError::io(format!("create {}", dir.display()), error))?;
    }
    Ok(())
}

/// Removes a directory recursively.
///
/// # Errors
/// The disk fails; missing files are ignored.
pub fn remove_tree(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    let fail = |what: &Path, error| StorageError::io(format!("delete {}", what.display()), error);
    let names = match disk.list(dir) {
        Ok(names) => names,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(fail(dir, error)),
    };
    for name in names {
        let path = dir.join(name);
        // RocksDB deletes its own files when the last reader of a closed instance has gone.
        let removed = match disk.metadata(&path) {
            Ok(meta) if meta.is_dir => {
                remove_tree(disk, &path)?;
                Ok(())
            }
            Ok(_) => disk.remove(&path),
            Err(error) => Err(error),
        };
        match removed {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(fail(&path, error)),
            _ => {}
        }
    }
    disk.remove_dir(dir).map_err(|error| fail(dir, error))?;
    if let Some(parent) = dir.parent() {
        disk.sync_dir(parent).map_err(|error| fail(dir, error))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{sync::Barrier, thread};

    use coffer_disk::RealDisk;

    use super::*;

    #[test]
    fn threads_create_the_same_directory_at_once() {
        let root = tempfile::tempdir().unwrap();
        let start = Barrier::new(4);
        for round in 0..20 {
            let dir = root.path().join(format!("{round}/a/b"));
            thread::scope(|scope| {
                for _ in 0..4 {
                    scope.spawn(|| {
                        start.wait();
                        create_dirs(&RealDisk, &dir).unwrap();
                        assert!(dir.is_dir());
                    });
                }
            });
        }
    }
}
