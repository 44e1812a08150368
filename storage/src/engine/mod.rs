//! The databases of a member. A write passes these modules once, from top to bottom.
//!
//! | module | job |
//! | --- | --- |
//! | `state` | a published, immutable state of a database, with an optional overlay: the one thing that anybody reads |
//! | `query` | finds, pipelines and explanations over a state |
//! | `evaluate` | a write command and a state give an effect |
//! | `sequencer` | on the leader: evaluates a database's writes in order, on the effects of those before them |
//! | `transaction` | on the leader: a snapshot with private changes, and who may write which keys |
//! | `apply` | effects become write batches, and are published |
//! | `streams` | the stored events, and the readers that follow them or a capped collection |
//! | `databases` | opening, closing, dropping, recovery |

mod apply;
mod cost;
mod databases;
#[allow(clippy::module_inception)] // the type that the module is named after
mod engine;
mod evaluate;
mod feature_in_force;
mod log_archive;
mod log_time;
mod query;
mod restoration;
pub mod sequencer;
mod snapshot_traffic;
mod state;
pub mod streams;
mod system_cache;
mod system_kind;
mod system_record;
pub mod transaction;

pub(crate) use apply::Committed;
pub(crate) use cost::{SHORT_BYTES, cost_of_byte};
pub use databases::{
    ADMIN, DatabaseSlot, Databases, LatePin, TEMPORARY_PREFIX, catalog_entry, for_all, note_of, read_catalog,
    stored_membership,
};
pub use engine::{Engine, database_dir};
pub use evaluate::{check_delete, check_update, check_update_and_insert};
pub use log_archive::LogHold;
pub use query::{
    AggregateQuery, BuildProgress, CollectionHash, CollectionStats, CollectionSummary, Cursor, DatabaseStats,
    DatabaseSummary, FindQuery, IndexStats, IndexSummary, Observer, Operation, Sample, StateHash,
    TailableCursor, TtlIndex, Verbosity, options_document,
};
pub use restoration::{DatabaseLoader, Restoration, UNACCEPTED_RESTORE};
pub use snapshot_traffic::{Sending, SendingGuard, StagingGuard, StagingPlace};
pub use state::{Cancel, ReadSnapshot, ReadState, SNAPSHOT_TOO_OLD};
pub use system_kind::SystemKind;
pub use system_record::SystemRecord;
