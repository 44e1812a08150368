//! Executes `$setWindowFields`: sorts the rows by partition and order, and processes one partition after the other. The
//! output keeps that order.

use std::sync::Arc;

use bson::Bson;

use super::{
    WindowFields,
    frame::{Frame, Position},
    function::Function,
    interpolation::Interpolation,
    partition::{Partition, Reader},
    rank::Places,
};
use crate::{
    DocumentError, RowBytes, Sort,
    accumulator::check_held,
    pipeline::{
        Host,
        context::Context,
        merge::Merge,
        operator::{Flow, Operator},
        sink::{Keying, Sink},
        sorter::Sorter,
    },
    raw::{Row, append},
};

/// A running [`WindowFields`].
pub(in crate::pipeline::stages) struct Windowing<H: Host> {
    stage: Arc<WindowFields>,
    state: WindowPhase<H>,
}

enum WindowPhase<H: Host> {
    Taking(Sorter<H>),
    Giving(Merge<H>, Option<Present<H>>),
    /// Between the two.
    Turning,
}

/// The partition of the current output rows.
struct Present<H: Host> {
    partition: Partition<H>,
    rows: Reader<H>,
    index: u64,
    places: Places,
    functions: Vec<Working<H>>,
}

/// A function at work.
enum Working<H: Host> {
    Frame(Box<Frame<H>>),
    Rank,
    Interpolation(Box<Interpolation<H>>),
}

impl<H: Host> Windowing<H> {
    pub(in crate::pipeline::stages) fn new(stage: Arc<WindowFields>, context: &Context<H>) -> Self {
        Self { stage, state: WindowPhase::Taking(Sorter::new("$setWindowFields", None, context)) }
    }
}

impl WindowFields {
    /// Appends the key of `row`'s partition; nothing without partitions.
    fn write_partition_key(&self, row: &Row<'_>, key: &mut Vec<u8>) -> Result<(), DocumentError> {
        let Some(partition) = &self.partition else { return Ok(()) };
        match partition.of_row(row)? {
            value if value.is_array() => Err(DocumentError::type_mismatch(
                "An expression used to partition cannot evaluate to value of type array",
            )),
            value => value.or_null().write_key(row.variables().collation(), key),
        }
    }

    /// Appends the key of `row`'s partition and of its place in that.
    fn write_key(&self, row: &Row<'_>, key: &mut Vec<u8>) -> Result<(), DocumentError> {
        self.write_partition_key(row, key)?;
        self.sort.as_ref().map_or(Ok(()), |sort| sort.write_key(row, Sort::key_with, key))
    }

    /// Starts with the rows of a partition.
    fn begin<H: Host>(
        &self,
        mut partition: Partition<H>,
        context: &Context<H>,
    ) -> Result<Present<H>, H::Error> {
        let mut functions = Vec::with_capacity(self.output.len());
        for (_, function) in &self.output {
            functions.push(match function {
                Function::Frame(gather, bounds) => {
                    Working::Frame(Box::new(Frame::new(partition.reader()?, gather, bounds, context)?))
                }
                Function::Rank(_) => Working::Rank,
                Function::Interpolation(_) => {
                    Working::Interpolation(Box::new(Interpolation::new(partition.reader()?)))
                }
            });
        }
        let rows = partition.reader()?;
        Ok(Present { partition, rows, index: 0, places: Places::default(), functions })
    }

    /// Writes the next row of a partition with its fields; false at its end.
    fn row<H: Host>(
        &self,
        present: &mut Present<H>,
        out: &mut Vec<u8>,
        context: &Context<H>,
    ) -> Result<bool, H::Error> {
        let Some(record) = present.rows.next()? else { return Ok(false) };
        present.places.advance(record.key());
        let position = Position {
            index: present.index,
            len: present.partition.len(),
            row: record.document(),
            sort_field: self.sort_field.as_ref(),
        };
        let mut held = 0;
        let mut before = Vec::new();
        for ((field, function), working) in self.output.iter().zip(&mut present.functions) {
            let value = match (function, working) {
                (Function::Frame(gather, bounds), Working::Frame(frame)) => {
                    let value = frame.value(gather, bounds, &position, context)?;
                    held += frame.held();
                    check_held("the windows of $setWindowFields together", held)?;
                    value
                }
                (Function::Interpolation(expression), Working::Interpolation(line)) => {
                    line.value(expression, &position, context)?
                }
                (Function::Rank(ranking), _) => present.places.of(*ranking),
                // Each function has its own execution.
                _ => Bson::Null,
            };
            let row = if out.is_empty() {
                record.document()
            } else {
                std::mem::swap(out, &mut before);
                out.clear();
                &before
            };
            field.write(row, value, out)?;
        }
        present.index += 1;
        if self.output.is_empty() {
            append(out, record.document())?;
        }
        record.row().pass_metadata(out)?;
        Ok(true)
    }
}

impl Keying for WindowFields {
    fn write_keyed(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<Option<usize>, DocumentError> {
        self.write_key(row, out)?;
        let key_length = out.len();
        append(out, row.bytes()).map(|()| Some(key_length))
    }
}

impl<H: Host> Sink<H> for Windowing<H> {
    fn keying(&self) -> Option<Arc<dyn Keying>> {
        Some(self.stage.clone())
    }

    fn push_keyed(&mut self, key: &[u8], record: &[u8], context: &Context<H>) -> Result<(), H::Error> {
        let WindowPhase::Taking(sorter) = &mut self.state else { return Ok(()) };
        sorter.push(key, record, context)
    }
}

impl<H: Host> Operator<H> for Windowing<H> {
    fn push(&mut self, row: RowBytes<'_>, key: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        self.stage.write_key(&context.row(row), key)?;
        self.push_keyed(key, row.both(), context).map(|()| Flow::Nothing)
    }

    fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        Some(self)
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        if let WindowPhase::Taking(sorter) = std::mem::replace(&mut self.state, WindowPhase::Turning) {
            self.state = WindowPhase::Giving(sorter.finish()?, None);
        }
        Ok(())
    }

    fn next(&mut self, out: &mut Vec<u8>, context: &Context<H>) -> Result<bool, H::Error> {
        let WindowPhase::Giving(rows, present) = &mut self.state else { return Ok(false) };
        loop {
            if let Some(partition) = present {
                if self.stage.row(partition, out, context)? {
                    return Ok(true);
                }
                *present = None;
            }
            let Some(first) = rows.peek() else { return Ok(false) };
            // The key of a partition is a prefix of its rows' keys.
            let mut prefix = Vec::new();
            self.stage.write_partition_key(&context.row(first.row()), &mut prefix)?;
            *present = Some(self.stage.begin(Partition::gather(rows, &prefix, context)?, context)?);
        }
    }
}
