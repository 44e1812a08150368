//! What a restore of the whole replica set takes from the latest state in the backups: the ledger of places, the erasures that were ordered
//! since the restored moment, and the progress of cleanups.
//!
//! Invariant: the result depends only on the store, and never on a clock, so all members get the same records.

use std::path::Path;
use std::sync::Arc;

use coffer_archive::{Catalog, Cmks, Target};
use coffer_backup::ledger::{self, Ledger, stable_hash};
use coffer_backup::{BackupError, Replayed, Scratch, replay};
use coffer_keyring::DatabaseId;
use coffer_keys::rotation::read_backups;
use coffer_proto::internal::v1::{BackupRecord, TenantPolicyRecord, TenantRecord};
use coffer_storage::{Restoration, SystemKind, TenantRecords};
use coffer_tenancy::{PastTenant, inherit_cleanup};
use prost::Message;

use super::RestoreError;
use super::source::warn;
use super::tenants::tombstone;

/// The records of the backed-up replica set in one of its states.
#[derive(Clone)]
pub(super) struct Records {
    tenants: Arc<TenantRecords>,
    ledger: Ledger,
    /// The value of the record with the sign-up rule and the key that signs receipts.
    policy: Option<Vec<u8>>,
    /// The stores and chains of backups.
    backups: BackupRecord,
    /// Whether the replica set had moved its backups to another store, which has its later history.
    continues_elsewhere: bool,
}

impl Records {
    /// The records of `replica_set` as `restoration` has replayed them, without the changes that the restore makes.
    pub(super) fn of(
        restoration: &Restoration,
        replica_set: &str,
        state: &Replayed,
    ) -> Result<Self, BackupError> {
        let system = restoration.engine().system();
        Ok(Self {
            tenants: system.tenants()?,
            ledger: ledger::read_restored(restoration, replica_set, state.time_ms)?,
            policy: system.record(SystemKind::TenantPolicy, "")?.map(|record| record.value.to_vec()),
            backups: read_backups(restoration.engine())?.0,
            continues_elsewhere: false,
        })
    }

    /// The records at the end of the backups. Restores only the admin database, into a temporary directory below `parent`.
    ///
    /// Returns `None`, with a warning, if the latest state can't be read. Damage there may be why an earlier moment is being restored.
    pub(super) fn latest(
        &self,
        catalog: &Catalog,
        cmks: &Cmks,
        restored_index: u64,
        parent: &Path,
    ) -> Option<Self> {
        let read = || {
            let plan = catalog.plan(Target::Latest)?;
            let mut latest = self.clone();
            if plan.to_index > restored_index {
                let scratch = Scratch::new(parent)?;
                let state = replay(
                    &plan,
                    &plan.chain.open(cmks)?,
                    &scratch.restoration,
                    |_, _, _| false,
                    |_| Ok(()),
                )?;
                latest = Self::of(&scratch.restoration, self.ledger.replica_set(), &state)?;
            }
            let current_store = latest.backups.stores.last().map(|store| store.id);
            let last_chain = latest.backups.chains.iter().find(|chain| chain.id == plan.chain.head.id);
            latest.continues_elsewhere = last_chain.is_some_and(|chain| Some(chain.store) != current_store);
            if latest.continues_elsewhere {
                warn(
                    "the replica set has moved its backups to another store, so its later erasures, members and stores are unknown",
                );
            }
            Ok::<_, BackupError>(latest)
        };
        let warn_of = |error: &BackupError| {
            warn(format!(
                "erasures, members and stores from after the restored moment are unknown, so order such erasures again: {error}"
            ));
        };
        read().inspect_err(warn_of).ok()
    }

    /// The record that `tenant` has in this state. A removed tenant's record may have been moved to another name.
    fn tenant<'a>(&'a self, tenant: &'a TenantRecord) -> Option<PastTenant<'a>> {
        let mut same_name = self.tenants.ever_named(TenantRecords::original_name(&tenant.name));
        same_name
            .find(|(record, _)| record.id == tenant.id)
            .map(|(record, _)| PastTenant { record, ledger: &self.ledger })
    }
}

/// Gives the restored replica set its ledger, and its tenants their erasures and cleanups. Adds the databases that must not come back to
/// those that `state` lacks. Returns a number that differs where the results differ.
pub(super) fn carry_over(
    restoration: &mut Restoration,
    state: &mut Replayed,
    restored: &Records,
    latest: Option<&Records>,
) -> Result<u64, RestoreError> {
    let mut fingerprint = 0u64;
    let mut note = |bytes: Vec<u8>| fingerprint = fingerprint.wrapping_add(stable_hash(bytes));

    let mut newest_ledger = latest.unwrap_or(restored).ledger.clone();
    if latest.is_none_or(|latest| latest.continues_elsewhere) {
        newest_ledger.add_unknown();
    }
    for place in newest_ledger.inherited(&restored.ledger, state.index, state.time_ms) {
        ledger::put_restored(restoration, &place);
        note(place.encode_to_vec());
    }
    if let Some(latest) = latest {
        add_later_tenants(restoration, state, latest)?;
        if let Some(policy) = policy_with_later_receipt_key(restored, latest) {
            restoration.put_policy_record(String::new(), policy);
            note(b"with the later key for receipts".to_vec());
        }
    }
    for (tenant, _) in restoration.tenants()?.all() {
        let at_restored_moment = restored.tenant(tenant);
        let at_end = latest.and_then(|latest| latest.tenant(tenant));
        let mut tenant = tenant.clone();
        adopt_erasure(&mut tenant, at_end.map(|past| past.record));
        inherit_cleanup(&mut tenant, at_restored_moment, at_end, state.time_ms);
        // The restored replica set uses the later log indexes again, also as the ids of other databases.
        tenant.created_index = tenant.created_index.min(state.index);
        tenant.converted_databases.retain(|id| *id <= state.index);
        let TenantRecord { id, erasure, cleanup, is_suspended, .. } = tenant.clone();
        note(TenantRecord { id, erasure, cleanup, is_suspended, ..TenantRecord::default() }.encode_to_vec());
        restoration.put_tenant(tenant)?;
    }
    Ok(fingerprint)
}

