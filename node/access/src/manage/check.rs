//! Judges a change by what differs afterwards, whichever command has made it.

use std::collections::BTreeSet;
use std::sync::Arc;

use coffer_document::ErrorCode;
use coffer_proto::internal::v1::{GrantedRole, RoleRecord, UserRecord};
use coffer_replica::{Refusal, ServiceError};
use prost::Message;

use super::{Edit, add_privileges, limits};
use crate::roles::owns_key;
use crate::users::{EXTERNAL, FORMAT, Records, UserName, Users};
use crate::{CustomRoles, Mechanism, Resource, Right, Role};

/// That of every system record.
const MAX_RECORD_BYTES: usize = 64 << 10;
const MAX_GRANTS: usize = 256;
/// For names and passwords.
pub const MAX_TEXT_BYTES: usize = 512;
const MAX_CUSTOM_DATA_BYTES: usize = 4096;
/// A member computes them for each password over gRPC.
const MAX_ITERATIONS: u32 = 1_000_000;

/// The format of a user with keys for SCRAM-SHA-1, restrictions or custom roles.
const EXTENDED_FORMAT: u32 = 2;

impl Edit {
    /// Gives what has changed its stored form, or refuses it. `reach` is the right that is needed wherever it has any.
    pub(super) fn check(&self, before: &Users, after: &mut Users, reach: Right) -> Result<(), ServiceError> {
        // What users change of their own is small, and must work in a full database.
        let has_share = !self.is_own && !self.access.permits(&self.who, Right::GrantRole, Resource::SET);
        limits::check(before, after, has_share)?;
        for name in changed(&before.roles.0, &after.roles.0) {
            after.roles.edit().get_mut(&name).map(Arc::make_mut).map(finish_role).transpose()?;
            let own = grant_of(&name);
            if after
                .roles
                .get(&own)
                .is_some_and(|role| after.roles.inherited(&role.roles).any(|role| *role == own))
            {
                return Err(invalid_role(&name.name, "would inherit itself").into());
            }
            for state in [before, after].into_iter().filter(|state| state.roles.0.contains_key(&name)) {
                self.check_reach(before, state, &[&own], reach)?;
            }
        }
        for name in changed(&before.by_name, &after.by_name) {
            if let Some(user) = after.by_name.get_mut(&name).map(Arc::make_mut) {
                finish_user(user)?;
            }
            self.check_user_reach(before, before, &name, reach)?;
            self.check_user_reach(before, after, &name, reach)?;
        }
        self.check_restricted_holders(before, after, reach)
    }

    /// The caller has its rights of `now`, and the user those of `state`.
    pub(super) fn check_user_reach(
        &self,
        now: &Users,
        state: &Users,
        name: &UserName,
        reach: Right,
    ) -> Result<(), ServiceError> {
        if self.is_own { Ok(()) } else { self.check_reach(now, state, &self.roles_of(state, name), reach) }
    }

    /// The restrictions of a role hold for all rights of its holders, so a change of them is one of these users.
    fn check_restricted_holders(
        &self,
        before: &Users,
        after: &Users,
        reach: Right,
    ) -> Result<(), ServiceError> {
        let is_restricted = |state: &Users| state.roles.iter().any(|role| !role.restrictions.is_empty());
        if Arc::ptr_eq(&before.roles.0, &after.roles.0) || !(is_restricted(before) || is_restricted(after)) {
            return Ok(());
        }
        let differs = |name: &&UserName| {
            let role = [grant_of(name)];
            before.roles.restrictions(&role) != after.roles.restrictions(&role)
        };
        let names: BTreeSet<_> = before.roles.0.keys().chain(after.roles.0.keys()).collect();
        let affected: BTreeSet<_> = names.into_iter().filter(differs).collect();
        let is_affected = |role: &&GrantedRole| affected.contains(&UserName::new(&role.database, &role.role));
        for (name, user) in &before.by_name {
            if let Some(role) = user.roles.iter().find(is_affected)
                && !self.controls(before, before, &self.roles_of(before, name), reach)
            {
                return self.access.refuse(&self.who, self.call, || {
                    format!(
                        "not authorized to change the authenticationRestrictions that come with the role {}@{}: \
                         a user who holds it has roles that reach further than your own",
                        role.role, role.database
                    )
                });
            }
        }
        Ok(())
    }

    fn roles_of<'a>(&'a self, state: &'a Users, name: &UserName) -> Vec<&'a GrantedRole> {
        let stored = state.get(name).into_iter().flat_map(|user| &user.roles);
        stored.chain(self.access.configured_roles(name)).collect()
    }

    fn check_reach(
        &self,
        now: &Users,
        state: &Users,
        roles: &[&GrantedRole],
        reach: Right,
    ) -> Result<(), ServiceError> {
        // All at once first, which visits each inherited role once.
        if self.controls(now, state, roles, reach) {
            return Ok(());
        }
        let message = || {
            let beyond = roles.iter().find(|role| !self.controls(now, state, &[**role], reach));
            let name = beyond.map(|role| format!("{}@{}", role.role, role.database)).unwrap_or_default();
            format!(
                "not authorized to manage the role {name} or users with it: it reaches further than your own"
            )
        };
        self.access.refuse(&self.who, self.call, message)
    }

    fn controls(&self, now: &Users, state: &Users, roles: &[&GrantedRole], reach: Right) -> bool {
        let own: Vec<_> = self.access.roles_in(now, &self.who).cloned().collect();
        state.roles.is_within(roles.iter().copied(), reach, |right, database| {
            self.access
                .directly_or_by_tenant(Resource::database(database), |on| now.roles.give(&own, right, on))
        })
    }
}

/// The names whose records differ, or are on one side only.
pub fn changed<R: PartialEq>(before: &Records<R>, after: &Records<R>) -> BTreeSet<UserName> {
    let is_same = |name: &UserName| {
        before
            .get(name)
            .zip(after.get(name))
            .is_some_and(|(one, other)| Arc::ptr_eq(one, other) || one == other)
    };
    before.keys().chain(after.keys()).filter(|name| !is_same(name)).cloned().collect()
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
    Err(Refusal::new(ErrorCode::RoleNotFound, format!("Could not find role: {role}@{database}; {advice}")))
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
    Refusal::new(ErrorCode::InvalidRoleModification, format!("the role {name} {problem}"))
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
