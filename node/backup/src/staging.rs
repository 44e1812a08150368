//! Copies restored collections into temporary ones of the running replica set, as `$out` does.
//!
//! Invariant: all entries are proposed in one term. The next leader drops the temporary collections of earlier terms.

use std::sync::Arc;
use std::time::Duration;

use bson::Document;
use bytes::Bytes;
use coffer_archive::ArchiveError;
use coffer_commands::maintenance::temporary_collection;
use coffer_commands::write::{self, Write};
use coffer_document::validate_namespace;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{
    ChangeSearchIndexes, CollectionDefinition, CollectionOptions, CreateCollection, CreateIndexes,
    DropCollection, InsertDocuments,
};
use coffer_proto::wire::ENTRY_TARGET_BYTES;
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};
use coffer_storage::Restoration;
use tokio::sync::mpsc;

use crate::backups::Backups;
use crate::error::{Result, refuse};
use crate::record::RAFT_LIMIT;

/// Most documents of one entry, so that applying it delays nobody.
const MAX_DOCUMENTS: usize = 2000;

/// Time limit of one entry.
pub(crate) const ENTRY_LIMIT: Duration = Duration::from_secs(60);

/// What a scratch directory sends to the replica set.
pub(crate) enum Piece {
    /// The next collection, with the names that it will have.
    Collection { database: String, name: String, definition: Box<CollectionDefinition> },
    /// Of the last collection.
    Documents(Vec<Bytes>),
}

/// A temporary collection.
#[derive(Clone)]
pub(crate) struct Staged {
    pub(crate) database: DatabaseId,
    pub(crate) temporary_name: String,
    /// The name that it will get.
    pub(crate) name: String,
}

/// The temporary collections of one restore.
pub(crate) struct Staging {
    backups: Arc<Backups>,
    serving: Arc<Serving>,
    term: u64,
    /// Otherwise `expireAfterSeconds` is left out.
    pub(crate) keeps_expiry: bool,
    /// Whether it writes also while the tenant's requests are refused.
    pub(crate) is_of_whole_tenant: bool,
    pub(crate) has_removed_expiry: bool,
    pub(crate) collections: Vec<Staged>,
    pub(crate) documents: u64,
}

/// Sends a collection of a scratch directory, which will be the collection `name` of the database `to`. Blocks.
pub(crate) fn send_collection(
    restored: &Restoration,
    (database, collection): (DatabaseId, &str),
    (to, name): (&str, &str),
    pieces: &mpsc::Sender<Piece>,
) -> Result<()> {
    let send =
        |piece| -> Result<()> { Ok(pieces.blocking_send(piece).map_err(|_| ArchiveError::Cancelled)?) };
    let definition = Box::new(restored.engine().catalogs().collection_definition(database, collection)?);
    send(Piece::Collection { database: to.to_owned(), name: name.to_owned(), definition })?;
    let mut batch = Vec::new();
    let mut bytes = 0;
    restored.documents(database, collection, |document| {
        bytes += document.len();
        batch.push(document);
        if bytes < ENTRY_TARGET_BYTES && batch.len() < MAX_DOCUMENTS {
            return Ok(());
        }
        bytes = 0;
        send(Piece::Documents(std::mem::take(&mut batch)))
    })?;
    if batch.is_empty() { Ok(()) } else { send(Piece::Documents(batch)) }
}

impl Staging {
    pub(crate) fn new(backups: Arc<Backups>, serving: Arc<Serving>, term: u64) -> Self {
        Self {
            backups,
            serving,
            term,
            keeps_expiry: false,
            is_of_whole_tenant: false,
            has_removed_expiry: false,
            collections: Vec::new(),
            documents: 0,
        }
    }

    pub(crate) async fn add(&mut self, piece: Piece) -> Result<()> {
        match piece {
            Piece::Collection { database, name, definition } => {
                self.create(database, name, *definition).await
            }
            Piece::Documents(documents) => self.insert(documents).await,
        }
    }

