//! The changes of one custom role.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::{GrantedRole, Privilege, Restriction, RoleRecord};
use coffer_replica::Refusal;

use super::check::{grant_of, known};
use crate::rights::is_action;
use crate::users::{UserName, Users};
use crate::{CustomRoles, Right, Role, restrictions};

/// What is done to a role.
pub enum RoleChange {
    /// `createRole`.
    Create(RoleFields),
    /// `updateRole`.
    Update(RoleFields),
    /// `grantPrivilegesToRole` and `grantRolesToRole`.
    Grant(RoleFields),
    /// `revokePrivilegesFromRole` and `revokeRolesFromRole`.
    Revoke(RoleFields),
    /// `dropRole`.
    Drop,
}

/// The fields that are given.
pub struct RoleFields {
    /// Its own privileges.
    pub privileges: Option<Vec<Privilege>>,
    /// The roles that it inherits.
    pub roles: Option<Vec<GrantedRole>>,
    /// `authenticationRestrictions`.
    pub restrictions: Option<Vec<Restriction>>,
}

impl RoleChange {
    pub(super) fn rights(&self) -> Vec<Right> {
        let (mut rights, fields) = match self {
            Self::Create(fields) => (vec![Right::CreateRole], fields),
            Self::Update(fields) => (vec![Right::GrantRole, Right::RevokeRole], fields),
            Self::Grant(fields) => (vec![Right::GrantRole], fields),
            Self::Revoke(fields) => (vec![Right::RevokeRole], fields),
            Self::Drop => return vec![Right::DropRole],
        };
        rights.extend(fields.restrictions.as_ref().map(|_| Right::SetAuthenticationRestriction));
        rights
    }

    pub(super) fn apply(self, roles: &mut CustomRoles, name: &UserName) -> Result<(), Refusal> {
        let own = grant_of(name);
        let subject = format!("{}@{}", name.name, name.database);
        if Role::of(&own).is_some() {
            return Err(Refusal::argument(format!("{subject} is a built-in role and cannot be modified")));
        }
        let mut role = match (roles.edit().remove(name), &self) {
            (Some(_), Self::Create(_)) => {
                return Err(
                    DocumentError::location(51002, format!("Role \"{subject}\" already exists")).into()
                );
            }
            (Some(role), _) => Arc::unwrap_or_clone(role),
            (None, Self::Create(_)) => RoleRecord {
                database: name.database.clone(),
                name: name.name.clone(),
                ..RoleRecord::default()
            },
            (None, _) => {
                return Err(Refusal::new(ErrorCode::RoleNotFound, format!("Could not find role: {subject}")));
            }
        };
        match self {
            Self::Drop => return Ok(()),
            Self::Create(fields) | Self::Update(fields) => {
                let fields = fields.checked(roles, own)?;
                role.privileges = fields.privileges.unwrap_or(role.privileges);
                role.roles = fields.roles.unwrap_or(role.roles);
                role.restrictions = fields.restrictions.unwrap_or(role.restrictions);
            }
            Self::Grant(fields) => {
                let fields = fields.checked(roles, own)?;
                role.privileges.extend(fields.privileges.unwrap_or_default());
                role.roles.extend(fields.roles.unwrap_or_default());
            }
            Self::Revoke(fields) => fields.revoke_from(&mut role)?,
        }
        roles.insert(role);
        Ok(())
    }
}

impl RoleFields {
    fn checked(self, roles: &CustomRoles, own: GrantedRole) -> Result<Self, Refusal> {
        self.check_actions(&[])?;
        self.restrictions.as_deref().map(restrictions::check).transpose()?;
        Ok(Self { roles: self.roles.map(|granted| known(roles, granted, &[own])).transpose()?, ..self })
    }

    /// A dump can have brought actions of a later MongoDB, which are `held`.
    fn check_actions(&self, held: &[Privilege]) -> Result<(), Refusal> {
        let held: BTreeSet<_> = held.iter().flat_map(|privilege| &privilege.actions).collect();
        let mut actions = self.privileges.iter().flatten().flat_map(|privilege| &privilege.actions);
        match actions.find(|action| !is_action(action) && !held.contains(action)) {
            Some(action) => {
                Err(Refusal::argument(format!("Unknown action type in privilege set: '{action:.64}'")))
            }
            None => Ok(()),
        }
    }

    fn revoke_from(self, role: &mut RoleRecord) -> Result<(), Refusal> {
        self.check_actions(&role.privileges)?;
        role.roles.retain(|inherited| !self.roles.iter().flatten().any(|revoked| revoked == inherited));
        let revoked = add_privileges(self.privileges.unwrap_or_default());
        let revoked: BTreeMap<_, _> = revoked.iter().map(|one| (resource(one), &one.actions)).collect();
        for own in &mut role.privileges {
            if let Some(actions) = revoked.get(&resource(own)).copied() {
                own.actions.retain(|action| !actions.contains(action));
            }
        }
        role.privileges.retain(|own| !own.actions.is_empty());
        Ok(())
    }
}

/// The sum of privileges: one for each resource, in their first order.
pub fn add_privileges(privileges: Vec<Privilege>) -> Vec<Privilege> {
    let mut sum = Vec::<Privilege>::new();
    let mut places = BTreeMap::new();
    for privilege in &privileges {
        let place = *places.entry(resource(privilege)).or_insert(sum.len());
        match sum.get_mut(place) {
            Some(same) => same.actions.extend_from_slice(&privilege.actions),
            None => sum.push(privilege.clone()),
        }
    }
    for privilege in &mut sum {
        privilege.actions.sort();
        privilege.actions.dedup();
    }
    sum
}

fn resource(privilege: &Privilege) -> (i32, &str, &str) {
    (privilege.kind, &privilege.database, &privilege.collection)
}

/// Takes dropped roles from their holders, who must not get a later one of the same name.
pub(super) fn revoke_dropped(before: &CustomRoles, after: &mut Users) {
    let dropped: BTreeSet<_> = before.0.keys().filter(|name| !after.roles.0.contains_key(name)).collect();
    if dropped.is_empty() {
        return;
    }
    let is_kept = |role: &GrantedRole| !dropped.contains(&UserName::new(&role.database, &role.role));
    for user in after.by_name.values_mut().filter(|user| !user.roles.iter().all(is_kept)) {
        Arc::make_mut(user).roles.retain(is_kept);
    }
    for role in after.roles.edit().values_mut().filter(|role| !role.roles.iter().all(is_kept)) {
        Arc::make_mut(role).roles.retain(is_kept);
    }
}
