//! The committed log for backups: the one way to read it, and the hold that keeps it until it is shipped.

use std::sync::PoisonError;

use coffer_proto::internal::v1::{ArchivedEntry, Command, DroppedDatabase, EntryKind, command::Action};
use openraft::EntryPayload;

use super::{ADMIN, Engine, apply::database_of};
use crate::{
    error::StorageError,
    raft_types::{Entry, wire},
};

/// With less free space, the log is not held: a gap in the backups is better than a member that can't write.
const KEPT_FREE: u64 = 1 << 30;

/// Entries that must not be purged yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogHold {
    /// The first of them.
    pub from: u64,
    /// If they take more, they are purged anyway.
    pub max_bytes: u64,
}

impl Engine {
    /// Sets or ends the hold.
    pub fn hold_log(&self, hold: Option<LogHold>) {
        *self.log_hold.lock().unwrap_or_else(PoisonError::into_inner) = hold;
    }

    /// The first entry that must not be purged.
    pub(crate) fn held_from(&self) -> u64 {
        let Some(LogHold { from, max_bytes }) = *self.log_hold.lock().unwrap_or_else(PoisonError::into_inner)
        else {
            return u64::MAX;
        };
        let held = self.log.bytes_from(from);
        let is_short_of_space = || {
            held > self.options.max_log_bytes
                && self.options.disk.free_space(&self.options.data_dir).is_ok_and(|free| free < KEPT_FREE)
        };
        if held > max_bytes || is_short_of_space() { u64::MAX } else { from }
    }

    /// Applied entries from `start` on, up to about `budget` bytes; `None` if the log no longer has the first. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn archived_entries(
        &self,
        start: u64,
        budget: u64,
    ) -> Result<Option<Vec<ArchivedEntry>>, StorageError> {
        let end = self.applied().map_or(0, |id| id.index + 1);
        if start >= end {
            return Ok(Some(Vec::new()));
        }
        let entries = self.log.read_present(start..end, budget)?;
        let reaches_back = entries.first().is_some_and(|entry| entry.log_id.index == start);
        Ok(reaches_back.then(|| entries.iter().map(archived).collect()))
    }
}

fn archived(entry: &Entry) -> ArchivedEntry {
    let command = match &entry.payload {
        // It was applied, so it can be decoded.
        EntryPayload::Normal(proposal) => proposal.decode().unwrap_or_default(),
        EntryPayload::Blank | EntryPayload::Membership(_) => Command::default(),
    };
    let (kind, dropped) = match &command.action {
        None | Some(Action::PutSystemRecord(_)) => (EntryKind::Internal, None),
        Some(Action::Insert(_)) => (EntryKind::Insert, None),
        Some(Action::Update(_)) => (EntryKind::Update, None),
        Some(Action::Delete(_)) => (EntryKind::Delete, None),
        Some(Action::CreateDatabase(_)) => (EntryKind::CreateDatabase, None),
        Some(Action::DropDatabase(drop)) => {
            let dropped = DroppedDatabase { id: drop.database_id, name: drop.name.clone() };
            (EntryKind::DropDatabase, Some(dropped).filter(|dropped| dropped.id != ADMIN.0))
        }
        Some(Action::DropCollection(_)) => (EntryKind::DropCollection, None),
        Some(_) => (EntryKind::Catalog, None),
    };
    ArchivedEntry {
        term: *entry.log_id.leader_id,
        database_id: database_of(&command).unwrap_or(ADMIN).0,
        time_ms: command.now_ms,
        // The seed is random for each call.
        fingerprint: crc32fast::hash(&command.seed.to_be_bytes()),
        kind: kind.into(),
        length: 0,
        entry: wire::encode_entry(entry).into(),
        dropped,
    }
}
