//! Judges a change by what differs afterwards, whichever command has made it.

use std::collections::{BTreeMap, BTreeSet};

use coffer_proto::internal::v1::{GrantedRole, RoleRecord, UserRecord};
use coffer_replica::{Refusal, ServiceError, agreed, shared_feature};
use coffer_storage::DUMPS_FEATURE;
use prost::Message;

use super::{Edit, add_privileges};
use crate::roles::owns_key;
use crate::users::{EXTERNAL, FORMAT, UserName, Users};
use crate::{CustomRoles, Mechanism, Resource, Right, Role};

/// Of 4,096 system records; keys and alerts need the rest.
const MAX_USERS: usize = 2048;
const MAX_CUSTOM_ROLES: usize = 640;
/// That of every system record.
const MAX_RECORD_BYTES: usize = 64 << 10;
const MAX_GRANTS: usize = 256;
/// For names and passwords.
pub const MAX_TEXT_BYTES: usize = 512;
const MAX_CUSTOM_DATA_BYTES: usize = 4096;
/// A member computes them for each password over gRPC.
const MAX_ITERATIONS: u32 = 1_000_000;

/// The format of a user whom earlier versions would give other rights, or lose keys of.
const EXTENDED_FORMAT: u32 = 2;

impl Edit {
    /// Gives what has changed its stored form, or refuses it. `reach` is the right that is needed wherever it has any.
    pub(super) fn check(&self, before: &Users, after: &mut Users, reach: Right) -> Result<(), ServiceError> {
        if after.by_name.len() > MAX_USERS || after.roles.0.len() > MAX_CUSTOM_ROLES {
            let message = format!(
                "the limit of {MAX_USERS} users or {MAX_CUSTOM_ROLES} custom roles has been reached: drop one first"
            );
            return Err(Refusal::argument(message).into());
        }
        let is_supported = || agreed(DUMPS_FEATURE, shared_feature(&self.serving));
        for name in changed(&before.roles.0, &after.roles.0) {
            is_supported()?;
            after.roles.0.get_mut(&name).map(finish_role).transpose()?;
            let own = grant_of(&name);
            if after
                .roles
                .get(&own)
                .is_some_and(|role| after.roles.inherited(&role.roles).any(|role| *role == own))
            {
                return Err(invalid_role(&name.name, "would inherit itself").into());
            }
            for state in [before, after].into_iter().filter(|state| state.roles.0.contains_key(&name)) {
                self.check_reach(before, state, &own, reach)?;
            }
        }
        for name in changed(&before.by_name, &after.by_name) {
            if let Some(user) = after.by_name.get_mut(&name) {
                finish_user(user)?;
                (user.format == EXTENDED_FORMAT).then(is_supported).transpose()?;
            }
            self.check_user_reach(before, before, &name, reach)?;
            self.check_user_reach(before, after, &name, reach)?;
        }
        Ok(())
    }

    /// The caller has its rights of `now`, and the user those of `state`.
    pub(super) fn check_user_reach(
        &self,
        now: &Users,
        state: &Users,
        name: &UserName,
        reach: Right,
    ) -> Result<(), ServiceError> {
        let roles =
            state.get(name).into_iter().flat_map(|user| &user.roles).chain(self.access.operator_role(name));
        roles.filter(|_| !self.is_own).try_for_each(|role| self.check_reach(now, state, role, reach))
    }

    fn check_reach(
        &self,
        now: &Users,
        state: &Users,
        role: &GrantedRole,
        reach: Right,
    ) -> Result<(), ServiceError> {
        let own: Vec<_> = self.access.roles_in(now, &self.who).cloned().collect();
        if state.roles.is_within(role, reach, |right, database| {
            now.roles.give(&own, right, Resource::database(database))
        }) {
            return Ok(());
        }
        let message = || {
            format!(
                "not authorized to manage the role {}@{} or users with it: it reaches further than your own",
                role.role, role.database
            )
        };
        self.access.refuse(&self.who, self.call, message)
    }
}

/// The names whose records differ, or are on one side only.
pub fn changed<R: PartialEq>(
    before: &BTreeMap<UserName, R>,
    after: &BTreeMap<UserName, R>,
) -> BTreeSet<UserName> {
    before.keys().chain(after.keys()).filter(|name| before.get(name) != after.get(name)).cloned().collect()
}

pub fn grant_of(name: &UserName) -> GrantedRole {
    GrantedRole { role: name.name.clone(), database: name.database.clone() }
}

