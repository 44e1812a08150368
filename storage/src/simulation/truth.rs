//! The committed entries: all members must agree with them.

use coffer_proto::internal::v1::{Command, command::Action};
use openraft::EntryPayload;

use super::model::Model;
use crate::raft_types::{Entry, LogId, wire};

/// The committed entries, and the model after each of them.
#[derive(Default)]
pub struct Truth {
    entries: Vec<Entry>,
    models: Vec<Model>,
    empty: Model,
    /// By their seeds: the commands that a leader may have replaced by their effects.
    evaluated: Vec<Command>,
}

impl Truth {
    /// One more than the index of the last committed entry.
    pub fn end(&self) -> u64 {
        self.entries.len() as u64
    }

    /// The log id of a committed entry.
    pub fn log_id(&self, index: u64) -> Option<LogId> {
        self.entry(index).map(|entry| entry.log_id)
    }

    pub fn entry(&self, index: u64) -> Option<&Entry> {
        usize::try_from(index).ok().and_then(|index| self.entries.get(index))
    }

    /// The databases' content after the last committed entry.
    pub fn latest(&self) -> &Model {
        self.models.last().unwrap_or(&self.empty)
    }

    /// Their content after the committed entry `applied`.
    pub fn at(&self, applied: Option<LogId>) -> Result<&Model, String> {
        let Some(applied) = applied else { return Ok(&self.empty) };
        let committed = self.log_id(applied.index);
        if committed != Some(applied) {
            return Err(format!("{applied} is applied, and committed at that index is {committed:?}"));
        }
        usize::try_from(applied.index)
            .ok()
            .and_then(|index| self.models.get(index))
            .ok_or_else(|| format!("{applied} is applied and has no model"))
    }

    /// Gives a command the seed by which the entry with its effects is recognized.
    pub fn note_evaluated(&mut self, command: &mut Command) {
        command.seed = self.evaluated.len() as u64;
        self.evaluated.push(command.clone());
    }

    /// Commits the entry at the next index, or confirms a committed one.
    pub fn commit(&mut self, entry: &Entry) -> Result<(), String> {
        let index = entry.log_id.index;
        if let Some(before) = self.entry(index) {
            return if same(before, entry) {
                Ok(())
            } else {
                Err(format!(
                    "two entries are committed at index {index}: {} and {}",
                    before.log_id, entry.log_id
                ))
            };
        }
        if index != self.end() {
            return Err(format!("entry {index} is committed before {}", self.end()));
        }
        let mut model = self.latest().clone();
        if let EntryPayload::Normal(proposal) = &entry.payload {
            let command = proposal.decode().map_err(|error| format!("entry {index}: {error}"))?;
            match command.action {
                Some(Action::Effects(_)) => model.apply(index, &self.evaluated[command.seed as usize]),
                _ => model.apply(index, &command),
            }
        }
        self.entries.push(entry.clone());
        self.models.push(model);
        Ok(())
    }
}

/// Whether two entries are equal, byte for byte.
pub fn same(one: &Entry, other: &Entry) -> bool {
    wire::encode_entry(one) == wire::encode_entry(other)
}
