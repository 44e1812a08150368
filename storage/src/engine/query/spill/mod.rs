//! Temporary files of large reads.
//!
//! Invariants:
//! - The files are encrypted with a key that exists only in memory, as long as the read.
//! - A file is deleted with its last reader; the next start deletes those left by a crash.
//! - The total size is limited, and some disk space is reserved for the log.

mod folder;
mod spilled_file;
mod spilled_records;

use std::sync::Arc;

use parking_lot::Mutex;

use crate::{encrypted_fs::direct::Files, error::StorageError, instance::FixedKey};
pub use folder::SpillFolder;
pub use spilled_records::{RecordReader, SpilledRecords};

/// Creates encrypted files for one read. The key is created with the first file, because most reads need none.
pub struct Spill {
    pub(super) folder: Arc<SpillFolder>,
    files: Mutex<Option<Arc<Files>>>,
}

impl Spill {
    /// Room in `folder`.
    pub fn new(folder: &Arc<SpillFolder>) -> Self {
        Self { folder: folder.clone(), files: Mutex::default() }
    }

    /// The encrypted files. They are encrypted even if the databases are not, which avoids a second implementation.
    pub(super) fn files(&self) -> Result<Arc<Files>, StorageError> {
        let mut files = self.files.lock();
        if let Some(files) = &*files {
            return Ok(files.clone());
        }
        let key = FixedKey::random()
            .map_err(|error| StorageError::io("generate a key for temporary files", error))?;
        let new = Arc::new(Files::new(self.folder.disk().clone(), Some(Arc::new(key))));
        Ok(files.insert(new).clone())
    }
}
