//! Writes: each call is checked, then proposed as one command or several, then answered from their results.

use std::future::Future;
use std::sync::Arc;

use bson::{RawArrayBuf, RawDocument};
use bytes::Bytes;
use coffer_access::Access;
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_keyring::DatabaseId;
use coffer_memory::{Bill, Consumer};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{CommandResult, CreateDatabase};
use coffer_replica::{
    Deadline, Interruption, Proposer, Refusal, RetryToken, ServiceError, Serving, Weight, check,
    database_is_gone, detached, linearize, refuse_unless_leader,
};
use coffer_storage::sequencer::Origin;
use tokio::sync::Mutex;
use tokio::time::timeout_at;

use crate::abandoned::AbandonedCollections;
use crate::context::Context;
use crate::tenants::opened;
use crate::transactions::SessionTransaction;

mod batch;
mod databases;
mod delete;
mod insert;
mod insert_batch;
mod targets;
mod update;

pub use batch::{Done, Outcome, Statement, run as run_batch, run_in_databases};
pub use databases::{DroppedDatabase, run as run_drop_database};
pub use delete::run as run_delete;
pub use insert::{Inserted, run as run_insert};
pub use insert_batch::{IdSource, InsertBatch, check_size as check_insert_size};
pub use targets::{validate_removed, validate_target};
pub use update::run as run_update;

/// What a write needs: the databases as this member has them, and the way to propose.
pub struct Write {
    serving: Arc<Serving>,
    commands: Proposer,
    deadline: Deadline,
    token: Option<RetryToken>,
    /// Takes the commands instead of the log.
    transaction: Option<Arc<SessionTransaction>>,
    /// See `InsertDocuments::ids_ms`.
    ids_ms: i64,
    ids_number: u64,
    new_databases: Arc<Mutex<()>>,
    access: Arc<Access>,
    pub(crate) abandoned: Arc<AbandonedCollections>,
}

impl Write {
    /// Generates the `_id`s that upserts may need. The result contains the one that was used, also for a retry.
    pub fn upsert_ids(&self) -> IdSource {
        IdSource::ascending(self.commands.now_ms())
    }

    /// Makes the `_id`s of inserted documents that have none.
    pub fn insert_ids(&self) -> IdSource {
        IdSource::numbered(self.ids_ms, self.ids_number)
    }

    /// The `_id`s of an earlier try of this call, from its stored result: see `InsertDocuments::ids_ms` and `ids_number`. A result that
    /// release 0.1.0 has stored can lack both.
    pub fn ids_of(&self, ids_ms: i64, ids_number: u64) -> IdSource {
        match ids_number {
            0 => IdSource::new(self.token.as_ref(), ids_ms),
            first => IdSource::numbered(ids_ms, first),
        }
    }

    /// What this member serves with.
    pub fn serving(&self) -> &Arc<Serving> {
        &self.serving
    }

    /// Lets it write to the databases of a tenant that is suspended, is being brought back, or is at its quota.
    pub fn mark_as_restore(&mut self) {
        self.commands.origin = Origin::Member;
    }

    /// Notes that the write stores what its call has read at the log index `index` or later. A later restore of the
    /// target's tenant then refuses the write. Without this note, only a restore after the write's first part does.
    pub(crate) fn depend_on(&mut self, index: u64) {
        self.commands.depends_on.get_or_insert(index);
    }

    /// Lets `interruption` refuse the parts of this write that are not yet proposed.
    pub(crate) fn end_at(&mut self, interruption: Interruption) {
        self.commands.interruption = interruption;
    }

    /// Whether it is a statement of a transaction.
    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Whether a part of it is in effect, so that a refusal of the whole call would be false.
    fn has_taken_effect(&self) -> bool {
        !self.is_in_transaction() && self.commands.begun().is_set()
    }

    /// Proposes the next part of the call, or adds it to its transaction. See [`Proposer::next_part`].
    async fn next_part(&mut self, action: Action) -> Result<CommandResult, ServiceError> {
        match &self.transaction {
            None => self.commands.next_part(action).await,
            Some(open) => {
                self.commands.interruption.check(&action)?;
                Box::pin(open.write(&self.serving, (&mut self.commands, &self.deadline), action)).await
            }
        }
    }

