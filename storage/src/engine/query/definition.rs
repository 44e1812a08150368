//! The metadata of a collection: `$out` copies it, and its rename compares it.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CollectionDefinition;

use crate::{
    engine::{Engine, state::State},
    error::StorageError,
    instance::CollectionId,
};

impl Engine {
    /// The current options and indexes of a collection, or that it does not exist, for a command that expects them.
    /// Blocks.
    ///
    /// # Errors
    /// The database does not exist, or the disk fails.
    pub fn collection_definition(
        &self,
        database: DatabaseId,
        name: &str,
    ) -> Result<CollectionDefinition, StorageError> {
        collection_definition(&self.state(database)?, name)
    }
}

/// The current metadata, the same on every member.
///
/// # Errors
/// The record is unreadable.
pub fn collection_definition(state: &State, name: &str) -> Result<CollectionDefinition, StorageError> {
    let Some(record) = state.collection_or_view(name)? else { return Ok(CollectionDefinition::default()) };
    let catalog = state.catalog().collection(CollectionId(record.id));
    Ok(CollectionDefinition {
        exists: true,
        options: Some(catalog.options.clone()),
        indexes: catalog.secondary_indexes().map(|index| index.record.specification.clone()).collect(),
    })
}
