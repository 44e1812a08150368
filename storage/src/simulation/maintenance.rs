//! A member's background operations: flushes, checkpoints, purges, key rotations.

use coffer_keyring::DatabaseId;
use futures::executor::block_on;
use openraft::storage::RaftLogStorage;

use super::{member::Member, stop::Step};
use crate::{StorageError, snapshot::reseal_copy};

/// Number of steps of a rewrite before the rest is left to a later one.
const STEPS: usize = 3;

impl Member {
    /// Flushes the largest database. Its data doesn't depend on unsynced log entries.
    pub fn flush(&self) -> Step {
        self.allow("flush", self.life()?.engine.databases().flush_largest())
    }

    /// Closes all idle databases until the next access.
    pub fn close_idle(&self) -> Step {
        let engine = &self.life()?.engine;
        let slots = engine.databases().map().slots();
        slots.iter().try_for_each(|slot| {
            self.allow("close a database", engine.databases().evict(slot.id())).map(drop)
        })
    }

    /// Flushes all databases and records their positions.
    pub fn checkpoint(&self) -> Step {
        self.allow("checkpoint", self.life()?.engine.databases().checkpoint()).map(drop)
    }

    /// Purges the log except for about `keep` bytes, as far as a checkpoint allows.
    pub fn purge(&self, keep: u64) -> Step {
        let life = self.life()?;
        let target = life.log.purge_target(keep, life.log.checkpoint_end());
        let Some(target) = target else { return Ok(()) };
        let Some(id) = self.id_at(target)? else { return Ok(()) };
        self.allow("purge", block_on(life.log.clone().purge(id)))
    }

    /// Gives a database a new key, of the given round.
    pub fn rotate_database_key(&mut self, database: u64, round: u64) -> Step {
        let rotated = self.life()?.engine.keys().rotate_database_key(DatabaseId(database), round);
        if matches!(rotated, Err(StorageError::DatabaseNotFound(_))) {
            return Ok(());
        }
        self.allow("rotate a database key", rotated)?;
        let reached = self.promised.rounds.entry(database).or_default();
        *reached = round.max(*reached);
        Ok(())
    }

    /// Rewrites files with old keys.
    pub fn rewrite_databases(&self) -> Step {
        (0..STEPS).try_for_each(|_| self.allow("rewrite", self.life()?.engine.keys().rewrite_databases()))
    }

    /// Gives the log a new key and rewrites its files; with `shred` it is purged first, so that dropped databases are
    /// shredded.
    pub fn rewrite_log(&self, shred: bool) -> Step {
        if shred {
            self.checkpoint()?;
            self.purge(0)?;
        } else {
            self.allow("rotate the key of the log", self.life()?.engine.keys().request_raft_rotation())?;
        }
        let engine = &self.life()?.engine;
        let Some(rewrite) = self.allow("begin to rewrite the log", engine.keys().begin_log_rewrite(shred))?
        else {
            return Ok(());
        };
        self.allow("reseal an interrupted copy", reseal_copy(engine))?;
        for _ in 0..STEPS {
            if self.allow("rewrite the log", engine.keys().step_log_rewrite(&rewrite))? {
                break;
            }
        }
        Ok(())
    }
}
