//! Runs queries in the state that their caller reads. MongoDB's commands and the typed calls both come through here.

use std::sync::Arc;

use coffer_keyring::DatabaseId;
use coffer_proto::v1::ReadConcern;
use coffer_replica::{ServiceError, Serving};
use coffer_storage::{AggregateQuery, Cancel, Cursor, FindQuery, ReadSnapshot, ReadState, StorageError};

use super::in_database;
use crate::transactions::SessionTransaction;

/// A query that returns documents.
pub enum Query {
    /// A filter, with its sort and projection.
    Find(Box<FindQuery>),
    /// A pipeline.
    Aggregate(Box<AggregateQuery>),
}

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

    /// Opens the cursor of `query` if it needs no disk: the way to another thread and back takes longer than a look into
    /// memory, and most finds are of one document.
    ///
    /// # Errors
    /// As [`in_database`].
    pub fn open_in_memory(
        &self,
        serving: &Serving,
        name: &str,
        query: &Query,
    ) -> Result<Option<Cursor>, ServiceError> {
        let (Self::Newest, Query::Find(query)) = (self, query) else { return Ok(None) };
        in_database(serving, name, "find a document", |id| serving.engine.queries().find_in_memory(id, query))
    }

    /// Opens the cursor of `query` in the database `name`. Blocks.
    ///
    /// # Errors
    /// As [`Scope::query`].
    pub fn open(
        &self,
        serving: &Serving,
        name: &str,
        query: Query,
        cancel: Cancel,
    ) -> Result<Cursor, ServiceError> {
        let queries = serving.engine.queries();
        self.query(serving, name, "open a cursor", |database, state| match query {
            Query::Find(query) => queries.find(FindQuery { database, state, cancel, ..*query }),
            Query::Aggregate(query) => {
                queries.aggregate(AggregateQuery { database, state, cancel, ..*query })
            }
        })
    }

    /// The number of documents that match `query`, and the log index of their state. Blocks.
    ///
    /// # Errors
    /// As [`Scope::query`].
    pub fn count(&self, serving: &Serving, name: &str, query: FindQuery) -> Result<(u64, u64), ServiceError> {
        self.query(serving, name, "count documents", |database, state| {
            serving.engine.queries().count(FindQuery { database, state, ..query })
        })
    }

    /// As [`in_database`], for a query that takes its state.
    ///
    /// # Errors
    /// Those of [`in_database`]; the snapshot is too old, or the transaction has ended.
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
