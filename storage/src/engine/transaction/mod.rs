//! A transaction on the leader: a snapshot of all databases, with private changes over it.
//!
//! Its statements are evaluated outside the sequencers, by the code of all other writes. Only its commit passes them,
//! and becomes one entry.
//!
//! Invariant: it holds the lock of every `_id` and unique key that it has written in a collection of its snapshot, and
//! no write of these is newer than its snapshot. So the first writer wins.

mod conflicts;
mod keys;
mod locks;
mod recent;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    Command, CommandResult, DocumentFailure, Event, EventKind, Events, command::Action,
};
use prost::Message;

pub use self::conflicts::{Conflict, Holder, Queued};
pub(super) use self::{
    conflicts::{Conflicts, Written},
    keys::{in_database, unknown_writes},
};
pub use super::evaluate::write_conflict;
use super::{
    apply::databases_of,
    databases::Databases,
    evaluate::{Effect, Evaluator, Leading, Worklist, check_unchanged, evaluate, refused},
    state::{Changes, ReadSet, ReadState, State},
};
use crate::{contain_panic, engine::databases::ReadSnapshot, error::StorageError, instance::Key};

/// The most that a transaction can change, with its index entries: a log entry has room for 39 MiB.
pub const MAX_BYTES: usize = 32 << 20;

/// What a changed key needs in memory besides its bytes: its nodes in the overlay and among the locks.
const KEY_OVERHEAD_BYTES: usize = 160;

/// What concurrent transactions can do to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Each reads one snapshot, and no two write the same document. Write skew is possible.
    #[default]
    Snapshot,
    /// In addition, one that writes commits only if nothing that it has read has changed.
    Serializable,
}

/// Decides between the writes of a leader, in transactions and outside of them.
pub struct TransactionManager {
    databases: Arc<Databases>,
    conflicts: Conflicts,
}

impl TransactionManager {
    pub(super) fn new(databases: Arc<Databases>) -> Self {
        Self { databases, conflicts: Conflicts::default() }
    }

    pub(super) fn databases(&self) -> &Databases {
        &self.databases
    }

    pub(super) fn conflicts(&self) -> &Conflicts {
        &self.conflicts
    }

    /// Forgets the writes that no open transaction can conflict with, which later writes do too.
    pub fn forget_settled_writes(&self) {
        self.conflicts.forget_settled(self.databases.published_index());
    }
}

/// A snapshot with private changes. Dropping it aborts it. All methods that get the manager block.
pub struct Transaction {
    snapshot: Arc<ReadSnapshot>,
    pub(super) holder: Holder,
    isolation: Isolation,
    pub(super) parts: BTreeMap<DatabaseId, Part>,
    /// If it is serializable: the databases that it has looked for in vain.
    absent: BTreeSet<String>,
    /// Whether its client may know something of its snapshot.
    has_answered: bool,
    /// Whether its snapshot was old when it began, so that the writes since then are unknown.
    is_historic: bool,
    /// The bytes and the number of its changed keys.
    size: (usize, usize),
    /// The number and the bytes of its events.
    events: (u32, usize),
    /// The fields by which these name it.
    name: Bytes,
    /// That of the statement that runs.
    worklist: Arc<Worklist>,
}

/// A transaction within one database.
pub(super) struct Part {
    /// The snapshot's state.
    pub base: State,
    /// With the changes.
    pub own: State,
    pub reads: Option<Arc<ReadSet>>,
    /// The collections that it has changed.
    pub written: BTreeSet<String>,
    /// Absent once a statement has recorded none.
    events: Option<Vec<Event>>,
}

impl Transaction {
    /// Whether it has used a database that was locked since, and so keeps its tenant's key in memory.
    pub fn has_locked_database(&self) -> bool {
        self.parts
            .values()
            .any(|part| matches!(part.base.instance.check_open(), Err(StorageError::Locked(_))))
    }

