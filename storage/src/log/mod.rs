//! The Raft log of a member: entries, vote, committed log id, checkpoint record, and records about peers.
//!
//! It is a sequence of records in segment files. Changes are readable immediately. One thread writes and syncs all changes
//! since its last sync, and then completes their callbacks in order. `docs/raft-log.md` describes the format.
//!
//! Invariants
//! * Votes and entries go to one stream in openraft's order; a completed callback means that everything up to it is on
//!   stable storage.
//! * An entry stays in memory until it is on stable storage, so reads never depend on the writer.
//! * The flushed index never includes an entry that was truncated and not written again.
//! * The range of a read and its entries are determined under one lock, so a truncation comes before or after both.
//! * openraft's loop waits for the disk only when it grants a new vote.
//! * Indexes have no gap, terms and votes never fall, and no committed entry is truncated. These are asserted before anything is
//!   written, so a fault elsewhere ends the member and leaves its log intact.
//! * Nothing is purged beyond the checkpoint record.
//! * After the first I/O error, nothing more is written, and `failed` is set: the process must exit.

mod appender;
pub(crate) mod copy;
#[cfg(test)]
mod crash_tests;
pub(crate) mod directory;
mod durability;
#[cfg(test)]
mod fixture;
mod known_log;
#[cfg(test)]
mod migration_tests;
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
