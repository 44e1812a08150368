//! Which state of the databases a query reads.

use std::sync::Arc;

use coffer_keyring::DatabaseId;
use coffer_proto::v1::ReadConcern;
use coffer_replica::{ServiceError, Serving};
use coffer_storage::{ReadSnapshot, ReadState, StorageError};

use super::in_database;
use crate::transactions::SessionTransaction;

/// Which state of the databases a query reads.
#[derive(Clone, Default)]
pub enum Scope {
    /// The published one.
    #[default]
    Newest,
    /// That of a snapshot session.
    Snapshot(Arc<ReadSnapshot>),
    /// That of a transaction, whose turn the caller has.
    Transaction(Arc<SessionTransaction>),
}

impl Scope {
    /// Its transaction, if any.
    pub fn transaction(&self) -> Option<&Arc<SessionTransaction>> {
        if let Self::Transaction(transaction) = self { Some(transaction) } else { None }
    }

    /// What is left to do for the `wanted` read concern: a snapshot is as fresh as it was.
    pub fn concern(&self, wanted: ReadConcern) -> ReadConcern {
        if matches!(self, Self::Newest) { wanted } else { ReadConcern::Local }
    }

    /// As [`in_database`], for a query that takes its state.
    ///
    /// # Errors
    /// The same; the snapshot is too old, or the transaction has ended.
    pub fn query<T>(
        &self,
        serving: &Serving,
        name: &str,
        what: &'static str,
        query: impl FnOnce(DatabaseId, Option<ReadState>) -> Result<T, StorageError>,
    ) -> Result<T, ServiceError> {
        let state = match self {
            Self::Newest => return in_database(serving, name, what, |database| query(database, None)),
            Self::Snapshot(snapshot) => snapshot
                .read(serving.engine.databases(), name)
                .map_err(|error| ServiceError::from_storage(what, &error))?,
            Self::Transaction(transaction) => transaction.read(&serving.engine, name)?,
        };
        in_database(serving, name, what, |_| query(state.database(), Some(state)))
    }
}
