//! A write command and a state give an effect: changes of keys, and the result for the caller.
//!
//! The leader evaluates commands before it proposes their effects. Members evaluate those that are in the log themselves:
//! system records, and the writes in old logs and backups, and during an upgrade.
//!
//! Invariants: nothing is written here. The effect depends only on the state and the command: no clock, no random
//! numbers, no other database. An error of the request ([`StorageError::Document`]) is part of the result, and reverts
//! the whole command.

mod build;
mod bulk;
mod capped;
mod check;
mod collections;
mod delete;
mod dropped_sessions;
mod evaluation;
mod events;
mod explain;
mod explanation;
mod index_changes;
mod indexes;
mod insert;
mod position;
mod prescan;
mod rebase;
mod rebuild;
mod refusal;
mod retry;
mod search_build;
mod search_changes;
mod search_indexes;
mod selection;
mod system;
mod time_series;
mod update;
mod views;
mod window;
mod worklist;
mod writer;

use coffer_proto::internal::v1::{Command, CommandResult, Event, command::Action};

use self::evaluation::Evaluation;
pub use self::{
    check::{check_delete, check_update, check_update_and_insert},
    collections::{OtherCollections, publish_staged},
    dropped_sessions::{drop_database, dropped_state},
    explain::{WriteCost, WritePlan},
    indexes::find_index,
    position::is_in_index,
    rebase::{check_unchanged, rebase},
    refusal::{refused, write_conflict},
    search_indexes::search_format,
    worklist::Worklist,
};
use super::state::{Changes, State};
use crate::{engine::records::ADMIN, error::StorageError, raft_types::FEATURE};

/// What a command does.
pub struct Effect {
    /// Its changes. The stored result among them lacks its log index.
    pub changes: Changes,
    /// Its events without their numbers; `None` if they are not recorded.
    pub events: Option<Vec<Event>>,
    /// Its result, which has a log index only if it is that of an earlier try.
    pub result: CommandResult,
    /// The [identity](crate::instance::Key::identity) of the last document that an index has refused.
    pub refused_document: Option<Vec<u8>>,
}

/// Who evaluates a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Evaluator {
    /// Alone, so it is free in its choice of a plan. It may follow an index over several windows, because background work finds a
    /// missed document the next time.
    Leader,
    /// The same for a statement of a transaction, whose state no other write changes.
    Transaction,
    /// The leader for a client, with other writes between the windows.
    Sequencer,
    /// The leader outside its sequencer, to find the next window with a match. The effect is discarded.
    Prescan,
    /// Each for itself, from the log: all versions must choose the same.
    Members,
}

/// What only the leader has for an evaluation.
#[derive(Clone, Copy, Default)]
pub struct Leading<'a> {
    /// The time of the evaluation, for `$currentDate`: the command may have waited since its own.
    pub current_ms: Option<i64>,
    /// That of the command's statement. Without one, each window makes its own.
    pub worklist: Option<&'a Worklist>,
}

/// Evaluates a command within its database. `index` is the revision of a system record and the id of an index build: it
/// is greater than the indexes of all entries in `state`.
///
/// # Errors
/// Those of this member: the disk, corruption, a command of a newer version.
pub fn evaluate(
    state: &State,
    command: &Command,
    index: u64,
    evaluator: Evaluator,
    leading: Leading<'_>,
) -> Result<Effect, StorageError> {
    let events = events::records_events(state, command)?.then(Vec::new);
    let mut effect = retry::once(
        Evaluation { events, evaluator, ..Evaluation::with(state, command, leading) },
        command,
        |evaluation| run(evaluation, command, index),
    )?;
    effect.result.database_id = state.instance.id().0;
    effect.events.take_if(|_| state.instance.id() == ADMIN);
    Ok(effect)
}

fn run(
    evaluation: &mut Evaluation<'_>,
    command: &Command,
    index: u64,
) -> Result<CommandResult, StorageError> {
    match &command.action {
        Some(Action::CreateCollection(action)) => collections::create_collection(evaluation, action),
        Some(Action::DropCollection(action)) => collections::drop_collection(evaluation, action),
        Some(Action::ModifyCollection(action)) => collections::modify_collection(evaluation, action),
        Some(Action::RenameCollection(action)) => collections::rename_collection(evaluation, action),
        Some(Action::CreateIndexes(action)) => indexes::create_indexes(evaluation, index, action),
        Some(Action::BuildIndex(action)) if action.rebuild_index_id != 0 => {
            rebuild::start_rebuild(evaluation, index, action)
        }
        Some(Action::BuildIndex(action)) => build::build_index(evaluation, action),
        Some(Action::DropIndexes(action)) => indexes::drop_indexes(evaluation, action),
        Some(Action::ChangeSearchIndexes(action)) => {
            search_indexes::change_search_indexes(evaluation, index, action)
        }
        Some(Action::Insert(action)) => insert::insert(evaluation, action),
        Some(Action::Update(action)) => update::update(evaluation, action),
        Some(Action::Delete(action)) => delete::delete(evaluation, action),
        Some(Action::Evict(action)) => capped::evict(evaluation, action),
        Some(Action::TrimEvents(action)) => events::trim(evaluation, action),
        Some(Action::PutSystemRecord(action)) => system::put_system_record(evaluation, index, action),
        Some(
            Action::CreateDatabase(_)
            | Action::DropDatabase(_)
            | Action::ConvertDatabase(_)
            | Action::Effects(_),
        ) => {
            unreachable!("they are applied without an evaluation")
        }
        // A command of a known feature version has an action; prost drops unknown ones.
        None => Err(StorageError::Feature { needed: command.feature.max(FEATURE + 1), known: FEATURE }),
    }
}