/// Refuses roles that don't exist on their databases, unless they are `held`: a dump can have brought them.
pub fn known(
    custom: &CustomRoles,
    roles: Vec<GrantedRole>,
    held: &[GrantedRole],
) -> Result<Vec<GrantedRole>, Refusal> {
    let is_missing =
        |role: &&GrantedRole| Role::of(role).is_none() && custom.get(role).is_none() && !held.contains(role);
    let Some(GrantedRole { role, database }) = roles.iter().find(is_missing) else { return Ok(roles) };
    let advice =
        if Role::named(role).is_some() { "it is granted on admin" } else { "`coffer user roles` lists all" };
    Err(Refusal::named(31, "RoleNotFound", format!("Could not find role: {role}@{database}; {advice}")))
}

fn finish_user(user: &mut UserRecord) -> Result<(), Refusal> {
    check_name(&user.name)?;
    sort(&mut user.roles);
    let is_extended = user.scram_sha1.is_some()
        || !user.restrictions.is_empty()
        || user.roles.iter().any(|role| Role::of(role).is_none());
    user.format = if is_extended { EXTENDED_FORMAT } else { FORMAT };
    let has_usable_keys = Mechanism::ALL.into_iter().all(|mechanism| {
        mechanism.keys_of(user).is_none_or(|keys| {
            (1..=MAX_ITERATIONS).contains(&keys.iterations)
                && [keys.stored_key.len(), keys.server_key.len()] == [mechanism.key_bytes(); 2]
        })
    });
    // Logs must not confuse it with the subject of a certificate.
    let problem = if user.database == "admin" && user.name.contains('=') {
        "names in admin can't contain '='".to_owned()
    } else if (user.scram.is_some() || user.scram_sha1.is_some()) == (user.database == EXTERNAL) {
        "users of $external have no password ('pwd'), and all others need one".to_owned()
    } else if !has_usable_keys {
        format!("its credentials are damaged, or have more than {MAX_ITERATIONS} iterations")
    } else if user.roles.len() > MAX_GRANTS
        || user.custom_data.len() > MAX_CUSTOM_DATA_BYTES
        || user.encoded_len() > MAX_RECORD_BYTES
    {
        format!(
            "a user can have {MAX_GRANTS} roles, {MAX_CUSTOM_DATA_BYTES} bytes of 'customData' and 64 KiB in all"
        )
    } else {
        return Ok(());
    };
    Err(Refusal::argument(format!("user {}: {problem}", user.name)))
}

fn finish_role(role: &mut RoleRecord) -> Result<(), Refusal> {
    check_name(&role.name)?;
    sort(&mut role.roles);
    (role.format, role.privileges) = (FORMAT, add_privileges(std::mem::take(&mut role.privileges)));
    let mut reached = role
        .privileges
        .iter()
        .map(|privilege| &privilege.database)
        .chain(role.roles.iter().map(|role| &role.database));
    if matches!(&*role.database, EXTERNAL | "local") {
        Err(Refusal::argument(format!("Cannot create roles in the {} database", role.database)))
    } else if role.roles.len() > MAX_GRANTS || role.encoded_len() > MAX_RECORD_BYTES {
        Err(Refusal::argument(format!(
            "role {}: a role can inherit {MAX_GRANTS} roles and have 64 KiB in all: split it",
            role.name
        )))
    } else if role.database != "admin" && reached.any(|database| *database != role.database) {
        Err(invalid_role(&role.name, "can't reach beyond its database: create it in admin"))
    } else if role.roles.iter().any(owns_key) {
        Err(invalid_role(&role.name, "can't inherit projectOwner: grant that to each user"))
    } else {
        Ok(())
    }
}

fn invalid_role(name: &str, problem: &str) -> Refusal {
    Refusal::named(49, "InvalidRoleModification", format!("the role {name} {problem}"))
}

fn check_name(name: &str) -> Result<(), Refusal> {
    let is_valid = (1..=MAX_TEXT_BYTES).contains(&name.len()) && !name.contains(char::is_control);
    is_valid.then_some(()).ok_or_else(|| {
        Refusal::argument(format!("a name has 1 to {MAX_TEXT_BYTES} bytes, without control characters"))
    })
}

fn sort(roles: &mut Vec<GrantedRole>) {
    roles.sort_by(|one, other| (&one.database, &one.role).cmp(&(&other.database, &other.role)));
    roles.dedup();
}
