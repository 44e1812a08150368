//! Leaves closed databases closed: their small sections wait in their backlogs until somebody needs the database.
//!
//! Invariants:
//! - An entry's result doesn't depend on whether its section is deferred.
//! - From its first deferred section until the batch is published, a database can't be opened, and all its sections are
//!   deferred. So whoever opens a database finds only published sections in the backlog.

use std::sync::Arc;

use coffer_proto::internal::v1::{EntryKind, SealedSection, command::Action};

use super::{Committed, batch::Batch, kind_of};
use crate::{
    engine::databases::{DatabaseSlot, Databases},
    raft_types::LogId,
};

/// Describes an entry whose sections may be deferred.
#[derive(Clone, Copy)]
pub struct Deferral {
    bytes: usize,
    /// Whether the entry is the set's own work, such as trimming events, which frees space only once it is applied.
    frees_space: bool,
}

impl Deferral {
    /// Returns `None` if the sections of `entry` must be applied at once. A change of the catalog must, because it can begin
    /// work that only an open database shows, such as an index build.
    pub fn of(databases: &Databases, entry: &Committed) -> Option<Self> {
        let command = entry.command().filter(|command| matches!(command.action, Some(Action::Effects(_))))?;
        let frees_space = match kind_of(command) {
            EntryKind::Insert | EntryKind::Update | EntryKind::Delete | EntryKind::Transaction => false,
            EntryKind::Internal => true,
            _ => return None,
        };
        let is_small = entry.bytes as u64 <= databases.options().thresholds.backlog_bytes;
        (is_small && databases.backlogs().are_in_use()).then_some(Self { bytes: entry.bytes, frees_space })
    }

    /// Whether the entry's section can wait in the backlog of `slot`.
    pub fn fits(self, databases: &Databases, slot: &DatabaseSlot) -> bool {
        databases.backlogs().has_room(slot, self.bytes, self.frees_space)
    }
}

/// Whether the current entry's section for the unlocked database of `slot` is to be deferred. If so, the database stays closed
/// until the batch is published, and the caller must call [`add`].
pub fn keep_closed(batch: &mut Batch<'_>, slot: &Arc<DatabaseSlot>) -> bool {
    if batch.keeps_closed(slot.id()) {
        return true;
    }
    let Some(deferral) = batch.deferral else { return false };
    let kept = slot.keep_closed().filter(|_| deferral.fits(batch.databases, slot));
    kept.map(|kept| batch.hold(kept)).is_some()
}

/// Adds a section to the backlog of `slot`, where it waits until the database is needed. `entry` is the log id and the wall time
/// of the entry that contains the section.
pub fn add(batch: &mut Batch<'_>, entry: (&LogId, i64), slot: &DatabaseSlot, section: &SealedSection) {
    let applied_end = slot.applied_end();
    slot.backlog().defer(applied_end, entry.0, entry.1, section);
    slot.lock().iter().for_each(|lock| lock.key_state.note_deferred_write());
    batch.note_backlog(slot.id());
    batch.databases.backlogs().note_deferred(section.bytes.len());
}
