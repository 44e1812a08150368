//! Reads system records. They are written only by [`PutSystemRecord`].
//!
//! [`PutSystemRecord`]: coffer_proto::internal::v1::PutSystemRecord

use bytes::Bytes;
use coffer_proto::internal::v1;
use tokio::sync::watch;

use super::{ADMIN, Engine, SystemKind};
use crate::{
    error::StorageError,
    instance::{DatabaseInstance, Key},
    raft_types::wire,
};

/// One of the replica set's own records.
#[derive(Clone, PartialEq, Eq)]
pub struct SystemRecord {
    /// Log index of the entry that wrote it; the next write must match it.
    pub revision: u64,
    /// Its bytes, which storage doesn't interpret.
    pub value: Bytes,
}

impl std::fmt::Debug for SystemRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SystemRecord").field("revision", &self.revision).finish_non_exhaustive()
    }
}

impl Engine {
    /// A record in the current state; `None` if it does not exist.
    ///
    /// # Errors
    /// The engine is closing, or the disk fails.
    pub fn system_record(&self, kind: SystemKind, id: &str) -> Result<Option<SystemRecord>, StorageError> {
        let admin = self.state(ADMIN)?;
        admin.get(&Key::system(kind.number(), id))?.map(|bytes| decode(&admin.instance, &bytes)).transpose()
    }

    /// All records of a kind with their ids, sorted by id.
    ///
    /// # Errors
    /// As [`Engine::system_record`].
    pub fn system_records(&self, kind: SystemKind) -> Result<Vec<(String, SystemRecord)>, StorageError> {
        let admin = self.state(ADMIN)?;
        let prefix = Key::system(kind.number(), "");
        let mut records = Vec::new();
        for item in admin.with_prefix(&prefix) {
            let (key, value) = item?;
            let id = String::from_utf8_lossy(key.get(prefix.len()..).unwrap_or_default()).into_owned();
            records.push((id, decode(&admin.instance, &value)?));
        }
        Ok(records)
    }

    /// Changes whenever a system record may have changed: after each write to the admin database other than the record
    /// of a commit, and after installing a snapshot.
    pub fn system_changes(&self) -> watch::Receiver<u64> {
        self.system_changes.subscribe()
    }

    pub(crate) fn note_system_change(&self) {
        self.system_changes.send_modify(|count| *count += 1);
    }
}

/// Reads a record's bytes.
pub(super) fn decode(admin: &DatabaseInstance, bytes: &[u8]) -> Result<SystemRecord, StorageError> {
    let record: v1::SystemRecord = wire::decode("system record", bytes, |r: &v1::SystemRecord| r.format)
        .map_err(|error| admin.record(error))?;
    Ok(SystemRecord { revision: record.revision, value: record.value })
}
