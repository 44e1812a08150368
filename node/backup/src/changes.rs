//! What an entry of a stored log does to the names of databases and collections.

use coffer_archive::{ArchiveError, Segment};
use coffer_proto::internal::v1::EntryKind;
use coffer_proto::internal::v1::command::Action;
use coffer_storage::StorageError;
use coffer_storage::raft::wire;

use crate::error::Result;

/// The command `index`, if it can create, drop or rename something, and its database was not shredded. A tenant's entry doesn't
/// show its command, so it is returned as its encrypted effects.
pub(crate) fn catalog_change(segment: &mut Segment, index: u64) -> Result<Option<Action>> {
    use EntryKind::{Catalog, CreateDatabase, DropCollection, DropDatabase};
    let described = segment.described(index).map(|entry| (entry.kind(), entry.database_id));
    let Some((Catalog | CreateDatabase | DropCollection | DropDatabase, database)) = described else {
        return Ok(None);
    };
    let bytes = match segment.entry(index, database) {
        Err(ArchiveError::Shredded(_) | ArchiveError::NeedsTenantKey(_)) => return Ok(None),
        bytes => bytes?,
    };
    let entry = wire::decode_entry(bytes)
        .map_err(|source| StorageError::Record { instance: "backup".to_owned(), source })?;
    Ok(match wire::command_of(&entry).and_then(|command| command.action) {
        Some(Action::Effects(effects)) if effects.sections.iter().all(|section| section.sealed.is_none()) => {
            effects.cause.and_then(|cause| cause.action)
        }
        action => action,
    })
}
