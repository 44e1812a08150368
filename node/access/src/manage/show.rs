//! The users and roles that this member has applied, for listings and dumps.

use std::sync::Arc;

use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_proto::internal::v1::{ScramKeys, UserRecord};
use coffer_replica::ServiceError;

use crate::roles::owns_key;
use crate::{Access, CustomRoles, Identity, Resource, Right, UserName};

/// All users, with empty keys.
///
/// # Errors
/// This member doesn't serve.
pub fn list(access: &Access) -> Result<Vec<UserRecord>, ServiceError> {
    list_where(access, |_| true)
}

/// The same for those that are `wanted`.
///
/// # Errors
/// As [`list`].
pub fn list_where(
    access: &Access,
    wanted: impl Fn(&UserName) -> bool,
) -> Result<Vec<UserRecord>, ServiceError> {
    let all = access.users()?;
    let mut users: Vec<_> = all
        .by_name
        .iter()
        .filter(|(name, _)| wanted(name))
        .map(|(_, user)| UserRecord::clone(user))
        .collect();
    for keys in users.iter_mut().flat_map(|user| [&mut user.scram, &mut user.scram_sha1]).flatten() {
        *keys = ScramKeys::default();
    }
    Ok(users)
}

/// Whether any user exists.
///
/// # Errors
/// As [`list`].
pub fn has_users(access: &Access) -> Result<bool, ServiceError> {
    Ok(!access.users()?.by_name.is_empty())
}

/// All custom roles. None is copied.
///
/// # Errors
/// This member doesn't serve.
pub fn custom_roles(access: &Access) -> Result<CustomRoles, ServiceError> {
    Ok(access.users()?.roles.clone())
}

/// The users whose keys a caller may read, from which passwords can be guessed: those whose passwords it may set, and
/// for a backup all but project owners.
///
/// # Errors
/// This member doesn't serve.
pub fn dumped_users(access: &Access, who: &Identity) -> Result<Vec<Arc<UserRecord>>, ServiceError> {
    let users = access.users()?;
    let has = |right, database: &str| access.permits(who, right, Resource::database(database));
    let is_shown = |user: &&Arc<UserRecord>| {
        (has(Right::DumpUsers, "") && !user.roles.iter().any(owns_key))
            || (has(Right::ChangePassword, &user.database)
                && users.roles.is_within(&user.roles, Right::GrantRole, has))
    };
    Ok(users.by_name.values().filter(is_shown).cloned().collect())
}

/// Logs that a caller gets [`dumped_users`].
pub fn note_dump(access: &Access, who: &Identity) {
    let action = AuditAction::CallAdmitted {
        address: who.remote.address.ip().to_string(),
        call: "read system.users".to_owned(),
    };
    access.keys.audit.record_access(AuditEvent::new(action).by(access.describe(who)));
}
