//! How `$lookup`, `$graphLookup` and `$unionWith` get the documents of another collection.
//!
//! | file | content |
//! | --- | --- |
//! | `sub_pipeline` | the stages over the other collection |
//! | `finder` | chooses between an index, a table and a planned search |
//! | `table` | the other collection in memory |
//! | `values` | the values that are looked for |

mod finder;
mod sub_pipeline;
mod table;
mod values;

pub(super) use finder::{Finder, equal_to_one_of};
pub(super) use sub_pipeline::SubPipeline;
