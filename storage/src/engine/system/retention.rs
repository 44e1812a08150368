//! The setting of how long events are kept.

use coffer_proto::internal::v1::RetentionRecord;
use prost::Message;

use super::SystemRecords;
use crate::{engine::records::SystemKind, error::StorageError, raft_types::wire};

/// The name of the parameter, and the id of its system record.
pub const RETENTION_PARAMETER: &str = "changeStreamRetention";

/// The limits of each database's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Their age; 0: none are recorded.
    pub seconds: u64,
    /// Their size before compression.
    pub bytes: u64,
}

impl Default for Retention {
    fn default() -> Self {
        Self { seconds: 24 * 60 * 60, bytes: 1 << 30 }
    }
}

impl Retention {
    /// Whether writes record events.
    pub fn records(self) -> bool {
        self.seconds > 0
    }

    /// The value of its system record.
    pub fn to_record(self) -> Vec<u8> {
        RetentionRecord { format: wire::FORMAT, seconds: self.seconds, bytes: self.bytes }.encode_to_vec()
    }
}

impl SystemRecords {
    /// The setting of the replica set.
    ///
    /// # Errors
    /// The engine is closing, or the disk fails.
    pub fn retention(&self) -> Result<Retention, StorageError> {
        self.retention.get(&self.databases, || {
            match self.record(SystemKind::Parameter, RETENTION_PARAMETER)? {
                None => Ok(Retention::default()),
                Some(record) => wire::decode("retention", &record.value, |r: &RetentionRecord| r.format)
                    .map(|record| Retention { seconds: record.seconds, bytes: record.bytes })
                    .map_err(|source| StorageError::Record { instance: "admin".to_owned(), source }),
            }
        })
    }
}
