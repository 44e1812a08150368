//! Grants on tenants: new ones need their tenant, and none outlives it. All rights on a name end when the
//! name leaves its tenant, because another tenant can then get the name.

use std::collections::BTreeSet;
use std::sync::Arc;

use coffer_document::ErrorCode;
use coffer_keyring::TenantId;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_keys::tenants::{Logins, store};
use coffer_proto::internal::v1::{GrantedRole, RevokedRole, TenantRecord};
use coffer_replica::{Boxed, Deadline, Refusal, ServiceError, Serving, linearize};
use coffer_storage::{TenantRecords, role_tag, user_tag};
use tokio::sync::MutexGuard;
use tokio::time::timeout_at;

use super::check::changed;
use super::store::Record;
use crate::access::Access;
use crate::roles::owns_key;
use crate::tenant_scope::{scoped_tenant, tenant_scope};
use crate::users::{UserName, Users};

/// How many dropped users a tenant's record lists. They take half of the 64 KiB that a record can have.
const MAX_DROPPED_USERS: usize = 4000;

/// How many revoked roles a tenant's record lists. The roles take an eighth of a record.
const MAX_REVOKED_ROLES: usize = 500;

/// Refuses new grants that would give nothing now, or something to a later tenant of the same name.
pub(super) fn check_new_grants(serving: &Serving, before: &Users, after: &Users) -> Result<(), ServiceError> {
    let mut names = changed(&before.by_name, &after.by_name);
    names.extend(changed(&before.roles.0, &after.roles.0));
    for name in &names {
        for database in granted_databases(after, name).difference(&granted_databases(before, name)) {
            if database.contains('*') {
                return Err(Refusal::argument(format!(
                    "{database:.64} is no database, because privileges know no patterns: for all databases of a tenant, write tenant/NAME"
                ))
                .into());
            }
            let Some(tenant) = scoped_tenant(database) else { continue };
            if store::read(serving)?.named(tenant).is_none_or(|(tenant, _)| tenant.is_removed) {
                let why = format!(
                    "there is no tenant {tenant:.64} to grant rights on: `coffer tenant list` shows them"
                );
                return Err(Refusal::new(ErrorCode::RoleNotFound, why).into());
            }
        }
    }
    Ok(())
}

/// The databases that the user and the custom role of this name have grants or privileges on.
fn granted_databases<'a>(users: &'a Users, name: &UserName) -> BTreeSet<&'a str> {
    let role = users.roles.0.get(name);
    let grants = users
        .get(name)
        .into_iter()
        .flat_map(|user| &user.roles)
        .chain(role.into_iter().flat_map(|role| &role.roles));
    let privileges = role.into_iter().flat_map(|role| &role.privileges);
    grants
        .map(|grant| grant.database.as_str())
        .chain(privileges.map(|privilege| privilege.database.as_str()))
        .collect()
}

/// Takes away all rights on a removed tenant and on its names. Drops the users and custom roles that were created in its databases,
/// and those that had no other rights.
///
/// # Errors
/// This member doesn't lead. A retry completes the work.
pub async fn forget_tenant(
    access: &Access,
    tenant: &TenantRecord,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    let _turn = take_turn(access, deadline).await?;
    let serving = access.member.serving()?;
    // Its name and its patterns may be another tenant's by now.
    let (tenant, _) = match store::find(&serving, &tenant.name, deadline).await? {
        found if found.0.id == tenant.id && store::is_gone(&found.0) => found,
        _ => return Err(Refusal::not_now("the tenant was changed meanwhile: retry").into()),
    };
    let before = access.users()?;
    let scope = tenant_scope(&tenant.name);
    // A database that exists has matched its patterns, but was never converted.
    let is_its_name =
        |name: &str| TenantRecords::covers(&tenant, name) && serving.engine.databases().id(name).is_none();
    let after = without_rights_on(&before, |database| database == scope || is_its_name(database));
    store_revocation(access, &tenant, (&before, &after), "its rights", deadline).await
}

