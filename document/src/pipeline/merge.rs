//! Sorted runs read as one.

use std::{
    cmp::{Ordering, Reverse},
    collections::BinaryHeap,
    vec,
};

use super::{Host, Temporary, memory::Reservation, record::Record};

type Records<H> = <<H as Host>::Temporary as Temporary>::Records;

/// A sorted run.
pub(super) enum Source<H: Host> {
    Memory(vec::IntoIter<Record>),
    Temporary(Records<H>),
}

impl<H: Host> Source<H> {
    fn next(&mut self) -> Result<Option<Record>, H::Error> {
        match self {
            Self::Memory(records) => Ok(records.next()),
            Self::Temporary(records) => match records.next() {
                Some(bytes) => Ok(Some(Record::from_bytes(bytes?)?)),
                None => Ok(None),
            },
        }
    }
}

/// The next record of a run: ordered by key, then by the age of the run.
struct Head {
    record: Record,
    source: usize,
}

impl Ord for Head {
    fn cmp(&self, other: &Self) -> Ordering {
        self.record.compare(&other.record).then(self.source.cmp(&other.source))
    }
}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Head {}

/// Merges the sorted records of several runs.
pub(super) struct Merge<H: Host> {
    sources: Vec<Source<H>>,
    heads: BinaryHeap<Reverse<Head>>,
    left: usize,
    held: Option<Reservation>,
}

impl<H: Host> Merge<H> {
    /// Starts to read `sources`, the older ones first.
    pub(super) fn new(mut sources: Vec<Source<H>>) -> Result<Self, H::Error> {
        let mut heads = BinaryHeap::with_capacity(sources.len());
        for (source, run) in sources.iter_mut().enumerate() {
            if let Some(record) = run.next()? {
                heads.push(Reverse(Head { record, source }));
            }
        }
        Ok(Self { sources, heads, left: usize::MAX, held: None })
    }

    /// Takes over the memory accounting, and releases memory as records are returned.
    pub(super) fn holding(self, held: Reservation) -> Self {
        Self { held: Some(held), ..self }
    }

    /// Ends after this many records.
    pub(super) fn limited(self, left: usize) -> Self {
        Self { left, ..self }
    }

    /// The next record.
    pub(super) fn next_record(&mut self) -> Result<Option<Record>, H::Error> {
        if self.left == 0 {
            return Ok(None);
        }
        let Some(Reverse(Head { record, source })) = self.heads.pop() else { return Ok(None) };
        if let Some(next) = self.sources[source].next()? {
            self.heads.push(Reverse(Head { record: next, source }));
        }
        if let (Some(held), Source::Memory(_)) = (&mut self.held, &self.sources[source]) {
            held.release(record.held());
        }
        self.left -= 1;
        Ok(Some(record))
    }

    /// The next record, which stays.
    pub(super) fn peek(&self) -> Option<&Record> {
        self.heads.peek().filter(|_| self.left > 0).map(|Reverse(head)| &head.record)
    }

    /// The key of the next record.
    pub(super) fn peek_key(&self) -> Option<&[u8]> {
        self.peek().map(Record::key)
    }
}
