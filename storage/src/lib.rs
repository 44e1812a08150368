//! Storage of a member: its encrypted log and databases.
//!
//! ```text
//! raft ──────► log (encrypted segments)            durable before it is acknowledged
//!   │ committed and on this member's stable storage
//!   ▼
//! engine ────► one RocksDB per database, no WAL    replayed from the log after a crash
//!   │
//!   ├─ checkpoint   flushes, records, allows purging the log
//!   ├─ snapshot     copies for lagging members, and pinned views for backups
//!   └─ recovery     replays the log before openraft starts
//!           every file ──► encrypted_fs ──► disk
//! ```
//!
//! Invariants: acknowledged writes are on stable storage in the logs of a majority. A database never contains the
//! effect of an entry that this member's own log has not synced. Purged entries are in database files on stable
//! storage.

mod blocking;
mod checkpoint;
mod clock;
mod cluster_time;
mod disk_space;
pub mod encrypted_fs;
mod engine;
mod error;
mod instance;
mod legacy;
mod log;
pub mod meter;
mod options;
mod panics;
mod raft_types;
mod rotation;
#[cfg(any(test, feature = "simulation"))]
pub mod simulation;
mod snapshot;
mod state_machine;
#[cfg(test)]
mod testing;
mod thresholds;
mod wipe;
pub mod write_stages;

/// The types of the Raft implementation, and their records.
pub mod raft {
    pub use crate::{
        raft_types::{
            Entry, LeaderId, LogId, Membership, Node, Outcome, Payload, Proposal, SnapshotMeta,
            StoredMembership, TypeConfig, Vote, WriteAnswer, WriteResponder, wire,
        },
        snapshot::Snapshot,
        state_machine::Raft,
    };
}

pub use blocking::blocking;
pub use checkpoint::{Checkpointer, Upkeep};
pub use clock::Clock;
pub use cluster_time::ClusterTime;
pub use coffer_search::{DEFAULT_NAME as DEFAULT_SEARCH_INDEX, IndexKind as SearchIndexKind};
pub use disk_space::{DiskSpace, Room};
pub use engine::{
    ADMIN, AggregateQuery, Amendments, BuildProgress, Cancel, Catalogs, ClusterClock, CollectionHash,
    CollectionStats, CollectionSummary, Copies, CopyProgress, Cursor, DatabaseKeyProgress, DatabaseLoader,
    DatabaseStats, DatabaseSummary, Databases, DropState, Engine, FindQuery, IndexStats, IndexSummary,
    Integrity, LogArchive, LogHold, OPENING_LIMIT, Observer, Operation, Queries, RESTORED_BUCKETS_PREFIX,
    ReadSnapshot, ReadState, Repairs, Restoration, SHREDDING_ORDER, Sample, ScrubFile, Sessions, StateHash,
    Statistics, StorageKeys, SystemKind, SystemRecord, SystemRecords, TEMPORARY_PREFIX, TailableCursor,
    TenantQueue, TenantRecords, TenantStatus, Tenants, TtlIndex, UNACCEPTED_RESTORE, Verbosity, check_delete,
    check_update, check_update_and_insert, detach_stored, detach_stored_wrap, is_staged, options_document,
    reassemble_entry, role_tag, staged_collection, user_tag,
};
pub use engine::{sequencer, streams, transaction};
pub use error::StorageError;
pub use instance::{
    APPLY_STALLS, DamageRecord, DamageReport, DamagedDatabase, RepairStage, opener::remove_tree,
};
pub use log::{LogStore, PeerMemory, WallClock, rolled_back};
pub use options::{OPEN_DATABASE_BYTES, StorageOptions};
pub use panics::{contain_panic, panic_is_contained};
pub use raft_types::{FEATURE, Feature, Features};
pub use rotation::{KeyMaintenance, rebuild_form, remove_clear_copies};
pub use snapshot::{
    CopyLink, CopyReceiver, CopySender, PinnedDatabase, PinnedDatabases, Repair, Replacement, SnapshotSource,
    read_export,
};
pub use state_machine::StateMachine;
pub use thresholds::Thresholds;
pub use wipe::{database_closes, on_wiped_stack, wipe_freed_memory, wipe_stack};
