//! Replaces all databases of a starting member by a peer's copy, because the admin database is damaged.
//!
//! Apply can't go on without that database, so there is no way to repair only that one while the member serves. The member keeps its log
//! and its vote, and with them every promise that it has made to the replica set.
//!
//! Invariant: the damaged databases stay until the copy is complete, and one replacement of the keystore then switches to the copy.

use std::sync::Arc;

use coffer_keyring::Keyring;

use super::{Snapshot, SnapshotSource, install};
use crate::{LogStore, StorageOptions, engine::Engine, error::StorageError, raft_types::Vote};

/// Receives and installs the copy. No other engine may use the data directory meanwhile.
pub struct Replacement {
    engine: Arc<Engine>,
}

impl Replacement {
    /// Prepares the replacement without opening any database.
    pub fn begin(options: &StorageOptions, keyring: &Keyring, log: &LogStore) -> Self {
        Self { engine: Arc::new(Engine::new(options, keyring, log)) }
    }

    /// The engine for a [`CopyReceiver`](super::CopyReceiver). It has no databases.
    pub fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// The index of the entry that the copy must include. This member may have applied all entries up to there, and neither its log nor its
    /// keystore can go back.
    pub fn min_index(&self) -> u64 {
        let databases = self.engine.databases();
        let log = databases.log();
        let checkpoint = log.checkpoint(databases.keyring().generation().0).and_then(|record| record.through);
        let in_log = log.committed().max(log.purged()).map_or(0, |id| id.index);
        in_log.max(checkpoint.map_or(0, |id| id.index)).max(databases.keystore_end().saturating_sub(1))
    }

    /// Switches to the received copy, whose sender has `vote`. Blocks.
    ///
    /// # Errors
    /// The copy is too old or contradicts the log, or the disk fails.
    pub fn install(&self, vote: &Vote, snapshot: &Snapshot) -> Result<(), StorageError> {
        let last = snapshot.meta.last_log_id.filter(|last| last.index >= self.min_index());
        let (Some(last), SnapshotSource::Staged(staged)) = (last, &snapshot.snapshot) else {
            return Err(StorageError::Snapshot("it is older than this member's data".to_owned()));
        };
        let databases = self.engine.databases();
        let log = databases.log();
        // If the log loses entries below, a higher vote tells the peers' rollback checks that a later leader has replaced those entries.
        log.raise_term(vote.leader_id.term)?;
        let has_last = log.make_way_for(last)?;
        install(&self.engine, &snapshot.meta, staged)?;
        // A log that has the copy's last entry stays, because this member may have acknowledged later entries.
        if !has_last {
            log.reset(last)?;
        }
        databases.damage_record().remove_file();
        log.sync_records()
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        self.engine.databases().close();
    }
}
