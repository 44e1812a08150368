//! Finds table files that are missing or were cut short, without reading them. RocksDB notices either only when it needs the file.

use std::{io::ErrorKind, path::Path};

use rocksdb::DB;

use super::{Opener, opener::list};
use crate::{encrypted_fs::logical_size, error::StorageError};

/// Checks that each table that `db` consists of is in `dir`, with its full size. Blocks.
///
/// # Errors
/// `DamagedFile` names a table that is missing or short. Other errors if the disk fails.
pub fn check_tables(opener: &Opener, db: &DB, dir: &Path) -> Result<(), StorageError> {
    let live = || {
        db.live_files()
            .map_err(|source| StorageError::Engine { instance: super::opener::instance_name(dir), source })
    };
    for table in live()? {
        let path = dir.join(table.name.trim_start_matches('/'));
        let what = match content_bytes(opener, &path)? {
            Some(bytes) if bytes >= table.size as u64 => continue,
            Some(_) => "is shorter than it was written",
            None => "is missing",
        };
        // A compaction may have replaced the table since the list was made.
        if live()?.iter().any(|other| other.name == table.name) {
            return Err(StorageError::DamagedFile { path, what });
        }
    }
    Ok(())
}

/// The size of all tables in `dir`, as RocksDB counts it. Blocks.
///
/// # Errors
/// The disk fails.
pub fn table_bytes(opener: &Opener, dir: &Path) -> Result<u64, StorageError> {
    let tables = list(&**opener.disk(), dir)?.into_iter().filter(|name| name.ends_with(".sst"));
    tables.map(|name| Ok(content_bytes(opener, &dir.join(name))?.unwrap_or(0))).sum()
}

/// The size of a table without the overhead of its encryption; `None` if the file doesn't exist.
fn content_bytes(opener: &Opener, path: &Path) -> Result<Option<u64>, StorageError> {
    match opener.disk().metadata(path) {
        Ok(file) if opener.encrypts() => Ok(Some(logical_size(file.len))),
        Ok(file) => Ok(Some(file.len)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StorageError::io(format!("check {}", path.display()), error)),
    }
}
