//! Counts the bytes that each collection and index has in the memtables of a database, for the quotas of tenants.
//!
//! RocksDB estimates a range of a memtable as its number of keys times the average size of all entries. That is many times too low for
//! large documents between small entries of indexes and events.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::{Changes, Key};

/// The first bytes of a key: its kind, and the id of its collection or index. The id is zero for other kinds of keys.
type Group = [u8; 5];

/// The uncompressed bytes that were written to the memtables, by group of keys.
#[derive(Default)]
pub struct UnflushedSizes(Mutex<BTreeMap<Group, u64>>);

impl UnflushedSizes {
    /// Counts the keys and values that `changes` put.
    pub fn add(&self, changes: &Changes) {
        let mut sizes = self.0.lock();
        for (key, value) in changes.keys() {
            let Some(value) = value else { continue };
            *sizes.entry(group_of(key)).or_default() += (key.len() + value.len()) as u64;
        }
    }

    /// Forgets what was flushed, given the present size of the memtables. RocksDB also flushes by itself and doesn't say which
    /// keys, so all groups shrink by the same factor.
    pub fn shrink_to(&self, memtable_bytes: impl FnOnce() -> u64) {
        // The lock is taken first, so that the counts include no write that is later than the measurement.
        let mut sizes = self.0.lock();
        let memtable_bytes = memtable_bytes();
        let total: u64 = sizes.values().sum();
        if total > memtable_bytes {
            sizes.retain(|_, bytes| {
                *bytes = (u128::from(*bytes) * u128::from(memtable_bytes) / u128::from(total)) as u64;
                *bytes > 0
            });
        }
    }

    /// The bytes of the keys that begin with `prefix`, which is the prefix of a collection, of an index, or of a kind of keys without ids.
    pub fn of(&self, prefix: &[u8]) -> u64 {
        self.0.lock().get(&group_of(prefix)).copied().unwrap_or(0)
    }
}

fn group_of(key: &[u8]) -> Group {
    let has_id = [Key::DOCUMENTS, Key::SEQUENCES, Key::ENTRIES, Key::SEARCH_ENTRIES]
        .iter()
        .any(|kind| key.starts_with(kind));
    let length = key.len().min(if has_id { size_of::<Group>() } else { 1 });
    let mut group = Group::default();
    group[..length].copy_from_slice(&key[..length]);
    group
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instance::CollectionId;

    #[test]
    fn groups_are_counted_apart_and_shrink_together() {
        let [large, small] = [1, 2].map(|id| Key::documents(CollectionId(id)));
        let mut changes = Changes::default();
        changes.put(large.clone(), vec![0; 7995]);
        changes.put(small.clone(), vec![0; 995]);
        changes.put([Key::EVENTS, b"1234"].concat(), vec![0; 995]);
        changes.delete([&small[..], b"gone"].concat());
        let sizes = UnflushedSizes::default();
        sizes.add(&changes);
        let all = || [&large[..], &small, Key::EVENTS].map(|prefix| sizes.of(prefix));
        sizes.shrink_to(|| 20_000);
        assert_eq!(all(), [8000, 1000, 1000]);
        sizes.shrink_to(|| 1000);
        assert_eq!(all(), [800, 100, 100]);
    }
}
