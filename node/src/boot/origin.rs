//! Records the *origin* of a restored data directory, a text that identifies the restored state, and compares it with
//! the origins of the peers in step 12 of the boot.
//!
//! ```text
//! RESTORING        exists while `cofferd restore` writes
//! RECOVERING       exists while `cofferd recover` writes; has a log index as text
//! restored.json    {"format":1,"origin":TEXT,"log_index":N,"store":{"url":URL,…}}; nothing secret in it
//! ```
//!
//! Raft assumes that members with equal log ids have equal data. Members that were restored from different states can
//! have equal log ids, and Raft would never notice that their data differs. So a restored member starts Raft only after
//! every peer has answered that it has the same origin, or was not restored at all.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use coffer_backup::RestoreOrigin;
use coffer_backup::peers::ask_origin;
use coffer_disk::machine_disk;
use coffer_proto::v1::BackupStore;
use coffer_replica::{Member, MemberState};
use coffer_storage::LogStore;
use serde::{Deserialize, Serialize};

use super::BootError;

const RESTORING: &str = "RESTORING";
const RECOVERING: &str = "RECOVERING";
const RESTORED: &str = "restored.json";

/// The names that a directory may contain and still count as empty for a restore.
const IGNORED: [&str; 2] = ["LOCK", "lost+found"];

/// The limit on the size of `restored.json` when it is read, in bytes. The ids of a thousand databases fit.
const MAX_LEN: u64 = 64 << 10;

/// The pause before the peers that have not answered are asked again.
const PAUSE: Duration = Duration::from_millis(200);

/// The content of `restored.json`. The default value represents a directory that was not restored.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Restored {
    format: u32,
    /// Identifies the state that was restored. Empty if the directory was not restored.
    origin: String,
    /// The index of the last log entry when the restore ended. A later entry shows that Raft has run since.
    log_index: u64,
    /// The store that was read. Members may be restored from different copies of a store, so this is no part of the origin. Absent if a
    /// release before 0.4.0 has done the restore.
    store: Option<SourceStore>,
}

/// The fields of a [`BackupStore`] that `cofferd restore` takes from its arguments.
#[derive(Clone, Serialize, Deserialize)]
struct SourceStore {
    url: String,
    endpoint: String,
    region: String,
    profile: String,
    role_arn: String,
}

/// Reads and writes the files `RESTORING`, `RECOVERING` and `restored.json` in the data directory with this path.
pub(crate) struct Origin(PathBuf);

impl Origin {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self(data_dir.to_owned())
    }

    /// Prepares the directory for a restore, and creates the marker `RESTORING`, which keeps a member from starting on
    /// partial data. If the marker exists already, deletes what the interrupted restore has written.
    ///
    /// # Errors
    /// [`BootError::NotEmpty`] if the directory has other files and no marker. Also if the disk fails.
    pub(crate) fn begin_restore(&self) -> Result<(), BootError> {
        let disk = machine_disk();
        let names = disk.list(&self.0).map_err(|error| self.io("be read", error))?;
        let was_interrupted = names.iter().any(|name| name == RESTORING);
        for name in
            names.iter().filter(|name| *name != RESTORING && IGNORED.iter().all(|ignored| name != ignored))
        {
            let path = self.0.join(name);
            if !was_interrupted {
                return Err(BootError::NotEmpty { path });
            }
            let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removed.map_err(|error| self.io("be emptied", error))?;
        }
        let marked = disk.write_synced(&self.0.join(RESTORING), b"").and_then(|()| disk.sync_dir(&self.0));
        marked.map_err(|error| self.io("be written", error))
    }

    /// Completes a restore: records its `origin`, the index of the last log entry and the `store`, and removes the marker
    /// `RESTORING`. The record is made durable first, so that no crash leaves restored data with neither file.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn end_restore(
        &self,
        origin: &str,
        log_index: u64,
        store: BackupStore,
    ) -> Result<(), BootError> {
        let BackupStore { url, endpoint, region, profile, role_arn, .. } = store;
        let store = Some(SourceStore { url, endpoint, region, profile, role_arn });
        let text = serde_json::to_vec(&Restored { format: 1, origin: origin.to_owned(), log_index, store })
            .expect("it has only text keys");
        let disk = machine_disk();
        disk.write_synced(&self.0.join(RESTORED), &text)
            .and_then(|()| disk.sync_dir(&self.0))
            .and_then(|()| disk.remove(&self.0.join(RESTORING)))
            .and_then(|()| disk.sync_dir(&self.0))
            .map_err(|error| self.io("be written", error))
    }

    /// Creates the marker `RECOVERING`, which keeps a member from starting on a log that is recovered in part.
    ///
    /// The marker stores `first_unfinished_cleanup`, because the recovery replaces the state that this log index was derived from. Returns
    /// the stored index, which after an interruption is that of the first attempt.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn begin_recovery(&self, first_unfinished_cleanup: u64) -> Result<u64, BootError> {
        let disk = machine_disk();
        let path = self.0.join(RECOVERING);
        let stored = disk.read(&path, MAX_LEN).map_err(|error| self.io("be read", error))?;
        // A torn marker yields a lower index, which only repeats more cleanups.
        let index =
            stored.map_or(first_unfinished_cleanup, |text| serde_json::from_slice(&text).unwrap_or(0));
        let marked =
            disk.write_synced(&path, index.to_string().as_bytes()).and_then(|()| disk.sync_dir(&self.0));
        marked.map(|()| index).map_err(|error| self.io("be written", error))
    }

    /// Removes the marker `RECOVERING`. All changes of the recovery must be durable.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn end_recovery(&self) -> Result<(), BootError> {
        let disk = machine_disk();
        let removed = disk.remove(&self.0.join(RECOVERING)).and_then(|()| disk.sync_dir(&self.0));
        removed.map_err(|error| self.io("be written", error))
    }

    /// Checks that the directory is not the partial result of a restore.
    ///
    /// # Errors
    /// A restore into the directory was interrupted.
    pub(crate) fn check_restore_has_ended(&self) -> Result<(), BootError> {
        if self.0.join(RESTORING).exists() {
            return Err(BootError::Restore(format!(
                "the restore into {} was interrupted: run it again",
                self.0.display()
            )));
        }
        Ok(())
    }

    /// Reads `restored.json`. Returns an empty origin if the directory was not restored.
    ///
    /// # Errors
    /// A restore or a recovery of the directory was interrupted, or the file is invalid or can't be read.
    pub(crate) fn read(&self) -> Result<Restored, BootError> {
        self.check_restore_has_ended()?;
        if self.0.join(RECOVERING).exists() {
            return Err(BootError::Restore(format!(
                "the recovery of {} was interrupted: run `cofferd recover --make-new-set` again",
                self.0.display()
            )));
        }
        let path = self.0.join(RESTORED);
        let Some(bytes) = machine_disk().read(&path, MAX_LEN).map_err(|error| self.io("be read", error))?
        else {
            return Ok(Restored::default());
        };
        serde_json::from_slice(&bytes).map_err(|error| BootError::Identity { path, why: error.to_string() })
    }

    /// Builds the error for a failed operation on the directory. `what` completes "can't", as in "be read".
    fn io(&self, what: &str, source: std::io::Error) -> BootError {
        BootError::Directory { path: self.0.clone(), what: what.to_owned(), source }
    }
}

