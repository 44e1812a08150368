//! Records the *origin* of a restored data directory, a text that identifies the restored state, and compares it with
//! the origins of the peers in step 12 of the boot.
//!
//! ```text
//! RESTORING        exists while `cofferd restore` writes
//! RECOVERING       exists while `cofferd recover` writes; has a `RecoveryStart` as JSON
//! restored.json    {"format":1,"origin":TEXT,"log_index":N,"store":{"url":URL,…}}; nothing secret in it
//! peer-stores.json the stores from which the peers were restored, once all of them have answered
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
use coffer_proto::internal::v1::{NameOriginResponse, StoreRecord};
use coffer_proto::v1::BackupStore;
use coffer_replica::{Member, MemberState};
use coffer_storage::LogStore;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::BootError;

const RESTORING: &str = "RESTORING";
const RECOVERING: &str = "RECOVERING";
const RESTORED: &str = "restored.json";
const PEER_STORES: &str = "peer-stores.json";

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

/// The fields of a [`BackupStore`] that `cofferd restore` takes from its arguments, and the id in that store.
#[derive(Clone, Serialize, Deserialize)]
struct SourceStore {
    url: String,
    endpoint: String,
    region: String,
    profile: String,
    role_arn: String,
    /// Absent if a release before 0.5.0 has done the restore.
    #[serde(default)]
    identity: String,
}

impl From<StoreRecord> for SourceStore {
    fn from(StoreRecord { location, identity, .. }: StoreRecord) -> Self {
        let BackupStore { url, endpoint, region, profile, role_arn, .. } = location.unwrap_or_default();
        Self { url, endpoint, region, profile, role_arn, identity }
    }
}

impl From<SourceStore> for StoreRecord {
    fn from(SourceStore { url, endpoint, region, profile, role_arn, identity }: SourceStore) -> Self {
        Self {
            id: 0,
            location: Some(BackupStore { url, endpoint, region, profile, role_arn, lock: 0 }),
            identity,
        }
    }
}