    /// Drops the temporary collections, now or when that is possible.
    pub(crate) async fn discard(&mut self) {
        for Staged { database, temporary_name, .. } in std::mem::take(&mut self.collections) {
            let collection = DropCollection { database_id: database.0, name: temporary_name };
            self.backups.commands.abandoned.discard(&self.serving, collection, RAFT_LIMIT).await;
        }
    }

    async fn create(
        &mut self,
        database: String,
        name: String,
        definition: CollectionDefinition,
    ) -> Result<()> {
        validate_namespace(&database, &name).map_err(ServiceError::from)?;
        let database = self
            .write(move |mut write| {
                let database = database.clone();
                async move { write.database_or_new(&database).await }
            })
            .await?;
        let database_id = database.0;
        let temporary_name = temporary_collection(self.term, rand::random());
        self.collections.push(Staged { database, temporary_name: temporary_name.clone(), name });
        let mut options = definition.options.filter(|options| *options != CollectionOptions::default());
        if !self.keeps_expiry {
            self.has_removed_expiry |=
                options.as_mut().and_then(|options| options.expire_after_seconds.take()).is_some();
        }
        let create =
            CreateCollection { database_id, name: temporary_name.clone(), options, ..Default::default() };
        self.put(Action::CreateCollection(create)).await?;
        if !definition.search_indexes.is_empty() {
            let create = ChangeSearchIndexes {
                database_id,
                collection: temporary_name.clone(),
                indexes: definition.search_indexes,
                ..ChangeSearchIndexes::default()
            };
            self.put(Action::ChangeSearchIndexes(create)).await?;
        }
        if definition.indexes.is_empty() {
            return Ok(());
        }
        let specifications = definition.indexes.iter().map(|index| self.specification(index)).collect();
        self.put(Action::CreateIndexes(CreateIndexes {
            database_id,
            collection: temporary_name,
            specifications,
        }))
        .await
    }

    /// With its expiry, an index may delete the older documents before anybody has seen them.
    fn specification(&mut self, index: &Bytes) -> Bytes {
        let mut specification = Document::from_reader(index.as_ref()).unwrap_or_default();
        if self.keeps_expiry || specification.remove("expireAfterSeconds").is_none() {
            return index.clone();
        }
        self.has_removed_expiry = true;
        specification.to_vec().map_or_else(|_| index.clone(), Into::into)
    }

    async fn insert(&mut self, documents: Vec<Bytes>) -> Result<()> {
        let Some(Staged { database, temporary_name, .. }) = self.collections.last().cloned() else {
            return Ok(());
        };
        self.documents += documents.len() as u64;
        let insert = InsertDocuments {
            database_id: database.0,
            collection: temporary_name,
            documents,
            ordered: true,
            // The documents may be older than the validator.
            bypass_validation: true,
            ids_ms: 0,
            ids_number: 0,
        };
        self.put(Action::Insert(insert)).await
    }

    /// Proposes one entry.
    pub(crate) async fn put(&self, action: Action) -> Result<()> {
        self.write(move |mut write| {
            let action = action.clone();
            async move {
                let failure = write.put(action).await?.failures.into_iter().next();
                failure.map_or(Ok(()), |failure| {
                    Err(Refusal::from_command(failure.error.unwrap_or_default()).into())
                })
            }
        })
        .await
    }

    /// Runs a write in this restore's term, and waits for a place among the clients' writes.
    async fn write<T, F>(&self, run: impl Fn(Write) -> F + Send + Sync) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ServiceError>> + Send + 'static,
    {
        let term = self.term;
        let deadline = Deadline::after(ENTRY_LIMIT);
        loop {
            let in_term = |mut write: Write| {
                if self.is_of_whole_tenant {
                    write.mark_as_restore();
                }
                let work = (write.within_term() == term).then(|| run(write));
                async move {
                    work.ok_or_else(|| refuse::<ServiceError>("the leader changed: start the restore again"))?
                        .await
                }
            };
            match write::begin(&self.backups.commands, deadline, None, ENTRY_TARGET_BYTES, in_term).await {
                Err(ServiceError::Overloaded { retry_after, .. }) if !deadline.is_over() => {
                    tokio::time::sleep(retry_after).await
                }
                result => return Ok(result?),
            }
        }
    }
}
