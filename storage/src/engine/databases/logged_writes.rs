//! Reads the writes of databases back from the log, to fill the backlogs of damaged databases, of images and of checkpoints.

use std::ops::RangeInclusive;

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, SealedSection, command::Action};
use openraft::EntryPayload;

use crate::{
    LogStore, engine::records::databases_of, error::StorageError, instance::as_dated_part, raft_types::LogId,
};

/// How many bytes of the log `read_commands` reads into memory at a time.
const LOG_BUDGET: u64 = 8 << 20;

/// Reads the log entries with these `indexes`, and passes each encrypted section of a tenant to `take`, together
/// with its database, its entry's id and its entry's wall time. Decrypts nothing. Blocks.
///
/// # Errors
/// The errors of `take`; `Busy` if the log no longer has the entries; the disk fails.
pub fn read_sealed_sections(
    log: &LogStore,
    indexes: RangeInclusive<u64>,
    mut take: impl FnMut(DatabaseId, &LogId, i64, &SealedSection) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    read_commands(log, indexes, |log_id, command| {
        let Some(Action::Effects(effects)) = &command.action else { return Ok(()) };
        for section in &effects.sections {
            let Some(sealed) = &section.sealed else { continue };
            take(DatabaseId(section.database_id), log_id, command.now_ms, sealed)?;
        }
        Ok(())
    })
}

/// Reads the log entries with these `indexes`, and passes each write of the database `id` to `take` in the form of a backlog's
/// part, together with its entry's id and its entry's wall time. Decrypts nothing. Blocks.
///
/// # Errors
/// As [`read_sealed_sections`]; `Busy` also for a write that each member evaluates itself, which no backlog can hold.
pub fn read_parts(
    log: &LogStore,
    id: DatabaseId,
    indexes: RangeInclusive<u64>,
    mut take: impl FnMut(&LogId, i64, &SealedSection) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    read_commands(log, indexes, |log_id, command| match &command.action {
        Some(Action::Effects(effects)) => {
            let mut sections = effects.sections.iter().filter(|section| section.database_id == id.0);
            sections.try_for_each(|section| take(log_id, command.now_ms, &as_dated_part(section)))
        }
        _ if databases_of(command).contains(&id) => {
            Err(StorageError::Busy("the log has a write of release 0.1.0 to a damaged database"))
        }
        _ => Ok(()),
    })
}

/// Passes the commands of the log entries with these `indexes` to `take`, each with its entry's id. Blocks.
///
/// # Errors
/// As [`read_sealed_sections`].
pub(super) fn read_commands(
    log: &LogStore,
    indexes: RangeInclusive<u64>,
    mut take: impl FnMut(&LogId, &Command) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    let (mut next, last) = indexes.into_inner();
    while next <= last {
        let entries = log.read_present(next..=last, LOG_BUDGET)?;
        if entries.first().is_none_or(|first| first.log_id.index != next) {
            return Err(StorageError::Busy("the log was purged while a database was copied"));
        }
        next += entries.len() as u64;
        for entry in &entries {
            let EntryPayload::Normal(proposal) = &entry.payload else { continue };
            // An unreadable entry is skipped here, because applying the entry stops the member.
            take(&entry.log_id, &proposal.decode().unwrap_or_default())?;
        }
    }
    Ok(())
}
