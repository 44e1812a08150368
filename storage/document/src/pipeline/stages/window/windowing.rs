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
    DocumentError, Sort,
    accumulator::check_held,
    pipeline::{
        Host,
        context::Context,
        merge::Merge,
        operator::{Flow, Operator, check_row, check_size},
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
        append(out, record.document())?;
        let mut before = Vec::with_capacity(out.len() + 128);
        let (mut held, mut may_be_deeper) = (0, false);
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
            std::mem::swap(out, &mut before);
            out.clear();
            may_be_deeper |= field.can_deepen(&value);
            field.write(&before, value, out)?;
            check_size(out)?;
        }
        present.index += 1;
        if may_be_deeper {
            check_row(out)?;
        }
        Ok(true)
    }
}

impl<H: Host> Operator<H> for Windowing<H> {
    fn push(&mut self, row: &[u8], key: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let row = context.row(row);
        self.stage.write_partition_key(&row, key)?;
        if let Some(sort) = &self.stage.sort {
            sort.write_key(&row, Sort::key, key)?;
        }
        if let WindowPhase::Taking(sorter) = &mut self.state {
            sorter.push(key, row.bytes(), context)?;
        }
        Ok(Flow::Nothing)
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
            self.stage.write_partition_key(&context.row(first.document()), &mut prefix)?;
            *present = Some(self.stage.begin(Partition::gather(rows, &prefix, context)?, context)?);
        }
    }
}
