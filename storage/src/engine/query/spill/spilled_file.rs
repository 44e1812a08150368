//! A temporary file, deleted when it is no longer used.

use std::{path::PathBuf, sync::Arc};

use super::SpillFolder;
use crate::{encrypted_fs::direct::Files, error::StorageError};

/// Space is reserved in steps of this size, to avoid a check for each record.
const PIECE: u64 = 4 << 20;

/// The name and the reserved space of a file.
pub(super) struct SpilledFile {
    folder: Arc<SpillFolder>,
    pub(super) files: Arc<Files>,
    pub(super) path: PathBuf,
    reserved: u64,
}

impl SpilledFile {
    /// A name for a new file.
    pub(super) fn new(folder: &Arc<SpillFolder>, files: Arc<Files>) -> Result<Self, StorageError> {
        let path = folder.new_path()?;
        Ok(Self { folder: folder.clone(), files, path, reserved: 0 })
    }

    /// Reserves space up to this size.
    pub(super) fn reserve(&mut self, bytes: u64) -> Result<(), StorageError> {
        if bytes > self.reserved {
            let more = (bytes - self.reserved).next_multiple_of(PIECE);
            self.folder.reserve(more)?;
            self.reserved += more;
        }
        Ok(())
    }

    /// Releases reserved space beyond the final size.
    pub(super) fn settle(&mut self, bytes: u64) {
        self.folder.release(self.reserved - bytes);
        self.reserved = bytes;
    }
}

impl Drop for SpilledFile {
    fn drop(&mut self) {
        self.folder.remove(&self.path);
        self.folder.release(self.reserved);
    }
}
