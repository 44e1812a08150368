//! A member's storage between a start and a crash.

use std::{collections::BTreeMap, sync::Arc};

use coffer_keyring::{DatabaseId, Keyring};
use coffer_testkit::SimDisk;

use super::member_keys::{DATA_DIR, open_keyring};
use crate::{
    LogStore, StateMachine, StorageError, StorageOptions,
    engine::Engine,
    raft_types::{Entry, LogId},
    sequencer::Sequencer,
};

/// What runs on one disk.
pub struct Life {
    pub keyring: Keyring,
    pub log: LogStore,
    pub engine: Arc<Engine>,
    pub machine: StateMachine,
    pub sequencers: BTreeMap<DatabaseId, Sequencer>,
}

impl Life {
    /// Starts like the daemon: keystore, log, a new incarnation, recovery.
    pub fn open(disk: &SimDisk, id: u64) -> Result<Self, String> {
        let mut options = StorageOptions::new(DATA_DIR);
        options.disk = Arc::new(disk.clone());
        options.block_cache_bytes = 1 << 20;
        // With one background thread, a seed is most reproducible.
        options.background_threads = 1;
        // With many databases, small writes wait in backlogs, and checkpoints store those writes in shared files.
        let small = crate::Thresholds::SMALL;
        options.thresholds = if id % 2 == 1 { small.as_with_many_databases() } else { small };
        let keyring = open_keyring(disk, id)?;
        let log = LogStore::open(&options, &keyring).map_err(|error| format!("open the log: {error}"))?;
        keyring.next_incarnation().map_err(|error| format!("begin an incarnation: {error}"))?;
        let engine =
            Engine::recover(&options, &keyring, &log).map_err(|error| format!("recover: {error}"))?;
        let machine = StateMachine::new(engine.clone());
        Ok(Self { keyring, log, engine, machine, sequencers: BTreeMap::new() })
    }

    /// The id of the entry at `index`, if the log contains it or it is the last purged one.
    pub fn id_at(&self, index: u64) -> Result<Option<LogId>, StorageError> {
        if let Some(purged) = self.log.purged().filter(|purged| purged.index >= index) {
            return Ok(Some(purged).filter(|purged| purged.index == index));
        }
        if self.log.last_log_id().is_none_or(|last| last.index < index) {
            return Ok(None);
        }
        Ok(self.read(index, index + 1)?.first().map(|entry| entry.log_id))
    }

    /// Entries of the log.
    pub fn read(&self, start: u64, end: u64) -> Result<Vec<Entry>, StorageError> {
        self.log.read_entries(start, end, u64::MAX)
    }

    /// One more than the last index in the log.
    pub fn log_end(&self) -> u64 {
        self.log.last_log_id().map_or(0, |id| id.index + 1)
    }

    /// One more than the last applied index.
    pub fn applied_end(&self) -> u64 {
        self.engine.databases().applied().map_or(0, |id| id.index + 1)
    }

    /// Ends like a crash: without flushes and syncs.
    pub fn crash(self) {
        self.engine.databases().close();
    }
}
