//! Finds the entries of a shipped log that create, drop or rename databases and collections.

use coffer_archive::{ArchiveError, Segment};
use coffer_proto::internal::v1::EntryKind;
use coffer_proto::internal::v1::command::Action;
use coffer_storage::StorageError;
use coffer_storage::raft::wire;

use crate::error::Result;

/// Returns the command in the entry `index` if the command can create, drop or rename a database or a collection. Returns `None`
/// for any other entry, and if the chain's key of the entry's database was destroyed or needs a tenant's key.
///
/// The entry of a tenant doesn't show its command, so the result has the entry's encrypted effects instead.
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
