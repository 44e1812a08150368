//! A stretch of keys.

use std::fmt;

/// Greater than every key with the same prefix: no part of a key starts with this byte.
pub(crate) const AFTER: u8 = 0xFF;

/// The keys from `lower`, included, to `upper`, excluded. Both can be prefixes of keys. Prefixes added by the store,
/// such as the number of an index, are not part of them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    /// The first key in the range.
    pub lower: Vec<u8>,
    /// The first key above it.
    pub upper: Vec<u8>,
}

impl KeyRange {
    /// Every key.
    pub fn full() -> Self {
        Self { lower: Vec::new(), upper: vec![AFTER] }
    }

    /// The keys that start with `parts`, one or more whole parts of a key.
    pub fn starting_with(parts: Vec<u8>) -> Self {
        Self { upper: [&parts[..], &[AFTER]].concat(), lower: parts }
    }

    /// Whether `key` is in it.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.lower.as_slice() <= key && key < self.upper.as_slice()
    }

    /// The common parts of all keys in the range, if the range is defined by them. In a collection, whose keys have one
    /// part, this is the only key, which a store can read without a scan.
    pub fn common_start(&self) -> Option<&[u8]> {
        let (last, start) = self.upper.split_last()?;
        (*last == AFTER && start == self.lower && !start.is_empty()).then_some(start)
    }
}

impl fmt::Debug for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keys are document content.
        f.debug_struct("KeyRange").finish_non_exhaustive()
    }
}