impl Logins for Access {
    fn revoke_on_leaving_names<'a>(
        &'a self,
        tenant: &'a TenantRecord,
        kept_patterns: &'a [String],
    ) -> Boxed<'a, Result<MutexGuard<'a, ()>, ServiceError>> {
        Box::pin(async move {
            let deadline = Deadline::after(store::RAFT_LIMIT);
            let turn = take_turn(self, &deadline).await?;
            let serving = self.member.serving()?;
            linearize(&serving.raft, &deadline).await?;
            let databases = serving.engine.databases();
            // The tenant's logins have no rights on a database that awaits its conversion.
            let is_own = |name: &str| {
                TenantRecords::covers(tenant, name)
                    && databases
                        .id(name)
                        .is_none_or(|id| databases.tenant_of(id) == Some(TenantId(tenant.id)))
            };
            let before = self.users()?;
            let after = without_rights_on(&before, |database| {
                is_own(database) && !TenantRecords::matches(kept_patterns, database)
            });
            let what = "rights on names that leave it";
            store_revocation(self, tenant, (&before, &after), what, &deadline).await?;
            Ok(turn)
        })
    }
}

/// Waits for other changes of users and roles, and holds up further ones until the result is dropped.
async fn take_turn<'a>(access: &'a Access, deadline: &Deadline) -> Result<MutexGuard<'a, ()>, ServiceError> {
    let turn = timeout_at(deadline.at(), access.changing.lock()).await;
    turn.map_err(|_| ServiceError::Deadline("other changes of users were complete"))
}

/// Stores the users and roles of `after`, which have lost rights on names of `tenant`. `what` names those rights in the audit log.
async fn store_revocation(
    access: &Access,
    tenant: &TenantRecord,
    (before, after): (&Users, &Users),
    what: &str,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    let serving = access.member.serving()?;
    note_revoked(&serving, tenant, before, after).await?;
    let records = Record::differences(before, after);
    let count = records.len();
    for record in records {
        record.put(&serving, before, deadline).await?;
    }
    if count > 0 {
        let dropped = before.by_name.len() - after.by_name.len();
        let detail = format!(
            "{what} were taken from {count} users and roles, and {dropped} of those users were dropped"
        );
        let event = AuditEvent::new(AuditAction::TenantChanged { tenant: tenant.name.clone(), detail });
        access.keys.audit.record(event);
    }
    Ok(())
}

/// Lists in the tenant's record the users that `after` lacks, and the roles that lose privileges on collections, so that an erasure finds
/// the `customData` and those privileges in the backups. This must precede the change, after which a retry would not know them.
async fn note_revoked(
    serving: &Serving,
    tenant: &TenantRecord,
    before: &Users,
    after: &Users,
) -> Result<(), ServiceError> {
    let dropped = before.by_name.iter().filter(|(name, _)| !after.by_name.contains_key(name));
    let tags = BTreeSet::from_iter(dropped.map(|(_, user)| user_tag(user)));
    let last_revision = serving.engine.databases().published_index();
    let revoked = Vec::from_iter(before.roles.0.iter().filter_map(|(name, role)| {
        let tag = role_tag(role)?;
        let is_kept = after.roles.0.get(name).is_some_and(|kept| role_tag(kept) == Some(tag));
        (!is_kept).then_some(RevokedRole { tag, last_revision })
    }));
    if tags.is_empty() && revoked.is_empty() {
        return Ok(());
    }
    let note = |tenant: &mut TenantRecord| {
        let listed = BTreeSet::from_iter(tenant.dropped_users.iter().copied());
        tenant.dropped_users.extend(tags.difference(&listed));
        tenant.dropped_users.truncate(MAX_DROPPED_USERS);
        tenant.revoked_roles.retain(|listed| revoked.iter().all(|role| role.tag != listed.tag));
        tenant.revoked_roles.extend(&revoked);
        tenant.revoked_roles.truncate(MAX_REVOKED_ROLES);
        Ok(())
    };
    store::edit(serving, tenant, note).await.map(drop)
}

