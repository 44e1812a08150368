//! Takes what an erasure must destroy out of the records of users and roles for a backup, and puts it back after a restore. That is a
//! user's `customData`, and those privileges of a role that name a collection of a database.
//!
//! Backups and shipped segments can't be changed, so an erasure could destroy nothing inside them. The chain stores each version of such
//! a part as an object of its own instead, named by a *tag* of the user or role, and by the revision of the record.

use std::collections::BTreeSet;

use bytes::Bytes;
use coffer_proto::internal::v1::{DetachedCustomData, Privilege, RoleRecord, SystemRecord, UserRecord};
use prost::Message;
use sha2::{Digest, Sha256};

use super::SystemKind;
use crate::{
    instance::Key,
    raft_types::{Feature, Features},
};

/// The number that identifies a user in the names of a backup's objects.
///
/// The tag depends on the user's id, so that a later user with the same name has another tag. The tag also depends on the
/// name, because a dump can give a user any id, including that of another user.
pub fn user_tag(user: &UserRecord) -> u64 {
    tag([user.database.as_bytes(), user.name.as_bytes(), &user.id[..]])
}

/// The number that identifies a role in the names of a backup's objects; `None` if no privilege of the role names a collection.
///
/// The tag depends on the databases of those collections. So a role that loses its privileges on one tenant gets another tag, and the
/// erasure of that tenant spares the role's later versions.
pub fn role_tag(role: &RoleRecord) -> Option<u64> {
    let named = role.privileges.iter().filter(|privilege| names_collection(privilege));
    let databases =
        BTreeSet::from_iter(named.map(|privilege| &privilege.database).chain(&role.detached_databases));
    let parts =
        ["role", &role.database, &role.name].into_iter().chain(databases.iter().map(|name| name.as_str()));
    (!databases.is_empty()).then(|| tag(parts.map(str::as_bytes)))
}

fn names_collection(privilege: &Privilege) -> bool {
    !privilege.database.is_empty() && !privilege.collection.is_empty()
}

