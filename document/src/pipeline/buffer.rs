//! Buffers records in memory before they are sorted.

use std::{cmp::Ordering, collections::BinaryHeap};

use super::record::Record;

/// Records in memory: all, or the first ones in sort order. The order of equal ones is kept.
pub(super) struct Buffer {
    /// The number of first records to keep.
    wanted: usize,
    /// All records, if there is no limit.
    all: Vec<Record>,
    /// The first records if there is one, with the last of them on top.
    first: BinaryHeap<Numbered>,
    /// How many came.
    count: u64,
    held: usize,
}

/// A record and its position in the input.
struct Numbered {
    record: Record,
    number: u64,
}

impl Ord for Numbered {
    fn cmp(&self, other: &Self) -> Ordering {
        self.record.compare(&other.record).then(self.number.cmp(&other.number))
    }
}

impl PartialOrd for Numbered {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Numbered {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Numbered {}

impl Buffer {
    /// Keeps the first `wanted` records; `usize::MAX` for all.
    pub(super) fn new(wanted: usize) -> Self {
        Self { wanted, all: Vec::new(), first: BinaryHeap::new(), count: 0, held: 0 }
    }

    /// The key from which records are no longer needed.
    pub(super) fn end(&self) -> Option<&[u8]> {
        if self.first.len() < self.wanted { None } else { self.first.peek().map(|last| last.record.key()) }
    }

    /// Adds a record below [`Buffer::end`].
    pub(super) fn push(&mut self, record: Record) {
        self.held += record.held();
        if self.wanted == usize::MAX {
            self.all.push(record);
            return;
        }
        self.count += 1;
        self.first.push(Numbered { record, number: self.count });
        if self.first.len() > self.wanted
            && let Some(last) = self.first.pop()
        {
            self.held -= last.record.held();
        }
    }

    /// The memory of the records in bytes.
    pub(super) fn held(&self) -> usize {
        self.held
    }

    /// Returns the sorted records.
    pub(super) fn take(&mut self) -> Vec<Record> {
        self.held = 0;
        let mut records = std::mem::take(&mut self.all);
        records.sort_by(Record::compare);
        records.extend(std::mem::take(&mut self.first).into_sorted_vec().into_iter().map(|last| last.record));
        records
    }
}