    /// Proposes the next part of the call, of a database whose id is known. An insert gets as many entries as its search indexes need.
    ///
    /// # Errors
    /// As [`Proposer::next_part`], and the error of a command that was applied and failed.
    pub async fn put(&mut self, action: Action) -> Result<CommandResult, ServiceError> {
        let Action::Insert(mut insert) = action else { return check(self.next_part(action).await?) };
        let mut all = CommandResult::default();
        let mut first = 0;
        loop {
            let mut part = check(self.next_part(Action::Insert(insert.clone())).await?)?;
            part.failures.iter_mut().for_each(|failure| failure.index += first);
            all.failures.append(&mut part.failures);
            let tried = insert.documents.len().saturating_sub(part.untried as usize);
            all = CommandResult {
                inserted: all.inserted + part.inserted,
                warned: all.warned + part.warned,
                failures: all.failures,
                ..part
            };
            if all.untried == 0 {
                return Ok(all);
            }
            insert.documents.drain(..tried);
            first += tried as u32;
        }
    }

    /// Proposes the next parts of the call, each for one document of one database whose id is known. A part that fails doesn't
    /// stop the others.
    ///
    /// # Errors
    /// As [`Proposer::next_part`]; the error of a single command is in its result.
    pub async fn put_all(&mut self, actions: Vec<Action>) -> Result<Vec<CommandResult>, ServiceError> {
        // Not pipelined: a part that waits for a transaction would be overtaken.
        let mut results: Vec<CommandResult> = Vec::with_capacity(actions.len());
        while let Some(next) = actions.get(results.len()) {
            match self.commands.share_entries(&actions[results.len()..], false).await? {
                shared if shared.is_empty() => results.push(self.next_part(next.clone()).await?),
                shared => results.extend(shared),
            }
        }
        Ok(results)
    }

    /// Has all that follows proposed in the present term alone, and answers which that is: what a later leader finds of it is then
    /// known to be all.
    pub fn within_term(&mut self) -> u64 {
        self.commands.within_term()
    }
}

/// Runs a write of `bytes` bytes within its limits, to the end whatever the client does.
///
/// # Errors
/// Those of the write; this member does not lead, or is busy.
pub fn begin<T, F>(
    context: &Context,
    deadline: Deadline,
    token: Option<RetryToken>,
    bytes: usize,
    run: impl FnOnce(Write) -> F,
) -> impl Future<Output = Result<T, ServiceError>>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ServiceError>> + Send + 'static,
{
    begin_in(context, deadline, token, None, bytes, run)
}

/// As [`begin`], or as a statement of a `transaction` whose turn the caller has.
///
/// # Errors
/// As [`begin`].
pub async fn begin_in<T, F>(
    context: &Context,
    deadline: Deadline,
    token: Option<RetryToken>,
    transaction: Option<Arc<SessionTransaction>>,
    bytes: usize,
    run: impl FnOnce(Write) -> F,
) -> Result<T, ServiceError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ServiceError>> + Send + 'static,
{
    let serving = context.member.serving()?;
    refuse_unless_leader(&serving.raft)?;
    let token = token.filter(|_| transaction.is_none());
    token.iter().try_for_each(|token| context.transactions.supersede(token))?;
    if let Some((request, _)) = coffer_memory::current() {
        request.shortage().map_or(Ok(()), |shortage| Err(DocumentError::from(shortage)))?;
        // Whatever the write does, its reply must get through.
        request.exempt();
    }
    let requests = context.member.requests().clone();
    let weight = Weight::current();
    let consumer = Consumer::current();
    let bill = Bill::current();
    let is_plain = transaction.is_none();
    let place = context.writes.enter_for(consumer, bytes, &deadline).await?;
    let commands = Proposer::new(serving.clone(), deadline, token.clone(), place);
    let ids_ms = commands.now_ms();
    let ids_number = IdSource::next_number();
    let new_databases = context.new_databases.clone();
    let begun = commands.begun();
    // Boxed, as it would be copied once more for its task.
    let write = Box::pin(run(Write {
        serving,
        commands,
        deadline,
        token,
        transaction,
        ids_ms,
        ids_number,
        new_databases,
        access: context.access.clone(),
        abandoned: context.abandoned.clone(),
    }));
    detached(async move {
        let result =
            requests.run_write((consumer, bill), weight, &deadline, write).await.map_err(
                |error| match error {
                    // It has replaced the write's own result, which may have left a proposal open.
                    ServiceError::Deadline(_) if is_plain => error.after_effect(),
                    error => error,
                },
            );
        result.map_err(|error| begun.interrupt(error))?.map_err(|error| begun.adjust(error))
    })
    .await
}

