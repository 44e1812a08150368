//! Databases and their collections.

use bson::Document;
use coffer_proto::v1::{
    CollectionInfo, DatabaseInfo, DropDatabaseRequest, ListCollectionsRequest, ReadConcern as WireConcern,
};

use crate::documents::Sender;
use crate::operation::Plan;
use crate::{Collection, Result};

/// Information about a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseSummary {
    /// Its name.
    pub name: String,
    /// The id that its directory and its key have on every member.
    pub id: u64,
    /// The number of collections.
    pub collections: u64,
    /// The number of documents.
    pub documents: u64,
    /// Size in bytes of its live files on the member that answered.
    pub size_on_disk: u64,
    /// It is a tenant's that this member can't read now. Its numbers may be old, or 0.
    pub locked: bool,
}

impl From<DatabaseInfo> for DatabaseSummary {
    fn from(info: DatabaseInfo) -> Self {
        let DatabaseInfo { name, id, collections, documents, size_on_disk, locked } = info;
        Self { name, id, collections, documents, size_on_disk, locked }
    }
}

/// Information about a collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectionSummary {
    /// Its name.
    pub name: String,
    /// The number of documents.
    pub documents: u64,
}

impl From<CollectionInfo> for CollectionSummary {
    fn from(info: CollectionInfo) -> Self {
        Self { name: info.name, documents: info.documents }
    }
}

/// The result of dropping a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseDropped {
    /// False if there was no such database.
    pub dropped: bool,
    /// The log index of the drop.
    pub applied_index: u64,
}

/// A handle to a database, which need not exist: the first write creates it.
#[derive(Clone, Debug)]
pub struct Database {
    pub(crate) sender: Sender,
    name: String,
}

impl Database {
    pub(crate) fn new(sender: Sender, name: String) -> Self {
        Self { sender, name }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// A handle to one of its collections, which need not exist.
    pub fn collection(&self, name: impl Into<String>) -> Collection {
        Collection::new(self.sender.clone(), self.name.clone(), name.into())
    }

    /// Lists the collections; empty if the database does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn list_collections(&self) -> Result<Vec<CollectionSummary>> {
        let request = ListCollectionsRequest {
            database: self.name.clone(),
            read_concern: WireConcern::Linearizable.into(),
        };
        let answer =
            self.sender
                .read(Plan::READ, request, |mut client, request| async move {
                    client.list_collections(request).await
                })
                .await?;
        Ok(answer.collections.into_iter().map(CollectionSummary::from).collect())
    }

    /// Runs a MongoDB command on the leader, such as `{collStats: "orders"}`, and returns MongoDB's reply. A write
    /// takes effect once, even if the driver retries it; `$out`, `$merge` and `getMore` are never retried.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) with MongoDB's code. Write errors within a batch are in the reply.
    pub async fn run_command(&self, command: &Document) -> Result<Document> {
        Ok(self.sender.run_command(&self.name, command).await?.document)
    }

    /// Drops the database with all its collections, and destroys its keys on every member.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn drop(&self) -> Result<DatabaseDropped> {
        let answer = self
            .sender
            .write(
                |token| DropDatabaseRequest { database: self.name.clone(), retry_token: Some(token) },
                |mut client, request| async move { client.drop_database(request).await },
            )
            .await?;
        Ok(DatabaseDropped { dropped: answer.dropped, applied_index: answer.applied_index })
    }
}
