//! Executes one command within one database.

use std::{collections::BTreeSet, sync::Arc};

use bson::DateTime;
use bytes::Bytes;
use coffer_document::{Collation, DocumentError, Rules, Variables, count_patterns_anew, decode_document};
use coffer_proto::internal::v1::{
    CollectionOptions, CollectionOptionsRecord, CollectionRecord, Command, CommandResult, IndexRecord,
    RetryRecord, command::Action,
};
use prost::Message;

use super::{changes::Changes, unwritten::Unwritten};
use crate::{
    error::StorageError,
    instance::{CollectionId, DatabaseInstance, IndexId, Key},
    raft_types::{LogId, wire},
};

/// Collects the effects of a command. Nothing is written before `finish`.
pub struct CommandExecution {
    pub(super) instance: Arc<DatabaseInstance>,
    pub(super) batch: Changes,
    /// The effects of the commands before it that the instance does not have yet.
    pub(super) unwritten: Unwritten,
    /// The values that the leader set in the command: its time and its random seed.
    pub(super) variables: Arc<Variables>,
    /// The session records that the batch writes; `None` for deleted ones.
    pub(super) sessions: Vec<(Vec<u8>, Option<RetryRecord>)>,
    /// Collections whose options or indexes the batch changes.
    changed: BTreeSet<CollectionId>,
    /// The next id of a collection or an index, if one was assigned.
    next_id: Option<u32>,
}

impl CommandExecution {
    /// Begins a command.
    pub fn new(instance: &Arc<DatabaseInstance>, command: &Command) -> Self {
        // Caches from earlier commands must not make this one cheaper than on other members.
        count_patterns_anew();
        let variables = Variables::new(DateTime::from_millis(command.now_ms), command.seed)
            .with_rules(Rules::of_feature(command.feature));
        Self {
            instance: instance.clone(),
            batch: Changes::default(),
            unwritten: Unwritten::default(),
            variables: Arc::new(variables),
            sessions: Vec::new(),
            changed: BTreeSet::new(),
            next_id: None,
        }
    }

    /// The same after commands whose effects are not written yet. Only inserts look at those.
    pub(super) fn after(self, unwritten: Unwritten) -> Self {
        Self { unwritten, ..self }
    }

    /// Carries out an action within the database.
    pub(super) fn run(&mut self, log_id: &LogId, action: &Action) -> Result<CommandResult, StorageError> {
        self.variables.rules().enforce(|| self.run_action(log_id, action))
    }

    fn run_action(&mut self, log_id: &LogId, action: &Action) -> Result<CommandResult, StorageError> {
        match action {
            Action::CreateCollection(action) => self.create_collection(action),
            Action::DropCollection(action) => self.drop_collection(action),
            Action::ModifyCollection(action) => self.modify_collection(action),
            Action::RenameCollection(action) => self.rename_collection(action),
            Action::CreateIndexes(action) => self.create_indexes(log_id, action),
            Action::BuildIndex(action) if action.rebuild_index_id != 0 => self.start_rebuild(log_id, action),
            Action::BuildIndex(action) => self.build_index(action),
            Action::DropIndexes(action) => self.drop_indexes(action),
            Action::Insert(action) => self.insert(action),
            Action::Update(action) => self.update(action),
            Action::Delete(action) => self.delete(action),
            Action::PutSystemRecord(action) => self.put_system_record(log_id, action),
            Action::CreateDatabase(_) | Action::DropDatabase(_) => {
                unreachable!("the engine applies them itself")
            }
        }
    }

