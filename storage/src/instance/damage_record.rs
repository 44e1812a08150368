//! Remembers which of this member's databases are damaged, among those that belong to no tenant. The record is the file `damaged.json` in the
//! data directory, so that the next start finds it, and replaces the databases by a peer's copy before it opens them.
//!
//! The record names a generation of the databases. Any switch to another generation therefore clears it, in the same atomic step.

use std::{collections::BTreeMap, io, path::PathBuf, sync::Arc};

use coffer_disk::Disk;
use coffer_keyring::{DatabaseId, Keyring};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{StorageOptions, error::StorageError};

const NAME: &str = "damaged.json";

/// A failing disk can damage every database, and one entry is enough to cause a repair.
const MAX_DATABASES: usize = 64;

/// The limit on the size of the file when it is read.
const MAX_BYTES: u64 = 1 << 20;

/// The content of the file.
#[derive(Default, Serialize, Deserialize)]
struct Content {
    generation: u64,
    /// The error that has revealed the damage, by database id.
    databases: BTreeMap<u64, String>,
    /// Whether the file may lack all of `databases`.
    #[serde(skip)]
    is_unsaved: bool,
}

/// The damaged databases of this member that belong to no tenant.
pub struct DamageRecord {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    keyring: Keyring,
    content: Mutex<Content>,
    /// Held while the file is written. Readers of `content` must not wait for a disk that may hang.
    writing: Mutex<()>,
}

impl DamageRecord {
    /// Reads the record. A missing or unreadable file counts as empty, because the damage will then be found again. Blocks.
    pub fn read(options: &StorageOptions, keyring: &Keyring) -> Self {
        let path = options.data_dir.join(NAME);
        let bytes = options.disk.read(&path, MAX_BYTES).ok().flatten();
        let content = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        Self {
            disk: options.disk.clone(),
            path,
            keyring: keyring.clone(),
            content: Mutex::new(content),
            writing: Mutex::default(),
        }
    }

    /// The damaged databases that still exist, each with the error that has revealed its damage. Doesn't use the disk.
    pub fn damaged(&self) -> BTreeMap<DatabaseId, String> {
        let content = self.content.lock();
        if content.generation != self.keyring.generation().0 {
            return BTreeMap::new();
        }
        let databases = content.databases.iter().map(|(id, cause)| (DatabaseId(*id), cause.clone()));
        databases.filter(|(id, _)| self.keyring.tombstone(*id).is_none()).collect()
    }

    /// Records that `error` has revealed damage in `database`. Blocks for the first error of each database, until the file is durable.
    pub(crate) fn note(&self, database: DatabaseId, error: &StorageError) {
        let _writing = self.writing.lock();
        let text = {
            let mut content = self.content.lock();
            let generation = self.keyring.generation().0;
            if content.generation != generation {
                *content = Content { generation, ..Content::default() };
            }
            content.databases.retain(|id, _| self.keyring.tombstone(DatabaseId(*id)).is_none());
            if content.databases.len() >= MAX_DATABASES || content.databases.contains_key(&database.0) {
                return;
            }
            content.is_unsaved |= content.databases.is_empty();
            content.databases.insert(database.0, error.to_string());
            serde_json::to_vec(&*content).expect("the content has only numbers and text")
        };
        tracing::error!(%database, %error, "a database is damaged");
        match self.replace(&text) {
            Ok(()) => self.content.lock().is_unsaved = false,
            Err(error) => {
                tracing::warn!(%error, "can't write {NAME}, so the next start will not repair the database")
            }
        }
    }

    /// Whether the next start will find the damage in the file.
    pub fn is_saved(&self) -> bool {
        !self.content.lock().is_unsaved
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
