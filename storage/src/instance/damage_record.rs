//! Remembers that this member's admin database is damaged. No entry can be applied without that database, so it can't be repaired while
//! the member serves. The record is the file `damaged.json` in the data directory, so that the next start finds it, and replaces all
//! databases by a peer's copy before it opens them.
//!
//! The record names a generation of the databases. Any switch to another generation therefore clears the record, in the same atomic step.

use std::{io, path::PathBuf, sync::Arc};

use coffer_disk::Disk;
use coffer_keyring::Keyring;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{StorageOptions, error::StorageError};

const NAME: &str = "damaged.json";

/// The limit on the size of the file when it is read.
const MAX_BYTES: u64 = 1 << 20;

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct Content {
    generation: u64,
    /// The error that has revealed the damage.
    cause: String,
    /// Whether writing the file has failed, or has not ended yet.
    #[serde(skip)]
    is_unsaved: bool,
}

/// Whether the admin database of this member is damaged.
pub struct DamageRecord {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    keyring: Keyring,
    content: Mutex<Option<Content>>,
    /// Held while the file is written. Readers of `content` must not wait for a disk that may hang.
    writing: Mutex<()>,
}

impl DamageRecord {
    /// Reads the record. A missing or unreadable file counts as no damage, because the damage will then be found again. Blocks.
    pub fn read(options: &StorageOptions, keyring: &Keyring) -> Self {
        let path = options.data_dir.join(NAME);
        let bytes = options.disk.read(&path, MAX_BYTES).ok().flatten();
        Self {
            disk: options.disk.clone(),
            path,
            keyring: keyring.clone(),
            content: Mutex::new(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok())),
            writing: Mutex::default(),
        }
    }

    /// The error that has revealed damage in the admin database; `None` if no damage is known. Doesn't use the disk.
    pub fn cause(&self) -> Option<String> {
        let content = self.content.lock();
        let current = content.as_ref().filter(|content| content.generation == self.keyring.generation().0);
        current.map(|content| content.cause.clone())
    }

    /// Records that `error` has revealed damage in the admin database. Blocks for the first error, until the file is durable.
    pub(crate) fn note(&self, error: &StorageError) {
        let _writing = self.writing.lock();
        if self.cause().is_some() {
            return;
        }
        let content =
            Content { generation: self.keyring.generation().0, cause: error.to_string(), is_unsaved: true };
        let text = serde_json::to_vec(&content).expect("the content has only numbers and text");
        *self.content.lock() = Some(content);
        tracing::error!(%error, "the admin database is damaged");
        match self.replace(&text) {
            Ok(()) => self.content.lock().iter_mut().for_each(|content| content.is_unsaved = false),
            Err(error) => {
                tracing::warn!(%error, "can't write {NAME}, so the next start will not repair the database")
            }
        }
    }

    /// Whether the next start will find the damage in the file.
    pub fn is_saved(&self) -> bool {
        self.content.lock().as_ref().is_none_or(|content| !content.is_unsaved)
    }

    /// Deletes the file after a repair. A file that stays behind does no harm, because it names a former generation. Blocks.
    pub(crate) fn remove_file(&self) {
        drop(self.disk.remove(&self.path));
    }

    fn replace(&self, text: &[u8]) -> io::Result<()> {
        let next = self.path.with_extension("new");
        self.disk.write_synced(&next, text)?;
        self.disk.rename(&next, &self.path)?;
        self.path.parent().map_or(Ok(()), |dir| self.disk.sync_dir(dir))
    }
}
