//! Takes `customData` out of users' records for a backup, and puts it back after a restore.
//!
//! Backups and shipped segments can't be changed, so an erasure could not destroy `customData` inside them. The chain
//! stores each version as an object of its own instead, named by the user's tag and by the revision of the record.

use bytes::Bytes;
use coffer_proto::internal::v1::{DetachedCustomData, SystemRecord, UserRecord};
use prost::Message;
use sha2::{Digest, Sha256};

use super::SystemKind;
use crate::instance::Key;

/// The number that identifies a user in the names of a backup's objects.
///
/// The tag depends on the user's id, so that a later user with the same name has another tag. It also depends on the
/// name, because a dump can give a user any id, including that of another user.
pub fn user_tag(user: &UserRecord) -> u64 {
    let mut hasher = Sha256::new();
    for part in [user.database.as_bytes(), user.name.as_bytes(), &user.id[..]] {
        hasher.update((part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    let hash: [u8; 32] = hasher.finalize().into();
    u64::from_be_bytes(std::array::from_fn(|place| hash[place]))
}

/// Splits the value of the system record `id` of the kind [`SystemKind::User`] into the encoded record without its
/// `customData`, and that data. Returns `None` if the record has no such data.
pub fn detach_custom_data(id: &[u8], value: &[u8], revision: u64) -> Option<(Bytes, DetachedCustomData)> {
    // The record with the empty id has what all users share, and is no `UserRecord`.
    let mut user =
        UserRecord::decode(value).ok().filter(|user| !id.is_empty() && !user.custom_data.is_empty())?;
    let data = std::mem::take(&mut user.custom_data);
    user.is_custom_data_detached = true;
    Some((user.encode_to_vec().into(), DetachedCustomData { user_tag: user_tag(&user), revision, data }))
}

/// Like `detach_custom_data`, for any key and value of the admin database. Returns the value to store in the backup.
pub fn detach_stored_custom_data(key: &[u8], value: &[u8]) -> Option<(Vec<u8>, DetachedCustomData)> {
    let id = key.strip_prefix(Key::SYSTEM_RECORDS)?.strip_prefix(&SystemKind::User.number().to_be_bytes())?;
    let stored = SystemRecord::decode(value).ok()?;
    let (value, detached) = detach_custom_data(id, &stored.value, stored.revision)?;
    Some((SystemRecord { value, ..stored }.encode_to_vec(), detached))
}

/// A user's record from a backup, whose `customData` is in a separate object.
pub struct DetachedUser(UserRecord);

impl DetachedUser {
    /// Decodes the value of the system record `id`. Returns `None` if the record is complete.
    pub fn decode(id: &str, value: &[u8]) -> Option<Self> {
        UserRecord::decode(value).ok().filter(|user| !id.is_empty() && user.is_custom_data_detached).map(Self)
    }

    /// Names the object that has the data of this `revision` of the record.
    pub fn wanted(&self, revision: u64) -> DetachedCustomData {
        DetachedCustomData { user_tag: user_tag(&self.0), revision, data: Bytes::new() }
    }

    /// Encodes the record with `custom_data`, which is empty if an erasure has destroyed the object.
    pub fn attach(self, custom_data: Bytes) -> Bytes {
        UserRecord { custom_data, is_custom_data_detached: false, ..self.0 }.encode_to_vec().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str, id: &'static [u8]) -> UserRecord {
        let custom_data = Bytes::from_static(b"desk seven");
        UserRecord { name: name.to_owned(), id: id.into(), custom_data, ..UserRecord::default() }
    }

    #[test]
    fn attaching_the_detached_data_gives_the_original_record() {
        let original = user("ada", b"1").encode_to_vec();
        let (rest, detached) = detach_custom_data(b"a", &original, 7).unwrap();
        assert!(!rest.windows(4).any(|window| window == b"desk"));
        let restored = DetachedUser::decode("a", &rest).unwrap();
        assert_eq!(restored.wanted(7), DetachedCustomData { data: Bytes::new(), ..detached.clone() });
        assert_eq!(restored.attach(detached.data), original);
        assert!(DetachedUser::decode("a", &original).is_none(), "records of release 0.3.0 are complete");
    }

    #[test]
    fn users_that_share_only_a_name_or_an_id_have_different_tags() {
        let tag = user_tag(&user("ada", b"1"));
        assert!(tag != user_tag(&user("ada", b"2")) && tag != user_tag(&user("bob", b"1")));
    }
}
