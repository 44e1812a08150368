//! The Raft log of a member: entries, vote, committed log id, checkpoint record, and records about peers.
//!
//! The log is a sequence of records in segment files. A change is made in memory first (`known_log`), where readers see
//! it immediately, and is queued for the sync thread (`sync_thread`). That thread writes and syncs everything that was
//! queued since its last sync, and then completes the waiting callbacks in order. `storage/docs/raft-log.md` describes
//! the format.
//!
//! Several names here end in `end`. Such a value is an exclusive bound: one more than the last index, or 0 if there is
//! none.
//!
//! # Invariants
//!
//! * Votes and entries are written to one stream, in the order of openraft's calls. A completed callback therefore
//!   means that all earlier writes are on stable storage too.
//! * An entry stays in memory until it is on stable storage, so a read never waits for the sync thread.
//! * The flushed position never includes an entry that was truncated and not written again.
//! * A read determines its range and pins its entries under one lock, so a truncation cannot come between the two
//!   steps.
//! * openraft's main loop, which also answers heartbeats, waits for the disk only when a vote must be synced, or when
//!   more than 128 MiB of entries are queued.
//! * Indexes have no gap, the terms of entries and votes never decrease, and no committed entry is truncated. These
//!   rules are asserted before anything is written, so a bug elsewhere stops the member and leaves its log intact.
//! * No entry is purged beyond the checkpoint record. Databases have no WAL, so the log has the only durable copy of
//!   later entries.
//! * After the first I/O error, nothing more is written, and `LogStore::failed` reports the error. The process must
//!   then exit.

mod appender;
pub(crate) mod copy;
#[cfg(test)]
mod crash_tests;
pub(crate) mod directory;
mod disk_delay;
mod durability;
#[cfg(test)]
mod fixture;
mod founding;
mod known_log;
#[cfg(test)]
mod migration_tests;
mod offline;
mod peer_memory;
mod raft_storage;
#[cfg(test)]
mod read_tests;
pub(crate) mod reader;
mod recent;
pub(crate) mod recovery;
mod rewrite;
mod rolled_back;
mod shared_feature;
mod shared_log;
mod store;
pub(crate) mod stored;
mod sync_thread;
mod wall_clock;

pub(crate) use directory::LogDirectory;
pub use peer_memory::PeerMemory;
pub use rolled_back::rolled_back;
pub use store::LogStore;
pub use wall_clock::WallClock;