/// What a recovery must remember of the survivor, because the recovery replaces the state that shows it. The default stands for a torn
/// marker, after which the member only repeats more cleanups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecoveryStart {
    /// The log index of the first cleanup that the survivor has not carried out.
    pub(crate) first_unfinished_cleanup: u64,
    /// The survivor's last log index, if the backups have later entries that the recovery gives up.
    pub(crate) given_up_after: Option<u64>,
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
        store: StoreRecord,
    ) -> Result<(), BootError> {
        let store = Some(store.into());
        let text = serde_json::to_vec(&Restored { format: 1, origin: origin.to_owned(), log_index, store })
            .expect("it has only text keys");
        let disk = machine_disk();
        disk.write_synced(&self.0.join(RESTORED), &text)
            .and_then(|()| disk.sync_dir(&self.0))
            .and_then(|()| disk.remove(&self.0.join(RESTORING)))
            .and_then(|()| disk.sync_dir(&self.0))
            .map_err(|error| self.io("be written", error))
    }

    /// What the first attempt of an interrupted recovery has found; `None` if no recovery was interrupted.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn interrupted_recovery(&self) -> Result<Option<RecoveryStart>, BootError> {
        let stored = machine_disk()
            .read(&self.0.join(RECOVERING), MAX_LEN)
            .map_err(|error| self.io("be read", error))?;
        Ok(stored.map(|text| serde_json::from_slice(&text).unwrap_or_default()))
    }

    /// Creates the marker `RECOVERING`, which keeps a member from starting on a log that is recovered in part.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn begin_recovery(&self, start: RecoveryStart) -> Result<(), BootError> {
        if self.interrupted_recovery()? == Some(start) {
            return Ok(());
        }
        self.write(RECOVERING, &start)
    }

    fn write(&self, name: &str, content: &impl Serialize) -> Result<(), BootError> {
        let text = serde_json::to_vec(content).expect("it has only text keys");
        let disk = machine_disk();
        let written = disk.write_synced(&self.0.join(name), &text).and_then(|()| disk.sync_dir(&self.0));
        written.map_err(|error| self.io("be written", error))
    }

    /// Checks that no peer was restored from another origin than this member, and records the stores from which the peers were restored.
    /// Waits without a time limit until every peer has answered. Does nothing if this member was not restored, or if its log has grown
    /// since the restore, which shows that an earlier start has passed this check.
    ///
    /// # Errors
    /// [`BootError::Restore`] if a peer has another origin. Also if the disk fails.
    pub(crate) async fn compare(&self, member: &Member, log: &LogStore) -> Result<(), BootError> {
        let restored = self.read()?;
        if restored.origin.is_empty() || log.last_log_id().is_some_and(|last| last.index > restored.log_index)
        {
            return Ok(());
        }
        self.write(PEER_STORES, &restored.ask_peers(member).await?)
    }

    /// The stores that [`Self::compare`] has recorded.
    ///
    /// # Errors
    /// The file is invalid or can't be read.
    pub(crate) fn stores_of_peers(&self) -> Result<Vec<StoreRecord>, BootError> {
        let stores: Vec<SourceStore> = self.read_json(PEER_STORES)?;
        Ok(stores.into_iter().map(StoreRecord::from).collect())
    }

    /// Reads the file `name`; the default value if the file doesn't exist.
    fn read_json<T: Default + DeserializeOwned>(&self, name: &str) -> Result<T, BootError> {
        let path = self.0.join(name);
        let Some(bytes) = machine_disk().read(&path, MAX_LEN).map_err(|error| self.io("be read", error))?
        else {
            return Ok(T::default());
        };
        serde_json::from_slice(&bytes).map_err(|error| BootError::Identity { path, why: error.to_string() })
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
        self.read_json(RESTORED)
    }

    /// Builds the error for a failed operation on the directory. `what` completes "can't", as in "be read".
    fn io(&self, what: &str, source: std::io::Error) -> BootError {
        BootError::Directory { path: self.0.clone(), what: what.to_owned(), source }
    }
}

impl Restored {
    /// What the member's backups and its ledger of places need to know about the restore.
    pub(crate) fn into_origin(self) -> RestoreOrigin {
        RestoreOrigin {
            text: self.origin,
            store: self.store.map(StoreRecord::from),
            ..RestoreOrigin::default()
        }
    }

    /// Waits until every peer has confirmed this origin, and returns the stores from which the peers were restored.
    async fn ask_peers(&self, member: &Member) -> Result<Vec<SourceStore>, BootError> {
        let mut stores = Vec::new();
        let mut silent = member.peers();
        loop {
            for peer in silent.keys().copied().collect::<Vec<_>>() {
                let Ok(NameOriginResponse { origin, store }) = ask_origin(member, peer).await else {
                    continue;
                };
                if !origin.is_empty() && origin != self.origin {
                    let own = &self.origin;
                    return Err(BootError::Restore(format!(
                        "this member is a restore of {own}, but member {peer} of {origin}"
                    )));
                }
                stores.extend(store.map(SourceStore::from));
                silent.remove(&peer);
            }
            let Some((peer, address)) = silent.first_key_value() else { return Ok(stores) };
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
        assert_eq!(origin.interrupted_recovery().unwrap(), None);
        let start = RecoveryStart { first_unfinished_cleanup: 40, given_up_after: Some(50) };
        origin.begin_recovery(start).unwrap();
        let refusal = origin.read().map(drop).unwrap_err().to_string();
        assert!(refusal.contains("run `cofferd recover --make-new-set` again"), "{refusal}");
        origin.check_restore_has_ended().unwrap();
        assert_eq!(origin.interrupted_recovery().unwrap(), Some(start));

        fs::write(directory.path().join(RECOVERING), [0, 0]).unwrap();
        assert_eq!(origin.interrupted_recovery().unwrap(), Some(RecoveryStart::default()));
        origin.end_recovery().unwrap();
        origin.read().unwrap();
    }
}