    /// Begins on the published state, or on the snapshot `at`.
    pub fn begin(manager: &TransactionManager, isolation: Isolation, at: Option<Arc<ReadSnapshot>>) -> Self {
        // First, so that all writes which the snapshot lacks are remembered.
        let (holder, from) = manager.conflicts.begin(|| manager.databases.published_index());
        Self {
            is_historic: at.as_ref().is_some_and(|at| at.index() < from),
            has_answered: at.is_some(),
            snapshot: at.unwrap_or_else(|| manager.databases.read_snapshot(None)),
            holder,
            isolation,
            parts: BTreeMap::new(),
            absent: BTreeSet::new(),
            size: (0, 0),
            events: (0, 0),
            name: Bytes::new(),
            worklist: Arc::new(Worklist::new(manager.databases.memory())),
        }
    }

    /// The same, whose events begin with the fields of the document `name`.
    #[must_use]
    pub fn named(self, name: Bytes) -> Self {
        Self { name, ..self }
    }

    /// The log index of its snapshot.
    pub fn index(&self) -> u64 {
        self.snapshot.index()
    }

    /// Whether its commit needs an entry.
    pub fn has_written(&self) -> bool {
        self.parts.values().any(|part| !part.written.is_empty())
    }

    /// Admits the request for its commit to each database that it has used, which bills that request to their tenants.
    ///
    /// # Errors
    /// `Locked` if the gate refuses one of these databases.
    pub fn admit_commit(&self, manager: &TransactionManager) -> Result<(), StorageError> {
        self.parts.keys().try_for_each(|id| manager.databases.gate().admit_write(*id))
    }

    /// Whether a database that it has used was dropped.
    pub fn has_lost_database(&self) -> bool {
        self.parts.values().any(|part| part.base.instance.is_closed())
    }

    /// About the memory that its changes need, and what it remembers of its reads.
    pub fn memory_bytes(&self) -> usize {
        let reads = self.parts.values().filter_map(|part| part.reads.as_deref()).map(ReadSet::memory_bytes);
        let keys = self.size.1 + self.absent.len();
        self.size.0 + keys * KEY_OVERHEAD_BYTES + self.events.1 + reads.sum::<usize>()
    }

    /// Whether it can still [take a new snapshot](Transaction::restart) unnoticed.
    pub fn can_restart(&self) -> bool {
        !self.has_answered
    }

    /// Takes a new snapshot, and keeps its locks.
    pub fn restart(&mut self, manager: &TransactionManager) {
        assert!(self.can_restart());
        self.parts.clear();
        self.snapshot = manager.databases.read_snapshot(None);
    }

    /// Whether [`Transaction::database_id`] and [`Transaction::prepare_commit`] can block.
    pub fn has_older_names(&self, manager: &TransactionManager) -> bool {
        manager.databases.names_index() > self.index()
    }

    /// The database with this name, of which the caller concludes that it is empty if there is none.
    ///
    /// # Errors
    /// `WriteConflict` if it was dropped; the disk fails.
    pub fn database_id(
        &mut self,
        manager: &TransactionManager,
        name: &str,
    ) -> Result<Option<DatabaseId>, StorageError> {
        let id = self.snapshot.database_id(&manager.databases, name).map_err(lost_database)?;
        if id.is_none() {
            self.has_answered = true;
            if self.isolation == Isolation::Serializable {
                self.absent.insert(name.to_owned());
            }
        }
        Ok(id)
    }

    /// The state that its queries read.
    ///
    /// # Errors
    /// As [`Transaction::database_id`].
    pub fn read(&mut self, manager: &TransactionManager, name: &str) -> Result<ReadState, StorageError> {
        self.has_answered = true;
        Ok(ReadState(match self.database_id(manager, name)? {
            Some(id) => self.part(manager, id)?.own.clone(),
            None => self.snapshot.empty_state(&manager.databases)?,
        }))
    }

