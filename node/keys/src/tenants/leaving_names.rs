//! Takes database names away from a tenant that may still have logins.
//!
//! A login with `dbOwner@tenant/NAME` can create users and roles under each name that the tenant's patterns cover, whether or not such a
//! database exists. Those users and roles would reach the data of whoever gets the name next.
//!
//! Invariant: a name leaves a tenant's patterns only after those users and roles have lost their rights on the name, and no user or role
//! changes between the two steps.

use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::{Boxed, Deadline, Refusal, ServiceError, Serving};
use coffer_storage::TenantRecords;
use tokio::sync::MutexGuard;

use super::report::no_tenant;
use super::store;

/// The users and roles of the replica set, which a higher crate manages.
pub trait Logins: Sync {
    /// Revokes the rights that the logins of `tenant` could have granted on the tenant's names that `kept_patterns`
    /// don't cover. No user or role changes until the returned guard is dropped.
    fn revoke_on_leaving_names<'a>(
        &'a self,
        tenant: &'a TenantRecord,
        kept_patterns: &'a [String],
    ) -> Boxed<'a, Result<MutexGuard<'a, ()>, ServiceError>>;
}

/// Changes a tenant's record like [`store::edit`]. If `change` removes patterns, first revokes the rights on the names
/// that leave the tenant.
pub(super) async fn edit(
    logins: &dyn Logins,
    serving: &Serving,
    tenant: &TenantRecord,
    change: impl Fn(&mut TenantRecord) -> Result<(), ServiceError>,
) -> Result<(TenantRecord, bool), ServiceError> {
    let records = store::latest(serving, &Deadline::after(store::RAFT_LIMIT)).await?;
    let stored = records.named(&tenant.name).filter(|(stored, _)| stored.id == tenant.id);
    let before = stored.ok_or_else(no_tenant)?.0.clone();
    let mut planned = before.clone();
    change(&mut planned)?;
    let needs_revocation = loses_pattern(&before.databases, &planned.databases);
    if needs_revocation {
        check_patterns(serving, &records, &planned)?;
    }
    drop(records);
    let _no_changes_of_users = match needs_revocation {
        true => Some(logins.revoke_on_leaving_names(&before, &planned.databases).await?),
        false => None,
    };
    let change_as_planned = |tenant: &mut TenantRecord| {
        let patterns = tenant.databases.clone();
        change(tenant)?;
        let is_as_planned = patterns == before.databases && tenant.databases == planned.databases;
        if !is_as_planned && loses_pattern(&patterns, &tenant.databases) {
            return Err(Refusal::not_now("the tenant's patterns were changed meanwhile: retry").into());
        }
        Ok(())
    };
    store::edit(serving, tenant, change_as_planned).await
}

fn loses_pattern(before: &[String], after: &[String]) -> bool {
    before.iter().any(|pattern| !after.contains(pattern))
}

/// Refuses the patterns of `planned` if the state machine would refuse them, so that a refused change drops no user.
fn check_patterns(serving: &Serving, records: &TenantRecords, planned: &TenantRecord) -> Result<(), Refusal> {
    let others = records.without(&planned.name);
    if let Some((pattern, other)) =
        planned.databases.iter().find_map(|one| Some((one, others.overlapping(one)?)))
    {
        return Err(Refusal::not_now(format!(
            "{pattern} overlaps the databases of the tenant {}",
            other.name
        )));
    }
    match store::databases(serving, planned).iter().find(|(name, _)| !TenantRecords::covers(planned, name)) {
        Some((name, _)) => Err(Refusal::not_now(format!("the database {name} exists: drop it first"))),
        None => Ok(()),
    }
}
