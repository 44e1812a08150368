//! Copies all databases to a member that is behind the start of the log, while writes go on.
//!
//! The leader sends one database at a time, each as it is at that moment. Between the chunks, it sends the new writes to the
//! databases that the receiver already has. So each byte travels once, nobody keeps the log for the whole copy, and the copy ends
//! whenever the link is faster than the writes. The admin database comes last, as it is after the entry at which the copy ends.
//!
//! A [repair](super::Repair) is a copy of a single database, which any peer can send.
//!
//! The receiver saves its progress, and any leader can continue from there. In a copy of many databases, the new files
//! become durable together, with one sync before each save.
//!
//! Invariants:
//! - The files and the backlog of each copied database have all its writes up to one log index, which is the same for all.
//! - Only applied entries are sent, so a change of leader takes nothing back.
//! - A copy waits for no entry to commit, because the leader's majority may depend on the receiver.
//! - The receiver's record lists only what is durable. A database leaves the record before its files are deleted.
//! - RocksDB never changes a database in the record without its own syncs, which keep the files consistent at a crash.

mod deferred_syncs;
mod incoming;
mod link;
mod positions;
mod receiver;
mod record;
mod sender;
mod source_snapshot;
mod transfer;

pub use link::CopyLink;
pub use receiver::CopyReceiver;
pub(super) use receiver::SingleCopy;
pub(crate) use record::{remove_overtaken_copy, reseal_copy};
pub use sender::CopySender;
pub use source_snapshot::read_export;

use crate::error::StorageError;

/// The error for a step that no correct leader sends.
fn invalid(why: &str) -> StorageError {
    StorageError::Snapshot(why.to_owned())
}
