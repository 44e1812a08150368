//! What granted roles give, with all that custom roles inherit, and who may grant them.

use std::collections::BTreeSet;
use std::sync::Arc;

use coffer_document::RESERVED_DATABASES;
use coffer_proto::internal::v1::{GrantedRole, Privilege, ResourceKind, RoleRecord};
use coffer_storage::streams::Namespaces;

use crate::rights::{ANY_ACTION, PROFILE, Resource, Right};
use crate::roles::{Reach, Role, gives};
use crate::users::{Records, UserName};

/// All custom roles. A grant of a role that doesn't exist gives nothing. Clones share them.
#[derive(Clone, Default)]
pub struct CustomRoles(pub(crate) Arc<Records<RoleRecord>>);

impl CustomRoles {
    /// By their databases and names.
    pub fn iter(&self) -> impl Iterator<Item = &RoleRecord> {
        self.0.values().map(Arc::as_ref)
    }

    /// The one that a grant means.
    pub fn get(&self, granted: &GrantedRole) -> Option<&RoleRecord> {
        Role::of(granted)
            .is_none()
            .then(|| self.0.get(&UserName::new(&granted.database, &granted.role)))?
            .map(Arc::as_ref)
    }

    /// `granted` and all roles that they inherit. Each custom role is entered once.
    pub fn inherited<'a>(
        &'a self,
        granted: impl IntoIterator<Item = &'a GrantedRole>,
    ) -> impl Iterator<Item = &'a GrantedRole> {
        let mut granted = granted.into_iter();
        let mut waiting = Vec::new();
        let mut seen = BTreeSet::new();
        std::iter::from_fn(move || {
            let next = granted.next().or_else(|| waiting.pop())?;
            if let Some(role) = self.get(next).filter(|_| seen.insert((&next.database, &next.role))) {
                waiting.extend(&role.roles);
            }
            Some(next)
        })
    }

    /// Copies the list if it is shared, but none of the roles.
    pub(crate) fn edit(&mut self) -> &mut Records<RoleRecord> {
        Arc::make_mut(&mut self.0)
    }

    pub(crate) fn insert(&mut self, role: impl Into<Arc<RoleRecord>>) {
        let role = role.into();
        self.edit().insert(UserName::new(&role.database, &role.name), role);
    }

    /// Whether the holder of `granted` has `right`.
    pub(crate) fn give(&self, granted: &[GrantedRole], right: Right, on: Resource<'_>) -> bool {
        let reads_profile = right == Right::Find && on.collection == PROFILE;
        let is_given = self.inherited(granted).any(|role| {
            gives(role, right, on.database)
                || (reads_profile && gives(role, Right::ReadProfile, on.database))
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
        let touches = |privilege: &Privilege| {
            let collection = if on.collection.is_empty() { &privilege.collection } else { on.collection };
            covers(privilege, Resource { collection, ..on })
        };
        // Each built-in role has one of the two.
        self.inherited(granted).any(|role| {
            gives(role, Right::CollStats, on.database)
                || gives(role, Right::ViewUser, on.database)
                || self.privileges(role).iter().any(touches)
        })
    }

    /// Whether all that `granted` gives lies where a caller `has` the `right` to grant or revoke.
    pub(crate) fn is_within<'a>(
        &'a self,
        granted: impl IntoIterator<Item = &'a GrantedRole>,
        right: Right,
        has: impl Fn(Right, &str) -> bool,
    ) -> bool {
        has(Right::ManageAllUsers, "")
            || self.reached(granted).is_some_and(|databases| databases.iter().all(|name| has(right, name)))
    }

    /// The databases on which `granted` gives anything, with an empty name for all; `None` if it reaches the replica set.
    fn reached<'a>(
        &'a self,
        granted: impl IntoIterator<Item = &'a GrantedRole>,
    ) -> Option<BTreeSet<&'a str>> {
        let mut databases = BTreeSet::new();
        let mut seen = BTreeSet::new();
        for role in self.inherited(granted).filter(|role| seen.insert((&role.database, &role.role))) {
            match Role::of(role).map(|role| role.reach) {
                Some(Reach::Set) => return None,
                Some(Reach::AnyDatabase) => _ = databases.insert(""),
                // It may be built into a later version.
                None if role.database == "admin" && self.get(role).is_none() => return None,
                Some(Reach::Database) | None => _ = databases.insert(role.database.as_str()),
            }
            for privilege in self.privileges(role) {
                if !matches!(privilege.kind(), ResourceKind::Collection | ResourceKind::Buckets) {
                    return None;
                }
                databases.insert(privilege.database.as_str());
            }
        }
        Some(databases)
    }

    fn privileges(&self, granted: &GrantedRole) -> &[Privilege] {
        self.get(granted).map_or(&[], |role| &role.privileges)
    }
}

fn allows(privilege: &Privilege, right: Right, on: Resource<'_>) -> bool {
    if right == Right::ReadProfile {
        // As in MongoDB, a privilege on all collections doesn't mean this one.
        let is_meant = privilege.kind() == ResourceKind::Any || privilege.collection == PROFILE;
        return is_meant && allows(privilege, Right::Find, Resource { collection: PROFILE, ..on });
    }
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
        roles().is_within([&granted(other)], Right::GrantRole, |right, database| has(own, right, database))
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
