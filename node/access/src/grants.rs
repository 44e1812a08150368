//! What granted roles give, with all that custom roles inherit, and who may grant them.

use std::collections::{BTreeMap, BTreeSet};

use coffer_document::RESERVED_DATABASES;
use coffer_proto::internal::v1::{GrantedRole, Privilege, ResourceKind, RoleRecord};
use coffer_storage::streams::Namespaces;

use crate::rights::{ANY_ACTION, Resource, Right};
use crate::roles::{Reach, Role, gives};
use crate::users::UserName;

/// All custom roles. A grant of a role that doesn't exist gives nothing.
#[derive(Clone, Default)]
pub struct CustomRoles(pub(crate) BTreeMap<UserName, RoleRecord>);

impl CustomRoles {
    /// By their databases and names.
    pub fn iter(&self) -> impl Iterator<Item = &RoleRecord> {
        self.0.values()
    }

    /// The one that a grant means.
    pub fn get(&self, granted: &GrantedRole) -> Option<&RoleRecord> {
        Role::of(granted).is_none().then(|| self.0.get(&UserName::new(&granted.database, &granted.role)))?
    }

    /// `granted` and all roles that they inherit. Each custom role is entered once.
    pub fn inherited<'a>(
        &'a self,
        granted: impl IntoIterator<Item = &'a GrantedRole>,
    ) -> impl Iterator<Item = &'a GrantedRole> {
        let (mut granted, mut waiting, mut seen) = (granted.into_iter(), Vec::new(), BTreeSet::new());
        std::iter::from_fn(move || {
            let next = granted.next().or_else(|| waiting.pop())?;
            if let Some(role) = self.get(next).filter(|_| seen.insert((&next.database, &next.role))) {
                waiting.extend(&role.roles);
            }
            Some(next)
        })
    }

    pub(crate) fn insert(&mut self, role: RoleRecord) {
        self.0.insert(UserName::new(&role.database, &role.name), role);
    }

    /// Whether the holder of `granted` has `right`.
    pub(crate) fn give(&self, granted: &[GrantedRole], right: Right, on: Resource<'_>) -> bool {
        let is_given = self.inherited(granted).any(|role| {
            gives(role, right, on.database)
                || self.privileges(role).iter().any(|privilege| allows(privilege, right, on))
        });
        // Events contain documents.
        is_given && (right != Right::ChangeStream || self.give(granted, Right::Find, on))
    }

    /// The collections whose events the holder of `granted` may see. Those of the replica set's own databases have none.
    pub(crate) fn watchable(&self, granted: &[GrantedRole]) -> Namespaces {
        let with = |right: Right| -> Namespaces {
            let of_roles = self.inherited(granted).filter_map(|role| {
                let built_in = Role::of(role).filter(|built_in| built_in.has(right))?;
                Some(Resource::database(if built_in.is_of_database() { &role.database } else { "" }))
            });
            let of_privileges =
                self.inherited(granted).flat_map(|role| self.privileges(role)).filter_map(|privilege| {
                    let on = Resource { database: &privilege.database, collection: &privilege.collection };
                    allows(privilege, right, on).then_some(on)
                });
            let has_events = |on: &Resource<'_>| {
                !RESERVED_DATABASES.contains(&on.database) && !on.collection.starts_with("system.")
            };
            of_roles.chain(of_privileges).filter(has_events).map(|on| (on.database, on.collection)).collect()
        };
        with(Right::ChangeStream).intersection(&with(Right::Find))
    }

    /// Whether one of their privileges is on any part of a resource.
    pub(crate) fn touch<'a>(
        &'a self,
        granted: impl Iterator<Item = &'a GrantedRole>,
        on: Resource<'_>,
    ) -> bool {
        self.inherited(granted).flat_map(|role| self.privileges(role)).any(|privilege| {
            covers(
                privilege,
                if on.collection.is_empty() {
                    Resource { collection: &privilege.collection, ..on }
                } else {
                    on
                },
            )
        })
    }

    /// Whether all that `granted` gives lies where a caller `has` the `right` to grant or revoke.
    pub(crate) fn is_within(
        &self,
        granted: &GrantedRole,
        right: Right,
        has: impl Fn(Right, &str) -> bool,
    ) -> bool {
        let reaches = |privilege: &Privilege| {
            matches!(privilege.kind(), ResourceKind::Collection | ResourceKind::Buckets)
                && has(right, &privilege.database)
        };
        has(Right::ManageAllUsers, "")
            || self.inherited([granted]).all(|role| match Role::of(role).map(|role| role.reach) {
                Some(Reach::Database) => has(right, &role.database),
                Some(Reach::AnyDatabase) => has(right, ""),
                Some(Reach::Set) => false,
                // It may be built into a later version.
                None if role.database == "admin" && self.get(role).is_none() => false,
                None => has(right, &role.database) && self.privileges(role).iter().all(reaches),
            })
    }

    fn privileges(&self, granted: &GrantedRole) -> &[Privilege] {
        self.get(granted).map_or(&[], |role| &role.privileges)
    }
}

