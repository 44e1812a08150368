//! What a replica set takes from the latest state in the backups when it goes back in time, by a restore or by a recovery that gives up
//! later entries: the tenants' keys, conversions and erasures. [`carry_over`] is the one procedure of both commands.
//!
//! Invariant: the result depends only on the store, and never on a clock, so all members get the same records.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use coffer_archive::{Catalog, Chain, Cmks, Target};
use coffer_backup::ledger::{self, Ledger};
use coffer_backup::{BackupError, HistoricId, History, Replayed, Scratch, replay};
use coffer_keyring::DatabaseId;
use coffer_keys::rotation::read_backups;
use coffer_keys::tenants::store::has_erasure_begun;
use coffer_proto::internal::v1::{BackupRecord, PredecessorConversions, TenantPolicyRecord, TenantRecord};
use coffer_storage::{Amendments, Engine, SystemKind, TenantRecords};
use coffer_tenancy::PastTenant;
use prost::Message;

use super::RestoreError;
use super::source::warn;
use super::tenants::{Changes, Conversion, Erasures, bring_up_to_date, newest_wrap, tombstone};

/// The records of the backed-up replica set in one of its states.
#[derive(Clone)]
pub(super) struct Records {
    tenants: Arc<TenantRecords>,
    pub(super) ledger: Ledger,
    /// The value of the record with the sign-up rule and the key that signs receipts.
    policy: Option<Vec<u8>>,
    /// The stores and chains of backups.
    pub(super) backups: BackupRecord,
    /// By id, the records with the keys of those tenants that have converted a database, as the last chain has them.
    wraps: BTreeMap<u64, TenantRecord>,
}

impl Records {
    /// The records of `replica_set` in the state of `engine`, whose last entry is dated `time_ms`.
    pub(super) fn of(engine: &Engine, replica_set: &str, time_ms: i64) -> Result<Self, BackupError> {
        let system = engine.system();
        Ok(Self {
            tenants: system.tenants()?,
            ledger: ledger::read_restored(engine, replica_set, time_ms)?,
            policy: system.record(SystemKind::TenantPolicy, "")?.map(|record| record.value.to_vec()),
            backups: read_backups(engine)?.0,
            wraps: BTreeMap::new(),
        })
    }

    /// The records at the end of the backups, which are these records unless the backups go beyond the entry with the given term and
    /// index. Restores only the admin database, into a temporary directory below `parent`.
    ///
    /// Returns `None`, with a warning, if the latest state can't be read. Damage there may be why an earlier moment is being restored.
    pub(super) fn latest(
        &self,
        catalog: &Catalog,
        cmks: &Cmks,
        (term, index): (u64, u64),
        parent: &Path,
    ) -> Option<Self> {
        let read = || {
            let plan = catalog.plan(Target::Latest)?;
            let mut latest = self.clone();
            // After a recovery without the backups, the latest state can have a lower index.
            if plan.to_index > index || plan.backup.term > term {
                let scratch = Scratch::new(parent)?;
                let chain = plan.chain.open(cmks)?;
                let state = replay(&plan, &chain, &scratch.restoration, |_, _, _| false, |_| Ok(()))?;
                latest = Self::of(scratch.restoration.engine(), self.ledger.replica_set(), state.time_ms)?;
                for (tenant, _) in
                    latest.tenants.all().filter(|(tenant, _)| !tenant.converted_databases.is_empty())
                {
                    latest.wraps.extend(newest_wrap(&chain, tenant.id)?.map(|wrap| (tenant.id, wrap)));
                }
            }
            if let Some(store) = &latest.backups.next_store {
                warn(format!(
                    "the replica set has moved its backups to {}, so its later erasures are unknown: order them again",
                    store.url
                ));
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
    pub(super) fn tenant<'a>(&'a self, tenant: &'a TenantRecord) -> Option<PastTenant<'a>> {
        let mut same_name = self.tenants.ever_named(TenantRecords::original_name(&tenant.name));
        same_name
            .find(|(record, _)| record.id == tenant.id)
            .map(|(record, _)| PastTenant { record, ledger: &self.ledger })
    }
}

/// The records at the end of the backups, and what their ids of databases mean to the replica set that goes back in time.
#[derive(Clone, Copy)]
pub(super) struct Latest<'a> {
    pub(super) records: &'a Records,
    pub(super) history: &'a History,
}

impl<'a> Latest<'a> {
    /// The databases of the earlier state that `tenant` has converted by the end of the backups.
    fn converted_by(self, tenant: &'a TenantRecord) -> impl Iterator<Item = DatabaseId> {
        tenant.converted_databases.iter().filter_map(|id| self.history.identify(*id).live())
    }

    /// The databases of the earlier state that tenants have converted, unless their tenant's erasure has begun.
    fn conversions(self) -> BTreeMap<DatabaseId, Conversion<'a>> {
        let mut conversions = BTreeMap::new();
        for (tenant, _) in self.records.tenants.all().filter(|(tenant, _)| !has_erasure_begun(tenant)) {
            let conversion = Conversion { tenant_id: tenant.id, wrap: self.records.wraps.get(&tenant.id) };
            conversions.extend(self.converted_by(tenant).map(|id| (id, conversion)));
        }
        conversions
    }

    /// The databases of `engine` that are no tenant's there, and were erased with a tenant afterwards.
    fn erased_conversions(self, engine: &Engine) -> Vec<DatabaseId> {
        let databases = engine.databases();
        let erased = self.records.tenants.all().filter(|(tenant, _)| has_erasure_begun(tenant));
        let converted = erased.flat_map(|(tenant, _)| self.converted_by(tenant));
        converted.filter(|id| databases.name(*id).is_some() && databases.tenant_of(*id).is_none()).collect()
    }
}

/// The earlier state to which a replica set goes back.
pub(super) struct Earlier<'a> {
    pub(super) engine: &'a Engine,
    pub(super) records: &'a Records,
    /// [`carry_over`] adds the databases that must not come back to the list of databases that this state lacks.
    pub(super) state: &'a mut Replayed,
}

