//! Fills a new database with sorted entries: of a snapshot, a backup, or a copy under other keys.
//!
//! They are written straight to tables of the last level, so they need no memtable and no compaction. A full table
//! is synced by another thread while the next is written.
#![allow(unsafe_code)]

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    thread::JoinHandle,
};

use rocksdb::{DB, IngestExternalFileOptions, Options, SstFileWriter};

use super::{OpenKind, Opener, opener::instance_name};
use crate::{encrypted_fs::KeySource, error::StorageError, wipe::on_wiped_stack};

/// Fills a new database with sorted entries: of a snapshot, a backup, or a copy under other keys.
///
/// # Invariant
/// `table` and `syncing` borrow `options`; fields are dropped in this order.
pub struct Loader {
    table: Option<SstFileWriter<'static>>,
    syncing: Syncing,
    options: Options,
    db: DB,
    dir: PathBuf,
    /// The number of tables that were begun.
    tables: u64,
    /// The number of those that the database has.
    ingested: u64,
    /// The size at which a table ends.
    table_bytes: u64,
}

/// The thread that finishes the last full table.
#[derive(Default)]
struct Syncing(Option<JoinHandle<Result<(), rocksdb::Error>>>);

impl Syncing {
    fn wait(&mut self) -> Result<(), rocksdb::Error> {
        self.0
            .take()
            .map_or(Ok(()), |thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }
}

impl Drop for Syncing {
    fn drop(&mut self) {
        // The load was given up, so its result doesn't matter.
        drop(self.0.take().map(JoinHandle::join));
    }
}

impl Loader {
    /// Creates the database in `dir`. Blocks, as all methods do.
    ///
    /// # Errors
    /// As [`Opener::open`].
    pub fn create(opener: &Opener, dir: &Path, keys: Arc<dyn KeySource>) -> Result<Self, StorageError> {
        Self::open(opener, dir, keys, true)
    }

    /// Continues after a [save](Self::save). Entries that the database already has may be added again.
    ///
    /// # Errors
    /// As [`Opener::open`].
    pub fn resume(opener: &Opener, dir: &Path, keys: Arc<dyn KeySource>) -> Result<Self, StorageError> {
        Self::open(opener, dir, keys, false)
    }

    fn open(
        opener: &Opener,
        dir: &Path,
        keys: Arc<dyn KeySource>,
        create: bool,
    ) -> Result<Self, StorageError> {
        let db = opener.open(OpenKind::Database, dir, keys.clone(), create)?;
        Ok(Self {
            table: None,
            syncing: Syncing::default(),
            options: opener.options(OpenKind::Database, keys)?,
            db,
            dir: dir.to_owned(),
            tables: 0,
            ingested: 0,
            table_bytes: opener.thresholds.loaded_table_bytes,
        })
    }

    /// Adds an entry whose key is greater than the last.
    ///
    /// # Errors
    /// The disk fails, or the keys of a table don't ascend.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        self.append(key, value).map_err(|source| self.failed(source))?;
        if let Some(mut full) = self.table.take_if(|table| table.file_size() >= self.table_bytes) {
            self.syncing.wait().map_err(|source| self.failed(source))?;
            let thread = std::thread::Builder::new()
                .name("sync-table".to_owned())
                .spawn(move || on_wiped_stack(|| full.finish()));
            self.syncing.0 = Some(thread.map_err(|error| StorageError::io("start a thread", error))?);
        }
        Ok(())
    }

    /// Returns the database, with all entries durable.
    ///
    /// # Errors
    /// The disk fails.
    pub fn finish(mut self) -> Result<DB, StorageError> {
        self.save()?;
        Ok(self.db)
    }

    /// Makes the entries so far durable.
    ///
    /// # Errors
    /// The disk fails.
    pub fn save(&mut self) -> Result<(), StorageError> {
        self.ingest().map_err(|source| self.failed(source))
    }

    fn append(&mut self, key: &[u8], value: &[u8]) -> Result<(), rocksdb::Error> {
        let table = match &mut self.table {
            Some(table) => table,
            None => {
                let table = SstFileWriter::create(&self.options);
                table.open(incoming(&self.dir, self.tables))?;
                self.tables += 1;
                // SAFETY: the writer has copied the options. It needs only the environment and the cache that they keep
                // alive on the heap, is dropped before them, and never leaves this type.
                self.table.insert(unsafe {
                    std::mem::transmute::<SstFileWriter<'_>, SstFileWriter<'static>>(table)
                })
            }
        };
        table.put(key, value)
    }

    fn ingest(&mut self) -> Result<(), rocksdb::Error> {
        self.table.take().map_or(Ok(()), |mut table| table.finish())?;
        self.syncing.wait()?;
        if self.tables == self.ingested {
            return Ok(());
        }
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        let tables = (self.ingested..self.tables).map(|number| incoming(&self.dir, number)).collect();
        self.ingested = self.tables;
        self.db.ingest_external_file_opts(&options, tables)
    }

    fn failed(&self, source: rocksdb::Error) -> StorageError {
        StorageError::Engine { instance: instance_name(&self.dir), source }
    }
}

/// `.sst` gives the file a table's layout, and `.dbtmp` lets the next open delete it. A name is never reused: RocksDB
/// links the file, and ignores a failure to remove this name.
fn incoming(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("incoming-{number}.sst.dbtmp"))
}

#[cfg(test)]
mod tests {
    use rand::RngExt;
    use rocksdb::IteratorMode;

    use super::*;
    use crate::{StorageOptions, instance::NoKeys};

    #[test]
    fn entries_land_in_tables_of_the_last_level() {
        let root = tempfile::tempdir().unwrap();
        let mut random = coffer_testkit::seeded();
        let opener = Opener::new(&StorageOptions::small(root.path()), false);
        for (count, tables) in [(0, 0..1), (1, 1..2), (10_000_u32, 4..12)] {
            let dir = root.path().join(count.to_string());
            let boxed = |bytes: &[u8]| Box::<[u8]>::from(bytes);
            let entries: Vec<_> =
                (0..count).map(|n| (boxed(&n.to_be_bytes()), boxed(&random.random::<[u8; 32]>()))).collect();
            let mut loader = Loader::create(&opener, &dir, Arc::new(NoKeys)).unwrap();
            entries.iter().for_each(|(key, value)| loader.put(key, value).unwrap());
            drop(loader.finish().unwrap());
            let db = opener.open(OpenKind::Database, &dir, Arc::new(NoKeys), false).unwrap();
            assert!(db.iterator(IteratorMode::Start).map(Result::unwrap).eq(entries));
            let files = db.live_files().unwrap();
            assert!(tables.contains(&files.len()) && files.iter().all(|file| file.level == 6), "{files:?}");
        }
    }
}
