//! Reads the records that a replica set keeps of itself: settings, users, the feature version.

mod cache;
mod features;
mod retention;

use std::sync::Arc;

use tokio::sync::watch;

pub use self::retention::{RETENTION_PARAMETER, Retention};
use self::{cache::SystemCache, features::RecordedFeatures};
use super::{
    databases::Databases,
    records::{SystemRecord, TenantRecords, decode_system_record, stored_membership, system_record},
};
use crate::{
    engine::records::{ADMIN, SystemKind},
    error::StorageError,
    instance::Key,
};

/// The id of the [`SystemKind::Backup`] record that says what a replica set was restored from, until that is accepted.
pub const UNACCEPTED_RESTORE: &str = "restored";

/// The system records in the published state of the admin database.
pub struct SystemRecords {
    databases: Arc<Databases>,
    retention: SystemCache<Retention>,
    features: RecordedFeatures,
}

impl SystemRecords {
    pub(super) fn new(databases: Arc<Databases>) -> Self {
        Self { databases, retention: SystemCache::default(), features: SystemCache::default() }
    }

    /// A record in the current state; `None` if it does not exist.
    ///
    /// # Errors
    /// The engine is closing, or the disk fails.
    pub fn record(&self, kind: SystemKind, id: &str) -> Result<Option<SystemRecord>, StorageError> {
        system_record(&self.databases.state(ADMIN)?, kind, id)
    }

    /// The ids of the members in the membership that the admin database has stored.
    ///
    /// # Errors
    /// The record of the membership is unreadable.
    pub fn member_ids(&self) -> Result<Vec<u64>, StorageError> {
        let admin = self.databases.admin()?;
        Ok(stored_membership(&admin)?.membership().nodes().map(|(id, _)| *id).collect())
    }

    /// All records of a kind with their ids, sorted by id.
    ///
    /// # Errors
    /// As [`Self::record`].
    pub fn records(&self, kind: SystemKind) -> Result<Vec<(String, SystemRecord)>, StorageError> {
        let admin = self.databases.state(ADMIN)?;
        let prefix = Key::system(kind.number(), "");
        let mut records = Vec::new();
        for item in admin.with_prefix(&prefix) {
            let (key, value) = item?;
            let id = String::from_utf8_lossy(key.get(prefix.len()..).unwrap_or_default()).into_owned();
            records.push((id, decode_system_record(&admin.instance, &value)?));
        }
        Ok(records)
    }

    /// The tenants.
    ///
    /// # Errors
    /// As [`Self::record`].
    pub fn tenants(&self) -> Result<Arc<TenantRecords>, StorageError> {
        self.databases.gate().tenants()
    }

    /// Changes whenever a system record may have changed: after each write to the admin database other than the record
    /// of a commit, and after installing a snapshot.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.databases.system_changes()
    }

    /// Grows whenever a user or a role may have changed.
    pub fn user_changes(&self) -> u64 {
        self.databases.user_change_count()
    }

    /// What the replica set was restored from, unless that was accepted.
    ///
    /// # Errors
    /// The engine is closing, or the disk fails.
    pub fn unaccepted_restore(&self) -> Result<Option<String>, StorageError> {
        let record = self.record(SystemKind::Backup, UNACCEPTED_RESTORE)?;
        Ok(record.map(|record| String::from_utf8_lossy(&record.value).into_owned()))
    }
}
