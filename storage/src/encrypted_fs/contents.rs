//! Reads a complete encrypted file, without RocksDB.

use std::path::Path;
use std::sync::Arc;

use coffer_disk::Disk;

use super::error::Result;
use super::file_system::FileSystem;
use super::key::KeySource;

/// Size of a read: neither that of a frame nor of a chunk, so that reads end within both.
const PIECE: usize = 10_000;

/// Size of a read of a whole table.
const TABLE_PIECE: usize = 256 << 10;

/// Decrypts a complete table file, which authenticates every byte of it and its length. Returns the size of the content.
///
/// # Errors
/// The file is corrupted or incomplete, or the disk fails.
pub fn authenticate_table(disk: Arc<dyn Disk>, keys: Arc<dyn KeySource>, path: &Path) -> Result<u64> {
    let file = FileSystem::new(disk, Some(keys)).open_random(path)?;
    let mut buffer = zeroize::Zeroizing::new(vec![0; TABLE_PIECE]);
    let mut offset = 0;
    loop {
        match file.read_at(offset, &mut buffer)? {
            0 => return Ok(offset),
            read => offset += read as u64,
        }
    }
}

/// Reads an encrypted file sequentially and by random access, as RocksDB does, and returns the number of bytes of each.
///
/// # Errors
/// If the file is corrupted, or encrypted with another key.
pub fn check_contents(disk: Arc<dyn Disk>, keys: Arc<dyn KeySource>, path: &Path) -> Result<(u64, u64)> {
    let files = FileSystem::new(disk, Some(keys));
    let mut buffer = vec![0; PIECE];
    let mut in_order = 0;
    let mut file = files.open_sequential(path)?;
    loop {
        match file.read(&mut buffer)? {
            0 => break,
            read => in_order += read as u64,
        }
    }
    let mut at_random = 0;
    let file = files.open_random(path)?;
    loop {
        match file.read_at(at_random, &mut buffer)? {
            0 => break,
            read => at_random += read as u64,
        }
    }
    files.logical_len(path)?;
    Ok((in_order, at_random))
}
