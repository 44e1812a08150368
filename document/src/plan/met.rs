//! The documents that a plan has met, so that their further entries need no look at them.

use std::{collections::BTreeSet, fmt};

use indexmap::IndexMap;

use crate::{sequence_of, split_record_key};

const MAX_BYTES: usize = 4 << 20;

/// The memory of an entry beside its key.
const ENTRY_BYTES: usize = 48;

/// A set of record keys that takes no more when it is full. The default one may lack earlier documents.
#[derive(Default)]
pub struct MetDocuments {
    /// A bit for each of 64 consecutive sequence numbers.
    sequences: IndexMap<u64, u64, ahash::RandomState>,
    /// The keys without such a number.
    others: BTreeSet<Vec<u8>>,
    bytes: usize,
    /// Whether it has all since the plan began.
    pub(super) is_complete: bool,
}

impl MetDocuments {
    /// For a plan that has not begun, on a snapshot.
    pub fn at_start() -> Self {
        Self { is_complete: true, ..Self::default() }
    }

    /// The same with room for only a few.
    #[cfg(test)]
    pub(super) fn nearly_full() -> Self {
        Self { bytes: MAX_BYTES - 4 * ENTRY_BYTES, ..Self::at_start() }
    }

    /// Its approximate memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn contains(&self, record_key: &[u8]) -> bool {
        self.bytes > 0
            && match word_and_bit(record_key) {
                Some((word, bit)) => self.sequences.get(&word).is_some_and(|bits| bits & bit != 0),
                None => self.others.contains(record_key),
            }
    }

    pub(super) fn insert(&mut self, record_key: &[u8]) {
        if self.bytes >= MAX_BYTES {
            self.is_complete = false;
        } else if let Some((word, bit)) = word_and_bit(record_key) {
            let bits = self.sequences.entry(word).or_default();
            self.bytes += if *bits == 0 { ENTRY_BYTES } else { 0 };
            *bits |= bit;
        } else {
            self.bytes += ENTRY_BYTES + record_key.len();
            self.others.insert(record_key.to_vec());
        }
    }
}

fn word_and_bit(record_key: &[u8]) -> Option<(u64, u64)> {
    let number =
        Some(split_record_key(record_key).0).filter(|sequence| !sequence.is_empty()).map(sequence_of)?;
    Some((number / 64, 1 << (number % 64)))
}

impl fmt::Debug for MetDocuments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetDocuments").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}
