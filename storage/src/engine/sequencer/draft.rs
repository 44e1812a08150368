//! An entry of effects, while its commands are evaluated.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use coffer_keyring::DatabaseId;
use coffer_proto::{
    internal::v1::{Command, CommandResult, Effects, EntryKind, Event, command::Action},
    wire::{ENTRY_TARGET_BYTES, MAX_COMMAND_BYTES},
};

use prost::Message;

use super::Grouping;
use crate::{
    engine::{
        apply::{MIN_DELTA_BYTES, kind_of, numbered, pieces, to_section},
        evaluate::Effect,
        state::{Changes, State},
        transaction::{Conflicts, Holder, Queued, Written},
    },
    error::StorageError,
    instance::Key,
    raft_types::{Link, wire},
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
    /// Nothing: the entry has no room for it.
    TooLarge,
    /// Nothing: the command is a retry of a pending write, whose log index is not known yet.
    Repeated,
    /// Nothing: its search continues at this position.
    Unfinished(Bytes),
    /// Nothing: a transaction has locked what it would change.
    Locked(Queued),
}

/// An entry of effects, while its commands are evaluated.
pub struct Draft {
    begun: Instant,
    link: Link,
    changes: Option<Arc<Changes>>,
    /// The large documents that it replaces.
    replaced: BTreeMap<Bytes, Vec<u8>>,
    /// Absent once a command has recorded none.
    events: Option<Vec<Event>>,
    results: Vec<CommandResult>,
    kind: EntryKind,
    /// That of its latest command, until the log dates the entry.
    now_ms: i64,
    bytes: usize,
    is_barrier: bool,
    may_span: bool,
}

impl Draft {
    /// The effect of a single command `may_span` several entries.
    pub fn new(may_span: bool) -> Self {
        Self {
            begun: Instant::now(),
            link: Link::new(),
            changes: None,
            replaced: BTreeMap::new(),
            events: Some(Vec::new()),
            results: Vec::new(),
            kind: EntryKind::Internal,
            now_ms: i64::MIN,
            bytes: HEADER_BYTES,
            is_barrier: false,
            may_span,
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

    /// Adds the effect of a command to the entry and to `state`, or to neither. `turn` is as in its request.
    ///
    /// # Errors
    /// The disk fails.
    pub fn add(
        &mut self,
        state: &mut State,
        command: &Command,
        effect: Effect,
        (conflicts, turn): (&Conflicts, Option<&Holder>),
    ) -> Result<Added, StorageError> {
        let Effect { changes, events, result, .. } = effect;
        let bytes = changes.size_in_bytes() + FRAME_BYTES * (changes.keys().count() + changes.ranges().len());
        // Their documents are among the changes, until a later command of the entry replaces one: those count twice.
        let further = |event: &Event| event.encoded_len() - event.document.len() + 2 * FRAME_BYTES;
        let bytes = bytes + events.iter().flatten().map(further).sum::<usize>();
        if self.bytes + bytes > MAX_COMMAND_BYTES && !self.may_span {
            return Ok(Added::TooLarge);
        }
        let changes = Arc::new(changes);
        let write = Written { database: state.instance.id(), changes: &changes, catalog: state.catalog() };
        // A build changes no document, and a commit finds what it has added to a unique index.
        if !matches!(command.action, Some(Action::BuildIndex(_)))
            && let Err(queued) = conflicts.admit(&write, self.link.position(), turn)
        {
            return Ok(Added::Locked(queued));
        }
        if result.modified > 0 {
            note_replaced(&mut self.replaced, state, &changes, self.changes.as_deref())?;
        }
        // Who looks for an accident in a backup looks for deletions.
        if self.kind != EntryKind::Delete {
            self.kind = kind_of(command);
        }
        self.bytes += bytes;
        self.now_ms = self.now_ms.max(command.now_ms);
        self.is_barrier = changes.is_barrier();
        self.results.push(result);
        self.events = self.events.take().zip(events).map(|(mut all, events)| {
            all.extend(events);
            all
        });
        if !self.is_barrier {
            state.add(changes.clone());
        }
        Changes::merge(&mut self.changes, changes);
        Ok(Added::Yes)
    }

    /// The entry, with the seed and the feature version of its `first` command; its link; its changes unless it is a barrier; and the results.
    pub fn finish(
        self,
        database: DatabaseId,
        first: &Command,
    ) -> (Command, Link, Option<Arc<Changes>>, Vec<CommandResult>) {
        let changes = self.changes.unwrap_or_default();
        let sections = vec![to_section(database, &changes, &self.replaced, self.events.map(numbered))];
        let names_collection =
            matches!(first.action, Some(Action::DropCollection(_) | Action::RenameCollection(_)));
        let cause = names_collection.then(|| Box::new(first.clone()));
        let entry = Command {
            format: wire::FORMAT,
            feature: first.feature,
            now_ms: self.now_ms,
            seed: first.seed,
            action: Some(Action::Effects(Box::new(Effects { sections, kind: self.kind.into(), cause }))),
            ..Command::default()
        };
        (entry, self.link, (!self.is_barrier).then_some(changes), self.results)
    }
}

/// Adds the values in `state` of the large documents that `changes` replace, unless `earlier` changes of their entry do.
pub fn note_replaced(
    replaced: &mut BTreeMap<Bytes, Vec<u8>>,
    state: &State,
    changes: &Changes,
    earlier: Option<&Changes>,
) -> Result<(), StorageError> {
    for (key, value) in changes.with_prefix(Key::DOCUMENTS) {
        // Members have the value before the entry, not that of an earlier command in it.
        if value.as_ref().is_some_and(|value| value.len() >= MIN_DELTA_BYTES)
            && earlier.is_none_or(|earlier| earlier.get(key).is_none())
            && let Some(old) = state.get(key)?
        {
            replaced.insert(key.clone(), old);
        }
    }
    Ok(())
}

/// The entries that must precede `entry`: the removal of the pieces that an interrupted write `has_left`, and its own pieces if it
/// is too large, in which case it keeps only the last.
pub fn preceding(entry: &mut Command, has_left: bool) -> Vec<Command> {
    let is_too_large = entry.encoded_len() > MAX_COMMAND_BYTES;
    let Some(Action::Effects(effects)) = &mut entry.action else { unreachable!("a draft has effects") };
    let mut sections = Vec::from_iter(has_left.then(|| pieces::removal(&effects.sections[0])));
    if is_too_large {
        sections.extend(pieces::split(&effects.sections[0]));
        effects.sections = Vec::from_iter(sections.pop());
    }
    let Command { format, feature, now_ms, seed, .. } = *entry;
    let entry_of = |section| {
        let effects = Effects { sections: vec![section], kind: EntryKind::Internal.into(), cause: None };
        Command {
            format,
            feature,
            now_ms,
            seed,
            action: Some(Action::Effects(Box::new(effects))),
            ..Command::default()
        }
    };
    sections.into_iter().map(entry_of).collect()
}