/// Adds the tenants that were created after the restored moment, and whose erasure was ordered. The restored replica set has none of their
/// data, but must complete their erasure in the predecessor's backups.
fn add_later_tenants(
    restoration: &mut Restoration,
    state: &mut Replayed,
    latest: &Records,
) -> Result<(), RestoreError> {
    for (tenant, _) in latest.tenants.all() {
        let Some(erasure) = tenant.erasure else { continue };
        let restored = restoration.tenants()?;
        let databases = restoration.engine().databases();
        let converted = tenant.converted_databases.iter().map(|id| DatabaseId(*id));
        let still_plain = Vec::from_iter(converted.filter(|id| {
            databases.name(*id).is_some() && databases.tenant_of(*id).is_none() && !state.lacking.contains(id)
        }));
        if erasure.begun_ms != 0 {
            state.lacking.extend(&still_plain);
        }
        if restored
            .ever_named(TenantRecords::original_name(&tenant.name))
            .any(|(known, _)| known.id == tenant.id)
        {
            continue;
        } else if erasure.begun_ms == 0 && !still_plain.is_empty() {
            warn(format!(
                "the tenant {} was waiting for its erasure, but its databases are restored from before they were its own: create the \
                 tenant again, and order the erasure",
                tenant.name
            ));
            continue;
        }
        let removed = TenantRecord {
            is_removed: true,
            removed_ms: if tenant.removed_ms == 0 { state.time_ms.max(1) } else { tenant.removed_ms },
            removed_index: state.index,
            wrapped_key: Default::default(),
            older_keys: Default::default(),
            is_converting: false,
            is_returning: false,
            ..tenant.clone()
        };
        tombstone(&restored, &removed)
            .into_iter()
            .try_for_each(|tombstone| restoration.put_tenant(tombstone))?;
    }
    Ok(())
}

/// Gives `tenant` the erasure that its `latest` record has, unless the restored erasure has already begun.
fn adopt_erasure(tenant: &mut TenantRecord, latest: Option<&TenantRecord>) {
    if tenant.erasure.is_some_and(|erasure| erasure.begun_ms != 0) {
        return;
    }
    let name = &tenant.name;
    match latest {
        Some(latest) => {
            tenant.erasure = latest.erasure;
            tenant.erasure.iter_mut().for_each(|erasure| erasure.users_ms = 0);
            tenant.is_erasure_inherited = tenant.erasure.is_some_and(|erasure| erasure.begun_ms == 0);
            if tenant.is_erasure_inherited {
                warn(format!(
                    "the tenant {name} is waiting for its erasure, which can be cancelled until it is due and the restore is accepted"
                ));
            }
        }
        // The order may have been cancelled after the restored moment, and an erasure can't be undone.
        None if tenant.erasure.take().is_some() => {
            warn(format!(
                "the tenant {name} was waiting for its erasure, and is suspended instead: order the erasure again, or resume it"
            ));
            tenant.is_suspended = true;
        }
        None => {}
    }
}

/// The restored policy with the key for receipts that was made after the restored moment. Tenants may have saved that key's public half.
fn policy_with_later_receipt_key(restored: &Records, latest: &Records) -> Option<Vec<u8>> {
    let later = TenantPolicyRecord::decode(latest.policy.as_deref()?).ok()?;
    // A policy gets its key when it is first stored, and keeps that key.
    restored.policy.is_none().then(|| TenantPolicyRecord { rule: String::new(), ..later }.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use coffer_proto::message;
    use coffer_proto::v1::TenantErasure;

    use super::*;

    #[test]
    fn the_latest_record_decides_about_an_erasure_and_without_that_record_a_waiting_one_becomes_a_suspension()
    {
        let tenant = |begun_ms: Option<i64>| TenantRecord {
            erasure: begun_ms.map(|begun_ms| message!(TenantErasure { begun_ms })),
            ..TenantRecord::default()
        };
        let adopted = |restored, latest: Option<Option<i64>>| {
            let mut restored = tenant(restored);
            adopt_erasure(&mut restored, latest.map(tenant).as_ref());
            (restored.erasure.map(|erasure| erasure.begun_ms), restored.is_suspended)
        };
        assert_eq!(adopted(None, Some(Some(0))), (Some(0), false), "ordered later");
        assert_eq!(adopted(Some(0), Some(Some(5))), (Some(5), false), "begun later");
        assert_eq!(adopted(Some(0), Some(None)), (None, false), "cancelled later");
        assert_eq!([adopted(Some(0), None), adopted(Some(5), None)], [(None, true), (Some(5), false)]);
    }
}
