//! Which writes a leader refuses when a disk has only its reserve left, or when a tenant has reached its quota.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, SearchIndexChange, command::Action};

use crate::{
    engine::{
        databases::{Databases, check_quota},
        state::Changes,
    },
    error::StorageError,
    instance::Key,
};

/// Checks that there is room for the effect of a command on `database`.
///
/// # Errors
/// `DiskFull`.
pub fn check_command(
    databases: &Databases,
    database: DatabaseId,
    command: &Command,
) -> Result<(), StorageError> {
    match &command.action {
        Some(
            Action::Insert(_) | Action::Update(_) | Action::CreateCollection(_) | Action::CreateIndexes(_),
        ) => check_growth(databases, database),
        Some(Action::ChangeSearchIndexes(action)) if action.change() != SearchIndexChange::Drop => {
            check_growth(databases, database)
        }
        // A build that has begun within the quota is completed.
        Some(Action::BuildIndex(_)) => databases.space().check_growth().map_err(StorageError::DiskFull),
        Some(Action::Delete(_) | Action::Evict(_)) => {
            databases.space().check_delete().map_err(StorageError::DiskFull)
        }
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
        true => check_growth(databases, database),
        false => databases.space().check_delete().map_err(StorageError::DiskFull),
    }
}

fn check_growth(databases: &Databases, database: DatabaseId) -> Result<(), StorageError> {
    databases.space().check_growth().map_err(StorageError::DiskFull)?;
    check_quota(databases, database)
}
