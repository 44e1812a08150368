//! The keys by which writes conflict. Each starts with the id of its database, and none is a prefix of another's
//! encoded values, so a lock covers exactly the keys that start with it.

use std::{collections::BTreeSet, ops::Range};

use bytes::Bytes;
use coffer_keyring::DatabaseId;

use crate::{
    engine::state::{Bucket, Changes},
    instance::{Catalog, Key},
};

/// A key of a database. The empty one stands for writes whose keys are unknown.
pub fn in_database(database: DatabaseId, key: &[u8]) -> Bytes {
    [&database.0.to_be_bytes(), key].concat().into()
}

/// The range of only that empty key.
pub fn unknown_writes(database: DatabaseId) -> Range<Bytes> {
    in_database(database, &[])..in_database(database, &[0])
}

/// The keys that a lock covers.
pub fn covered_by(lock: &Bytes) -> Range<Bytes> {
    lock.clone()..Key::after_prefix(lock).into()
}

/// The locks that changes need: their documents' `_id`s, and their keys in unique indexes.
pub fn locked(database: DatabaseId, changes: &Changes, catalog: &Catalog) -> Vec<Bytes> {
    let mut keys = Vec::new();
    let mut collections = BTreeSet::new();
    for (key, _) in changes.with_prefix(Key::DOCUMENTS) {
        keys.push(in_database(database, &Key::identity(key)));
        collections.extend(Key::collection_of(key));
    }
    for collection in collections.into_iter().map(|id| catalog.collection(id)) {
        for index in collection.indexes.iter().filter(|index| index.refuses_duplicates()) {
            keys.extend(changes.with_prefix(&Key::entries(index.id)).map(|(key, _)| {
                let record_key = index.spec.id_of_entry(Key::rest_of(key)).unwrap_or_default();
                in_database(database, &key[..key.len() - record_key.len()])
            }));
        }
    }
    keys
}

/// All keys of changes that a transaction can read or lock.
pub fn written(database: DatabaseId, changes: &Changes) -> impl Iterator<Item = Bytes> {
    let stored = changes.with_prefix(Key::DOCUMENTS).chain(changes.with_prefix(Key::ENTRIES));
    let identities =
        changes.with_prefix(Key::DOCUMENTS).map(move |(key, _)| in_database(database, &Key::identity(key)));
    // Reads have noted the keys in a bucket, not its own.
    let buckets = stored.clone().filter(|(key, _)| Key::is_bucket(key));
    let in_buckets = buckets
        .filter_map(|(_, value)| Bucket::decode(value.as_ref()?))
        .flat_map(move |bucket| Vec::from_iter(bucket.items().map(|(key, _)| in_database(database, key))));
    stored.map(move |(key, _)| in_database(database, key)).chain(identities).chain(in_buckets)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{engine::state::NewBucket, instance::IndexId};

    #[test]
    fn a_bucket_writes_each_of_its_keys() {
        let keys = [b"a", b"b", b"c"].map(|rest| Key::entry(IndexId(7), rest));
        let bucket = NewBucket::default().encode(keys.iter().map(|key| (&key[..], &[][..]))).unwrap();
        let mut changes = Changes::default();
        changes.put(Key::bucket(&keys[2]), bucket);
        let written = BTreeSet::from_iter(written(DatabaseId(1), &changes));
        assert!(keys.iter().all(|key| written.contains(&in_database(DatabaseId(1), key))));
    }
}
