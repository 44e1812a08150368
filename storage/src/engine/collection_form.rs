//! The metadata of a collection: `$out` copies it, and its rename compares it.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CollectionForm;

use super::{Engine, state::State};
use crate::{error::StorageError, instance::CollectionId};

impl Engine {
    /// The current options and indexes of a collection, or that it does not exist, for a command that expects them.
    /// Blocks.
    ///
    /// # Errors
    /// The database does not exist, or the disk fails.
    pub fn collection_form(&self, database: DatabaseId, name: &str) -> Result<CollectionForm, StorageError> {
        collection_form(&self.state(database)?, name)
    }
}

/// The current metadata, the same on every member.
///
/// # Errors
/// The record is unreadable.
pub(super) fn collection_form(state: &State, name: &str) -> Result<CollectionForm, StorageError> {
    let Some(record) = state.collection(name)? else { return Ok(CollectionForm::default()) };
    let catalog = state.catalog().collection(CollectionId(record.id));
    Ok(CollectionForm {
        exists: true,
        options: Some(catalog.options.clone()),
        indexes: catalog.secondary_indexes().map(|index| index.record.specification.clone()).collect(),
    })
}
