//! The records of the replica set itself. They are written only by [`PutSystemRecord`].
//!
//! [`PutSystemRecord`]: coffer_proto::internal::v1::PutSystemRecord

use bytes::Bytes;
use coffer_proto::internal::v1;

use super::SystemKind;
use crate::{
    engine::state::State,
    error::StorageError,
    instance::{DatabaseInstance, Key},
    raft_types::{Feature, Features, wire},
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

/// Reads a record's bytes.
pub fn decode_system_record(admin: &DatabaseInstance, bytes: &[u8]) -> Result<SystemRecord, StorageError> {
    let record: v1::SystemRecord = wire::decode("system record", bytes, |r: &v1::SystemRecord| r.format)
        .map_err(|error| admin.record(error))?;
    Ok(SystemRecord { revision: record.revision, value: record.value })
}

/// The record `id` of a `kind` in the state `admin`; `None` if it does not exist.
///
/// # Errors
/// The disk fails.
pub fn system_record(
    admin: &State,
    kind: SystemKind,
    id: &str,
) -> Result<Option<SystemRecord>, StorageError> {
    let bytes = admin.get(&Key::system(kind.number(), id))?;
    bytes.map(|bytes| decode_system_record(&admin.instance, &bytes)).transpose()
}

/// Whether the log has recorded that all members know `feature`. Commands on system records don't say which version is in force.
///
/// # Errors
/// The disk fails.
pub fn has_recorded(admin: &State, feature: Feature) -> Result<bool, StorageError> {
    for id in Features::record_ids_with(feature) {
        if admin.get(&Key::system(SystemKind::Parameter.number(), &id))?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
