//! Takes the users and roles of a dump.
//!
//! Invariant: a restore makes no project owner, and changes neither one of them nor the user who restores.

use coffer_proto::internal::v1::{GrantedRole, RoleRecord, UserRecord};
use coffer_replica::ServiceError;

use crate::login::random;
use crate::roles::owns_key;
use crate::users::{UserName, Users};
use crate::{Identity, Right, Role};

/// For a custom role of MongoDB's whose name is built in here.
const CUSTOM_SUFFIX: &str = ".custom";

/// Takes the users and roles of a dump.
#[derive(Default)]
pub struct Restored {
    /// Those of other databases are left out; empty for all.
    pub database: String,
    /// The users.
    pub users: Vec<UserRecord>,
    /// The custom roles.
    pub roles: Vec<RoleRecord>,
    /// The users that are dropped first. Others stay, also if the dump has their names.
    pub replaced_users: Replaced,
    /// The same for roles.
    pub replaced_roles: Replaced,
}

/// A choice among those of the restored database.
#[derive(Default, PartialEq, Eq)]
pub enum Replaced {
    /// None.
    #[default]
    None,
    /// That of this name.
    One(String),
    /// All.
    All,
}

impl Replaced {
    fn includes(&self, name: &UserName) -> bool {
        *self == Self::All || matches!(self, Self::One(one) if *one == name.name)
    }
}

impl Restored {
    pub(super) fn rights(&self) -> Vec<Right> {
        let mut rights = vec![Right::CreateUser, Right::CreateRole, Right::SetAuthenticationRestriction];
        rights.extend((self.replaced_users != Replaced::None).then_some(Right::DropUser));
        rights.extend((self.replaced_roles != Replaced::None).then_some(Right::DropRole));
        rights
    }

    pub(super) fn apply(self, all: &mut Users, who: &Identity) -> Result<(), ServiceError> {
        let is_meant = |database: &str| self.database.is_empty() || self.database == database;
        let is_own = |name: &UserName| who.login.as_ref().is_some_and(|login| login.name == *name);
        all.by_name.retain(|name, user| {
            !(is_meant(&name.database) && self.replaced_users.includes(name))
                || is_own(name)
                || user.roles.iter().any(owns_key)
        });
        all.roles.edit().retain(|name, _| !(is_meant(&name.database) && self.replaced_roles.includes(name)));
        let grant =
            |role: &RoleRecord| GrantedRole { role: role.name.clone(), database: role.database.clone() };
        let taken: Vec<_> = self.roles.iter().map(grant).filter(|role| Role::of(role).is_some()).collect();
        let rename = |mut role: GrantedRole| {
            if taken.contains(&role) {
                role.role.push_str(CUSTOM_SUFFIX);
            }
            role
        };
        let adapt =
            |roles: Vec<GrantedRole>| roles.into_iter().map(rename).filter(|role| !owns_key(role)).collect();
        for role in self.roles.into_iter().filter(|role| is_meant(&role.database)) {
            let role = RoleRecord { name: rename(grant(&role)).role, roles: adapt(role.roles), ..role };
            all.roles.edit().entry(UserName::new(&role.database, &role.name)).or_insert_with(|| role.into());
        }
        for user in self.users.into_iter().filter(|user| is_meant(&user.database)) {
            // Users from before MongoDB 4.0 have none.
            let id = if user.id.len() == 16 { user.id } else { random::<16>()?.to_vec().into() };
            let user = UserRecord { id, roles: adapt(user.roles), ..user };
            all.by_name.entry(UserName::new(&user.database, &user.name)).or_insert_with(|| user.into());
        }
        Ok(())
    }
}