impl Restored {
    /// What the member's backups and its ledger of places need to know about the restore.
    pub(crate) fn into_origin(self) -> RestoreOrigin {
        let store = self.store.map(|SourceStore { url, endpoint, region, profile, role_arn }| BackupStore {
            url,
            endpoint,
            region,
            profile,
            role_arn,
            lock: 0,
        });
        RestoreOrigin { text: self.origin, store }
    }

    /// Checks that no peer was restored from another origin than this member, and waits without a time limit until
    /// every peer has answered. Does nothing if this member was not restored, or if its log has grown since the
    /// restore, which shows that an earlier start has passed this check.
    ///
    /// # Errors
    /// [`BootError::Restore`] if a peer has another origin.
    pub(crate) async fn compare(&self, member: &Member, log: &LogStore) -> Result<(), BootError> {
        if self.origin.is_empty() || log.last_log_id().is_some_and(|last| last.index > self.log_index) {
            return Ok(());
        }
        let mut silent = member.peers();
        loop {
            for peer in silent.keys().copied().collect::<Vec<_>>() {
                let Ok(origin) = ask_origin(member, peer).await else { continue };
                if !origin.is_empty() && origin != self.origin {
                    let own = &self.origin;
                    return Err(BootError::Restore(format!(
                        "this member is a restore of {own}, but member {peer} of {origin}"
                    )));
                }
                silent.remove(&peer);
            }
            let Some((peer, address)) = silent.first_key_value() else { return Ok(()) };
            let reason = format!(
                "waiting for member {peer} at {address}: a restored replica set starts when all its members have responded"
            );
            member.enter(MemberState::Recovering, reason);
            tokio::time::sleep(PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_recovery_blocks_the_start_and_keeps_the_index_of_its_first_attempt() {
        let directory = tempfile::tempdir().unwrap();
        let origin = Origin::new(directory.path());
        assert_eq!(origin.begin_recovery(40).unwrap(), 40);
        let refusal = origin.read().map(drop).unwrap_err().to_string();
        assert!(refusal.contains("run `cofferd recover --make-new-set` again"), "{refusal}");
        origin.check_restore_has_ended().unwrap();
        assert_eq!(origin.begin_recovery(90).unwrap(), 40);

        fs::write(directory.path().join(RECOVERING), [0, 0]).unwrap();
        assert_eq!(origin.begin_recovery(90).unwrap(), 0);
        origin.end_recovery().unwrap();
        origin.read().unwrap();
    }
}
