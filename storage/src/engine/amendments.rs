//! The changes of records with which a replica set starts after a restore or a recovery.

use std::collections::BTreeMap;

use coffer_keyring::TenantId;
use coffer_proto::internal::v1::TenantRecord;

use super::{Engine, records::TenantRecords};
use crate::error::StorageError;

/// The records that a restore or a recovery changes. The records are collected in memory, and written at once.
#[derive(Default)]
pub struct Amendments {
    tenants: TenantRecords,
    policy_records: BTreeMap<String, Vec<u8>>,
}

impl Amendments {
    /// Starts without any change to the records of `engine`.
    ///
    /// # Errors
    /// A record is unreadable.
    pub fn new(engine: &Engine) -> Result<Self, StorageError> {
        Ok(Self {
            tenants: TenantRecords::clone(&*engine.system().tenants()?),
            policy_records: BTreeMap::new(),
        })
    }

    /// All tenants, with the changes so far.
    pub fn tenants(&self) -> TenantRecords {
        self.tenants.clone()
    }

    /// Adds a tenant, or replaces the tenant with the same name and id. No two tenants' patterns may overlap. A converting tenant will
    /// convert the databases that match its patterns.
    pub fn put_tenant(&mut self, tenant: TenantRecord) {
        self.tenants.insert(tenant, 0);
    }

    /// Adds or replaces the record `id` of the kind [`TenantPolicy`](super::SystemKind::TenantPolicy).
    pub fn put_policy_record(&mut self, id: String, value: Vec<u8>) {
        self.policy_records.insert(id, value);
    }

    /// The values that [`Self::put_policy_record`] was given, by their ids.
    pub fn policy_records(&self) -> &BTreeMap<String, Vec<u8>> {
        &self.policy_records
    }

    /// The records of tenants that must be written to `engine`. The result includes each tenant whose files there are from before the end of its
    /// conversion, which the replica set must then carry out again.
    ///
    /// # Errors
    /// A record is unreadable.
    pub fn changed_tenants(&self, engine: &Engine) -> Result<Vec<TenantRecord>, StorageError> {
        let stored = engine.system().tenants()?;
        let mut changed = Vec::new();
        for (tenant, _) in self.tenants.all() {
            let mut tenant = tenant.clone();
            if !tenant.is_removed && engine.tenants().has_earlier_files(TenantId(tenant.id)) {
                tenant.is_converting = true;
                tenant.converted_ms = 0;
            }
            if stored.named(&tenant.name).is_none_or(|(known, _)| *known != tenant) {
                changed.push(tenant);
            }
        }
        Ok(changed)
    }
}
