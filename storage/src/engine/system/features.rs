//! The feature version by which the replica set works.
//!
//! Once a leader has heard from all members that they know a version, it adds a record for it. Such records are never removed,
//! so every later leader knows the version, whoever is down, and it never falls.

use std::sync::Arc;

use super::{SystemCache, SystemRecords};
use crate::{
    engine::records::SystemKind,
    error::StorageError,
    raft_types::{Feature, Features, Membership},
};

/// The recorded versions, each with the log index of its record.
pub type RecordedFeatures = SystemCache<Arc<[(Features, u64)]>>;

impl SystemRecords {
    /// The highest version with a record; `None` if there is no record, or if this member can't read the records and is about to stop.
    pub fn recorded_features(&self) -> Option<Features> {
        let highest = self.feature_records().ok()?.iter().map(|(features, _)| *features).max();
        highest.map(|features| features.min(Features::OWN))
    }

    /// The version in force, which is never lower than [`Features::PREVIOUS`]. Until the log has a record, the version is what the
    /// member `own_id` has heard of its peers.
    pub fn features_in_force(&self, own_id: u64, membership: &Membership) -> Features {
        match self.recorded_features() {
            Some(recorded) => recorded.max(Features::PREVIOUS),
            None => self.databases.log().peer_memory().shared_features(own_id, membership),
        }
    }

    /// Whether all members knew `feature` before the entry `index`.
    ///
    /// # Errors
    /// As [`Self::record`].
    pub(in crate::engine) fn was_in_force(&self, feature: Feature, index: u64) -> Result<bool, StorageError> {
        Ok(self.feature_records()?.iter().any(|(recorded, since)| recorded.has(feature) && *since < index))
    }

    fn feature_records(&self) -> Result<Arc<[(Features, u64)]>, StorageError> {
        self.features.get(&self.databases, || {
            let records = self.records(SystemKind::Parameter)?.into_iter();
            Ok(records
                .filter_map(|(id, record)| Some((Features::of_record(&id)?, record.revision)))
                .collect())
        })
    }
}