    /// Reads a key as the commands before this one left it.
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.unwritten.get(&self.instance, key)
    }

    /// Discards all pending writes.
    pub fn forget(&mut self) {
        self.batch = Changes::default();
        self.sessions.clear();
        self.changed.clear();
        self.next_id = None;
    }

    /// Writes the effects, and records the entry as applied.
    pub fn finish(self, log_id: &LogId) -> Result<(), StorageError> {
        self.end(log_id)?.write()
    }

    /// As [`Self::finish`], but returns effects that can be written with those of the next command.
    pub(super) fn end(mut self, log_id: &LogId) -> Result<Unwritten, StorageError> {
        if self.changed.is_empty() {
            self.unwritten.add(&self.instance, self.batch, log_id)?;
        } else {
            self.unwritten.write()?;
            self.instance.write_catalog(self.batch.into_batch(), log_id, &self.changed)?;
        }
        for (session, record) in self.sessions {
            self.instance.wrote_session(session, record);
        }
        Ok(self.unwritten)
    }

    /// The command's variables and those that its caller defines: a document of names and expressions, which may use
    /// earlier ones. They have the command's `collation`, or else the default of `collection`.
    pub fn variables_with(
        &self,
        definitions: &[u8],
        collation: &[u8],
        collection: &str,
    ) -> Result<Arc<Variables>, StorageError> {
        let collation = match self.collation(collation)? {
            Some(collation) => collation,
            None => self
                .instance
                .catalog()
                .default_collation(|| Ok(self.existing(collection)?.map(|record| record.id)))?,
        };
        if definitions.is_empty() && collation.is_simple() {
            return Ok(self.variables.clone());
        }
        let variables = Variables::clone(&self.variables).with_collation(collation);
        Ok(Arc::new(if definitions.is_empty() {
            variables
        } else {
            variables.define(&decode_document(definitions)?)?
        }))
    }

    /// Parses a collation of the command, with the data that its rules select; `None` for no bytes.
    pub fn collation(&self, bytes: &[u8]) -> Result<Option<Collation>, DocumentError> {
        if bytes.is_empty() {
            return Ok(None);
        }
        Collation::parse(&decode_document(bytes)?)?
            .with_version(self.variables.rules().collation_version())
            .map(Some)
    }

    /// The record of a collection, if it exists.
    pub fn existing(&self, name: &str) -> Result<Option<CollectionRecord>, StorageError> {
        self.get(&Key::collection(name))?.map(|bytes| self.instance.decode_collection(&bytes)).transpose()
    }

    /// Makes a collection.
    pub fn create(&mut self, name: &str) -> Result<CollectionRecord, StorageError> {
        let id = self.new_id()?;
        let record = CollectionRecord { format: wire::FORMAT, id, name: name.to_owned(), documents: 0 };
        self.save(&record);
        Ok(record)
    }

    /// The record of a collection, which is created if needed.
    pub fn existing_or_new(&mut self, name: &str) -> Result<CollectionRecord, StorageError> {
        match self.existing(name)? {
            Some(record) => Ok(record),
            None => self.create(name),
        }
    }

    /// A new id for a collection or an index.
    pub fn new_id(&mut self) -> Result<u32, StorageError> {
        let next = match self.next_id {
            Some(next) => next,
            None => self
                .get(Key::NEXT_ID)?
                .and_then(|bytes| bytes.as_ref().try_into().ok())
                .map_or(1, u32::from_be_bytes),
        };
        // Four billion collections and indexes can't be reached in a database's lifetime; an overflow would mix
        // documents.
        let after = next.checked_add(1).ok_or_else(|| {
            StorageError::io("create a collection", std::io::Error::other("the database has no more ids"))
        })?;
        self.batch.put(Key::NEXT_ID, after.to_be_bytes().to_vec());
        self.next_id = Some(after);
        Ok(next)
    }

    /// Writes a collection's record.
    pub fn save(&mut self, record: &CollectionRecord) {
        self.batch.put(Key::collection(&record.name), record.encode_to_vec());
    }

    /// Writes a collection's options.
    pub fn save_options(&mut self, collection: CollectionId, options: CollectionOptions) {
        let record = CollectionOptionsRecord { format: wire::FORMAT, options: Some(options) };
        self.batch.put(Key::options(collection), record.encode_to_vec());
        self.changed.insert(collection);
    }

    /// Writes the record of an index.
    pub fn save_index(&mut self, collection: CollectionId, index: IndexId, record: &IndexRecord) {
        self.batch.put(Key::index(collection, index), record.encode_to_vec());
        self.changed.insert(collection);
    }

    /// Removes an index with its entries. Its id is never reused, so the range deletion can't hide later entries.
    pub fn remove_index(&mut self, collection: CollectionId, index: IndexId) {
        let entries = Key::entries(index);
        self.batch.delete_range(entries.clone(), Key::after_prefix(&entries));
        self.batch.delete(Key::index(collection, index));
        self.changed.insert(collection);
    }

    /// Removes a collection with its documents, options and indexes.
    pub fn remove_collection(&mut self, record: &CollectionRecord) {
        let id = CollectionId(record.id);
        for index in &self.instance.catalog().collection(id).indexes {
            self.remove_index(id, index.id);
        }
        self.instance.usage().forget(id);
        let documents = Key::documents(id);
        self.batch.delete_range(documents.clone(), Key::after_prefix(&documents));
        self.batch.delete(Key::options(id));
        self.batch.delete(Key::collection(&record.name));
        self.changed.insert(id);
    }
}
