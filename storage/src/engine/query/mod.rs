//! Reads of the databases. Each uses one snapshot and never blocks a write.
//!
//! ```text
//! FindQuery ──────┐                  ┌─ by _id: one get
//!                 ├─ Snapshot ─ plan ┼─ Search ─────────────────────┐
//! AggregateQuery ─┘                  └─ ReadHost ─ pipeline ─ spill ┴─ Cursor
//! ```

mod aggregate;
mod aggregate_query;
mod collated;
mod collection_stats;
mod cursor;
mod database_stats;
pub(super) mod definition;
mod demand;
mod distinct;
mod duplicates;
mod examined;
mod explain;
mod find;
mod find_query;
mod find_rows;
mod find_shape;
mod hash;
mod host_rows;
pub(super) mod listing;
pub(super) mod maintenance;
mod pipeline_rows;
mod read_host;
pub(super) mod requested_sort;
mod resumed_reader;
mod sample;
mod search;
mod series;
mod set_aside;
pub(super) mod spill;
mod statistics;
mod tailable;
mod validate;
mod views;

pub use aggregate_query::AggregateQuery;
pub use collection_stats::{CollectionStats, IndexStats};
pub use cursor::Cursor;
pub use database_stats::DatabaseStats;
pub use explain::{Executed, Operation, Verbosity};
pub use find_query::FindQuery;
pub use hash::{CollectionHash, StateHash};
pub use listing::{BuildProgress, CollectionSummary, DatabaseSummary, IndexSummary, options_document};
pub use maintenance::TtlIndex;
pub use sample::Sample;
pub use statistics::Observer;
pub use tailable::TailableCursor;
