//! Copies restored collections into *staged* collections of the running replica set. A staged collection is
//! temporary, and users can't list, read or change it. Once all are complete, one log entry, the *switch*, gives
//! them their names.
//!
//! Invariant: all entries of a restore are proposed in one term. The next leader drops the staged collections of earlier terms.

mod indexes;
mod source;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bson::Document;
use bytes::Bytes;
use coffer_commands::write::{self, Write};
use coffer_document::validate_namespace;
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{
    ChangeSearchIndexes, CollectionDefinition, CollectionOptions, CreateCollection, CreateIndexes,
    DropCollection, IndexReference, InsertDocuments, ModifyCollection, SearchIndexDefinition,
};
use coffer_proto::wire::ENTRY_TARGET_BYTES;
use coffer_replica::{Deadline, PausePoint, Refusal, ServiceError, Serving};
use coffer_storage::sequencer::SwitchKind;
use coffer_storage::{SystemKind, staged_collection};

use self::indexes::{LateIndexes, prepare_unique};
pub(crate) use self::source::{Piece, PieceSender};
use crate::backups::Backups;
use crate::error::{Result, refuse};
use crate::record::RAFT_LIMIT;

/// The time limit of one log entry of a restore.
pub(crate) const ENTRY_LIMIT: Duration = Duration::from_secs(60);

/// If this member has applied the switch of the restore `id`, and no later switch of that `kind`, returns the switch's undo index.
pub(crate) fn applied_switch(serving: &Serving, kind: SwitchKind, id: u64) -> Result<Option<u64>> {
    let last = serving.engine.system().record(SystemKind::Backup, kind.record())?;
    Ok(last.filter(|last| *last.value == id.to_be_bytes()).map(|last| last.revision))
}

/// A temporary collection that a restore fills, and renames at the end.
pub(crate) struct Staged {
    database: DatabaseId,
    temporary_name: String,
    /// The name that the collection gets when the restore is complete.
    name: String,
}

/// The staged collections of one restore.
pub(crate) struct Staging {
    backups: Arc<Backups>,
    serving: Arc<Serving>,
    term: u64,
    /// Whether collections and indexes keep their `expireAfterSeconds`.
    pub(crate) keeps_expiry: bool,
    /// Set for the restore of a whole tenant, which writes even while that tenant is suspended or at its quota.
    pub(crate) whole_tenant: Option<TenantId>,
    /// If set, the only databases that the restore may fill. The restore then creates none.
    pub(crate) only_into: Option<Vec<DatabaseId>>,
    /// Whether any `expireAfterSeconds` was left out.
    pub(crate) has_removed_expiry: bool,
    pub(crate) collections: Vec<Staged>,
    /// The number of documents in all staged collections.
    pub(crate) documents: u64,
}

impl Staging {
    pub(crate) fn new(backups: Arc<Backups>, serving: Arc<Serving>, term: u64) -> Self {
        Self {
            backups,
            serving,
            term,
            keeps_expiry: false,
            whole_tenant: None,
            only_into: None,
            has_removed_expiry: false,
            collections: Vec::new(),
            documents: 0,
        }
    }

    /// Writes one piece of a restored collection to the replica set.
    pub(crate) async fn add(&mut self, piece: Piece) -> Result<()> {
        match piece {
            Piece::Collection { database, name, definition } => {
                self.create(&database, name, *definition).await?
            }
            Piece::Documents(documents) => self.insert(documents).await?,
            Piece::LateIndexes(late) => self.add_late_indexes(late).await?,
        }
        self.serving.reach(PausePoint::RestorePieceStaged).await;
        Ok(())
    }

    /// Drops the staged collections. A collection whose database takes no writes now is dropped later.
    pub(crate) async fn discard(&mut self) {
        for Staged { database, temporary_name, .. } in std::mem::take(&mut self.collections) {
            let collection = DropCollection { database_id: database.0, name: temporary_name };
            self.backups.commands.abandoned.discard(&self.serving, collection, RAFT_LIMIT).await;
        }
    }

    /// For each database, the temporary names of its staged collections with the names that the switch gives them.
    pub(crate) fn names(&self) -> BTreeMap<DatabaseId, Vec<(String, String)>> {
        let mut names = BTreeMap::<_, Vec<_>>::new();
        for Staged { database, temporary_name, name } in &self.collections {
            names.entry(*database).or_default().push((temporary_name.clone(), name.clone()));
        }
        names
    }

    /// Returns the id of the database `name`, and creates the database if necessary.
    pub(crate) async fn database_or_new(&self, name: &str) -> Result<DatabaseId> {
        let database = self
            .write(|mut write| {
                let name = name.to_owned();
                async move { write.database_or_new(&name).await }
            })
            .await?;
        // The database must belong to the restored tenant. Otherwise a change of the tenant's patterns during
        // the restore would store the tenant's documents outside the tenant's key.
        if self.whole_tenant.is_some()
            && self.serving.engine.databases().tenant_of(database) != self.whole_tenant
        {
            return Err(refuse(format!(
                "the database {name} is not under the tenant's key: check the tenant's patterns, and start the restore again"
            )));
        }
        Ok(database)
    }

