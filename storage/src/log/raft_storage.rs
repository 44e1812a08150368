//! The log's openraft interface.

use std::{io, time::Instant};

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
    sync_thread::Waiter,
};
use crate::{
    raft_types::{Entry, LogId, TypeConfig, Vote, wire},
    write_stages::Stage,
};

/// Beyond this size of entries that wait for the disk, appends wait too. It is more than a leader admits or sends at once.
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

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        {
            let mut state = self.inner.writable()?;
            assert!(
                state.vote.is_none_or(|known| known.leader_id.term <= vote.leader_id.term),
                "a member never votes in an earlier term"
            );
            state.record(Change::Vote(wire::vote_to_pb(vote)));
            let sequence = state.durability.wrote(None);
            // The vote itself is already durable; only the fact that a majority granted it is new, and this member did
            // not promise that. openraft's loop, which waits here, therefore need not wait for a slow disk while the
            // new leader's first heartbeats arrive. This is not possible while entries are pending: openraft assumes
            // that everything written before a saved vote is stored (`raft_state/io_state/io_id.rs` orders by vote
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
        // Only now: peers must be informed only of durable state.
        let mut state = self.inner.state();
        (state.vote, state.confirmed) = (Some(*vote), None);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let Some(id) = committed else { return Ok(()) };
        let mut state = self.inner.writable()?;
        // Not synced, but included in the next group. If it is lost, the next start replays less by itself.
        state.work.pop_if(|last| matches!(last, Work::Record(Change::Committed(_))));
        state.record(Change::Committed(wire::log_id_to_pb(&id)));
        state.committed = Some(id);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.inner.state().committed)
    }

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
                    // Only here is the order of all databases' entries known. Planted: each keeps the time of its call.
                    if !planted!(UnorderedLogTimes) {
                        proposal.date(|| self.inner.clock.now_ms());
                    }
                    if !proposal.admit(entry.log_id.index) {
                        entry.payload = EntryPayload::Blank;
                    }
                }
                if state.last == state.purged {
                    state.first = entry.log_id.index;
                } else {
                    assert_eq!(entry.log_id.index, end(state.last), "the log has no gap and no entry twice");
                }
                assert!(state.last < Some(entry.log_id), "terms never fall along the log");
                state.last = Some(entry.log_id);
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
        // Before the sync can release them, since later stages are measured from here.
        for trace in traces {
            trace.appended(taken, written);
        }
        self.inner.stages.record_many(Stage::Append, written - taken, count);
        // Planted: written data counts as durable.
        if planted!(AcknowledgeBeforeSync) {
            callback.io_completed(Ok(()));
            return self.enqueue(Waiter::Append { callback: IOFlushed::noop(), written, entries: count });
        }
        self.enqueue(Waiter::Append { callback, written, entries: count })
    }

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
        self.inner.show_flushed(&state);
        Ok(())
    }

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
        if end(state.last) <= state.first {
            state.jump(log_id);
            self.inner.show_flushed(&state);
        }
        // openraft's loop waits for this call, and must answer heartbeats. A purge need not be durable when it returns,
        // since a lost one is repeated.
        self.enqueue(Waiter::Purge)
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: std::ops::RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        Ok(self.read_present(range, u64::MAX)?)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let state = self.inner.state();
        Ok(state.confirmed.map(|(_, vote)| vote).or(state.vote))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        Ok(self.read_present(start..end, coffer_proto::wire::APPEND_TARGET_BYTES)?)
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl futures::Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: std::ops::RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend,
    {
        // Used to apply entries: they are committed, so nothing removes them while they are read.
        let (start, end) = self.inner.state().part_of(&range);
        super::reader::stream(self.clone(), start, end)
    }
}