/// The stages of a pipeline as one BSON array.
///
/// # Errors
/// `InvalidBSON` for a stage that is no document.
pub fn stages_to_bytes(stages: &[Bytes]) -> Result<Bytes, Refusal> {
    let mut array = RawArrayBuf::new();
    for stage in stages {
        let stage = RawDocument::from_bytes(stage.as_ref())
            .map_err(|_| DocumentError::invalid_bson("a stage of the pipeline is not a BSON document"))?;
        array.push(stage);
    }
    Ok(Bytes::copy_from_slice(array.as_bytes()))
}

/// The error of a write to a collection: see [`Refusal::in_collection`].
pub fn in_collection(error: ServiceError, database: &str, collection: &str) -> ServiceError {
    match error {
        ServiceError::Refused(refusal) => refusal.in_collection(database, collection).into(),
        other => other,
    }
}

/// How often a call looks its database up again when that is dropped under it.
pub const MAX_LOOKUPS: u32 = 3;

impl Write {
    /// Refuses to copy documents from the database `from` to `to`, if they would leave a tenant's key. Waits while either opens.
    pub async fn prepare_copy(&self, from: &str, to: &str) -> Result<(), ServiceError> {
        let tenants = self.serving.engine.tenants();
        tenants.check_copy(tenants.of_name(from), to)?;
        for name in [from, to] {
            self.admit(name)?;
            opened(&self.serving, name, &self.deadline).await?;
        }
        Ok(())
    }

    /// Passes the gate of a database that is looked up by name. The database's sequencer checks the gate again.
    fn admit(&self, database: &str) -> Result<(), DocumentError> {
        match self.commands.origin {
            Origin::Client => self.serving.engine.databases().gate().admit(database),
            Origin::Member => Ok(()),
        }
    }

    /// Waits while an idle tenant's key is fetched. Every lookup of a database does so, because a command can write to other
    /// databases than the one that it was sent to.
    async fn wake(&self, database: &str) -> Result<(), ServiceError> {
        self.admit(database)?;
        opened(&self.serving, database, &self.deadline)
            .await
            .map_err(|error| self.commands.after_begin(error))
    }

    /// The database of that name; makes it if there is none.
    pub async fn database_or_new(&mut self, name: &str) -> Result<DatabaseId, ServiceError> {
        self.wake(name).await?;
        let id = match self.serving.engine.databases().id(name) {
            Some(id) => id,
            None => self.new_database(name).await?,
        };
        // The name may mean another database in its snapshot.
        if let Some(open) = &self.transaction {
            open.database_id(&self.serving, name).await?;
        }
        Ok(id)
    }

    /// Creates the database with this name if it doesn't exist, unless another name differs only in case.
    pub(super) async fn new_database(&mut self, name: &str) -> Result<DatabaseId, ServiceError> {
        let id = self.propose_database(name).await?;
        // The database of a tenant that has signed up just now may be there before this member has taken the tenant's key.
        self.wake(name).await.map(|()| id)
    }

    /// Members apply the command regardless of other names, so the leader must check: one creation at a time, after applying all
    /// earlier entries, and within the same term.
    async fn propose_database(&mut self, name: &str) -> Result<DatabaseId, ServiceError> {
        self.commands.refuse_dropped()?;
        let turn = timeout_at(self.deadline.at(), self.new_databases.clone().lock_owned());
        let turn = turn.await.map_err(|_| {
            self.commands.after_begin(ServiceError::Deadline("another new database was entered in the log"))
        })?;
        // Created by an earlier holder of the lock.
        if let Some(id) = self.serving.engine.databases().id(name) {
            return Ok(id);
        }
        let term = self.serving.term();
        self.linearize().await?;
        if let Some(id) = self.serving.engine.databases().id(name) {
            return Ok(id);
        }
        if let Some(other) = self.serving.engine.databases().name_in_other_case(name) {
            let message = format!(
                "db already exists with different case already have: [{other}] trying to create [{name}]"
            );
            return Err(Refusal::new(ErrorCode::DatabaseDifferCase, message).into());
        }
        self.serving.engine.databases().space().check_growth()?;
        Box::pin(coffer_keys::tenants::sign_up(&self.access.keys, &*self.access, &self.serving, name))
            .await?;
        self.admit(name)?;
        self.serving.engine.tenants().check_new_name(name)?;
        if self.commands.origin == Origin::Client {
            if let Some((tenant, since)) =
                self.serving.engine.tenants().of_name(name).zip(self.commands.depends_on)
            {
                let unchanged = self.serving.engine.databases().gate().check_not_restored(tenant, since);
                unchanged.map_err(|error| ServiceError::from_storage("check for a restore", &error))?;
            }
            coffer_keys::tenants::check_spelling(&self.serving, name)?;
            let room = self.serving.engine.databases().gate().check_room_for_database(name);
            room.map_err(|error| ServiceError::from_storage("check a quota", &error))?;
        }
        let action = Action::CreateDatabase(CreateDatabase { name: name.to_owned() });
        let result = self.commands.propose_idempotent(action, term, turn).await?;
        Ok(DatabaseId(result.database_id))
    }