    /// Evaluates a write, and adds its changes unless it meets a conflict.
    ///
    /// # Errors
    /// It can't be part of this transaction; `Panicked`; the disk fails.
    pub fn write(
        &mut self,
        manager: &TransactionManager,
        command: &Command,
    ) -> Result<Result<CommandResult, Conflict>, StorageError> {
        let name = collection_of(command)?;
        let id = databases_of(command)[0];
        if !self.can_restart() {
            manager.databases.gate().admit_since(id, self.index())?;
        }
        let worklist = self.worklist.clone();
        let part = self.part(manager, id)?;
        if let Some(refusal) = refuse_by_kind(&part.own, command, name)? {
            let mut result = refused(refusal);
            if let Some(Action::Insert(_)) = command.action {
                // As the error of its first document.
                result.failures.push(DocumentFailure { error: result.error.take(), ..Default::default() });
            }
            return Ok(Ok(result));
        }
        let leading = Leading {
            current_ms: Some(manager.databases.log().wall_clock().now_ms()),
            worklist: Some(&worklist),
        };
        let effect = contain_panic(|| {
            evaluate(&part.own, command, part.own.index + 1, Evaluator::Transaction, leading)
        });
        let Effect { changes, events, result, refused_document } = effect?.map_err(lost_database)?;
        if result.resume_after.is_empty() {
            worklist.clear();
        }
        let mut keys = Vec::new();
        if part.base.collection_or_view(name)?.is_some() {
            if !changes.is_empty() && !part.written.contains(name) {
                check_unchanged(&part.base, &manager.databases.state(id).map_err(lost_database)?, name)?;
            }
            keys = keys::locked(id, &changes, part.own.catalog());
            keys.extend(refused_document.map(|key| in_database(id, &key)));
        }
        check_index_creation(part, command, name, &changes)?;
        if self.is_historic && !changes.is_empty() {
            return Err(not_supported("a transaction at an earlier 'atClusterTime' can only read").into());
        }
        if let Err(conflict) = self.holder.lock(id, keys, self.snapshot.index(), self.can_restart()) {
            return Ok(Err(conflict));
        }
        self.has_answered = true;
        self.add_events(id, events);
        self.add(id, name, changes)?;
        Ok(Ok(result))
    }

    /// The events of its commit in a database, which makes `changes` of `newest`.
    pub(super) fn events_in(
        &self,
        id: DatabaseId,
        newest: &State,
        changes: &Changes,
    ) -> Result<Option<Events>, StorageError> {
        let Some(mut events) = self.parts.get(&id).and_then(|part| part.events.clone()) else {
            return Ok(None);
        };
        // The commit gives new collections their ids.
        let mut ids = BTreeMap::new();
        for event in &mut events {
            if event.kind() == EventKind::Create
                && let Some(Some(record)) = changes.get(&Key::collection(&event.name))
            {
                ids.insert(event.collection_id, newest.instance.decode_collection(record)?.id);
            }
            event.collection_id = ids.get(&event.collection_id).copied().unwrap_or(event.collection_id);
        }
        Ok(Some(Events { events, transaction: self.name.clone() }))
    }

    fn add_events(&mut self, id: DatabaseId, events: Option<Vec<Event>>) {
        let Some(part) = self.parts.get_mut(&id) else { return };
        part.events.take_if(|_| events.is_none());
        let (Some(all), (count, bytes)) = (&mut part.events, &mut self.events) else { return };
        for event in events.unwrap_or_default() {
            // Its document is counted among the changes.
            *bytes += event.encoded_len() - event.document.len() + size_of::<Event>();
            all.push(Event { number: *count, ..event });
            *count += 1;
        }
    }

    /// Whether a database that it didn't find must not be created until it has committed.
    pub fn depends_on_absence(&self) -> bool {
        !self.absent.is_empty()
    }

    /// The databases whose sequencers its commit needs, in order.
    ///
    /// # Errors
    /// As [`Transaction::database_id`].
    pub fn prepare_commit(&mut self, manager: &TransactionManager) -> Result<Vec<DatabaseId>, StorageError> {
        for id in std::mem::take(&mut self.absent).iter().filter_map(|name| manager.databases.id(name)) {
            self.part(manager, id)?.reads.iter().for_each(|reads| reads.note_all());
        }
        self.parts.retain(|_, part| part.reads.is_some() || !part.written.is_empty());
        Ok(self.parts.keys().copied().collect())
    }

    fn part(&mut self, manager: &TransactionManager, id: DatabaseId) -> Result<&mut Part, StorageError> {
        use std::collections::btree_map::Entry;
        Ok(match self.parts.entry(id) {
            Entry::Occupied(part) => part.into_mut(),
            Entry::Vacant(new) => {
                let base = self.snapshot.state(&manager.databases, id).map_err(lost_database)?;
                let reads = (self.isolation == Isolation::Serializable).then(Arc::default);
                new.insert(Part {
                    own: base.clone().noting(reads.clone()),
                    base,
                    reads,
                    written: BTreeSet::new(),
                    events: Some(Vec::new()),
                })
            }
        })
    }

