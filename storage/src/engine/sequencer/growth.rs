//! Which writes a leader refuses when a disk has only its reserve left, or when a tenant has reached its quota.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, SearchIndexChange, command::Action};

use super::Origin;
use crate::{
    engine::{
        databases::{Databases, check_quota, note_growth},
        state::Changes,
    },
    error::StorageError,
    instance::Key,
};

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
    let check_growth = || check_growth(databases, database, changes, origin);
    match &command.action {
        Some(
            Action::Insert(_) | Action::Update(_) | Action::CreateCollection(_) | Action::CreateIndexes(_),
        ) => check_growth(),
        Some(Action::ChangeSearchIndexes(action)) if action.change() != SearchIndexChange::Drop => {
            check_growth()
        }
        // A build that has begun within the quota is completed.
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
    match changes.with_prefix(Key::DOCUMENTS).any(|(_, value)| value.is_some()) {
        true => check_growth(databases, database, changes, Origin::Client),
        false => check_delete(databases, database, changes),
    }
}

fn check_growth(
    databases: &Databases,
    database: DatabaseId,
    changes: &Changes,
    origin: Origin,
) -> Result<(), StorageError> {
    databases.space().check_growth().map_err(StorageError::DiskFull)?;
    let is_limited = origin == Origin::Client && databases.tenant_of(database).is_some();
    match is_limited.then(|| databases.name(database)).flatten() {
        Some(name) => check_quota(databases, &name, changes.size_in_bytes()),
        None => Ok(()),
    }
}

fn check_delete(databases: &Databases, database: DatabaseId, changes: &Changes) -> Result<(), StorageError> {
    databases.space().check_delete().map_err(StorageError::DiskFull)?;
    note_growth(databases, database, changes.size_in_bytes());
    Ok(())
}
