//! Which writes a leader refuses when a disk has only its reserve left, or when a tenant has reached its quota.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, SearchIndexChange, command::Action};
use prost::Message;

use super::Origin;
use crate::{
    engine::{
        databases::{Databases, Growth, check_quota, note_growth},
        state::Changes,
    },
    error::StorageError,
    instance::Key,
};

/// The size of a BSON document without fields.
const EMPTY_DOCUMENT_BYTES: usize = 5;

/// Checks that there is room for the `changes` that a command makes in `database`.
///
/// # Errors
/// `DiskFull`.
pub fn check_command(
    databases: &Databases,
    database: DatabaseId,
    (command, changes): (&Command, &Changes),
    origin: Origin,
) -> Result<(), StorageError> {
    let bytes = changes.size_in_bytes();
    let check_growth = |growth| check_growth(databases, database, growth, origin);
    match &command.action {
        Some(Action::Insert(_) | Action::Update(_)) => check_growth(Growth::Write(bytes)),
        // Applications ensure their collections and indexes when they start, and must be able to start in order to delete.
        Some(Action::CreateCollection(_) | Action::CreateIndexes(_))
            if takes_ids(changes) || !changes.catalog_changes().is_empty() =>
        {
            check_growth(Growth::Build(bytes))
        }
        Some(Action::ModifyCollection(action)) => {
            // Only validators and the pipelines of views can be large. Other options, such as an expiry, can free room.
            let has_validator =
                action.validator.as_ref().is_some_and(|validator| validator.len() > EMPTY_DOCUMENT_BYTES);
            if (has_validator || action.view_pipeline.is_some()) && !changes.catalog_changes().is_empty() {
                return check_quota_of(databases, database, Growth::Write(bytes), origin);
            }
            note_growth(databases, database, action.encoded_len());
            Ok(())
        }
        Some(Action::ChangeSearchIndexes(action)) if action.change() != SearchIndexChange::Drop => {
            check_growth(Growth::Build(bytes))
        }
        // A step that ends a build with a failure only deletes.
        Some(Action::BuildIndex(action)) if action.exceeds_quota => Ok(()),
        // The leader proposes the steps, but a client has asked for the index.
        Some(Action::BuildIndex(action)) if action.counts_toward_quota => {
            self::check_growth(databases, database, Growth::Build(bytes), Origin::Client)
        }
        Some(Action::BuildIndex(_)) => databases.space().check_growth().map_err(StorageError::DiskFull),
        Some(Action::Delete(_) | Action::Evict(_)) => check_delete(databases, database, changes),
        _ => Ok(()),
    }
}

/// Checks that there is room for the `changes` that a transaction makes in `database`.
///
/// # Errors
/// `DiskFull`.
pub fn check_commit(
    databases: &Databases,
    database: DatabaseId,
    changes: &Changes,
) -> Result<(), StorageError> {
    match takes_ids(changes) || changes.with_prefix(Key::DOCUMENTS).any(|(_, value)| value.is_some()) {
        true => check_growth(databases, database, Growth::Write(changes.size_in_bytes()), Origin::Client),
        false => check_delete(databases, database, changes),
    }
}

/// Whether `changes` create a collection or an index.
fn takes_ids(changes: &Changes) -> bool {
    changes.get(Key::NEXT_ID).is_some()
}

fn check_growth(
    databases: &Databases,
    database: DatabaseId,
    growth: Growth,
    origin: Origin,
) -> Result<(), StorageError> {
    databases.space().check_growth().map_err(StorageError::DiskFull)?;
    check_quota_of(databases, database, growth, origin)
}

fn check_quota_of(
    databases: &Databases,
    database: DatabaseId,
    growth: Growth,
    origin: Origin,
) -> Result<(), StorageError> {
    let is_limited = origin == Origin::Client && databases.tenant_of(database).is_some();
    match is_limited.then(|| databases.name(database)).flatten() {
        Some(name) => check_quota(databases, &name, growth),
        None => Ok(()),
    }
}

fn check_delete(databases: &Databases, database: DatabaseId, changes: &Changes) -> Result<(), StorageError> {
    databases.space().check_delete().map_err(StorageError::DiskFull)?;
    note_growth(databases, database, changes.size_in_bytes());
    Ok(())
}
