//! An entry of effects, while its commands are evaluated.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use coffer_keyring::DatabaseId;
use coffer_proto::{
    internal::v1::{Command, CommandResult, Effects, EntryKind, command::Action},
    wire::{ENTRY_TARGET_BYTES, MAX_COMMAND_BYTES},
};

use super::Grouping;
use crate::{
    engine::{
        apply::{MIN_DELTA_BYTES, kind_of, to_section},
        evaluate::Effect,
        state::{Changes, State},
    },
    error::StorageError,
    instance::Key,
    raft_types::{EFFECTS_FEATURE, wire},
};

/// How long the commands of one entry hold up other writes: about the time of a few commits.
const LONGEST: Duration = Duration::from_millis(4);

/// What protobuf adds to a change at most, beyond its size in a batch of RocksDB.
const FRAME_BYTES: usize = 6;

/// Room for the other fields of an entry.
const HEADER_BYTES: usize = 256;

/// What became of a command's effect.
pub enum Added {
    Yes,
    /// Nothing: no entry may have room for it, or its result is not known here.
    LeftToMembers,
    /// Nothing: its search continues at this position.
    Unfinished(Bytes),
}

/// See the module.
pub struct Draft {
    begun: Instant,
    changes: Option<Arc<Changes>>,
    /// The large documents that it replaces.
    replaced: BTreeMap<Bytes, Vec<u8>>,
    results: Vec<CommandResult>,
    kind: EntryKind,
    bytes: usize,
    is_barrier: bool,
}

impl Draft {
    pub fn new() -> Self {
        Self {
            begun: Instant::now(),
            changes: None,
            replaced: BTreeMap::new(),
            results: Vec::new(),
            kind: EntryKind::Internal,
            bytes: HEADER_BYTES,
            is_barrier: false,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.results.is_empty()
    }

    /// Whether no further command may join.
    pub fn is_complete(&self, grouping: Grouping) -> bool {
        let has_failed = self.results.last().is_some_and(|result| result.error.is_some());
        self.is_barrier
            || self.bytes >= ENTRY_TARGET_BYTES
            || (has_failed && grouping == Grouping::Shared { ordered: true })
            || self.begun.elapsed() >= LONGEST
    }

    /// Adds the effect of a command to the entry and to `state`, or to neither.
    ///
    /// # Errors
    /// The disk fails.
    pub fn add(
        &mut self,
        state: &mut State,
        command: &Command,
        effect: Effect,
    ) -> Result<Added, StorageError> {
        let Effect { changes, result } = effect;
        let bytes = changes.size_in_bytes() + FRAME_BYTES * (changes.keys().count() + changes.ranges().len());
        if self.bytes + bytes > MAX_COMMAND_BYTES {
            return Ok(Added::LeftToMembers);
        }
        if result.modified > 0 {
            self.note_replaced(state, &changes)?;
        }
        // Who looks for an accident in a backup looks for deletions.
        if self.kind != EntryKind::Delete {
            self.kind = kind_of(command);
        }
        self.bytes += bytes;
        self.is_barrier = changes.is_barrier();
        self.results.push(result);
        let changes = Arc::new(changes);
        if !self.is_barrier {
            state.add(changes.clone());
        }
        Changes::merge(&mut self.changes, changes);
        Ok(Added::Yes)
    }

    fn note_replaced(&mut self, state: &State, changes: &Changes) -> Result<(), StorageError> {
        for (key, value) in changes.range(Key::DOCUMENTS, &Key::after_prefix(Key::DOCUMENTS)) {
            // Members have the value before the entry, not that of an earlier command in it.
            if value.as_ref().is_some_and(|value| value.len() >= MIN_DELTA_BYTES)
                && self.changes.as_ref().is_none_or(|earlier| earlier.get(key).is_none())
                && let Some(old) = state.get(key)?
            {
                self.replaced.insert(key.clone(), old);
            }
        }
        Ok(())
    }

    /// The entry, with the times of its `first` command; its changes unless it is a barrier; and the results.
    pub fn finish(
        self,
        database: DatabaseId,
        first: &Command,
    ) -> (Command, Option<Arc<Changes>>, Vec<CommandResult>) {
        let changes = self.changes.unwrap_or_default();
        let sections = vec![to_section(database, &changes, &self.replaced)];
        let names_collection =
            matches!(first.action, Some(Action::DropCollection(_) | Action::RenameCollection(_)));
        let cause = names_collection.then(|| Box::new(first.clone()));
        let entry = Command {
            format: wire::FORMAT,
            feature: EFFECTS_FEATURE,
            now_ms: first.now_ms,
            seed: first.seed,
            action: Some(Action::Effects(Box::new(Effects { sections, kind: self.kind.into(), cause }))),
            ..Command::default()
        };
        (entry, (!self.is_barrier).then_some(changes), self.results)
    }
}