fn tag<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> u64 {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update((part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    let hash: [u8; 32] = hasher.finalize().into();
    u64::from_be_bytes(std::array::from_fn(|place| hash[place]))
}

/// Splits the `value` of the system record `id` of a `kind` into the encoded record without its detached part, and that part. Returns
/// `None` if backups with these `features` store the record whole.
pub fn detach(
    (kind, id): (u32, &[u8]),
    value: &[u8],
    revision: u64,
    features: Features,
) -> Option<(Bytes, DetachedCustomData)> {
    // The record of users with the empty id has what all users share, and is no `UserRecord`.
    if kind == SystemKind::User.number() && !id.is_empty() && features.has(Feature::DetachedCustomData) {
        let mut user = UserRecord::decode(value).ok().filter(|user| !user.custom_data.is_empty())?;
        let data = std::mem::take(&mut user.custom_data);
        user.is_custom_data_detached = true;
        Some((user.encode_to_vec().into(), DetachedCustomData { user_tag: user_tag(&user), revision, data }))
    } else if kind == SystemKind::Role.number() && features.has(Feature::DetachedPrivileges) {
        let mut role = RoleRecord::decode(value).ok()?;
        let user_tag = role_tag(&role)?;
        // The object has all privileges, so that a restore keeps their order.
        let data =
            RoleRecord { privileges: role.privileges.clone(), ..RoleRecord::default() }.encode_to_vec();
        let named = role.privileges.extract_if(.., |privilege| names_collection(privilege));
        role.detached_databases =
            BTreeSet::from_iter(named.map(|privilege| privilege.database)).into_iter().collect();
        Some((role.encode_to_vec().into(), DetachedCustomData { user_tag, revision, data: data.into() }))
    } else {
        None
    }
}

/// Like `detach`, for any key and value of the admin database. Returns the value to store in the backup.
pub fn detach_stored(key: &[u8], value: &[u8], features: Features) -> Option<(Vec<u8>, DetachedCustomData)> {
    let (kind, id) = key.strip_prefix(Key::SYSTEM_RECORDS)?.split_first_chunk()?;
    let stored = SystemRecord::decode(value).ok()?;
    let (value, detached) =
        detach((u32::from_be_bytes(*kind), id), &stored.value, stored.revision, features)?;
    Some((SystemRecord { value, ..stored }.encode_to_vec(), detached))
}

/// A record from a backup, a part of which is in a separate object.
pub enum Incomplete {
    /// Lacks its `customData`.
    User(Box<UserRecord>),
    /// Lacks its privileges on collections.
    Role(Box<RoleRecord>),
}

impl Incomplete {
    /// Decodes the `value` of the system record `id` of a `kind`. Returns `None` if the record is complete.
    pub fn decode(kind: u32, id: &str, value: &[u8]) -> Option<Self> {
        if kind == SystemKind::User.number() && !id.is_empty() {
            let user = UserRecord::decode(value).ok()?;
            user.is_custom_data_detached.then(|| Self::User(Box::new(user)))
        } else if kind == SystemKind::Role.number() {
            let role = RoleRecord::decode(value).ok()?;
            (!role.detached_databases.is_empty()).then(|| Self::Role(Box::new(role)))
        } else {
            None
        }
    }

    /// Names the object that has the missing part of this `revision` of the record.
    pub fn wanted(&self, revision: u64) -> DetachedCustomData {
        let user_tag = match self {
            Self::User(user) => user_tag(user),
            Self::Role(role) => role_tag(role).unwrap_or_default(),
        };
        DetachedCustomData { user_tag, revision, data: Bytes::new() }
    }

    /// Encodes the record with its missing `part`, which is empty if an erasure has destroyed the object.
    pub fn attach(self, part: Bytes) -> Bytes {
        match self {
            Self::User(user) => {
                UserRecord { custom_data: part, is_custom_data_detached: false, ..*user }.encode_to_vec()
            }
            Self::Role(mut role) => {
                if let Some(detached) =
                    RoleRecord::decode(part).ok().filter(|part| !part.privileges.is_empty())
                {
                    role.privileges = detached.privileges;
                }
                RoleRecord { detached_databases: Vec::new(), ..*role }.encode_to_vec()
            }
        }
        .into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str, id: &'static [u8]) -> UserRecord {
        let custom_data = Bytes::from_static(b"desk seven");
        UserRecord { name: name.to_owned(), id: id.into(), custom_data, ..UserRecord::default() }
    }

    fn role(namespaces: &[(&str, &str)]) -> RoleRecord {
        let privilege = |(database, collection): &(&str, &str)| Privilege {
            database: (*database).to_owned(),
            collection: (*collection).to_owned(),
            ..Privilege::default()
        };
        RoleRecord { privileges: namespaces.iter().map(privilege).collect(), ..RoleRecord::default() }
    }

    #[test]
    fn attaching_the_detached_part_gives_the_original_record() {
        let clerk = role(&[("acme", "desks"), ("shop", "")]).encode_to_vec();
        for (kind, original) in
            [(SystemKind::User, user("ada", b"1").encode_to_vec()), (SystemKind::Role, clerk)]
        {
            let kind = kind.number();
            let (rest, detached) = detach((kind, b"a"), &original, 7, Features::OWN).unwrap();
            assert!(!rest.windows(4).any(|window| window == b"desk"));
            let restored = Incomplete::decode(kind, "a", &rest).unwrap();
            assert_eq!(restored.wanted(7), DetachedCustomData { data: Bytes::new(), ..detached.clone() });
            assert_eq!(restored.attach(detached.data), original);
            assert!(
                Incomplete::decode(kind, "a", &original).is_none(),
                "records of release 0.3.0 are complete"
            );
        }
    }

    #[test]
    fn a_role_whose_object_was_destroyed_keeps_its_privileges_on_whole_databases() {
        let kind = SystemKind::Role.number();
        let original = role(&[("acme", "desks"), ("shop", "")]).encode_to_vec();
        assert!(detach((kind, b"a"), &original, 7, Features::of(14)).is_none());
        let (rest, _) = detach((kind, b"a"), &original, 7, Features::OWN).unwrap();
        let restored = Incomplete::decode(kind, "a", &rest).unwrap().attach(Bytes::new());
        assert_eq!(restored, role(&[("shop", "")]).encode_to_vec());
    }

    #[test]
    fn a_role_gets_another_tag_when_it_loses_a_database() {
        let tag = role_tag(&role(&[("acme", "a"), ("globex", "a")]));
        assert_eq!(tag, role_tag(&role(&[("acme", "b"), ("globex", "b"), ("shop", "")])));
        assert_ne!(tag, role_tag(&role(&[("globex", "a")])));
        assert_eq!(role_tag(&role(&[("shop", ""), ("", "a")])), None);
    }

    #[test]
    fn users_that_share_only_a_name_or_an_id_have_different_tags() {
        let tag = user_tag(&user("ada", b"1"));
        assert!(tag != user_tag(&user("ada", b"2")) && tag != user_tag(&user("bob", b"1")));
    }
}
