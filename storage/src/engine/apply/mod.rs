//! Applies log entries, with identical effects on every member.
//!
//! Invariants: an entry reads and writes one instance. Its effect, its retry record and the applied record are in
//! one write batch, which consecutive inserts share.
//! The result depends only on the instance and the entry: no clock, no random numbers, no other database.
//! An error of the request ([`StorageError::Document`]) is part of the result and reverts the whole command. Only
//! dropping a database also reads the dropped one.

mod build;
mod changes;
mod check;
mod collections;
mod committed;
mod databases;
mod delete;
mod dropped_sessions;
mod execution;
pub mod explain;
mod explanation;
mod index_changes;
mod indexes;
mod insert;
mod position;
mod prepared;
mod rebuild;
mod refusal;
mod retry;
mod selection;
mod system;
mod unwritten;
pub mod update;
mod window;
mod writer;

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::{Command, CommandResult, command::Action};
use prost::Message;
use rocksdb::WriteBatch;

use self::{
    committed::Content,
    execution::CommandExecution,
    explanation::kept,
    refusal::{refused, separate},
    unwritten::Unwritten,
};
use super::{ADMIN, Engine};
use crate::{
    error::StorageError,
    instance::Key,
    raft_types::{Entry, FEATURE, LogId, Membership, Outcome, StoredMembership, wire},
};
pub use check::{check_delete, check_update, check_update_and_insert};
pub use committed::Committed;
pub use dropped_sessions::last_drop;

/// The database whose documents, collections or indexes a command affects. Creating or dropping a database affects the
/// admin database.
pub fn database_of(command: &Command) -> Option<DatabaseId> {
    let id = match command.action.as_ref()? {
        Action::CreateDatabase(_) | Action::DropDatabase(_) | Action::PutSystemRecord(_) => ADMIN.0,
        Action::CreateCollection(action) => action.database_id,
        Action::DropCollection(action) => action.database_id,
        Action::ModifyCollection(action) => action.database_id,
        Action::RenameCollection(action) => action.database_id,
        Action::CreateIndexes(action) => action.database_id,
        Action::BuildIndex(action) => action.database_id,
        Action::DropIndexes(action) => action.database_id,
        Action::Insert(action) => action.database_id,
        Action::Update(action) => action.database_id,
        Action::Delete(action) => action.database_id,
    };
    Some(DatabaseId(id))
}

impl Engine {
    /// Applies one entry. Entries come in order; an instance skips those that it already has.
    ///
    /// # Errors
    /// Only errors after which this member can't continue: the disk, corruption, a command of a newer version. Problems
    /// of the request are part of the result.
    pub(crate) fn apply(&self, entry: &Entry) -> Result<Outcome, StorageError> {
        let mut outcome = Outcome::default();
        self.apply_all([(Committed::new(entry), ())], |(), applied| outcome = applied)?;
        Ok(outcome)
    }

    /// Applies entries as [`Engine::apply`] does, and passes each result to `done` when its effect is readable. Consecutive
    /// inserts are written together, so the caller limits their size.
    ///
    /// # Errors
    /// As [`Engine::apply`].
    pub(crate) fn apply_all<T>(
        &self,
        entries: impl IntoIterator<Item = (Committed, T)>,
        mut done: impl FnMut(T, Outcome),
    ) -> Result<(), StorageError> {
        let (mut unwritten, mut waiting) = (Unwritten::default(), Vec::new());
        let mut entries = entries.into_iter().peekable();
        while let Some((entry, caller)) = entries.next() {
            let joins_next = entry.is_insert() && entries.peek().is_some_and(|(next, _)| next.is_insert());
            let (log_id, mut membership) = (entry.log_id, None);
            let result = match entry.content? {
                Content::Blank => CommandResult::default(),
                Content::Membership(new) => {
                    membership = Some(self.apply_membership(&log_id, &new)?);
                    CommandResult::default()
                }
                Content::Command(command) => self.apply_command(&log_id, &command, &mut unwritten)?,
            };
            waiting.push((caller, Outcome(result)));
            if !joins_next {
                unwritten.write()?;
                self.set_applied(Some(log_id), membership);
                waiting.drain(..).for_each(|(caller, outcome)| done(caller, outcome));
            }
        }
        Ok(())
    }

    fn apply_membership(&self, log_id: &LogId, new: &Membership) -> Result<StoredMembership, StorageError> {
        let stored = StoredMembership::new(Some(*log_id), new.clone());
        let admin = self.admin()?;
        if !admin.has(log_id.index) {
            let mut batch = WriteBatch::default();
            batch.put(Key::MEMBERSHIP, wire::stored_membership_to_pb(&stored).encode_to_vec());
            admin.write(batch, log_id)?;
        }
        self.log.save_membership(&stored)?;
        Ok(stored)
    }

    fn apply_command(
        &self,
        log_id: &LogId,
        command: &Command,
        unwritten: &mut Unwritten,
    ) -> Result<CommandResult, StorageError> {
        let mut result = match &command.action {
            Some(Action::CreateDatabase(action)) => self.create_database(log_id, action)?,
            Some(Action::DropDatabase(action)) => self.drop_database(log_id, command, action)?,
            _ => self.within(log_id, command, unwritten)?,
        };
        if let Some(Action::PutSystemRecord(_)) = command.action {
            unwritten.write()?;
            self.note_system_change();
        }
        result.format = wire::FORMAT;
        // A replayed result contains the time of the first try.
        if !result.replayed {
            result.applied_index = log_id.index;
        }
        Ok(result)
    }

    /// Executes a command within its database, once, however often it is retried.
    fn within(
        &self,
        log_id: &LogId,
        command: &Command,
        unwritten: &mut Unwritten,
    ) -> Result<CommandResult, StorageError> {
        // A command of a known feature version has an action; prost drops unknown ones.
        let unknown = || StorageError::Feature { needed: command.feature.max(FEATURE + 1), known: FEATURE };
        let (action, database) = command.action.as_ref().zip(database_of(command)).ok_or_else(unknown)?;
        let instance = match self.instance(database) {
            Ok(instance) => instance,
            // Dropped, or never created: the leader looks the name up again.
            Err(StorageError::DatabaseNotFound(_)) => {
                return Ok(refused(DocumentError::namespace_not_found("the database does not exist")));
            }
            // The other members have it: this one must not continue without it.
            Err(error) => return Err(error),
        };
        if instance.has(log_id.index) {
            return Ok(CommandResult::default());
        }
        unwritten.turn_to(&instance)?;
        let mut execution = CommandExecution::new(&instance, command).after(std::mem::take(unwritten));
        let retry = command.retry.as_ref();
        let session = retry.map(|id| execution.session_of(id)).transpose()?.flatten();
        let session = session.as_ref();
        let mut result = match retry.map(|id| execution.earlier_try(id, session)).transpose()?.flatten() {
            Some(earlier) => earlier,
            None if command.chained && !execution.follows(retry, session)? => {
                CommandResult { not_run: true, ..CommandResult::default() }
            }
            None => {
                let mut result = separate(execution.run(log_id, action))?.unwrap_or_else(|error| {
                    execution.forget();
                    refused(error)
                });
                result.format = wire::FORMAT;
                result.applied_index = log_id.index;
                if let Action::Insert(action) = action {
                    result.ids_ms = action.ids_ms;
                }
                // Planted: a retry takes effect again.
                if let Some(id) = retry.filter(|_| !planted!(LostDedupe)) {
                    execution.remember(id, session, &kept(&result), command.time_ms)?;
                }
                result
            }
        };
        *unwritten = execution.end(log_id)?;
        result.database_id = database.0;
        Ok(result)
    }
}
