//! `$setWindowFields`: fields computed from a row and its neighbours.
//!
//! | file | content |
//! | --- | --- |
//! | `parse` | the syntax of the stage |
//! | `bounds` | the rows in a window |
//! | `function` | the functions; `slope`, `moving_average` and `carried` have their own files |
//! | `partition` | the rows of a partition, in memory or in a temporary record |
//! | `frame`, `gathered`, `interpolation`, `rank` | functions applied to a partition |
//! | `windowing` | the running stage |

mod bounds;
mod carried;
mod covariance;
mod frame;
mod function;
mod gathered;
mod interpolation;
mod moving_average;
mod parse;
mod partition;
mod rank;
mod slope;
mod spread;
mod windowing;

use function::Function;
use spread::Spread;
pub(super) use windowing::Windowing;

use crate::{Sort, expression::Expression, pipeline::plain_path::PlainPath};

/// Adds fields computed from a row and its neighbours in the partition.
pub(in crate::pipeline) struct WindowFields {
    /// What divides the rows.
    partition: Option<Expression>,
    /// Their order in a partition.
    sort: Option<Sort>,
    /// The field by which they are ordered, if there is only one.
    sort_field: Option<PlainPath>,
    output: Vec<(Spread, Function)>,
}

#[cfg(test)]
mod tests;
