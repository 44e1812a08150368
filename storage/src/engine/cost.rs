//! Which writes take so little time that moving to a blocking thread would take longer.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, Section, command::Action, key_change::Value};

use super::databases::Databases;
use crate::instance::Key;

/// Bytes of commands, times their cost, that need no blocking thread: about a millisecond.
pub const SHORT_BYTES: usize = 128 << 10;

/// Deleted documents may have to be read, and saved for their events.
const FEW_DELETED: usize = 4;

/// The same for a section of a tenant's database.
const SHORT_ENCRYPTED_BYTES: usize = 4 << 10;

/// The time for a byte of a command, relative to an insert without indexes. `None` if its size doesn't limit its time:
/// it searches, runs conditions that a user has defined, reads large values, or its database is closed.
pub fn cost_of_byte(databases: &Databases, command: &Command) -> Option<usize> {
    let open = |id| databases.map().get(DatabaseId(id)).ok()?.used_instance();
    let is_plain = |section: &Section| {
        let mut changes = section.changes.iter();
        let deleted =
            changes.clone().filter(|change| change.value.is_none() && change.key.starts_with(Key::DOCUMENTS));
        open(section.database_id).is_some()
            && section.pieces.is_none()
            // What it changes is hidden, but so few bytes can't name many documents.
            && section.sealed.as_ref().is_none_or(|sealed| sealed.bytes.len() <= SHORT_ENCRYPTED_BYTES)
            && deleted.count() <= FEW_DELETED
            && changes.all(|change| {
                !matches!(change.value, Some(Value::Delta(_))) && !Key::is_of_catalog(&change.key)
            })
    };
    match command.action.as_ref()? {
        Action::Insert(insert) => open(insert.database_id)?.catalog().insert_cost(),
        Action::Effects(effects) => effects.sections.iter().all(is_plain).then_some(1),
        _ => None,
    }
}
