//! Sorts documents by keys, with temporary records if they exceed the memory: an external merge sort (Knuth, "The Art
//! of Computer Programming", volume 3, 5.4).
//!
//! Invariant: the sort is stable, whether anything was written or not.

use super::{
    Host, Temporary,
    buffer::Buffer,
    context::Context,
    memory::Reservation,
    merge::{Merge, Source},
    record::Record,
};

/// Number of runs merged at once: the number of their records in memory.
const FAN_IN: usize = 16;

/// Accepts documents in any order.
pub(super) struct Sorter<H: Host> {
    /// For whom, in errors.
    stage: &'static str,
    /// The number of first documents needed.
    wanted: usize,
    buffer: Buffer,
    /// A key from which documents are no longer needed, known from written runs.
    end: Option<Vec<u8>>,
    held: Reservation,
    /// Sorted runs by their number of merges; in each level the older ones first, and all of a level older than those
    /// of the level below.
    levels: Vec<Vec<H::Temporary>>,
}

impl<H: Host> Sorter<H> {
    /// For `stage`, of which the first `wanted` documents are needed; `None` for all.
    pub(super) fn new(stage: &'static str, wanted: Option<u64>, context: &Context<H>) -> Self {
        let wanted = wanted.map_or(usize::MAX, |wanted| usize::try_from(wanted).unwrap_or(usize::MAX));
        let held = context.memory.reserve();
        Self { stage, wanted, buffer: Buffer::new(wanted), end: None, held, levels: Vec::new() }
    }

    /// Takes a document.
    pub(super) fn push(&mut self, key: &[u8], document: &[u8], context: &Context<H>) -> Result<(), H::Error> {
        if self.wants(key) { self.add(Record::new(key, document)?, context) } else { Ok(()) }
    }

    /// Whether it would keep a document with this key.
    pub(super) fn wants(&self, key: &[u8]) -> bool {
        // Equal ones after the last needed one are never needed.
        self.end().is_none_or(|end| key < end)
    }

    /// The key from which later documents are not needed. It never rises.
    pub(super) fn end(&self) -> Option<&[u8]> {
        self.buffer.end().or(self.end.as_deref())
    }

    fn add(&mut self, record: Record, context: &Context<H>) -> Result<(), H::Error> {
        self.buffer.push(record);
        self.held.set(self.buffer.held());
        if self.held.must_spill(self.stage)? {
            if let Some(end) = self.buffer.end() {
                self.end = Some(end.to_vec());
            }
            let records = self.buffer.take();
            self.held.set(0);
            self.write(Merge::<H>::new(vec![Source::Memory(records.into_iter())])?, context)?;
        }
        Ok(())
    }

    /// All documents in order.
    pub(super) fn finish(mut self) -> Result<Merge<H>, H::Error> {
        let mut sources = Vec::new();
        for mut run in self.levels.into_iter().rev().flatten() {
            sources.push(Source::Temporary(run.records()?));
        }
        sources.push(Source::Memory(self.buffer.take().into_iter()));
        Ok(Merge::<H>::new(sources)?.holding(self.held).limited(self.wanted))
    }

    /// Writes a run, and merges a full level into a run of the next one.
    fn write(&mut self, mut rows: Merge<H>, context: &Context<H>) -> Result<(), H::Error> {
        let mut level = 0;
        loop {
            let mut run = context.host.temporary()?;
            let mut left = self.wanted;
            while left > 0
                && let Some(record) = rows.next_record()?
            {
                context.host.check()?;
                run.append(record.as_bytes())?;
                left -= 1;
            }
            if self.levels.len() == level {
                self.levels.push(Vec::new());
            }
            self.levels[level].push(run);
            if self.levels[level].len() < FAN_IN {
                return Ok(());
            }
            let mut sources = Vec::with_capacity(FAN_IN);
            for mut run in std::mem::take(&mut self.levels[level]) {
                sources.push(Source::Temporary(run.records()?));
            }
            rows = Merge::<H>::new(sources)?;
            level += 1;
        }
    }
}
