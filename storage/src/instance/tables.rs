//! Finds table files that are missing or were cut short, without reading them. RocksDB notices either only when it needs the file.

use std::{io::ErrorKind, path::Path};

use coffer_disk::Disk;
use coffer_proto::internal::v1::TableCount;
use rocksdb::{DB, properties::NUM_RUNNING_COMPACTIONS};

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

/// Counts the tables of `db` for [`check_table_count`]. Returns `None` while a compaction runs, or if the disk fails. Blocks.
pub fn count_tables(disk: &dyn Disk, db: &DB) -> Option<TableCount> {
    // The order matters. A compaction that has written the MANIFEST keeps running until its tables are live, and a change that
    // comes later outdates the MANIFEST. So the count is never higher than that of the MANIFEST which it names.
    let (manifest_number, manifest_bytes) = newest_manifest(disk, db.path(), &list(disk, db.path()).ok()?)?;
    let is_idle = matches!(db.property_int_value(NUM_RUNNING_COMPACTIONS), Ok(Some(0)));
    let count = db.live_files().ok().filter(|_| is_idle)?.len() as u64;
    Some(TableCount { manifest_number, manifest_bytes, count })
}

/// Checks without any key that the closed database in `dir` has as many tables as `counted` says. A count that is absent, or that belongs
/// to another version of the MANIFEST, passes. Blocks.
///
/// # Errors
/// `DamagedFile` if a table is missing. Other errors if the disk fails.
pub fn check_table_count(
    disk: &dyn Disk,
    dir: &Path,
    counted: Option<TableCount>,
) -> Result<(), StorageError> {
    let Some(counted) = counted else { return Ok(()) };
    let names = list(disk, dir)?;
    let is_current =
        newest_manifest(disk, dir, &names) == Some((counted.manifest_number, counted.manifest_bytes));
    let present = names.iter().filter(|name| name.ends_with(".sst")).count() as u64;
    match is_current && present < counted.count {
        true => Err(StorageError::DamagedFile { path: dir.to_owned(), what: "lacks a table" }),
        false => Ok(()),
    }
}

/// The number and the size of the newest MANIFEST among the `names` in `dir`.
fn newest_manifest(disk: &dyn Disk, dir: &Path, names: &[String]) -> Option<(u64, u64)> {
    let numbered =
        names.iter().filter_map(|name| Some((name.strip_prefix("MANIFEST-")?.parse::<u64>().ok()?, name)));
    let (number, name) = numbered.max()?;
    Some((number, disk.metadata(&dir.join(name)).ok()?.len))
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
