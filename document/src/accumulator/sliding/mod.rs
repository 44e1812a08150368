//! Accumulators over sliding windows whose result can't be derived from the previous one when a row leaves. They keep
//! all inputs ordered, so that the cost per row doesn't grow with the window.

mod extreme;
mod inputs;
mod numbers;
mod percentile;
mod ranking;
mod set;

use bson::Bson;

pub(super) use extreme::SlidingExtreme;
pub(crate) use inputs::Inputs;
pub(super) use percentile::SlidingPercentile;
pub(super) use ranking::SlidingRanking;
pub(super) use set::SlidingSet;

use crate::DocumentError;

/// An accumulator that selects its result among the inputs of a window. The caller stores the inputs; the accumulator
/// stores their numbers.
pub(crate) trait Sliding: Send {
    /// The last of `inputs` was added.
    fn add(&mut self, inputs: &Inputs) -> Result<(), DocumentError>;

    /// The first input, `gone` with this number, has left.
    fn remove(&mut self, number: u64, gone: &Option<Bson>);

    /// The result of all inputs in the window.
    fn value(&self, inputs: &Inputs) -> Result<Bson, DocumentError>;

    /// Its approximate memory in bytes, without the inputs.
    fn held(&self) -> usize;
}
