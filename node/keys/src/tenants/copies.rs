//! The *copies* of a tenant: the databases that a restore has created beside the tenant's own.
//!
//! A copy must be under its tenant's key, so the tenant's patterns must cover its name.
//!
//! Invariants:
//! - No copy has a name that the sign-up rule would give to another tenant.
//! - A pattern that was added for a copy is removed when the copy is dropped, so that it captures no later database.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::{Refusal, ServiceError, Serving};
use coffer_storage::TenantRecords;

use super::leaving_names::{self, Logins};
use super::rule::Rule;
use super::{check, policy, store};

/// The limit on copies per tenant, whose ids must fit into the tenant's record.
const MAX_COPIES: usize = 4096;

/// Whether `database` is one of the copies of `tenant`.
pub fn is_copy(tenant: &TenantRecord, database: DatabaseId) -> bool {
    tenant.copy_databases.binary_search(&database.0).is_ok()
}

/// Adds the `names` of new copies to a tenant's patterns, unless the patterns cover them.
///
/// # Errors
/// This member doesn't lead; or a name is invalid, is taken, exceeds the limit on patterns, or would be another
/// tenant's by the sign-up rule.
pub async fn claim_names(
    serving: &Serving,
    tenant: &TenantRecord,
    names: &[String],
) -> Result<(), ServiceError> {
    let claim = |tenant: &mut TenantRecord| {
        check::present(tenant)?;
        let added = Vec::from_iter(names.iter().filter(|name| !TenantRecords::covers(tenant, name)).cloned());
        for name in &added {
            let why = if serving.engine.databases().id(name).is_some() {
                format!("the database {name} exists, and is not this tenant's: choose another suffix")
            } else if let Some(other) = tenant_by_rule(serving, name)?.filter(|other| *other != tenant.name) {
                format!(
                    "the sign-up rule keeps the name {name} for a tenant {other}: choose a suffix that begins with ~, such as ~restored"
                )
            } else {
                continue;
            };
            return Err(Refusal::not_now(why).into());
        }
        tenant.databases = check::patterns(&[tenant.databases.as_slice(), &added].concat())?;
        tenant.copy_patterns.extend(added);
        Ok(())
    };
    store::edit(serving, tenant, claim).await.map(drop)
}

/// Records whether `databases` are copies of `tenant`.
///
/// # Errors
/// This member doesn't lead, or the tenant would have too many copies.
pub async fn mark(
    serving: &Serving,
    tenant: &TenantRecord,
    databases: &[DatabaseId],
    are_copies: bool,
) -> Result<(), ServiceError> {
    let change = |tenant: &mut TenantRecord| {
        tenant.copy_databases.retain(|id| !databases.contains(&DatabaseId(*id)));
        tenant.copy_databases.extend(databases.iter().filter(|_| are_copies).map(|id| id.0));
        tenant.copy_databases.sort_unstable();
        if tenant.copy_databases.len() > MAX_COPIES {
            let why =
                format!("a tenant can have {MAX_COPIES} restored copies of databases: drop earlier copies");
            return Err(Refusal::not_now(why).into());
        }
        Ok(())
    };
    store::edit(serving, tenant, change).await.map(drop)
}

/// Whether the record of `tenant` has an id or a pattern for [`forget_dropped`] to remove.
pub fn has_dropped(serving: &Serving, tenant: &TenantRecord) -> bool {
    let databases = serving.engine.databases();
    // An erasure keeps all names refused until their release, and the erasure's receipt lists the names.
    tenant.erasure.is_none()
        && (tenant.copy_databases.iter().any(|id| databases.name(DatabaseId(*id)).is_none())
            || tenant.copy_patterns.iter().any(|name| databases.id(name).is_none()))
}

/// Removes the ids and patterns of dropped copies from a tenant's record. No restore of the tenant may be running:
/// until a restore has created its databases, its patterns look like patterns of dropped copies.
///
/// # Errors
/// This member doesn't lead, or a database with such a name was created just now.
pub async fn forget_dropped(
    logins: &dyn Logins,
    serving: &Serving,
    tenant: &TenantRecord,
) -> Result<(), ServiceError> {
    let forget = |tenant: &mut TenantRecord| {
        let databases = serving.engine.databases();
        if has_dropped(serving, tenant) {
            tenant.copy_databases.retain(|id| databases.name(DatabaseId(*id)).is_some());
            remove_patterns(tenant, |name| databases.id(name).is_none());
        }
        Ok(())
    };
    leaving_names::edit(logins, serving, tenant, forget).await.map(drop)
}

/// Frees the name of the new `database` for a sign-up, if a tenant has that name only for a copy that was dropped. This happens when the
/// rule was set after the copy was made, and the leader has yet to notice the drop.
///
/// # Errors
/// This member doesn't lead.
pub(super) async fn release_for_sign_up(
    logins: &dyn Logins,
    serving: &Serving,
    database: &str,
) -> Result<(), ServiceError> {
    let is_meant = |name: &str| name.eq_ignore_ascii_case(database);
    let records = store::read(serving)?;
    let holder =
        records.owner(database).filter(|tenant| tenant.copy_patterns.iter().any(|name| is_meant(name)));
    let Some(holder) = holder.filter(|tenant| tenant.erasure.is_none()) else { return Ok(()) };
    if tenant_by_rule(serving, database)?.is_none_or(|name| name == holder.name) {
        return Ok(());
    }
    let release = |tenant: &mut TenantRecord| {
        remove_patterns(tenant, is_meant);
        Ok(())
    };
    leaving_names::edit(logins, serving, holder, release).await.map(drop)
}

/// Removes the patterns of copies that `is_unused` selects.
fn remove_patterns(tenant: &mut TenantRecord, is_unused: impl Fn(&str) -> bool) {
    for name in tenant.copy_patterns.extract_if(.., |name| is_unused(name)) {
        // A tenant needs at least one pattern, and an operator may have removed all others meanwhile.
        if tenant.databases.len() > 1 {
            tenant.databases.retain(|pattern| *pattern != name);
        }
    }
}

/// The name of the tenant that the sign-up rule would create for `database`, if any.
fn tenant_by_rule(serving: &Serving, database: &str) -> Result<Option<String>, ServiceError> {
    let rule = Rule::parse(&policy::read(serving)?.0.rule).ok();
    let name = rule.and_then(|rule| rule.tenant_of(database)).map(|(name, _)| name);
    Ok(name.filter(|name| check::name(name).is_ok()))
}