/// Takes away the rights that `is_meant` selects by their database. Drops the users and roles of a selected database, and the users and
/// roles that are left without rights.
fn without_rights_on(before: &Users, is_meant: impl Fn(&str) -> bool) -> Users {
    let mut after = before.clone();
    let mut dropped = BTreeSet::new();
    let is_kept = |dropped: &BTreeSet<UserName>, grant: &GrantedRole| {
        !is_meant(&grant.database) && !dropped.contains(&UserName::new(&grant.database, &grant.role))
    };
    // Dropping a role can leave those empty that inherit it.
    loop {
        let known = dropped.len();
        after.roles.edit().retain(|name, role| {
            let is_affected = role.privileges.iter().any(|one| is_meant(&one.database))
                || !role.roles.iter().all(|one| is_kept(&dropped, one));
            if is_affected {
                let role = Arc::make_mut(role);
                role.privileges.retain(|privilege| !is_meant(&privilege.database));
                role.roles.retain(|grant| is_kept(&dropped, grant));
            }
            let goes = is_meant(&name.database)
                || (is_affected
                    && role.privileges.is_empty()
                    && role.roles.is_empty()
                    && role.restrictions.is_empty());
            dropped.extend(goes.then(|| name.clone()));
            !goes
        });
        if dropped.len() == known {
            break;
        }
    }
    after.by_name.retain(|name, user| {
        let is_affected = !user.roles.iter().all(|grant| is_kept(&dropped, grant));
        if is_affected {
            Arc::make_mut(user).roles.retain(|grant| is_kept(&dropped, grant));
        }
        let goes = is_meant(&name.database) || (is_affected && user.roles.is_empty());
        !goes || user.roles.iter().any(owns_key)
    });
    after
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::{Privilege, RoleRecord, UserRecord};

    use super::*;

    fn grants(all: &[&str]) -> Vec<GrantedRole> {
        let parts = all.iter().map(|grant| grant.split_once('@').unwrap());
        parts.map(|(role, database)| GrantedRole { role: role.into(), database: database.into() }).collect()
    }

    #[test]
    fn users_lose_their_rights_on_a_tenant_and_go_if_they_had_no_others() {
        let mut users = Users::default();
        for (name, database, inherited) in [
            ("clerk", Some("acme"), &[][..]),
            ("boss", None, &["clerk@admin"]),
            ("both", Some("shop"), &["boss@admin"]),
        ] {
            let privileges = Vec::from_iter(
                database.map(|database| Privilege { database: database.into(), ..Default::default() }),
            );
            users.roles.insert(RoleRecord {
                database: "admin".into(),
                name: name.into(),
                privileges,
                roles: grants(inherited),
                ..Default::default()
            });
        }
        for (database, name, roles) in [
            ("admin", "scoped", &["read@tenant/acme"][..]),
            ("admin", "inherits", &["boss@admin"]),
            ("admin", "shared", &["read@acme", "both@admin"]),
            ("admin", "without", &[]),
            ("acme", "inside", &["read@shop"]),
            ("acme", "owner", &["projectOwner@admin", "read@acme"]),
        ] {
            users.by_name.insert(
                UserName::new(database, name),
                UserRecord { roles: grants(roles), ..Default::default() }.into(),
            );
        }
        let after = without_rights_on(&users, |database| ["acme", "tenant/acme"].contains(&database));
        let left =
            Vec::from_iter(after.by_name.iter().map(|(name, user)| (name.name.as_str(), user.roles.clone())));
        assert_eq!(
            left,
            [
                ("owner", grants(&["projectOwner@admin"])),
                ("shared", grants(&["both@admin"])),
                ("without", vec![])
            ]
        );
        assert_eq!(
            Vec::from_iter(after.roles.iter().map(|role| (role.name.as_str(), role.roles.len()))),
            [("both", 0)]
        );
    }
}
