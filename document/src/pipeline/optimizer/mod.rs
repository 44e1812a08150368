//! Reduces the work of a pipeline.
//!
//! Invariant: the rows and their order stay the same. An error can vanish with the work for a row that a later stage drops.
//!
//! | file | content |
//! | --- | --- |
//! | `rules` | moves filters, sorts and limits towards the documents |
//! | `origin` | which fields a stage leaves as they are |
//! | `needs` | the fields that later stages read, through joins and unions |

mod needs;
mod origin;
mod rules;

pub(super) use needs::{narrow, read_fields, set_fields};
pub(super) use origin::flag;
pub(super) use rules::{first_rows, reorder};
