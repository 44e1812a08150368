//! The context of a running command: its caller, its deadline, and its limits.
//!
//! Also parses the arguments that all commands share. Those with a meaning only for MongoDB's own servers and drivers
//! are accepted without effect.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bson::raw::RawBsonRef;
use bson::spec::BinarySubtype;
use bson::{Document, Timestamp};
use bytes::Bytes;
use coffer_access::manage::{self, Change};
use coffer_access::{Resource, Right};
use coffer_document::DocumentError;
use coffer_proto::internal::v1::CollectionOptions;
use coffer_replica::{
    Boxed, Deadline, Interruption, Permit, Refusal, RetryToken, ServiceError, Serving, blocking,
};
use parking_lot::Mutex;

use crate::arguments::Arguments;
use crate::command::{Caller, Command};
use crate::consistency::Consistency;
use crate::context::Context;
use crate::cursors::Client;
use crate::needs::{Needs, rights_of_joins};
use crate::read::Scope;
use crate::reply::Reply;
use crate::shape_id::ShapeId;
use crate::spec::Spec;
use crate::spec::Trait;
use crate::timestamps::EmptyTimestamps;
use crate::transactions::{Start, Statement, Step};
use crate::write::Write;
use crate::write_concern::WriteConcern;
use crate::{read, stable_api, write};

/// Arguments without effect.
const IGNORED: [&str; 11] = [
    "comment",
    "$clusterTime",
    "$configTime",
    "$topologyTime",
    "$audit",
    "$client",
    "apiVersion",
    "apiStrict",
    "apiDeprecationErrors",
    "maxTimeMSOpOnly",
    "clientOperationKey",
];

/// All commands, for those that contain or list others.
pub trait Table: Sync {
    /// All of them.
    fn specs(&self) -> Vec<&'static Spec>;

    /// The one with this name or alias.
    fn find(&self, name: &str) -> Option<&'static Spec>;

    /// See [`Call::run_inner`].
    fn run_inner<'a>(
        &self,
        outer: &'a Call,
        database: &'a str,
        command: Document,
        uuid: Option<Bytes>,
    ) -> Boxed<'a, Result<Document, ServiceError>>;
}

/// A command on its way.
pub struct Call {
    pub context: Context,
    pub spec: &'static Spec,
    pub table: &'static dyn Table,
    pub caller: Caller,
    /// What it needs on its collection or database, also for further batches.
    pub right: Right,
    /// What else they need; `None` if it opens no cursor that reads.
    needs: Option<Mutex<Needs>>,
    /// The database that it was sent to.
    pub database: String,
    pub deadline: Deadline,
    /// Its `maxTimeMS`, and its deadline without that: a `getMore` that waits for data answers when that time is over.
    pub max_time: Option<Duration>,
    pub own_deadline: Deadline,
    /// Of a retryable write.
    pub token: Option<RetryToken>,
    /// Its transaction, and what it is to that.
    pub transaction: Option<(RetryToken, Step)>,
    /// Set when it may run, unless it is the default.
    scope: OnceLock<Scope>,
    /// The id of its session as its client knows it.
    own_session: [u8; 16],
    consistency: Consistency,
    write_concern: WriteConcern,
    /// For a command that runs other commands, and for each inner command: the log index at which the first inner command began.
    began_at: OnceLock<u64>,
    /// Set by `killOp` and `killSessions`. An inner command shares the flag of its outer command.
    pub interruption: Interruption,
    /// Whether a write was begun.
    writes: AtomicBool,
    /// Whether one has succeeded.
    has_effect: AtomicBool,
    /// Who has sent it, as far as cursors are concerned.
    pub client: Client,
    pub timestamps: EmptyTimestamps,
    /// How long it is.
    pub command_bytes: usize,
    pub body: Bytes,
    /// For the cursor that it opens.
    pub shape: OnceLock<ShapeId>,
}

