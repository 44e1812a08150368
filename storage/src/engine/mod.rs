//! The databases of a member. A write passes these modules once, from top to bottom.
//!
//! | module | job |
//! | --- | --- |
//! | `state` | a published, immutable state of a database, with an optional overlay: the one thing that anybody reads |
//! | `query` | finds, pipelines and explanations over a state |
//! | `evaluate` | a write command and a state give an effect |
//! | `sequencer` | on the leader: evaluates a database's writes in order, on the effects of those before them |
//! | `apply` | effects become write batches, and are published |
//! | `databases` | opening, closing, dropping, recovery |

mod apply;
mod cancel;
mod collection_form;
mod cost;
mod database_slot;
mod databases;
#[allow(clippy::module_inception)] // the type that the module is named after
mod engine;
mod evaluate;
mod hash;
mod index_upkeep;
mod listing;
mod log_archive;
mod log_time;
mod query;
mod recovery;
mod requested_sort;
mod rest;
mod restoration;
pub mod sequencer;
mod snapshot_traffic;
mod spill;
mod state;
mod system_kind;
mod system_record;

pub(crate) use apply::Committed;
pub use cancel::Cancel;
pub(crate) use cost::{SHORT_BYTES, cost_of_byte};
pub use database_slot::{DatabaseSlot, LatePin};
pub use databases::{ADMIN, Databases};
pub use engine::{Engine, database_dir};
pub use evaluate::{check_delete, check_update, check_update_and_insert};
pub use hash::{CollectionHash, StateHash};
pub use index_upkeep::TtlIndex;
pub use listing::{BuildProgress, CollectionSummary, DatabaseSummary, IndexSummary};
pub use log_archive::LogHold;
pub use query::{
    AggregateQuery, CollectionStats, Cursor, DatabaseStats, FindQuery, IndexStats, Observer, Operation,
    Verbosity,
};
pub use recovery::{catalog_entry, read_catalog, stored_membership};
pub use rest::{TEMPORARY_PREFIX, note_of};
pub use restoration::{DatabaseLoader, Restoration, UNACCEPTED_RESTORE};
pub use snapshot_traffic::{Sending, SendingGuard, StagingGuard, StagingPlace};
pub use system_kind::SystemKind;
pub use system_record::SystemRecord;
