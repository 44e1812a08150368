//! Starts a read: pins its state, and selects its collation, whose default is part of that state.

use std::sync::Arc;

use coffer_document::{Collation, Variables, decode_document};

use super::{AggregateQuery, FindQuery};
use crate::engine::state::State;
use crate::{engine::databases::Databases, error::StorageError};

impl FindQuery {
    /// Pins its state, and sets the collation in the variables.
    pub(super) fn start(&mut self, databases: &Databases) -> Result<State, StorageError> {
        let database = databases.state_or(self.state.take(), self.database)?;
        let collation = select(&database, &self.collection, self.collation.as_ref())?;
        set(&mut self.variables, collation, &self.definitions)?;
        Ok(database)
    }
}

impl AggregateQuery {
    /// As [`FindQuery::start`]. The collation also applies to joined collections, as in MongoDB.
    pub(super) fn start(&mut self, databases: &Databases) -> Result<State, StorageError> {
        let database = databases.state_or(self.state.take(), self.database)?;
        let collation =
            select(&database, self.collection.as_deref().unwrap_or_default(), self.collation.as_ref())?;
        set(&mut self.variables, collation, &self.definitions)?;
        self.resolve_views(databases, &database)?;
        super::series::measure_without_index(self, &database)?;
        Ok(database)
    }
}

fn select(database: &State, collection: &str, given: Option<&Collation>) -> Result<Collation, StorageError> {
    match given {
        Some(collation) => Ok(collation.clone()),
        None => database
            .catalog()
            .default_collation(|| Ok(database.collection_or_view(collection)?.map(|record| record.id))),
    }
}

fn set(variables: &mut Arc<Variables>, collation: Collation, definitions: &[u8]) -> Result<(), StorageError> {
    if !collation.is_simple() {
        let collated = Variables::clone(variables).with_collation(collation);
        *variables = Arc::new(if definitions.is_empty() {
            collated
        } else {
            collated.define(&decode_document(definitions)?)?
        });
    }
    Ok(())
}
