//! What a trial hands over to the execution of its winner.

use std::{collections::VecDeque, fmt};

/// An idle cursor keeps a lead without counting it.
const MAX_BYTES: usize = 16 << 10;

/// The first entries of a plan's only scan, whose documents were all tested.
#[derive(Default)]
pub struct Lead {
    /// Their number.
    pub keys: u64,
    /// The last of them.
    pub last: Vec<u8>,
    /// The record keys of those that match.
    pub matches: VecDeque<Vec<u8>>,
    bytes: usize,
}

impl Lead {
    pub(super) fn has_room(&self) -> bool {
        self.bytes < MAX_BYTES
    }

    pub(super) fn add_entry(&mut self, key: &[u8]) {
        self.keys += 1;
        key.clone_into(&mut self.last);
    }

    pub(super) fn add_match(&mut self, record_key: Vec<u8>) {
        self.bytes += size_of_val(&record_key) + record_key.len();
        self.matches.push_back(record_key);
    }
}

impl fmt::Debug for Lead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lead").field("keys", &self.keys).finish_non_exhaustive()
    }
}
