//! The databases of a member. Each module uses only those on lower floors, which a test checks.
//!
//! | module | job |
//! | --- | --- |
//! | `engine`, `recovery`, `restoration` | build the parts, after a start or from a backup |
//! | `sequencer` | on the leader: evaluates a database's writes in order, on the effects of those before them |
//! | `tenants` | locks and unlocks the databases of tenants |
//! | `transaction` | on the leader: a snapshot with private changes, and who may write which keys |
//! | `apply` | effects become write batches, and are published |
//! | `query` | finds, pipelines, explanations and statistics |
//! | `streams` | the readers that follow events or a capped collection |
//! | `evaluate` | a write command and a state give an effect |
//! | `system`, `sessions`, `keys`, `log_archive` | system records, retry records, key rotation, the log for backups |
//! | `repairs` | finds the damaged databases |
//! | `databases` | opening, closing, publishing, flushing |
//! | `records` | what a database stores besides documents |
//! | `state` | an immutable state of a database, with an optional overlay: the one thing that anybody reads |

mod amendments;
mod apply;
mod copies;
mod cost;
mod databases;
#[allow(clippy::module_inception)] // the type that the module is named after
mod engine;
mod evaluate;
mod keys;
mod log_archive;
mod query;
mod records;
mod recovery;
mod repairs;
mod restoration;
pub mod sequencer;
mod sessions;
mod snapshot_traffic;
mod state;
pub mod streams;
mod system;
mod tenants;
pub mod transaction;

pub use amendments::Amendments;
pub(crate) use apply::{Committed, databases_of};
pub use copies::{Copies, CopyProgress};
pub(crate) use cost::{SHORT_BYTES, cost_of_byte};
#[cfg(test)]
pub(crate) use databases::Work;
pub use databases::{
    COPY_DIR, DatabaseMap, DatabaseSlot, Databases, LatePin, OPENING_LIMIT, REPAIR_MARKER, ReadSnapshot,
    SourceSnapshotName, TenantQueue, database_dir, note_of, read_parts, read_sealed_sections,
};
pub use engine::Engine;
pub use evaluate::{check_delete, check_update, check_update_and_insert};
pub use keys::{DatabaseKeyProgress, DropState, LogRewrite, StorageKeys};
pub use log_archive::{LogArchive, LogHold, reassemble_entry};
pub use query::{
    AggregateQuery, BuildProgress, Catalogs, CollectionHash, CollectionStats, Cursor, DatabaseStats,
    DatabaseSummary, FindQuery, IndexStats, IndexSummary, Integrity, Observer, Operation, Queries, Sample,
    StateHash, Statistics, TailableCursor, TtlIndex, Verbosity,
};
pub use records::{
    ADMIN, ClusterClock, CollectionSummary, RESTORED_BUCKETS_PREFIX, SHREDDING_ORDER, SystemKind,
    SystemRecord, TEMPORARY_PREFIX, TenantRecords, catalog_entry, detach_stored, detach_stored_wrap,
    is_staged, options_document, read_catalog, role_tag, staged_collection, stored_membership, user_tag,
};
pub use repairs::{Repairs, ScrubFile};
pub use restoration::{DatabaseLoader, Restoration};
pub use sessions::Sessions;
pub use snapshot_traffic::{Sending, SendingGuard, StagingGuard};
pub use state::{Cancel, ReadState};
pub use system::{SystemRecords, UNACCEPTED_RESTORE};
pub use tenants::{TenantStatus, Tenants};
