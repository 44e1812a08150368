//! Applies the unencrypted sections that log entries contain for the admin database, and for databases without a tenant.
//!
//! A section for a closed database may be [deferred](super::deferred), and a section for a damaged database waits in the backlog.
//!
//! Invariant: an entry's result, and its effect on other databases, do not depend on where the section goes.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{CommandResult, Section};

use super::{apply_section, batch::Batch, deferred};
use crate::{engine::records::ADMIN, error::StorageError, instance::as_dated_part, raft_types::LogId};

/// Applies `section`, or adds it to the backlog of its database. `entry` is the log id and the wall time of the entry that contains the
/// section. If the database does not exist, the result is a refusal.
///
/// # Errors
/// The disk fails, or the section does not fit this member's data.
pub fn apply(
    batch: &mut Batch<'_>,
    entry: (&LogId, i64),
    section: &Section,
) -> Result<CommandResult, StorageError> {
    let id = DatabaseId(section.database_id);
    // A replay can reach unencrypted sections from before the database's conversion, which its files have.
    let slot = batch.databases.map().get(id).ok().filter(|slot| id != ADMIN && slot.lock().is_none());
    let Some(slot) = slot else { return apply_section(batch, entry, section) };
    slot.backlog().note_entry(entry.0.index, entry.1);
    if !slot.is_damaged() && deferred::keep_closed(batch, &slot) {
        deferred::add(batch, entry, &slot, &as_dated_part(section));
    } else {
        match apply_section(batch, entry, section) {
            Err(StorageError::Locked(_)) if slot.is_damaged() => {}
            result => return result,
        }
        let applied_end = slot.applied_end();
        slot.backlog().append(applied_end, entry.0, entry.1, &as_dated_part(section));
        batch.note_backlog(id);
    }
    batch.touched.note_unrecorded(section.events.is_none());
    Ok(CommandResult { database_id: id.0, ..CommandResult::default() })
}
