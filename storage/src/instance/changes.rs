//! Changes of a database's keys that RocksDB doesn't have yet: those of one command, of an entry, or of several.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    ops::{Bound, Range, RangeInclusive},
    sync::Arc,
};

use bytes::Bytes;
use prost::length_delimiter_len;
use rocksdb::WriteBatch;

use super::{CollectionId, Key};

/// The size of an empty batch of RocksDB.
const EMPTY_BYTES: usize = 12;

/// Fewer are quicker to insert one by one.
const MANY_KEYS: usize = 64;

/// Room in a batch for the applied record.
const SPARE_BYTES: usize = 64;

/// Changed keys in order, with their values; `None` for deleted ones.
pub type ChangedKeys<'a> = btree_map::Range<'a, Bytes, Option<Bytes>>;

/// Changes of a database's keys that RocksDB doesn't have yet: those of one command, of an entry, or of several. Ranges are deleted before single keys are changed.
#[derive(Clone, Default)]
pub struct Changes {
    ranges: Vec<Range<Bytes>>,
    keys: BTreeMap<Bytes, Option<Bytes>>,
    bytes: usize,
}

impl Changes {
    /// Takes the contents of a log entry.
    pub fn new(ranges: Vec<Range<Bytes>>, keys: BTreeMap<Bytes, Option<Bytes>>) -> Self {
        let bytes = keys.iter().map(|(key, value)| size_of_change(key, value.as_deref())).sum();
        Self { ranges, keys, bytes }
    }

    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.set(key.into(), Some(value.into()));
    }

    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.set(key.into(), None);
    }

    pub fn delete_range(&mut self, from: Vec<u8>, to: Vec<u8>) {
        self.bytes += size_of_change(&from, Some(&to));
        self.remove_range(from.into()..to.into());
    }

    /// Lets the deleted range that begins at `start` end earlier.
    pub fn shorten_range(&mut self, start: &[u8], end: &[u8]) {
        for range in self.ranges.iter_mut().filter(|range| range.start == start) {
            range.end = Bytes::copy_from_slice(end);
        }
    }

    fn set(&mut self, key: Bytes, value: Option<Bytes>) {
        self.bytes += size_of_change(&key, value.as_deref());
        self.keys.insert(key, value);
    }

    fn remove_range(&mut self, range: Range<Bytes>) {
        self.keys.retain(|key, _| !range.contains(key));
        self.ranges.push(range);
    }

    /// Adds `later` to `earlier`, without a copy if there are none.
    pub fn merge(earlier: &mut Option<Arc<Self>>, later: Arc<Self>) {
        let Some(earlier) = earlier else { return *earlier = Some(later) };
        Arc::make_mut(earlier).append(Arc::unwrap_or_clone(later));
    }

    pub fn append(&mut self, mut later: Self) {
        later.ranges.into_iter().for_each(|range| self.remove_range(range));
        // Building the tree anew takes a step for each key of both; inserting takes a search for each later one.
        match later.keys.len() >= MANY_KEYS.max(self.keys.len() / 4) {
            true => self.keys.append(&mut later.keys),
            false => self.keys.extend(later.keys),
        }
        self.bytes += later.bytes;
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.ranges.is_empty()
    }

    /// The changes of the keys that start with `prefix`.
    pub fn with_prefix(&self, prefix: &[u8]) -> ChangedKeys<'_> {
        match *prefix {
            [kind] if kind < u8::MAX => self.range(prefix, &[kind + 1]),
            _ => self.range(prefix, &Key::after_prefix(prefix)),
        }
    }

    /// The change of a single key, if there is one.
    pub fn get(&self, key: &[u8]) -> Option<Option<&Bytes>> {
        self.keys.get(key).map(Option::as_ref)
    }

    /// The changes of single keys.
    pub fn keys(&self) -> ChangedKeys<'_> {
        self.keys.range::<[u8], _>(..)
    }

    /// Those in `from..to`.
    pub fn range(&self, from: &[u8], to: &[u8]) -> ChangedKeys<'_> {
        self.keys.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to.max(from))))
    }

    /// The first and the last of `keys` that get a value.
    pub fn put_in(&self, keys: &Range<Vec<u8>>) -> Option<RangeInclusive<&[u8]>> {
        let mut put =
            self.range(&keys.start, &keys.end).filter(|(_, value)| value.is_some()).map(|(key, _)| &key[..]);
        let first = put.next()?;
        Some(first..=put.next_back().unwrap_or(first))
    }

    /// Mutable references to the values whose keys start with `prefix`.
    pub fn values_mut(&mut self, prefix: &[u8]) -> impl Iterator<Item = &mut Bytes> {
        let from_prefix = self.keys.range_mut::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        from_prefix
            .take_while(move |(key, _)| key.starts_with(prefix))
            .filter_map(|(_, value)| value.as_mut())
    }

    /// The deleted ranges.
    pub fn ranges(&self) -> &[Range<Bytes>] {
        &self.ranges
    }

    /// The size of a RocksDB batch with every change, also the replaced ones. Results of commands in old logs depend on it.
    pub fn size_in_bytes(&self) -> usize {
        EMPTY_BYTES + self.bytes
    }

    /// The number of single keys that are deleted.
    pub fn deletions(&self) -> usize {
        self.keys.values().filter(|value| value.is_none()).count()
    }

    /// The collections whose options or indexes change.
    pub fn catalog_changes(&self) -> BTreeSet<CollectionId> {
        let changed = Key::CATALOG.map(|prefix| self.with_prefix(prefix));
        changed.into_iter().flatten().filter_map(|(key, _)| Key::collection_of(key)).collect()
    }

    /// The collections in which single documents change.
    pub fn collections_with_documents(&self) -> Vec<CollectionId> {
        let mut all = Vec::new();
        for collection in self.with_prefix(Key::DOCUMENTS).filter_map(|(key, _)| Key::collection_of(key)) {
            all.extend((all.last() != Some(&collection)).then_some(collection));
        }
        all
    }

    /// Whether later commands must wait until these are written: an overlay has neither ranges nor a catalog.
    pub fn is_barrier(&self) -> bool {
        !self.ranges.is_empty() || !self.catalog_changes().is_empty()
    }

    pub fn to_batch(&self) -> WriteBatch {
        let mut batch = WriteBatch::with_capacity_bytes(self.size_in_bytes() + SPARE_BYTES);
        self.ranges.iter().for_each(|range| batch.delete_range(&range.start, &range.end));
        // In order: a memtable finds the place of a key next to the one before it without a search.
        for (key, value) in &self.keys {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        batch
    }
}