fn allows(privilege: &Privilege, right: Right, on: Resource<'_>) -> bool {
    let is_there = match right.is_of_database() {
        true => covers(privilege, on),
        false => matches!(privilege.kind(), ResourceKind::Cluster | ResourceKind::Any),
    };
    is_there
        && right.action().is_some_and(|needed| {
            privilege.actions.iter().any(|action| action == needed || action == ANY_ACTION)
        })
}

fn covers(privilege: &Privilege, on: Resource<'_>) -> bool {
    let matches = |own: &str, name: &str| own.is_empty() || own == name;
    matches!(privilege.kind(), ResourceKind::Collection | ResourceKind::Any)
        && matches(&privilege.database, on.database)
        && matches(&privilege.collection, on.collection)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ROLES;

    fn granted(role: &str) -> GrantedRole {
        let (role, database) = role.split_once('@').unwrap_or((role, "admin"));
        GrantedRole { role: role.to_owned(), database: database.to_owned() }
    }

    fn roles() -> CustomRoles {
        let mut roles = CustomRoles::default();
        for (name, kind, namespace, action, inherited) in [
            ("clerk", ResourceKind::Collection, "shop.orders", "insert", "watcher"),
            ("watcher", ResourceKind::Collection, ".log", "changeStream", "read@books"),
            ("all", ResourceKind::Any, "", ANY_ACTION, "all"),
        ] {
            let Resource { database, collection } = Resource::of_namespace(namespace);
            let privilege = Privilege {
                kind: kind.into(),
                database: database.into(),
                collection: collection.into(),
                actions: vec![action.into()],
            };
            roles.insert(RoleRecord {
                database: "admin".into(),
                name: name.into(),
                privileges: vec![privilege],
                roles: vec![granted(inherited)],
                ..RoleRecord::default()
            });
        }
        roles
    }

    fn has(role: &str, right: Right, namespace: &str) -> bool {
        roles().give(&[granted(role)], right, Resource::of_namespace(namespace))
    }

    fn controls(own: &str, other: &str) -> bool {
        roles().is_within(&granted(other), Right::GrantRole, |right, database| has(own, right, database))
    }

    #[test]
    fn only_project_owners_change_the_key_and_only_organization_owners_make_them() {
        let names = || ROLES.iter().map(|role| role.name).chain(["all", "projectOwner@shop", "root@shop"]);
        assert!(names().filter(|own| has(own, Right::OwnKey, "")).eq(["projectOwner"]));
        for role in ["projectOwner", "organizationOwner", "root", "clusterAdmin", "all", "ofALaterVersion"] {
            assert!(names().filter(|own| controls(own, role)).eq(["organizationOwner", "root"]), "{role}");
        }
    }

    #[test]
    fn a_role_on_one_database_reaches_no_other() {
        assert!(has("dbOwner", Right::Find, "admin") && !has("dbOwner", Right::Find, "shop"));
        assert!(controls("dbOwner", "read"));
        for role in ["read@shop", "readAnyDatabase", "clerk"] {
            assert!(!controls("dbOwner", role) && controls("userAdminAnyDatabase", role), "{role}");
        }
    }

    #[test]
    fn events_need_the_rights_to_watch_and_to_find() {
        let watchable = |role: &str| roles().watchable(&[granted(role)]);
        assert_eq!(watchable("clerk"), Namespaces::from_iter([("books", "")]));
        assert_eq!([watchable("all"), watchable("backup")], [Namespaces::all(), Namespaces::all()]);
        assert!(["read", "dbAdmin@shop", "monitor"].into_iter().all(|role| watchable(role).is_empty()));
    }

    #[test]
    fn a_privilege_gives_one_action_on_one_resource() {
        assert!(has("clerk", Right::Insert, "shop.orders") && has("clerk", Right::Find, "books.any"));
        for (right, namespace) in [
            (Right::Update, "shop.orders"),
            (Right::Insert, "shop.other"),
            (Right::Insert, "shop"),
            (Right::Insert, "books.orders"),
            (Right::ChangeStream, "shop.log"),
        ] {
            assert!(!has("clerk", right, namespace) && has("all", right, namespace), "{right:?} {namespace}");
        }
    }
}
