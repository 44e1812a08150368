//! `keyring/inventory.json`: a copy of the key inventory, for when the member is down or sealed.

use std::io;
use std::path::{Path, PathBuf};

use coffer_disk::machine_disk;
use coffer_proto::inventory::{FILE, KeyInventory, MAX_FILE_BYTES};
use parking_lot::Mutex;

pub(super) struct InventoryFile {
    path: PathBuf,
    /// Serializes the writes.
    writing: Mutex<()>,
}

impl InventoryFile {
    pub(super) fn new(data_dir: &Path) -> Self {
        Self { path: data_dir.join(FILE), writing: Mutex::new(()) }
    }

    pub(super) fn read(&self) -> Option<KeyInventory> {
        let read = || -> io::Result<_> {
            let bytes = machine_disk().read(&self.path, MAX_FILE_BYTES)?;
            Ok(bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose()?)
        };
        read().unwrap_or_else(|error| {
            tracing::warn!(%error, path = %self.path.display(), "can't read the list of keys: former keys are forgotten");
            None
        })
    }

    /// Writes the inventory that `latest` returns. `latest` is called under the lock, so an older inventory never
    /// overwrites a newer inventory. Blocks.
    pub(super) fn write(&self, latest: impl FnOnce() -> Option<KeyInventory>) -> io::Result<()> {
        let _writing = self.writing.lock();
        latest().map_or(Ok(()), |list| self.replace(&list))
    }

    fn replace(&self, list: &KeyInventory) -> io::Result<()> {
        let disk = machine_disk();
        let new = self.path.with_extension("new");
        disk.write_synced(&new, format!("{}\n", serde_json::to_string_pretty(list)?).as_bytes())?;
        disk.rename(&new, &self.path)?;
        self.path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
    }
}
