//! The rows of one partition, which several functions read at their own pace.

use std::sync::Arc;

use crate::pipeline::{Host, Temporary, context::Context, memory::Reservation, merge::Merge, record::Record};

/// The sorted rows of one partition.
pub(super) struct Partition<H: Host> {
    rows: Rows<H>,
    len: u64,
    _held: Reservation,
}

enum Rows<H: Host> {
    Memory(Arc<Vec<Record>>),
    Temporary(H::Temporary),
}

impl<H: Host> Partition<H> {
    /// Reads the rows whose keys start with `prefix`.
    pub(super) fn gather(rows: &mut Merge<H>, prefix: &[u8], context: &Context<H>) -> Result<Self, H::Error> {
        let mut held = context.memory.reserve();
        let mut len = 0;
        let mut memory = Vec::new();
        let mut written: Option<H::Temporary> = None;
        while rows.peek_key().is_some_and(|key| key.starts_with(prefix))
            && let Some(record) = rows.next_record()?
        {
            context.host.check()?;
            len += 1;
            if let Some(written) = &mut written {
                written.append(record.as_bytes())?;
                continue;
            }
            held.add(record.held());
            memory.push(record);
            if held.must_spill("$setWindowFields")? {
                let mut temporary = context.host.temporary()?;
                for record in memory.drain(..) {
                    temporary.append(record.as_bytes())?;
                }
                held.set(0);
                written = Some(temporary);
            }
        }
        let rows = match written {
            Some(written) => Rows::Temporary(written),
            None => Rows::Memory(Arc::new(memory)),
        };
        Ok(Self { rows, len, _held: held })
    }

    /// How many there are.
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Reads them from the first one.
    pub(super) fn reader(&mut self) -> Result<Reader<H>, H::Error> {
        Ok(match &mut self.rows {
            Rows::Memory(rows) => Reader::Memory(rows.clone(), 0),
            Rows::Temporary(rows) => Reader::Temporary(rows.records()?, None),
        })
    }
}

/// An iterator over the rows of a partition.
pub(super) enum Reader<H: Host> {
    Memory(Arc<Vec<Record>>, usize),
    /// With the last one that was read.
    Temporary(<H::Temporary as Temporary>::Records, Option<Record>),
}

impl<H: Host> Reader<H> {
    pub(super) fn next(&mut self) -> Result<Option<&Record>, H::Error> {
        match self {
            Self::Memory(rows, next) => {
                *next += 1;
                Ok(rows.get(*next - 1))
            }
            Self::Temporary(records, last) => {
                *last = records.next().transpose()?.map(Record::from_bytes).transpose()?;
                Ok(last.as_ref())
            }
        }
    }
}
