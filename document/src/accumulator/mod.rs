//! Accumulators of `$group`, `$bucket`, `$bucketAuto` and `$setWindowFields`: `$sum`, `$push`, `$top` and the others.
//!
//! Invariants:
//! - A result depends on the inputs and their order alone.
//! - What a state holds is counted ([`AccumulatorState::held`]) and bounded ([`crate::MAX_ACCUMULATED_BYTES`]).
//!
//! | file | content |
//! | --- | --- |
//! | `definition` | the table of accumulators |
//! | `parse` | their syntax |
//! | `state` | the state of an accumulator; each kind has its own file |
//! | `sliding/` | accumulators for sliding windows that need more than the running state |

mod choice;
mod count;
mod definition;
mod deviation;
mod end;
mod end_many;
mod extreme;
mod flattened;
mod footprint;
mod input;
mod merged;
mod packed;
mod parse;
mod percentile;
mod pushed;
mod ranking;
mod set;
mod sliding;
mod state;
mod sum;

use std::{borrow::Cow, fmt};

use bson::{Bson, Document};

pub(crate) use footprint::footprint;
pub(crate) use packed::Packed;
pub(crate) use pushed::check_held;
pub(crate) use sliding::{Inputs, Sliding};
pub(crate) use state::AccumulatorState;

use crate::{
    Collation, DocumentError, Variables,
    expression::Expression,
    raw::{RawValue, Row},
};
use definition::Definition;
use input::Input;

/// A parsed accumulator.
#[derive(Clone)]
pub(crate) struct Accumulator {
    definition: &'static Definition,
    input: Input,
    settings: Settings,
    /// `n` or `p`, if it is not known before the accumulator starts.
    late: Option<LateSetting>,
}

#[derive(Clone)]
enum LateSetting {
    /// `n`, from the fields of the group's `_id`.
    CountOfGroup(Expression),
    /// `n` and `p`, from the variables of a `$lookup`.
    Count(Expression),
    Percentiles(Expression),
}

/// The parameters that are known before the first input.
#[derive(Clone, Default)]
struct Settings {
    /// `n`.
    count: usize,
    /// `p`.
    percentiles: Vec<f64>,
    /// How values compare.
    collation: Collation,
}

impl Accumulator {
    /// Parses `{$operator: argument}`.
    ///
    /// # Errors
    ///
    /// 15952 for an unknown operator; those of each operator for its argument.
    pub(crate) fn parse(
        operator: &str,
        argument: &Bson,
        variables: &Variables,
    ) -> Result<Self, DocumentError> {
        parse::parse(operator, argument, variables)
    }

    /// Its input from `row`.
    #[inline]
    pub(crate) fn input<'r>(&'r self, row: &'r Row<'r>) -> Result<RawValue<'r>, DocumentError> {
        self.input.of(row)
    }

    /// Creates the state for `group`, the fields of the group's `_id`.
    pub(crate) fn start(
        &self,
        group: &Document,
        variables: &Variables,
    ) -> Result<Box<dyn AccumulatorState>, DocumentError> {
        Ok((self.definition.start)(self.settings(group, variables)?.as_ref()))
    }

    /// Creates the state for a sliding window; `None` if [`Accumulator::start`] suffices.
    pub(crate) fn slide(&self, variables: &Variables) -> Result<Option<Box<dyn Sliding>>, DocumentError> {
        let Some(slide) = self.definition.slide else { return Ok(None) };
        Ok(Some(slide(self.settings(&Document::new(), variables)?.as_ref())))
    }

    fn settings(&self, group: &Document, variables: &Variables) -> Result<Cow<'_, Settings>, DocumentError> {
        let Some(late) = &self.late else { return Ok(Cow::Borrowed(&self.settings)) };
        let mut settings = self.settings.clone();
        match late {
            LateSetting::CountOfGroup(count) | LateSetting::Count(count) => {
                settings.count = parse::count(count.evaluate(group, variables)?.as_ref())?;
            }
            LateSetting::Percentiles(parts) => {
                settings.percentiles = parse::percentiles(parts.evaluate(group, variables)?.as_ref())?
            }
        }
        Ok(Cow::Owned(settings))
    }

    /// Whether its state can grow much after the first input.
    pub(crate) fn grows(&self) -> bool {
        self.definition.grows
    }

    /// Whether it needs the group to start.
    pub(crate) fn depends_on_group(&self) -> bool {
        matches!(self.late, Some(LateSetting::CountOfGroup(_)))
    }

    /// Converts a result for a sliding window: a deviation is null if one of the values isn't numeric (MongoDB's manual,
    /// "$stdDevPop", "Window Values").
    pub(crate) fn in_window(&self, value: Bson) -> Bson {
        let is_deviation = matches!(self.definition.name, "$stdDevPop" | "$stdDevSamp");
        match value {
            Bson::Double(number) if is_deviation && number.is_nan() => Bson::Null,
            value => value,
        }
    }

    /// Whether `$setWindowFields` has an accumulator with this name.
    pub(crate) fn is_window_function(operator: &str) -> bool {
        definition::find(operator).is_some()
    }
}

impl fmt::Debug for Accumulator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Accumulator").field("operator", &self.definition.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