fn size_of_change(key: &[u8], value: Option<&[u8]>) -> usize {
    let field = |bytes: &[u8]| length_delimiter_len(bytes.len()) + bytes.len();
    1 + field(key) + value.map_or(0, field)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn their_size_is_that_of_their_batch() {
        let mut changes = Changes::default();
        for length in [0, 1, 127, 128, 16_383, 16_384, 3 << 20] {
            changes.put(vec![1; length.min(20_000)], vec![2; length]);
            changes.delete(vec![3; length + 1]);
        }
        changes.delete_range(vec![4; 200], vec![5; 3]);
        assert_eq!(changes.size_in_bytes(), changes.to_batch().size_in_bytes());
    }

    #[test]
    fn a_range_deletes_earlier_keys_and_no_later_ones() {
        let mut earlier = Changes::default();
        let mut later = Changes::default();
        [b"a", b"b", b"d"].into_iter().for_each(|key| earlier.put(&key[..], &b"old"[..]));
        later.delete_range(b"b".to_vec(), b"d".to_vec());
        later.put(&b"c"[..], &b"new"[..]);
        let mut merged = Some(Arc::new(earlier));
        Changes::merge(&mut merged, Arc::new(later));
        let merged = merged.unwrap();
        assert_eq!(merged.keys().map(|(key, _)| key[0]).collect::<Vec<_>>(), b"acd");
        assert!(merged.is_barrier());
    }
}