impl Call {
    /// Takes the arguments that all commands share. `right` is what the command needs on its collection or database.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn new(
        context: &Context,
        (table, spec, right): (&'static dyn Table, &'static Spec, Right),
        caller: Caller,
        deadline: Deadline,
        command: Command,
        arguments: &mut Arguments<'_>,
    ) -> Result<Self, Refusal> {
        let Command { database, retry_token: token, read_concern: concern, transaction: joined, body } =
            command;
        if caller.driver.is_some() {
            stable_api::check(spec, arguments)?;
        }
        let step = Step::read(spec, &database, arguments, joined.is_some())?;
        let consistency = match (step, caller.driver) {
            (Some(_), _) => Consistency::of_transaction(arguments)?,
            (None, Some(_)) => Consistency::of_driver(arguments)?,
            (None, None) => Consistency::of_call(arguments, concern)?,
        };
        // Calls have always had a linearizable read for that level.
        if consistency.is_snapshot
            && ![Trait::TakesSnapshot, Trait::Continues, Trait::Explains]
                .into_iter()
                .any(|wanted| spec.has(wanted))
            && (caller.driver.is_some() || consistency.at.is_some())
        {
            let message = format!(
                "{} does not support the readConcern level snapshot outside of a transaction",
                spec.name
            );
            return Err(DocumentError::invalid_options(message).into());
        }
        arguments.ignore(&IGNORED);
        if arguments.text("$db")?.is_some_and(|named| named != database) {
            let message = "'$db' differs from the database that the command was sent to";
            return Err(Refusal::argument(message));
        }
        let own_session = session(arguments)?;
        let session = own_session.map(|id| caller.identity.session(id));
        let token = match (joined.or(token.filter(|_| step.is_none())), arguments.number("txnNumber")?) {
            (Some(token), _) => {
                Some(RetryToken::new(caller.identity.session(*token.session()), token.sequence()))
            }
            (None, None) => None,
            (None, Some(number)) => {
                let (Some(session), Ok(number)) = (session, u64::try_from(number)) else {
                    let message =
                        "a transaction number must not be negative, and requires a session ('lsid')";
                    return Err(DocumentError::invalid_options(message).into());
                };
                Some(RetryToken::new(session, number))
            }
        };
        let max_time = max_time(arguments)?;
        let own_deadline = deadline;
        let deadline =
            max_time.filter(|limit| !limit.is_zero()).map_or(deadline, |limit| deadline.within(limit));
        let write_concern = WriteConcern::read(arguments)?;
        let (token, transaction) = if step.is_some() { (None, token.zip(step)) } else { (token, None) };
        let client = match &transaction {
            Some((id, _)) => Client::in_transaction(&caller.identity, id),
            None => Client::of(&caller.identity, session),
        };
        let timestamps = EmptyTimestamps { are_kept: arguments.flag("bypassEmptyTsReplacement")? };
        let command_bytes = arguments.source_bytes();
        let context = context.clone();
        let writes = AtomicBool::new(false);
        Ok(Self {
            context,
            spec,
            table,
            caller,
            right,
            needs: spec.has(Trait::OpensCursor).then(Mutex::default),
            database,
            deadline,
            max_time,
            own_deadline,
            token,
            transaction,
            scope: OnceLock::new(),
            own_session: own_session.unwrap_or_default(),
            consistency,
            write_concern,
            began_at: OnceLock::new(),
            interruption: Interruption::default(),
            writes,
            has_effect: AtomicBool::new(false),
            client,
            timestamps,
            command_bytes,
            body,
            shape: OnceLock::new(),
        })
    }

    /// Leaves the shared arguments of a command within another without effect: those of the outer one count.
    pub fn ignore_shared(arguments: &mut Arguments<'_>) {
        arguments.ignore(&IGNORED);
        arguments.ignore(&[
            "$db",
            "bypassEmptyTsReplacement",
            "lsid",
            "txnNumber",
            "maxTimeMS",
            "readConcern",
            "writeConcern",
            "$readPreference",
        ]);
    }

    /// Runs a command as a part of this one, with its caller's rights. A collection that it creates gets the `uuid`.
    ///
    /// # Errors
    /// Those of the command.
    pub async fn run_inner(
        &self,
        database: &str,
        command: Document,
        uuid: Option<Bytes>,
    ) -> Result<Document, ServiceError> {
        self.table.run_inner(self, database, command, uuid).await
    }

    /// Makes this call a part of `outer`. A restore of a tenant after the beginning of the first part refuses the writes of all later parts.
    ///
    /// # Errors
    /// This member doesn't serve.
    pub fn join(&mut self, outer: &Call) -> Result<(), ServiceError> {
        self.interruption = outer.interruption.clone();
        let published_index = self.context.serving()?.engine.databases().published_index();
        self.began_at.get_or_init(|| *outer.began_at.get_or_init(|| published_index));
        Ok(())
    }

    /// Takes its snapshot, or waits for its turn in its transaction.
    ///
    /// # Errors
    /// This member can't serve it; the transaction is not open, or can't be started.
    pub async fn enter_scope(&self) -> Result<Option<Statement>, ServiceError> {
        let Self { context, deadline, consistency, .. } = self;
        let statement = match &self.transaction {
            Some((id, Step::Start)) => {
                let at = match consistency.at {
                    Some(_) => Some(consistency.snapshot(context, deadline).await?),
                    None => None,
                };
                let start = Start {
                    isolation: consistency.isolation,
                    after: consistency.after,
                    at,
                    session: self.own_session,
                };
                context.transactions.start(context, id, self.client, start, deadline).await?
            }
            Some((id, Step::Continue)) => context.transactions.join(context, id, deadline).await?,
            None if consistency.is_snapshot && self.spec.has(Trait::TakesSnapshot) => {
                let snapshot = consistency.snapshot(context, deadline).await?;
                self.scope.get_or_init(|| Scope::Snapshot(snapshot));
                return Ok(None);
            }
            Some((_, Step::End)) | None => return Ok(None),
        };
        self.scope.get_or_init(|| Scope::Transaction(statement.transaction().clone()));
        Ok(Some(statement))
    }

    /// Whether [`Call::enter_scope`] has anything to do.
    pub fn needs_scope(&self) -> bool {
        self.transaction.is_some() || self.consistency.is_snapshot
    }

    /// Whether its `readConcern` has another level than `majority`.
    pub fn has_other_level_than_majority(&self) -> bool {
        self.consistency.has_other_level
    }

    /// Whether its `readConcern` has the level `linearizable`.
    pub fn names_linearizable(&self) -> bool {
        self.consistency.names_linearizable
    }

    /// What its queries read.
    pub fn scope(&self) -> Scope {
        self.scope.get().cloned().unwrap_or_default()
    }

    /// The field by which a reply names the snapshot of a snapshot session.
    pub fn at_cluster_time(&self) -> Option<Timestamp> {
        if let Some(Scope::Snapshot(snapshot)) = self.scope.get() {
            Some(self.context.time_of(snapshot.index()))
        } else {
            None
        }
    }

    /// Takes the argument `ordered`. In a transaction every batch ends with its first error, which aborts it.
    ///
    /// # Errors
    /// `TypeMismatch`.
    pub fn ordered(&self, arguments: &mut Arguments<'_>) -> Result<bool, Refusal> {
        Ok(arguments.optional_flag("ordered")?.unwrap_or(true) || self.transaction.is_some())
    }

    /// Has the reply wait for the write concern, as that of a write.
    pub fn note_write(&self) {
        self.writes.store(true, Ordering::Relaxed);
    }

    /// Takes on what a command within this one has written.
    pub fn note_writes_of(&self, inner: &Self) {
        self.writes.fetch_or(inner.has_written(), Ordering::Relaxed);
        self.has_effect.fetch_or(inner.has_effect.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// A collection of its database, or all of them for an empty name or that of a cursor without one. Rights on a time
    /// series hold for its buckets.
    pub fn resource<'a>(&'a self, collection: &'a str) -> Resource<'a> {
        let collection = collection.strip_prefix(crate::internal_collections::BUCKETS).unwrap_or(collection);
        Resource {
            database: &self.database,
            collection: if collection.starts_with('$') { "" } else { collection },
        }
    }

    /// Refuses the command unless its caller has `right`.
    ///
    /// # Errors
    /// As [`coffer_access::Access::authorize`].
    pub async fn require(&self, right: Right, on: Resource<'_>) -> Result<(), ServiceError> {
        let access = &self.context.access;
        let who = &self.caller.identity;
        if self.spec.has(Trait::Explains) {
            return access.authorize_read(who, self.spec.name, right, on).await;
        }
        access.authorize(who, self.spec.name, right, on).await?;
        self.note_need(right, on);
        Ok(())
    }

    fn note_need(&self, right: Right, on: Resource<'_>) {
        if let Some(needs) = self.needs.as_ref().filter(|_| self.context.access.is_enforced()) {
            needs.lock().add(right, on);
        }
    }

    /// Takes the rights that it has used so far, for its cursor.
    pub fn take_needs(&self) -> Needs {
        let take = |needs: &Mutex<Needs>| std::mem::take(&mut *needs.lock());
        self.needs.as_ref().map(take).unwrap_or_default()
    }

    /// The same for a write, which needs more if it bypasses validation.
    ///
    /// # Errors
    /// As [`Call::require`].
    pub async fn require_write(
        &self,
        rights: &[Right],
        on: Resource<'_>,
        bypass_validation: bool,
    ) -> Result<(), ServiceError> {
        for right in
            rights.iter().copied().chain(bypass_validation.then_some(Right::BypassDocumentValidation))
        {
            self.require(right, on).await?;
        }
        Ok(())
    }

    /// The same for all that `stages` join.
    ///
    /// # Errors
    /// As [`Call::require`].
    pub async fn require_joins(&self, stages: &[Document]) -> Result<(), ServiceError> {
        let needed = rights_of_joins(stages, |right| self.may(right, self.resource("")));
        for (right, collection) in needed {
            self.require(right, self.resource(collection)).await?;
        }
        Ok(())
    }

    /// Whether the reply may contain what needs `right`. If so, its cursor ends when the right is lost.
    pub fn may(&self, right: Right, on: Resource<'_>) -> bool {
        let may = self.context.access.permits(&self.caller.identity, right, on);
        if may {
            self.note_need(right, on);
        }
        may
    }

    /// Whether the caller of this authorized command has any right in the database that the command was sent to.
    pub fn has_rights_in_database(&self) -> bool {
        let access = &self.context.access;
        !matches!(self.right, Right::Anyone | Right::Login)
            || !access.is_enforced()
            || access.has_privilege_in(&self.caller.identity, self.resource(""))
    }

    /// The database in which a pipeline on `collection` runs. Any user may send a pipeline without a collection to any database.
    /// If the user has no rights there, it runs in `admin`, so that it neither reveals the state of a tenant nor is billed to one.
    pub fn database_of_pipeline(&self, collection: Option<&str>) -> String {
        if collection.is_some() || self.has_rights_in_database() { &self.database } else { "admin" }
            .to_owned()
    }

    /// Passes the gate of the command's database, for an authorized command that uses what this member keeps of that database
    /// outside of the engine: a cursor or a profile.
    ///
    /// # Errors
    /// `TenantSuspended`; this member doesn't serve.
    pub fn pass_gate(&self) -> Result<(), ServiceError> {
        Ok(self.context.serving()?.engine.databases().gate().admit(&self.database)?)
    }

    /// See [`manage::change`].
    ///
    /// # Errors
    /// As [`manage::change`].
    pub async fn change_users(&self, change: Change) -> Result<usize, ServiceError> {
        manage::change(&self.context.access, &self.caller.identity, self.spec.name, change, self.deadline)
            .await
    }

    /// The options of a collection; the default ones if it doesn't exist.
    ///
    /// # Errors
    /// As [`Call::read`].
    pub async fn options_of(
        &self,
        database: &str,
        collection: &str,
    ) -> Result<CollectionOptions, ServiceError> {
        let database = database.to_owned();
        let collection = collection.to_owned();
        let found = self.read("the collection was looked up", move |serving| {
            read::in_database(serving, &database, "look up a collection", |id| {
                serving.engine.catalogs().collection_definition(id, &collection)
            })
        });
        Ok(found.await?.options.unwrap_or_default())
    }

    /// The full name of a collection.
    pub fn namespace(&self, collection: &str) -> String {
        format!("{}.{collection}", self.database)
    }

    /// Runs a write that holds `bytes` bytes, to its end whatever the client does.
    ///
    /// # Errors
    /// Those of the write; this member does not lead, or is busy.
    pub async fn write<T, F>(&self, bytes: usize, run: impl FnOnce(Write) -> F) -> Result<T, ServiceError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ServiceError>> + Send + 'static,
    {
        // What a transaction writes has no effect before its commit.
        let transaction = self.scope().transaction().cloned();
        let is_plain = self.transaction.is_none();
        self.writes.fetch_or(is_plain, Ordering::Relaxed);
        let run = |mut write: Write| {
            if let Some(index) = self.began_at.get() {
                write.depend_on(*index);
            }
            write.end_at(self.interruption.clone());
            run(write)
        };
        let result =
            write::begin_in(&self.context, self.deadline, self.token.clone(), transaction, bytes, run)
                .await?;
        self.has_effect.fetch_or(is_plain, Ordering::Relaxed);
        Ok(result)
    }

    /// An error of this command. After a write, it can't be one that says that nothing was done.
    pub fn failed(&self, error: ServiceError) -> ServiceError {
        if self.has_effect.load(Ordering::Relaxed) { error.after_effect() } else { error }
    }

    /// Whether a write was begun. Its command must then wait for the write's outcome.
    pub fn has_written(&self) -> bool {
        self.writes.load(Ordering::Relaxed)
    }

    /// Waits until what the command has written is where its `writeConcern` wants it, or adds to the reply that it is not.
    ///
    /// # Errors
    /// As [`WriteConcern::wait`].
    pub async fn replicated(&self, reply: Reply) -> Result<Reply, ServiceError> {
        if !self.has_written() {
            return Ok(reply);
        }
        let is_retryable = self.token.is_some() || self.transaction.is_some();
        self.write_concern.wait(&self.context, &self.deadline, is_retryable, reply).await
    }

    /// Runs a read where it may block. `what` describes it for a timeout error.
    ///
    /// # Errors
    /// Those of the read; the required consistency can't be reached, or this member is overloaded.
    pub async fn read<T: Send + 'static>(
        &self,
        what: &'static str,
        run: impl FnOnce(&Arc<Serving>) -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let (serving, place) = self.begin_read().await?;
        blocking(what, place, &self.deadline, move || run(&serving)).await
    }

    /// Waits until this member can serve its read.
    ///
    /// # Errors
    /// As [`read::begin`].
    pub async fn begin_read(&self) -> Result<(Arc<Serving>, Permit), ServiceError> {
        if self.scope.get().is_none() {
            self.consistency.admit(&self.context.member, &self.deadline).await?;
        }
        read::begin(&self.context, &self.deadline, self.scope().concern(self.consistency.concern)).await
    }
}

