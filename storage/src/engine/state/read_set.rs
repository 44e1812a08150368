//! What a serializable transaction has read of a database.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use parking_lot::Mutex;

use crate::instance::Key;

/// Beyond either, a range counts as its whole collection or index. Checking this many takes about a millisecond.
const MAX_RANGES: usize = 10_000;
const MAX_BYTES: usize = 1 << 20;

/// A letter and a number: see [`Key`].
const PREFIX_BYTES: usize = 5;

/// What a range or a name needs in memory besides its bytes.
const ENTRY_BYTES: usize = 96;

/// What a serializable transaction has read of a database. It may contain more than was read, never less.
#[derive(Default)]
pub struct ReadSet(Mutex<Reads>);

#[derive(Default)]
struct Reads {
    /// The end of each range, by its start.
    ranges: BTreeMap<Vec<u8>, Vec<u8>>,
    bytes: usize,
    is_coarse: bool,
    /// Their records change with every insert, so they are compared by what they mean.
    collections: BTreeSet<String>,
    name_bytes: usize,
}

impl ReadSet {
    /// Notes a single key.
    pub(super) fn note_key(&self, key: &[u8]) {
        match key.strip_prefix(Key::COLLECTIONS) {
            Some(name) => {
                let mut reads = self.0.lock();
                if reads.collections.insert(String::from_utf8_lossy(name).into_owned()) {
                    reads.name_bytes += name.len();
                }
            }
            None => self.note(key..&[key, &[0]].concat()),
        }
    }

    /// Notes a range, if it is one of documents or index entries.
    pub(super) fn note(&self, range: Range<&[u8]>) {
        if ![Key::DOCUMENTS, Key::SEQUENCES, Key::ENTRIES].iter().any(|kind| range.start.starts_with(kind)) {
            return;
        }
        let mut reads = self.0.lock();
        reads.add(range);
        if !reads.is_coarse && (reads.ranges.len() > MAX_RANGES || reads.bytes > MAX_BYTES) {
            (reads.is_coarse, reads.bytes) = (true, 0);
            std::mem::take(&mut reads.ranges).iter().for_each(|(start, end)| reads.add(start..end));
        }
    }

    /// Notes all documents of the database.
    pub fn note_all(&self) {
        self.0.lock().ranges.insert(Key::DOCUMENTS.to_vec(), Key::after_prefix(Key::DOCUMENTS));
    }

    /// The ranges of keys.
    pub fn ranges(&self) -> Vec<Range<Vec<u8>>> {
        self.0.lock().ranges.iter().map(|(start, end)| start.clone()..end.clone()).collect()
    }

    /// The names of the collections, also of those that were not found.
    pub fn collections(&self) -> BTreeSet<String> {
        self.0.lock().collections.clone()
    }

    /// About the memory that it needs.
    pub fn memory_bytes(&self) -> usize {
        let reads = self.0.lock();
        reads.bytes + reads.name_bytes + (reads.ranges.len() + reads.collections.len()) * ENTRY_BYTES
    }
}

impl Reads {
    fn add(&mut self, Range { start, end }: Range<&[u8]>) {
        let (start, end) = match start.get(..PREFIX_BYTES).filter(|_| self.is_coarse) {
            Some(prefix) => (prefix.to_vec(), Key::after_prefix(prefix)),
            None => (start.to_vec(), end.to_vec()),
        };
        let bytes = start.len() + end.len();
        let known = self.ranges.entry(start).or_default();
        if *known < end {
            *known = end;
            self.bytes += bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instance::CollectionId;

    #[test]
    fn too_many_keys_count_as_their_collection() {
        let reads = ReadSet::default();
        let collection = CollectionId(7);
        let key = |number: usize| Key::document(collection, &number.to_be_bytes());
        (0..MAX_RANGES).for_each(|number| reads.note_key(&key(number)));
        assert_eq!(reads.ranges().len(), MAX_RANGES);
        reads.note_key(&key(MAX_RANGES));
        let all = Key::documents(collection);
        assert_eq!(reads.ranges(), vec![all.clone()..Key::after_prefix(&all); 1]);
    }
}
