//! Runs consecutive stages.
//!
//! Invariants:
//! - Rows pass without recursion, however many stages there are.
//! - A row that a stage rewrites keeps its metadata.
//! - A stage is dropped, with all its memory, as soon as its last row is out or no more rows are needed from it.

use std::{collections::VecDeque, mem};

use super::{
    Execution, Host, TakeRow,
    context::Context,
    operator::{Flow, Operator},
    sink::Sink,
};
use crate::RowBytes;

/// The unfinished stages of an execution. Its functions give finished rows to `take`, and return whether that wants more.
pub(super) struct Chain<H: Host> {
    operators: VecDeque<Box<dyn Operator<H>>>,
    input: Input<H>,
    /// The last row that a stage has written, and the place for the next.
    written: Vec<u8>,
    spare: Vec<u8>,
}

/// Where the first stage gets its rows.
enum Input<H: Host> {
    Caller,
    /// From the [sequel](Operator::sequel) of a stage that is gone; `None` while that runs.
    Sequel(Option<Box<Execution<H>>>),
    Ended,
}

impl<H: Host> Chain<H> {
    pub(super) fn new(operators: impl IntoIterator<Item = Box<dyn Operator<H>>>) -> Self {
        Self {
            operators: operators.into_iter().collect(),
            input: Input::Caller,
            written: Vec::new(),
            spare: Vec::new(),
        }
    }

    /// Adds a first stage, before any row.
    pub(super) fn prepend(&mut self, operator: Box<dyn Operator<H>>) {
        self.operators.push_front(operator);
    }

    /// Whether rows may go in.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.input, Input::Caller)
    }

    /// Takes a row for the stage `at`. After a pause, [`Chain::drain`] must come first.
    pub(super) fn push(
        &mut self,
        at: usize,
        row: RowBytes<'_>,
        context: &Context<H>,
        take: TakeRow<'_, H>,
    ) -> Result<bool, H::Error> {
        Ok(self.carry(at, Some(row), context, take)? && self.ready(context, take)?)
    }

    /// The stage `at`, if it keeps its input by a key.
    pub(super) fn sink(&mut self, at: usize) -> Option<&mut dyn Sink<H>> {
        self.operators.get_mut(at)?.sink()
    }

    /// Signals the end of the caller's rows.
    pub(super) fn close(&mut self, context: &Context<H>) -> Result<(), H::Error> {
        if self.is_open() { self.end_input(context) } else { Ok(()) }
    }

    /// Gives all rows that need no more from the caller.
    pub(super) fn drain(&mut self, context: &Context<H>, take: TakeRow<'_, H>) -> Result<bool, H::Error> {
        while self.ready(context, take)? {
            match &mut self.input {
                Input::Caller => return Ok(true),
                Input::Sequel(sequel) => match sequel.take().filter(|sequel| !sequel.is_done()) {
                    Some(sequel) => {
                        if !self.follow(sequel, context, take)? {
                            break;
                        }
                    }
                    None => self.end_input(context)?,
                },
                Input::Ended => match self.operators.pop_front() {
                    Some(finished) => self.input = Input::Sequel(finished.sequel(context)?),
                    None => return Ok(true),
                },
            }
        }
        Ok(false)
    }

    /// Frees the last rows, which an idle cursor would hold without counting them.
    pub(super) fn release_buffers(&mut self) {
        (self.written, self.spare) = Default::default();
    }

    fn end_input(&mut self, context: &Context<H>) -> Result<(), H::Error> {
        self.input = Input::Ended;
        self.operators.front_mut().map_or(Ok(()), |first| first.end(context))
    }

    fn follow(
        &mut self,
        mut sequel: Box<Execution<H>>,
        context: &Context<H>,
        take: TakeRow<'_, H>,
    ) -> Result<bool, H::Error> {
        let mut wants_more = true;
        sequel.run_with_metadata(&mut |row| {
            wants_more = self.push(0, row, context, take)?;
            Ok(wants_more && matches!(self.input, Input::Sequel(_)))
        })?;
        if let Input::Sequel(paused) = &mut self.input {
            *paused = Some(sequel);
        }
        Ok(wants_more)
    }

    /// Gives the rows that stages have ready. Later stages are polled first, so that earlier ones never buffer more than one
    /// row.
    fn ready(&mut self, context: &Context<H>, take: TakeRow<'_, H>) -> Result<bool, H::Error> {
        let mut at = self.operators.len();
        while at > 0 {
            at -= 1;
            self.written.clear();
            if self.operators[at].next(&mut self.written, context)? {
                context.host.check()?;
                if !self.carry(at + 1, None, context, take)? {
                    return Ok(false);
                }
                at = self.operators.len();
            }
        }
        Ok(true)
    }

    /// Passes `row`, or else the written one, from stage to stage until one keeps it or it is output.
    fn carry(
        &mut self,
        mut at: usize,
        mut row: Option<RowBytes<'_>>,
        context: &Context<H>,
        take: TakeRow<'_, H>,
    ) -> Result<bool, H::Error> {
        while let Some(operator) = self.operators.get_mut(at) {
            crate::memory::check()?;
            self.spare.clear();
            let input = row.unwrap_or_else(|| RowBytes::split(&self.written));
            let flow = operator.push(input, &mut self.spare, context)?;
            if operator.is_done() {
                self.operators.drain(..at);
                self.input = Input::Ended;
                at = 0;
            }
            match flow {
                Flow::Nothing => return Ok(true),
                Flow::Same => {}
                Flow::Written => {
                    input.pass_metadata(&mut self.spare)?;
                    mem::swap(&mut self.written, &mut self.spare);
                    row = None;
                }
            }
            at += 1;
        }
        take(row.unwrap_or_else(|| RowBytes::split(&self.written)))
    }
}
