//! Runs consecutive stages.
//!
//! Invariants:
//! - Rows pass without recursion, however many stages there are.
//! - A stage is dropped, with all its memory, as soon as its last row is out or no more rows are needed from it.

use std::collections::VecDeque;

use bson::Document;

use super::{Host, context::Context, operator::Operator, sink::Sink};

/// The unfinished stages of an execution.
pub(super) struct Chain<H> {
    operators: VecDeque<Box<dyn Operator<H>>>,
    /// Whether the first stage accepts rows.
    open: bool,
}

impl<H: Host> Chain<H> {
    pub(super) fn new(operators: impl IntoIterator<Item = Box<dyn Operator<H>>>) -> Self {
        Self { operators: operators.into_iter().collect(), open: true }
    }

    /// Whether rows may go in.
    pub(super) fn is_open(&self) -> bool {
        self.open
    }

    /// Takes a row, only after [`Chain::next`] has returned None, and returns one if it comes out.
    pub(super) fn push(&mut self, row: Document, context: &Context<H>) -> Result<Option<Document>, H::Error> {
        self.carry(0, row, context)
    }

    /// The first stage, if it is a [`Sink`].
    pub(super) fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        self.operators.front_mut()?.sink()
    }

    /// Signals the end of the input.
    pub(super) fn close(&mut self, context: &Context<H>) -> Result<(), H::Error> {
        if self.open {
            self.open = false;
            if let Some(first) = self.operators.front_mut() {
                first.end(context)?;
            }
        }
        Ok(())
    }

    /// The next output row; `None` if another input row is needed, or if [`Chain::is_open`] returns false, at the end.
    pub(super) fn next(&mut self, context: &Context<H>) -> Result<Option<Document>, H::Error> {
        loop {
            if let Some(row) = self.ready(context)? {
                return Ok(Some(row));
            }
            if self.open {
                return Ok(None);
            }
            // The first stage is finished.
            self.operators.pop_front();
            match self.operators.front_mut() {
                Some(next) => next.end(context)?,
                None => return Ok(None),
            }
        }
    }

    /// The next output row, if it comes from a sort and no later stage would decode it.
    pub(super) fn next_encoded(&mut self, context: &Context<H>) -> Result<Option<Vec<u8>>, H::Error> {
        while self.operators.iter().skip(1).all(|operator| operator.is_blind())
            && let Some(sorted) = self.operators.front_mut().and_then(|first| first.sorted())
            && let Some(record) = sorted.next_record()?
        {
            context.host.check()?;
            if self.carry(1, Document::new(), context)?.is_some() {
                return Ok(Some(record.into_encoded()));
            }
        }
        Ok(None)
    }

    /// Returns the next finished row. Later stages are polled first, so that earlier ones never buffer more than one
    /// row.
    fn ready(&mut self, context: &Context<H>) -> Result<Option<Document>, H::Error> {
        let mut at = self.operators.len();
        while at > 0 {
            at -= 1;
            if let Some(row) = self.operators[at].next(context)? {
                context.host.check()?;
                if let Some(row) = self.carry(at + 1, row, context)? {
                    return Ok(Some(row));
                }
                at = self.operators.len();
            }
        }
        Ok(None)
    }

    /// Passes a row from stage to stage, starting with `at`, until one keeps it or it is output.
    fn carry(
        &mut self,
        mut at: usize,
        row: Document,
        context: &Context<H>,
    ) -> Result<Option<Document>, H::Error> {
        let mut row = row;
        while let Some(operator) = self.operators.get_mut(at) {
            crate::memory::check()?;
            let next = operator.push(row, context)?;
            if operator.is_done() {
                self.operators.drain(..at);
                self.open = false;
                at = 0;
            }
            match next {
                Some(next) => row = next,
                None => return Ok(None),
            }
            at += 1;
        }
        Ok(Some(row))
    }
}