    /// The database of that name. That there is none is believed only after this member has shown that it has applied all
    /// that was acknowledged: one that was elected just now may lag.
    pub async fn existing_database(&self, name: &str) -> Result<Option<DatabaseId>, ServiceError> {
        self.wake(name).await?;
        if let Some(open) = &self.transaction {
            return open.database_id(&self.serving, name).await;
        }
        if let Some(id) = self.serving.engine.databases().id(name) {
            return Ok(Some(id));
        }
        self.latest_database(name).await
    }

    /// The database of that name as of all that was acknowledged before this call.
    pub(super) async fn latest_database(&self, name: &str) -> Result<Option<DatabaseId>, ServiceError> {
        self.wake(name).await?;
        self.linearize().await?;
        let id = self.serving.engine.databases().id(name);
        if id.is_none() {
            // That there is nothing to be done is no answer to a retry whose first try has done something.
            self.commands.refuse_dropped()?;
        }
        Ok(id)
    }

    /// Proposes a command on the catalog of a database, which is created if missing.
    ///
    /// # Errors
    /// Those of the command.
    pub async fn in_database_or_new(
        &mut self,
        name: &str,
        action: impl Fn(u64) -> Action,
    ) -> Result<CommandResult, ServiceError> {
        let mut id = self.database_or_new(name).await?;
        for _ in 0..MAX_LOOKUPS {
            let result = self.next_part(action(id.0)).await?;
            if !database_is_gone(&result) {
                return check(result);
            }
            id = self.new_database(name).await?;
        }
        Err(no_database())
    }

    /// Proposes a command on the catalog of an existing database.
    ///
    /// # Errors
    /// `NamespaceNotFound`, and those of the command.
    pub async fn in_database(
        &mut self,
        name: &str,
        action: impl Fn(u64) -> Action,
    ) -> Result<CommandResult, ServiceError> {
        for _ in 0..MAX_LOOKUPS {
            let Some(id) = self.existing_database(name).await? else { break };
            let result = self.next_part(action(id.0)).await?;
            if !database_is_gone(&result) {
                return check(result);
            }
        }
        Err(no_database())
    }

    /// The database, if it contains the collection: otherwise a write that needs existing documents has no effect. With
    /// a retry token the collection isn't checked, since an earlier attempt may be on record.
    pub(super) async fn database_of_collection(
        &self,
        database: &str,
        collection: &str,
    ) -> Result<Option<DatabaseId>, ServiceError> {
        let Some(id) = self.existing_database(database).await? else {
            return Ok(None);
        };
        if self.token.is_some() || self.is_in_transaction() || self.has_collection(id, collection)? {
            return Ok(Some(id));
        }
        self.linearize().await?;
        // Asked for again: the name may belong to another database by now.
        let Some(id) = self.serving.engine.databases().id(database) else {
            return Ok(None);
        };
        Ok(self.has_collection(id, collection)?.then_some(id))
    }

    async fn linearize(&self) -> Result<(), ServiceError> {
        linearize(&self.serving.raft, &self.deadline).await.map_err(|error| self.commands.after_begin(error))
    }

    fn has_collection(&self, database: DatabaseId, collection: &str) -> Result<bool, ServiceError> {
        match self.serving.engine.catalogs().has_collection(database, collection) {
            Ok(has) => Ok(has),
            Err(coffer_storage::StorageError::DatabaseNotFound(_)) => Ok(false),
            Err(error) => Err(ServiceError::from_storage("look up a collection", &error)),
        }
    }
}

fn no_database() -> ServiceError {
    Refusal::namespace_not_found("the database does not exist").into()
}

#[cfg(test)]
mod tests {
    use bson::{Document, doc};

    use super::*;

    #[test]
    fn stages_travel_as_an_array() {
        let stages = [doc! { "$set": { "a": 1 } }, doc! { "$unset": "b" }];
        let bytes: Vec<Bytes> = stages.iter().map(|stage| stage.to_vec().unwrap().into()).collect();
        let array = Document::from_reader(&stages_to_bytes(&bytes).unwrap()[..]).unwrap();
        assert_eq!(array, doc! { "0": stages[0].clone(), "1": stages[1].clone() });
        assert_eq!(stages_to_bytes(&[Bytes::from_static(b"x")]).unwrap_err().code, 22);
    }
}