    async fn create(&mut self, database: &str, name: String, definition: CollectionDefinition) -> Result<()> {
        validate_namespace(database, &name).map_err(ServiceError::from)?;
        let database = match &self.only_into {
            None => self.database_or_new(database).await?,
            Some(allowed) => {
                let present = self.serving.engine.databases().id(database).filter(|id| allowed.contains(id));
                let why = || {
                    format!("the database {database} was dropped during the restore: start the restore again")
                };
                present.ok_or_else(|| refuse::<ServiceError>(why()))?
            }
        };
        let temporary_name = staged_collection(self.term, rand::random());
        self.collections.push(Staged { database, temporary_name: temporary_name.clone(), name });
        let mut options = definition.options.filter(|options| *options != CollectionOptions::default());
        if !self.keeps_expiry {
            self.has_removed_expiry |=
                options.as_mut().and_then(|options| options.expire_after_seconds.take()).is_some();
        }
        let create =
            CreateCollection { database_id: database.0, name: temporary_name, options, ..Default::default() };
        self.put(Action::CreateCollection(create)).await?;
        self.create_search_indexes(definition.search_indexes).await?;
        self.create_indexes(&definition.indexes).await
    }

    /// The database id and the temporary name of the collection that is being filled.
    fn current(&self) -> (u64, String) {
        let staged = self.collections.last().expect("a collection's first piece has created it");
        (staged.database.0, staged.temporary_name.clone())
    }

    async fn insert(&mut self, documents: Vec<Bytes>) -> Result<()> {
        let (database_id, collection) = self.current();
        self.documents += documents.len() as u64;
        let insert = InsertDocuments {
            database_id,
            collection,
            documents,
            ordered: true,
            // Skip validation, because the documents may be older than the collection's validator.
            bypass_validation: true,
            ids_ms: 0,
            ids_number: 0,
        };
        self.put(Action::Insert(insert)).await
    }

    async fn add_late_indexes(&mut self, late: LateIndexes) -> Result<()> {
        for index in late.prepare_unique {
            let (database_id, name) = self.current();
            let modify = ModifyCollection {
                database_id,
                name,
                index: Some(IndexReference { name: index, ..IndexReference::default() }),
                index_options: prepare_unique().to_vec().expect("a flag can be encoded").into(),
                ..ModifyCollection::default()
            };
            self.put(Action::ModifyCollection(modify)).await?;
        }
        for build in &late.builds {
            self.create_indexes(build).await?;
        }
        self.create_search_indexes(late.search_indexes).await
    }

    async fn create_indexes(&mut self, indexes: &[Bytes]) -> Result<()> {
        if indexes.is_empty() {
            return Ok(());
        }
        let (database_id, collection) = self.current();
        let specifications = indexes.iter().map(|index| self.specification(index)).collect();
        self.put(Action::CreateIndexes(CreateIndexes { database_id, collection, specifications })).await
    }

    async fn create_search_indexes(&self, indexes: Vec<SearchIndexDefinition>) -> Result<()> {
        if indexes.is_empty() {
            return Ok(());
        }
        let (database_id, collection) = self.current();
        let create =
            ChangeSearchIndexes { database_id, collection, indexes, ..ChangeSearchIndexes::default() };
        self.put(Action::ChangeSearchIndexes(create)).await
    }

    /// Returns the specification with which to create `index`. Removes `expireAfterSeconds` unless
    /// `keeps_expiry` is set, because a TTL index would delete old restored documents before anybody has seen
    /// them.
    fn specification(&mut self, index: &Bytes) -> Bytes {
        let mut specification = Document::from_reader(index.as_ref()).unwrap_or_default();
        if self.keeps_expiry || specification.remove("expireAfterSeconds").is_none() {
            return index.clone();
        }
        self.has_removed_expiry = true;
        specification.to_vec().map_or_else(|_| index.clone(), Into::into)
    }

    /// Proposes `action` as one log entry, and waits until the entry is applied.
    async fn put(&self, action: Action) -> Result<()> {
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

    /// Runs a write, which fails if this restore's term has ended. Retries for up to [`ENTRY_LIMIT`] while
    /// the member is overloaded.
    async fn write<T, F>(&self, run: impl Fn(Write) -> F + Send + Sync) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ServiceError>> + Send + 'static,
    {
        let term = self.term;
        let deadline = Deadline::after(ENTRY_LIMIT);
        loop {
            let in_term = |mut write: Write| {
                if self.whole_tenant.is_some() {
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
