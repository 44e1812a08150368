//! The databases of a member: applies commands in log order, and runs reads on views.

mod apply;
mod cancel;
mod collection_form;
mod collection_view;
mod database_slot;
mod databases;
#[allow(clippy::module_inception)] // the type that the module is named after
mod engine;
mod hash;
mod index_upkeep;
mod listing;
mod log_archive;
mod log_time;
mod progress;
mod read;
mod recovery;
mod requested_sort;
mod rest;
mod restoration;
mod snapshot_traffic;
mod spill;
mod system_kind;
mod system_record;

pub(crate) use apply::Committed;
pub use apply::{check_delete, check_update, check_update_and_insert};
pub use cancel::Cancel;
pub use database_slot::{DatabaseSlot, LatePin};
pub use databases::{ADMIN, Databases};
pub use engine::{Engine, database_dir};
pub use hash::{CollectionHash, StateHash};
pub use index_upkeep::TtlIndex;
pub use listing::{BuildProgress, CollectionSummary, DatabaseSummary, IndexSummary};
pub use log_archive::LogHold;
pub use read::{
    AggregateQuery, CollectionStats, Cursor, DatabaseStats, FindQuery, IndexStats, Observer, Operation,
    Verbosity,
};
pub use recovery::{catalog_entry, read_catalog, stored_membership};
pub use rest::{TEMPORARY_PREFIX, note_of};
pub use restoration::{DatabaseLoader, Restoration, UNACCEPTED_RESTORE};
pub use snapshot_traffic::{Sending, SendingGuard, StagingGuard, StagingPlace};
pub use system_kind::SystemKind;
pub use system_record::SystemRecord;
