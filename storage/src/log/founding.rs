//! The log's record of the founding that it belongs to; [`coffer_proto::founding`] explains foundings.

use std::collections::BTreeMap;

use coffer_proto::founding::Founding;
use coffer_proto::internal::v1::{FoundingRecord, log_record::Change};

use super::LogStore;
use crate::error::StorageError;

impl LogStore {
    /// The stored founding. A log without such a record has the default founding.
    pub fn founding(&self) -> Founding {
        let FoundingRecord { founded_ms, nonce, recoveries, .. } = self.inner.state().founding;
        Founding { founded_ms, nonce, recoveries }
    }

    /// The last addresses, by id, of the members that were left behind when the replica set was recovered from this member.
    pub fn lost_members(&self) -> BTreeMap<u64, String> {
        self.inner.state().founding.lost_members.clone().into_iter().collect()
    }

    /// Stores the founding. Doesn't wait for the disk: records are written in order, so the founding is durable no later than any vote or
    /// entry that follows.
    ///
    /// # Errors
    /// The log has failed earlier.
    pub fn save_founding(
        &self,
        founding: Founding,
        lost_members: BTreeMap<u64, String>,
    ) -> Result<(), StorageError> {
        let Founding { founded_ms, nonce, recoveries } = founding;
        let record = FoundingRecord {
            founded_ms,
            nonce,
            recoveries,
            lost_members: lost_members.into_iter().collect(),
        };
        let mut state = self.inner.writable()?;
        if state.founding != record {
            state.record(Change::Founding(record.clone()));
            state.founding = record;
        }
        Ok(())
    }
}