    fn add(&mut self, id: DatabaseId, collection: &str, changes: Changes) -> Result<(), StorageError> {
        let Some(part) = self.parts.get_mut(&id).filter(|_| !changes.is_empty()) else { return Ok(()) };
        let length = |value: Option<&bytes::Bytes>| value.map_or(0, bytes::Bytes::len);
        for (key, value) in changes.keys() {
            self.size.0 += length(value.as_ref());
            match part.own.overlay().and_then(|overlay| overlay.get(key)) {
                Some(replaced) => {
                    self.size.0 -= length(replaced);
                    // An event may still hold it.
                    self.events.1 += length(replaced.filter(|bytes| !bytes.is_unique()));
                }
                None => self.size = (self.size.0 + key.len(), self.size.1 + 1),
            }
        }
        if self.size.0 > MAX_BYTES {
            return Err(too_large().into());
        }
        if !part.written.contains(collection) {
            part.written.insert(collection.to_owned());
        }
        part.own.add_with_catalog(Arc::new(changes))
    }
}

/// The collection of a command that a transaction may contain.
fn collection_of(command: &Command) -> Result<&str, DocumentError> {
    match &command.action {
        Some(Action::Insert(action)) => Ok(&action.collection),
        Some(Action::Update(action)) => Ok(&action.collection),
        Some(Action::Delete(action)) => Ok(&action.collection),
        Some(Action::CreateCollection(action))
            if action
                .options
                .as_ref()
                .is_some_and(|options| options.view.is_some() || options.time_series.is_some()) =>
        {
            Err(not_supported("a transaction can't create a view or a time series"))
        }
        Some(Action::CreateCollection(action)) => Ok(&action.name),
        Some(Action::CreateIndexes(action)) => Ok(&action.collection),
        _ => Err(not_supported("a transaction can't drop, rename or modify anything but documents")),
    }
}

/// Evictions would conflict with every other insert, and measurements have no unique `_id` to lock.
fn refuse_by_kind(
    state: &State,
    command: &Command,
    name: &str,
) -> Result<Option<DocumentError>, StorageError> {
    let record = state.collection_or_view(name)?;
    if record
        .as_ref()
        .is_some_and(|record| record.kind() == coffer_proto::internal::v1::CollectionKind::TimeSeries)
    {
        return Err(not_supported("a transaction can't write to a time series").into());
    }
    let is_capped = record.is_some_and(|record| record.capped.is_some());
    let message = "a transaction can't write to a capped collection";
    Ok(match &command.action {
        Some(Action::Insert(_) | Action::Update(_)) if is_capped => Some(not_supported(message)),
        Some(Action::Delete(action)) if is_capped && action.return_document => Some(not_supported(message)),
        Some(Action::Delete(_)) if is_capped => Some(DocumentError::illegal_operation(message)),
        _ => None,
    })
}

/// A build can't be part of a transaction.
fn check_index_creation(
    part: &Part,
    command: &Command,
    name: &str,
    changes: &Changes,
) -> Result<(), StorageError> {
    if matches!(command.action, Some(Action::CreateIndexes(_)))
        && changes.with_prefix(Key::INDEXES).next().is_some()
        && (part.base.collection(name)?.is_some()
            || part.own.collection(name)?.is_some_and(|own| own.documents > 0))
    {
        let message =
            "a transaction can create indexes only on a collection that it has created, and that is empty";
        return Err(not_supported(message).into());
    }
    Ok(())
}

/// The error of a command that no transaction may contain.
pub fn not_supported(message: impl Into<String>) -> DocumentError {
    DocumentError::new(ErrorCode::OperationNotSupportedInTransaction, message)
}

pub(super) fn too_large() -> DocumentError {
    let message =
        format!("the transaction changes more than {MAX_BYTES} bytes with its index entries: split it");
    DocumentError::new(ErrorCode::TransactionTooLargeForCache, message)
}

/// Makes the drop of a database a conflict.
pub(super) fn lost_database(error: StorageError) -> StorageError {
    match &error {
        StorageError::Document(error) if error.code == ErrorCode::SnapshotTooOld => {}
        StorageError::DatabaseNotFound(_) => {}
        _ => return error,
    }
    write_conflict("a database that it uses has changed or was dropped meanwhile").into()
}
