//! The query planner: selects an index, and the ranges of its keys to scan.
//!
//! Invariants:
//! - Members that evaluate a command from the log use [`plan`] and must find the same documents, so its choices never
//!   change. Reads and the leader choose among [`plans`] by [`best_by_trial`], which is free to improve.
//! - Its ranges can include more than the matches, never less; the filter is then evaluated again.
//! - Each match is returned once, however many keys it has, without storing earlier ones.
//!
//! | file | content |
//! | --- | --- |
//! | `request`, `hint`, `index_range` | what is asked for |
//! | `conjunction`, `implication` | conditions that hold together, and what follows from them |
//! | `indexed`, `bound`, `derived`, `access`, `order` | what one index can do for them |
//! | `index_selection`, `choice`, `ranges`, `jumps` | which indexes are taken, and what is read of them |
//! | `ranked`, `nearest` | `$text` and `$near` |
//! | `trial` | which of several plans does the least work |
//! | `planned`, `groups`, `explain` | the plan |
//! | `read_collection`, `matches`, `returned_key` | its execution |

mod access;
mod bound;
mod choice;
mod conjunction;
mod derived;
mod explain;
mod groups;
mod hint;
mod implication;
mod index_range;
mod index_selection;
mod indexed;
mod jumps;
mod lead;
mod matches;
mod met;
mod nearest;
mod order;
mod planned;
mod ranges;
mod ranked;
mod read_collection;
mod rejected;
mod request;
mod returned_key;
mod scan;
mod trial;

pub use groups::GroupEnds;
pub use hint::Hint;
pub use index_range::IndexRange;
pub use index_selection::{plan, plans};
pub use lead::Lead;
pub use matches::Matches;
pub use met::MetDocuments;
pub use nearest::Nearest;
pub use planned::Plan;
pub(crate) use ranked::no_near_index;
pub use read_collection::{Match, ReadCollection, Stored, Stream};
pub use request::{CountKeys, IndexCandidate, PlanRequest};
pub use scan::{Direction, Scan, Source};
pub use trial::{Winner, best_by_trial};

use crate::clause::{Clause, Edge, FieldClause, FieldKeys, Intervals, KeyRange, point};

#[cfg(test)]
mod tests;
