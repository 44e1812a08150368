//! The state of a function over the rows in its window.

use bson::Bson;

use super::function::Gather;
use crate::{
    DocumentError, Variables,
    accumulator::{AccumulatorState, Inputs, Sliding, check_held},
};

/// The state of a function over the rows in its window.
pub(super) enum Gathered {
    /// Of rows that stay.
    Growing(Box<dyn AccumulatorState>),
    /// For rows that leave: the state can remove their inputs, or becomes stale if it can't.
    TakenBack { state: Box<dyn AccumulatorState>, inputs: Inputs, is_stale: bool },
    /// For rows that leave: the result is selected among their inputs.
    Sliding(Box<dyn Sliding>, Inputs),
}

impl Gathered {
    /// Creates the state; `slides` if rows will leave.
    pub(super) fn new(gather: &Gather, slides: bool, variables: &Variables) -> Result<Self, DocumentError> {
        if !slides {
            return Ok(Self::Growing(gather.start(variables)?));
        }
        Ok(match gather.slide(variables)? {
            Some(sliding) => Self::Sliding(sliding, Inputs::default()),
            None => {
                let state = gather.start(variables)?;
                Self::TakenBack { state, inputs: Inputs::default(), is_stale: false }
            }
        })
    }

    /// Adds the input from the next row.
    ///
    /// # Errors
    ///
    /// Those of the function, and `ExceededMemoryLimit` for a window that takes too much memory.
    pub(super) fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        match self {
            Self::Growing(state) => state.add(input)?,
            Self::TakenBack { state, inputs, .. } => {
                state.add(input.clone())?;
                inputs.push(input);
            }
            Self::Sliding(sliding, inputs) => {
                inputs.push(input);
                sliding.add(inputs)?;
            }
        }
        check_held("a window of $setWindowFields", self.held())
    }

    /// The index of the first row that can leave.
    pub(super) fn first(&self) -> Option<u64> {
        match self {
            Self::Growing(_) => None,
            Self::TakenBack { inputs, .. } | Self::Sliding(_, inputs) => inputs.first(),
        }
    }

    /// Removes the first row. [`Gathered::restore`] must follow after the last removal.
    pub(super) fn remove_first(&mut self) {
        match self {
            Self::Growing(_) => {}
            Self::TakenBack { state, inputs, is_stale } => {
                if let Some((_, gone)) = inputs.pop() {
                    *is_stale = *is_stale || !state.remove(&gone, inputs.values());
                }
            }
            Self::Sliding(sliding, inputs) => {
                if let Some((number, gone)) = inputs.pop() {
                    sliding.remove(number, &gone);
                }
            }
        }
    }

    /// Recomputes a stale state from the rows in the window.
    pub(super) fn restore(&mut self, gather: &Gather, variables: &Variables) -> Result<(), DocumentError> {
        if let Self::TakenBack { state, inputs, is_stale } = self
            && *is_stale
        {
            *state = gather.start(variables)?;
            inputs.values().iter().try_for_each(|input| state.add(input.clone()))?;
            *is_stale = false;
        }
        Ok(())
    }

    /// The result for the rows in the window.
    pub(super) fn value(&self) -> Result<Bson, DocumentError> {
        match self {
            Self::Growing(state) | Self::TakenBack { state, .. } => state.value(),
            Self::Sliding(sliding, inputs) => sliding.value(inputs),
        }
    }

    /// Its approximate memory in bytes.
    pub(super) fn held(&self) -> usize {
        match self {
            Self::Growing(state) => state.held(),
            Self::TakenBack { state, inputs, .. } => state.held().saturating_add(inputs.held()),
            Self::Sliding(sliding, inputs) => sliding.held().saturating_add(inputs.held()),
        }
    }
}
