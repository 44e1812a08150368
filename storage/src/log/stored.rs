//! What the segments contain: the result of their records. A start and the writer apply them in the same way.
//!
//! It lags behind [`super::known_log`] by the records that wait for the writer.

use std::{collections::BTreeMap, sync::Arc};

use coffer_proto::internal::v1::{
    EntryRun, LogState, MovedRuns, RecordLogId, StoredEntry, log_record::Change,
};
use prost::Message;

use crate::encrypted_fs::Segment;

/// The state of the files.
#[derive(Default)]
pub(super) struct StoredLog {
    pub(super) state: LogState,
    /// The segments that runs refer to, and the newest.
    pub(super) segments: BTreeMap<u64, Arc<Segment>>,
}

/// The entries `start..end`, which follow the frame at `offset`. They stay readable if their segment is deleted.
pub(super) struct PinnedRun {
    pub(super) number: u64,
    pub(super) segment: Arc<Segment>,
    pub(super) offset: u64,
    pub(super) start: u64,
    pub(super) end: u64,
}

impl StoredLog {
    /// Applies a record of the segment `number`.
    pub(super) fn apply(&mut self, number: u64, change: Change) {
        let state = &mut self.state;
        match change {
            Change::State(whole) => *state = whole,
            Change::Entry(entry) => self.append(number, &entry),
            Change::Vote(vote) => state.vote = Some(vote),
            Change::Committed(id) => state.committed = Some(id),
            Change::Truncated(truncation) => self.truncate(truncation.last),
            Change::Purged(id) if id.index + 1 < end(state.last) => {
                (state.purged, state.first) = (Some(id), id.index + 1);
                let passed = state.runs.partition_point(|run| run.first <= id.index + 1);
                state.runs.drain(..passed.saturating_sub(1));
            }
            Change::Purged(id) | Change::Reset(id) => {
                (state.purged, state.last, state.first) = (Some(id), Some(id), id.index + 1);
                state.runs.clear();
            }
            Change::ShreddedEnd(end) => state.shredded_end = state.shredded_end.max(end),
            Change::Membership(membership) => state.membership = Some(membership),
            Change::Checkpoint(checkpoint) => {
                state.checkpoints.retain(|known| known.generation != checkpoint.generation);
                state.checkpoints.push(checkpoint);
            }
            Change::LiveGeneration(live) => state.checkpoints.retain(|known| known.generation == live),
            Change::Peer(peer) => {
                state.peers.retain(|known| known.member_id != peer.member_id);
                state.peers.push(peer);
            }
            Change::Moved(moved) => self.follow(&moved),
        }
    }

    fn append(&mut self, segment: u64, stored: &StoredEntry) {
        let (state, Some(entry)) = (&mut self.state, &stored.entry) else { return };
        let first = entry.log_id.map_or(0, |id| id.index);
        if state.last == state.purged {
            state.first = first;
        }
        if stored.run_offset != 0 {
            state.runs.push(EntryRun { first, segment, offset: stored.run_offset, total: state.total });
        }
        state.last = entry.log_id;
        state.total += entry.encoded_len() as u64;
    }

    fn truncate(&mut self, last: Option<RecordLogId>) {
        let total = self.total_before(end(last));
        let state = &mut self.state;
        let kept = state.runs.partition_point(|run| run.first < end(last));
        state.runs.truncate(if end(last) <= state.first { 0 } else { kept });
        (state.last, state.total) = (last.or(state.purged), total);
    }

    fn follow(&mut self, moved: &MovedRuns) {
        for run in self.state.runs.iter_mut().filter(|run| run.segment == moved.from_segment) {
            if let Ok(place) = moved.runs.binary_search_by_key(&run.offset, |copy| copy.from_offset) {
                (run.segment, run.offset) = (moved.to_segment, moved.runs[place].to_offset);
            }
        }
    }

    /// Bytes of the entries from `start` on. Within a run, entries count as equally large.
    pub(super) fn bytes_from(&self, start: u64) -> u64 {
        self.state.total - self.total_before(start.max(self.state.first))
    }

    fn total_before(&self, index: u64) -> u64 {
        let LogState { runs, last, total, .. } = &self.state;
        let next = runs.partition_point(|run| run.first <= index);
        let (next_first, next_total) =
            runs.get(next).map_or((end(*last), *total), |run| (run.first, run.total));
        match next.checked_sub(1).map(|place| runs[place]) {
            Some(run) if index < next_first => {
                run.total + (next_total - run.total) * (index - run.first) / (next_first - run.first)
            }
            _ => next_total,
        }
    }

    /// Pins the entries `start..end`, as far as the segments contain them.
    pub(super) fn pin(&self, start: u64, end: u64) -> impl Iterator<Item = PinnedRun> {
        let LogState { runs, last, .. } = &self.state;
        let from = runs.partition_point(|run| run.first <= start).saturating_sub(1);
        (from..runs.len()).map_while(move |place| {
            let run = runs[place];
            let after = runs.get(place + 1).map_or(self::end(*last), |next| next.first);
            let start = start.max(run.first);
            let end = end.min(after);
            let segment = self.segments.get(&run.segment).filter(|_| start < end)?.clone();
            Some(PinnedRun { number: run.segment, segment, offset: run.offset, start, end })
        })
    }

    /// Pins all entries.
    pub(super) fn pin_all(&self) -> impl Iterator<Item = PinnedRun> {
        self.pin(self.state.first, u64::MAX)
    }

    /// The numbers of the segments that contain entries.
    pub(super) fn in_use(&self) -> Vec<u64> {
        let mut numbers: Vec<u64> = self.state.runs.iter().map(|run| run.segment).collect();
        numbers.dedup();
        numbers
    }

    /// Closes the segments without entries, except `newest`, and returns their numbers.
    pub(super) fn take_unused(&mut self, newest: u64) -> Vec<u64> {
        let used = self.in_use();
        let unused = self.segments.extract_if(.., |number, _| *number != newest && !used.contains(number));
        unused.map(|(number, _)| number).collect()
    }
}

/// One more than the index; 0 for none.
pub(crate) fn end(id: Option<RecordLogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}
