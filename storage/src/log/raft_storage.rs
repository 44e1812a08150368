//! Implements openraft's `RaftLogStorage` and `RaftLogReader` for `LogStore`.
//!
//! openraft's main loop awaits the calls that change the log, and answers no heartbeats meanwhile. So these calls
//! change the state in memory and queue a record for the sync thread, and wait for the disk only where they must.
//!
//! openraft limits its reads by the number of entries, and one entry can have 39 MiB. So openraft gets commands only for replication, where
//! the log limits the bytes. Its other reads get entries with omitted commands, and the state machine reads the commands itself.

use std::{io, ops::RangeBounds, time::Instant};

use coffer_keyring::planted;
use coffer_proto::internal::v1::{StoredEntry, Truncation, log_record::Change};
use openraft::{
    EntryPayload, LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use prost::Message;

use super::{
    LogStore,
    known_log::{Work, end},
    reader::PinnedEntries,
    sync_thread::Waiter,
};
use crate::{
    error::StorageError,
    raft_types::{Entry, LogId, Proposal, TypeConfig, Vote, wire},
    write_stages::Stage,
};

/// When more than this many bytes of entries are queued for the sync thread, `append` waits for a sync. This limits
/// memory use with a slow disk. A leader admits or sends less than this at once, so appends normally do not wait.
const MOST_WAITING_BYTES: u64 = 128 << 20;

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.inner.state();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    /// Saves a vote, and waits until it is on stable storage: a member that forgot its vote in a crash could vote twice
    /// in one term. Does not wait if the call only marks the stored vote as granted by a majority, and no entry waits
    /// for a sync.
    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        {
            let mut state = self.inner.writable()?;
            assert!(
                state.vote.is_none_or(|known| known.leader_id.term <= vote.leader_id.term),
                "a member never votes in an earlier term"
            );
            state.record(Change::Vote(wire::vote_to_pb(vote)));
            let sequence = state.durability.wrote(None);
            // If the same vote is already durable, the only news is that a majority has granted it, which is no promise
            // by this member. Returning early then lets openraft answer the new leader's first heartbeats despite a
            // slow disk. The shortcut is not allowed while entries wait for a sync, because openraft assumes that
            // everything written before a saved vote is stored (its `raft_state/io_state/io_id.rs` orders by vote
            // first).
            let is_known = state.vote.is_some_and(|known| known.leader_id == vote.leader_id);
            if vote.committed && is_known && state.durability.is_all_flushed() {
                state.confirmed = Some((sequence, *vote));
                return Ok(());
            }
        }
        // Planted: the vote is granted, but can be lost.
        if !planted!(VoteBeforeSync) {
            self.synced().await?;
        }
        // Publish the vote only after the sync. It is reported to peers, which would take a vote that was lost in a
        // crash as a sign that this member was rolled back.
        let mut state = self.inner.state();
        (state.vote, state.confirmed) = (Some(*vote), None);
        Ok(())
    }

    /// Records the committed log id, without waiting for a sync. If a crash loses the record, recovery replays fewer
    /// entries, and Raft applies the rest once it knows again that they are committed.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let Some(id) = committed else { return Ok(()) };
        let mut state = self.inner.writable()?;
        // If the last queued record is an older committed id, replace it instead of writing both.
        state.work.pop_if(|last| matches!(last, Work::Record(Change::Committed(_))));
        state.record(Change::Committed(wire::log_id_to_pb(&id)));
        state.committed = Some(id);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.inner.state().committed)
    }

    /// Appends entries in memory, and queues them for the sync thread, which calls `callback` once they are on stable
    /// storage.
    ///
    /// On the leader, this is also where a new proposal gets its timestamp, and where it is replaced by a blank entry
    /// if a proposal that it depends on never reached the log.
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        if self.inner.state().waiting_bytes > MOST_WAITING_BYTES {
            self.synced().await?;
        }
        let taken = Instant::now();
        let mut count = 0;
        let mut bytes = 0;
        let mut traces = Vec::new();
        {
            let state = &mut *self.inner.writable()?;
            for mut entry in entries {
                if let EntryPayload::Normal(proposal) = &mut entry.payload {
                    // Timestamps must not decrease along the log, and only here is the order of all databases' entries
                    // known.
                    // Planted: each entry keeps the time at which it was proposed.
                    if !planted!(UnorderedLogTimes) {
                        proposal.date(|| self.inner.clock.now_ms());
                    }
                    // The proposal was evaluated on top of earlier ones. If Raft has refused one of those, its effect
                    // is invalid (see `raft_types/chain.rs`).
                    if !proposal.admit(entry.log_id.index) {
                        entry.payload = EntryPayload::Blank;
                    }
                }
                // In a log without entries, the first new entry decides where the log starts.
                if state.last == state.purged {
                    state.first = entry.log_id.index;
                } else {
                    assert_eq!(entry.log_id.index, end(state.last), "the log has no gap and no entry twice");
                }
                assert!(state.last < Some(entry.log_id), "terms never fall along the log");
                state.extend_to(&entry);
                // The queued record shares its bytes with the copy in the cache. The sync thread sets `run_offset`.
                let stored = wire::entry_to_pb(state.recent.push(&entry));
                (count, bytes) = (count + 1, bytes + stored.encoded_len() as u64);
                state.record(Change::Entry(StoredEntry { entry: Some(stored), run_offset: 0 }));
                if let EntryPayload::Normal(proposal) = entry.payload {
                    traces.extend(proposal.into_trace());
                }
            }
            state.waiting_bytes += bytes;
            state.durability.wrote(state.last);
            self.inner.appended_end.send_replace(end(state.last));
        }
        self.inner.stages.appended(count, bytes);
        let written = Instant::now();
        // Record the append in the traces before requesting the sync, because the later stages are measured from this
        // point.
        for trace in traces {
            trace.appended(taken, written);
        }
        self.inner.stages.record_many(Stage::Append, written - taken, count);
        // Planted: entries are acknowledged as durable before they are synced.
        if planted!(AcknowledgeBeforeSync) {
            callback.io_completed(Ok(()));
            return self.enqueue(Waiter::Append { callback: IOFlushed::noop(), written, entries: count });
        }
        self.enqueue(Waiter::Append { callback, written, entries: count })
    }

    /// Removes all entries after `last_log_id`, or all entries if it is `None`. Does not wait for the disk: records are
    /// written in order, so the truncation is durable no later than the entries that replace the removed ones.
    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let mut state = self.inner.writable()?;
        if end(last_log_id) >= end(state.last) {
            return Ok(());
        }
        assert!(end(last_log_id) >= end(state.committed), "no committed entry is ever removed");
        state.record(Change::Truncated(Truncation { last: last_log_id.as_ref().map(wire::log_id_to_pb) }));
        state.recent.truncate(end(last_log_id));
        let last = last_log_id.or(state.purged);
        state.last = last;
        state.durability.truncated(last);
        self.inner.publish_flushed(&state);
        Ok(())
    }

    /// Removes all entries up to and including `log_id`. Segments that no longer hold any entry are deleted in the
    /// background.
    ///
    /// Fails if the checkpoint does not cover `log_id`, because the log then has the only durable copy of that entry.
    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let mut state = self.inner.writable()?;
        if log_id.index >= state.checkpoint_end {
            let reason = format!(
                "cannot purge the log up to {}: only entries before {} are in database files",
                log_id.index, state.checkpoint_end
            );
            return Err(io::Error::other(reason));
        }
        state.record(Change::Purged(wire::log_id_to_pb(&log_id)));
        (state.purged, state.first) = (Some(log_id), log_id.index + 1);
        state.recent.purge(log_id.index + 1);
        // No entry remains. After a snapshot, `log_id` can even lie beyond the end of the log, which then continues
        // after it.
        if end(state.last) <= state.first {
            state.jump(log_id);
            self.inner.publish_flushed(&state);
        }
        // Request a sync, but do not wait for it: openraft's main loop awaits this call, and must answer heartbeats. If
        // a crash loses the purge, the entries are simply purged again later.
        self.enqueue(Waiter::Purge)
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    /// Returns entries with omitted commands. openraft looks only at the ids and memberships, or passes the entries to the state machine.
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        Ok(self.read_without_commands(&range)?)
    }

    /// Returns the last vote that `save_vote` has accepted, even if the record that a majority granted it is not synced
    /// yet.
    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let state = self.inner.state();
        Ok(state.confirmed.map(|(_, vote)| vote).or(state.vote))
    }

    /// Returns whole entries for one message to a peer.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        Ok(self.read_present(start..end, coffer_proto::wire::APPEND_TARGET_BYTES)?)
    }

    /// Returns the entries to apply, with omitted commands, because openraft collects the whole stream before it calls the state machine.
    /// openraft answers a change of the membership with the membership in this stream.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl futures::Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend,
    {
        let (entries, error) = match self.read_without_commands(&range) {
            Ok(entries) => (entries, None),
            Err(error) => (Vec::new(), Some(Err(error.into()))),
        };
        futures::stream::iter(entries.into_iter().map(Ok).chain(error))
    }
}

impl LogStore {
    /// The log's entries in `range`, with omitted commands. The latest commands are not even read.
    fn read_without_commands(&self, range: &impl RangeBounds<u64>) -> Result<Vec<Entry>, StorageError> {
        let state = self.inner.state();
        let (start, end) = state.part_of(range);
        let commands_from = state.commands_from;
        let read_end = commands_from.map_or(end, |id| id.index.max(start).min(end));
        let earlier = PinnedEntries::new(&self.inner.files, &state.recent, (start, read_end), u64::MAX)?;
        drop(state);
        let mut entries = earlier.read_without_commands()?;
        if let Some(id) = commands_from {
            entries.extend((read_end..end).map(|index| Entry {
                log_id: LogId { index, ..id },
                payload: EntryPayload::Normal(Proposal::omitted()),
            }));
        }
        Ok(entries)
    }
}
