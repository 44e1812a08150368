//! The changes of one command, before they are written.

use bytes::Bytes;
use prost::length_delimiter_len;
use rocksdb::WriteBatch;

/// The size of an empty batch of RocksDB.
const EMPTY_BYTES: usize = 12;

/// What becomes of a key.
pub enum Change {
    Put(Bytes),
    Delete,
    /// It is deleted with all keys before this one.
    DeleteUpTo(Vec<u8>),
}

/// Changes of keys, in order.
#[derive(Default)]
pub struct Changes {
    list: Vec<(Vec<u8>, Change)>,
    bytes: usize,
    has_ranges: bool,
}

impl Changes {
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Bytes>) {
        self.push(key.into(), Change::Put(value.into()));
    }

    pub fn delete(&mut self, key: impl Into<Vec<u8>>) {
        self.push(key.into(), Change::Delete);
    }

    pub fn delete_range(&mut self, from: Vec<u8>, to: Vec<u8>) {
        self.has_ranges = true;
        self.push(from, Change::DeleteUpTo(to));
    }

    fn push(&mut self, key: Vec<u8>, change: Change) {
        let field = |bytes: &[u8]| length_delimiter_len(bytes.len()) + bytes.len();
        self.bytes += 1 + field(&key);
        self.bytes += match &change {
            Change::Put(value) => field(value),
            Change::Delete => 0,
            Change::DeleteUpTo(end) => field(end),
        };
        self.list.push((key, change));
    }

    /// Their size as a batch of RocksDB. Results depend on it, so it must be the same in all versions.
    pub fn size_in_bytes(&self) -> usize {
        EMPTY_BYTES + self.bytes
    }

    /// Whether each of them concerns one key.
    pub fn are_points(&self) -> bool {
        !self.has_ranges
    }

    pub fn into_list(self) -> Vec<(Vec<u8>, Change)> {
        self.list
    }

    pub fn into_batch(mut self) -> WriteBatch {
        // A memtable finds the place of a key next to the one before it without a search.
        if self.are_points() {
            self.list.sort_by(|a, b| a.0.cmp(&b.0));
        }
        let mut batch = WriteBatch::with_capacity_bytes(self.size_in_bytes() + SPARE_BYTES);
        self.list.iter().for_each(|(key, change)| change.add_to(&mut batch, key));
        batch
    }
}

/// Room in a batch for the applied record.
pub const SPARE_BYTES: usize = 64;

impl Change {
    pub fn add_to(&self, batch: &mut WriteBatch, key: &[u8]) {
        match self {
            Self::Put(value) => batch.put(key, value),
            Self::Delete => batch.delete(key),
            Self::DeleteUpTo(end) => batch.delete_range(key, end),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn their_size_is_that_of_their_batch() {
        let mut changes = Changes::default();
        for length in [0, 1, 127, 128, 16_383, 16_384, 3 << 20] {
            changes.put(vec![1; length.min(20_000)], vec![2; length]);
            changes.delete(vec![3; length]);
        }
        changes.delete_range(vec![4; 200], vec![5; 3]);
        assert_eq!(changes.size_in_bytes(), changes.into_batch().size_in_bytes());
    }
}
