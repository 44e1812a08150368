//! Rotates the raft key, which shreds the entries of dropped databases, and those from before a conversion.

use coffer_keyring::{KeyOwner, KeyVersion};

use super::{DropState, StorageKeys, database_key::old_files};
use crate::{
    encrypted_fs::encrypted_files,
    engine::records::{ADMIN, last_drop},
    error::StorageError,
};

/// How many shredded drops are reported; older ones are removed.
const REMEMBERED_DROPS: usize = 256;

/// A rewrite of the log's files.
pub struct LogRewrite {
    /// Every older key is destroyed at the end.
    version: KeyVersion,
    /// The log was purged up to this index before the key was created: drops up to it are shredded at the end.
    purged: Option<u64>,
    /// The segments before this number existed at the start, and are replaced.
    segments_end: u64,
}

impl LogRewrite {
    /// Whether it will shred the drop at `index`.
    pub fn shreds(&self, index: u64) -> bool {
        self.purged.is_some_and(|purged| purged >= index)
    }
}

impl StorageKeys {
    /// Gives the log a new key immediately. Its files are rewritten in the background, also after a restart, and then
    /// the old key is destroyed. Call it after the master key was replaced. Blocks while the keystore is replaced.
    ///
    /// # Errors
    /// The keystore can't be replaced.
    pub fn request_raft_rotation(&self) -> Result<(), StorageError> {
        self.databases.keyring().rotate_raft_key()?;
        Ok(())
    }

    /// Whether log files may still be encrypted with an older key than the newest.
    pub fn raft_rotation_pending(&self) -> bool {
        self.databases.keyring().versions(KeyOwner::Raft).len() > 1
    }

    /// The dropped databases, in the order of the drops: those not yet shredded here, and the last shredded ones.
    pub fn shred_states(&self) -> Vec<DropState> {
        let end = self.databases.log().shredded_end();
        let tombstones = self.databases.keyring().tombstones().into_iter();
        let mut drops: Vec<_> = tombstones
            .map(|(database_id, log_index)| DropState { database_id, log_index, shredded: log_index < end })
            .collect();
        drops.sort_by_key(|drop| (drop.log_index, drop.database_id));
        drops
    }

    /// The index of the last drop of a database that this member has applied; 0 if none is known.
    pub fn last_drop_index(&self) -> u64 {
        let last = self.databases.state(ADMIN).and_then(|admin| last_drop(&admin));
        last.ok().flatten().map_or(0, |last| last.log_index)
    }

    /// Log index of the last drop, conversion or order to shred before which the log is not shredded.
    pub(crate) fn last_unshredded(&self) -> Option<u64> {
        let drops = self.databases.keyring().tombstones().into_iter().map(|(_, log_index)| log_index);
        let last =
            drops.chain(self.databases.keyring().last_conversion()).chain(self.shredding_order()).max();
        last.filter(|last| *last >= self.databases.log().shredded_end())
    }

    /// Starts a rewrite of the log's files under the newest key. With `shred`, this is a new one, which never encrypts
    /// entries that are purged by now. `None` if the member stops. Blocks.
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(crate) fn begin_log_rewrite(&self, shred: bool) -> Result<Option<LogRewrite>, StorageError> {
        let purged = self.databases.log().purged().map(|id| id.index).filter(|_| shred);
        if shred {
            if self.databases.is_stopping() {
                return Ok(None);
            }
            self.databases.log().sync_records()?;
            self.databases.keyring().rotate_raft_key()?;
        }
        let version =
            self.databases.keyring().versions(KeyOwner::Raft).last().copied().unwrap_or(KeyVersion::FIRST);
        Ok(Some(LogRewrite { version, purged, segments_end: self.databases.log().next_segment() }))
    }

    /// One step of the rewrite. Returns whether it is complete: old keys destroyed, and shredded drops recorded. Blocks
    /// while the log is rewritten.
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(crate) fn step_log_rewrite(&self, rewrite: &LogRewrite) -> Result<bool, StorageError> {
        if self.databases.is_stopping()
            || !self.databases.log().rewrite_before(rewrite.segments_end, || self.databases.is_stopping())?
            || self.log_uses_keys_before(rewrite.version)?
        {
            return Ok(false);
        }
        self.databases.keyring().retire_raft_keys_before(rewrite.version)?;
        if let Some(purged) = rewrite.purged {
            self.databases.log().write_shredded(purged)?;
        }
        Ok(true)
    }

    /// Removes the tombstones of shredded drops, except the last ones, which are still reported.
    pub(crate) fn forget_old_drops(&self) -> Result<(), StorageError> {
        let shredded: Vec<_> = self.shred_states().into_iter().filter(|drop| drop.shredded).collect();
        if let Some(last) = shredded.len().checked_sub(REMEMBERED_DROPS + 1) {
            self.databases.keyring().prune_tombstones(shredded[last].log_index)?;
        }
        Ok(())
    }

    /// Asks the files themselves, because a key that is destroyed too early loses the log.
    fn log_uses_keys_before(&self, version: KeyVersion) -> Result<bool, StorageError> {
        if !self.databases.keyring().encryption_enabled() {
            return Ok(false);
        }
        let dir = self.databases.options().raft_dir(self.databases.keyring().raft_generation());
        Ok(!old_files(&encrypted_files(&**self.databases.opener().disk(), &dir)?, version).is_empty())
    }
}