/// The session of the call, if any.
fn session(arguments: &mut Arguments<'_>) -> Result<Option<[u8; 16]>, Refusal> {
    arguments.document("lsid")?.map(|lsid| session_id("lsid", &lsid)).transpose()
}

/// The id of a session: 16 bytes that the driver has chosen. `name` is what messages call it.
///
/// # Errors
/// `TypeMismatch`.
pub fn session_id(name: &str, session: &Bytes) -> Result<[u8; 16], Refusal> {
    let mut fields = Arguments::read(name, session)?;
    fields.ignore(&["uid", "txnNumber", "txnUUID"]);
    let id = match fields.take("id") {
        Some(RawBsonRef::Binary(id)) if id.subtype == BinarySubtype::Uuid => id.bytes.try_into().ok(),
        _ => None,
    };
    fields.finish()?;
    id.ok_or_else(|| DocumentError::type_mismatch(format!("'{name}.id' must be a UUID of 16 bytes")).into())
}

/// Parses `maxTimeMS`.
fn max_time(arguments: &mut Arguments<'_>) -> Result<Option<Duration>, Refusal> {
    let Some(limit) = arguments.integer("maxTimeMS")? else { return Ok(None) };
    match u32::try_from(limit).ok().filter(|limit| i32::try_from(*limit).is_ok()) {
        Some(limit) => Ok(Some(Duration::from_millis(limit.into()))),
        None => Err(Refusal::argument(format!("{limit} value for maxTimeMS is out of range"))),
    }
}