/// Gives the tenants of the `earlier` state their newest keys from `chain`, and their later conversions and erasures. `erasures` are those
/// that `chain` has notes of. Without the `latest` state, the erasures that have not reached `chain` are unknown.
pub(super) fn carry_over(
    Earlier { engine, records, state }: Earlier<'_>,
    (chain, erasures): (&Chain, &Erasures),
    latest: Option<Latest<'_>>,
) -> Result<(Amendments, Changes), RestoreError> {
    let mut amendments = Amendments::new(engine)?;
    let conversions = latest.map(Latest::conversions).unwrap_or_default();
    let mut changes = bring_up_to_date(chain, erasures, conversions, (engine, &mut amendments), state)?;
    if let Some(latest) = latest {
        changes.erased.extend(latest.erased_conversions(engine));
        state.lacking.extend(&changes.erased);
        add_later_tenants(&mut amendments, state, latest.records);
        if let Some(policy) = policy_with_later_receipt_key(records, latest.records) {
            amendments.put_policy_record(String::new(), policy);
            changes.stamp.push_str(", with the later key for receipts");
        }
    }
    let last_shared_index = latest.map_or(state.index, |latest| latest.history.last_shared_index());
    for (tenant, _) in amendments.tenants().all() {
        let at_end = latest.and_then(|latest| latest.records.tenant(tenant)).map(|past| past.record);
        let mut tenant = tenant.clone();
        adopt_erasure(&mut tenant, at_end);
        if let Some((at_end, latest)) = at_end.zip(latest) {
            adopt_conversions(&mut tenant, at_end, records.ledger.replica_set(), latest.history);
        }
        // The replica set uses the later log indexes again.
        tenant.created_index = tenant.created_index.min(last_shared_index);
        amendments.put_tenant(tenant);
    }
    Ok((amendments, changes))
}

/// Adds the tenants that were created after the earlier `state`, as removed tenants. The replica set has none of their data, but must be
/// able to erase them in the old backups. Their names are free, unless their erasure was ordered.
fn add_later_tenants(amendments: &mut Amendments, state: &Replayed, latest: &Records) {
    let mut unerased = Vec::new();
    for (tenant, _) in
        latest.tenants.all().filter(|(tenant, _)| tenant.key_version > 0 || tenant.erasure.is_some())
    {
        let restored = amendments.tenants();
        let name = TenantRecords::original_name(&tenant.name);
        if restored.ever_named(name).any(|(known, _)| known.id == tenant.id) {
            continue;
        }
        let now_ms = state.time_ms.max(1);
        let removed = TenantRecord {
            is_removed: true,
            removed_ms: if tenant.removed_ms == 0 { now_ms } else { tenant.removed_ms },
            removed_index: state.index,
            wrapped_key: Default::default(),
            older_keys: Default::default(),
            link_digest: Default::default(),
            is_converting: false,
            is_returning: false,
            // `adopt_conversions` adds the ids that mean the same databases in the earlier state.
            converted_databases: Vec::new(),
            ..tenant.clone()
        };
        let Some(mut record) = tombstone(&restored, &removed) else { continue };
        if tenant.erasure.is_none() {
            record.databases.clear();
            record.released_databases = [&tenant.databases[..], &tenant.released_databases].concat();
            record.released_ms = now_ms;
            unerased.push(record.name.clone());
        }
        amendments.put_tenant(record);
    }
    if let Some(example) = unerased.first() {
        warn(format!(
            "{} tenants, such as {example}, are newer than the restored moment, and count as removed: the old backups have their data \
             until you run `coffer tenant erase`",
            unerased.len()
        ));
    }
}

/// Gives `tenant` the converted databases that its `latest` record lists, so that cleanups find the databases in the backups of `predecessor`. A
/// cleanup finds the databases of an abandoned `history` in that history's own chains.
fn adopt_conversions(tenant: &mut TenantRecord, latest: &TenantRecord, predecessor: &str, history: &History) {
    let mut shared = BTreeSet::from_iter(tenant.converted_databases.iter().copied());
    let mut databases = Vec::new();
    for id in &latest.converted_databases {
        match history.identify(*id) {
            HistoricId::Live(id) => drop(shared.insert(id.0)),
            HistoricId::Predecessor(id) => databases.push(id),
            HistoricId::Lost { .. } => {}
        }
    }
    tenant.converted_databases = shared.into_iter().collect();
    if !databases.is_empty() {
        let converted_ms = if latest.is_converting { 0 } else { latest.converted_ms };
        let replica_set = predecessor.to_owned();
        tenant.predecessor_conversions.push(PredecessorConversions { replica_set, databases, converted_ms });
    }
}

/// Gives `tenant` the erasure that its `latest` record has, unless the restored erasure has already begun.
fn adopt_erasure(tenant: &mut TenantRecord, latest: Option<&TenantRecord>) {
    if has_erasure_begun(tenant) {
        return;
    }
    let name = &tenant.name;
    match latest {
        Some(latest) => {
            tenant.erasure = latest.erasure;
            tenant.erasure.iter_mut().for_each(|erasure| erasure.users_ms = 0);
            tenant.is_erasure_inherited = tenant.erasure.is_some_and(|erasure| !erasure.has_begun());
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
