//! Fills a new database with sorted entries: of a snapshot, a backup, or a copy under other keys.
//!
//! They are written straight to tables of the last level, so they need no memtable and no compaction.
#![allow(unsafe_code)]

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use rocksdb::{DB, IngestExternalFileOptions, Options, SstFileWriter};

use super::{OpenKind, Opener, opener::instance_name};
use crate::{error::StorageError, sealed_fs::KeySource};

/// The size at which a table ends: that of RocksDB's own.
const TABLE_BYTES: u64 = if cfg!(test) { 64 << 10 } else { 64 << 20 };

/// See the module.
///
/// # Invariant
/// `table` borrows `options`; fields are dropped in this order.
pub struct Loader {
    table: Option<SstFileWriter<'static>>,
    options: Options,
    db: DB,
    dir: PathBuf,
    /// The number of finished tables.
    tables: u64,
}

impl Loader {
    /// Creates the database in `dir`. Blocks, as all methods do.
    ///
    /// # Errors
    /// As [`Opener::open`].
    pub fn create(opener: &Opener, dir: &Path, keys: Arc<dyn KeySource>) -> Result<Self, StorageError> {
        let db = opener.open(OpenKind::Database, dir, keys.clone(), true)?;
        Ok(Self {
            table: None,
            options: opener.options(OpenKind::Database, keys)?,
            db,
            dir: dir.to_owned(),
            tables: 0,
        })
    }

    /// Adds an entry whose key is greater than the last.
    ///
    /// # Errors
    /// The disk fails, or the keys of a table don't ascend.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        self.append(key, value).map_err(|source| self.failed(source))
    }

    /// Returns the database, with all entries durable.
    ///
    /// # Errors
    /// The disk fails.
    pub fn finish(mut self) -> Result<DB, StorageError> {
        self.end_table().map_err(|source| self.failed(source))?;
        Ok(self.db)
    }

    fn append(&mut self, key: &[u8], value: &[u8]) -> Result<(), rocksdb::Error> {
        let table = match &mut self.table {
            Some(table) => table,
            None => {
                let table = SstFileWriter::create(&self.options);
                table.open(incoming(&self.dir, self.tables))?;
                // SAFETY: the writer has copied the options. It needs only the environment and the cache that they keep
                // alive on the heap, is dropped before them, and never leaves this type.
                self.table.insert(unsafe {
                    std::mem::transmute::<SstFileWriter<'_>, SstFileWriter<'static>>(table)
                })
            }
        };
        table.put(key, value)?;
        if table.file_size() >= TABLE_BYTES { self.end_table() } else { Ok(()) }
    }

    fn end_table(&mut self) -> Result<(), rocksdb::Error> {
        let Some(mut table) = self.table.take() else { return Ok(()) };
        table.finish()?;
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        self.db.ingest_external_file_opts(&options, vec![incoming(&self.dir, self.tables)])?;
        self.tables += 1;
        Ok(())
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
        let (root, mut random) = (tempfile::tempdir().unwrap(), coffer_testkit::seeded());
        let opener = Opener::new(&StorageOptions::new(root.path()), false);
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
