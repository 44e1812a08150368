//! Finds the log index that a linearizable read must see (Raft dissertation, section 6.4), without a round of
//! heartbeats.
//!
//! A member stores its vote before it grants it. So if a majority still has this leader's vote on disk after a read has
//! arrived, no later leader had been elected by then. This check needs no clock, doesn't wait for the Raft task of any
//! follower, and asks no more followers than make a majority.
//!
//! Invariant: a read gets the result of a round that began after the read arrived. If a round can't confirm the leader,
//! the read falls back on openraft's own check, which also produces the errors.

mod majority;

use std::sync::Arc;
use std::time::Duration;

use coffer_storage::LogStore;
use coffer_storage::raft::{LeaderId, LogId, Raft, StoredMembership, TypeConfig};
use openraft::RaftState;
use tokio::sync::{mpsc, oneshot};

use self::majority::Majority;
use crate::leadership::read_raft_state;
use crate::member::Member;
use crate::transport::stored_votes;

/// The capacity of the queue of reads, and the most reads that share one round. Further reads wait for room.
const MOST_QUEUED: usize = 1024;

/// Sends a waiting read its index, or `None` if the round did not confirm this leader.
type Waiting = oneshot::Sender<Option<u64>>;

/// The handle to the task that confirms this member's leadership for reads. Reads that wait together share one round.
pub(crate) struct ReadIndex(mpsc::Sender<Waiting>);

impl ReadIndex {
    /// Spawns the task, which ends when the returned handle is dropped.
    pub(crate) fn start(member: Arc<Member>, raft: Raft, log: LogStore) -> Self {
        let (sender, receiver) = mpsc::channel(MOST_QUEUED);
        tokio::spawn(Rounds { member, raft, log, known: None, majority: None }.serve(receiver));
        Self(sender)
    }

    /// Returns the index that a linearizable read must wait for: the commit index at the time of this call, or a later
    /// one. Returns `None` if this member is not an established leader, or no majority confirms it within one heartbeat
    /// interval.
    pub(crate) async fn get(&self) -> Option<u64> {
        let (waiting, index) = oneshot::channel();
        self.0.send(waiting).await.ok()?;
        index.await.ok()?
    }
}

/// The parts of a leader's Raft state that a round needs, taken at one moment.
#[derive(Clone)]
struct Leadership {
    leader: LeaderId,
    /// The last committed entry. It is of the leader's own term, so it follows all that earlier leaders committed.
    committed: LogId,
    membership: Arc<StoredMembership>,
}

impl Leadership {
    /// Extracts the leadership from Raft's state. Returns `None` unless this member is the leader, is a voter, and has
    /// committed an entry of its term. Also returns `None` during a change of the voters (joint consensus), which would
    /// need two majorities.
    fn of(state: &RaftState<TypeConfig>) -> Option<Self> {
        let leader = state.vote_ref().leader_id;
        let committed = *state.local_committed()?;
        let membership = state.membership_state.effective();
        let is_plain =
            matches!(&membership.get_joint_config()[..], [voters] if voters.contains(&leader.voted_for));
        (state.server_state.is_leader() && *committed.leader_id == leader.term && is_plain).then(|| Self {
            leader,
            committed,
            membership: membership.clone(),
        })
    }
}

/// The state of the task that runs the rounds of confirmation.
struct Rounds {
    member: Arc<Member>,
    raft: Raft,
    log: LogStore,
    /// The cached result of the last query of Raft's state.
    known: Option<Leadership>,
    /// The streams to the other voters, with the log id of the membership for which they were created.
    majority: Option<(Option<LogId>, Majority)>,
}

impl Rounds {
    /// Takes all waiting reads, runs one round for them, and repeats until the queue is closed. Reads that arrive
    /// during a round wait for the next round.
    async fn serve(mut self, mut queue: mpsc::Receiver<Waiting>) {
        let mut reads = Vec::new();
        while queue.recv_many(&mut reads, MOST_QUEUED).await > 0 {
            let index = self.run().await;
            for read in reads.drain(..) {
                // The read may have timed out or been cancelled.
                let _ = read.send(index);
            }
        }
    }

    /// Runs one round. Returns the commit index from the start of the round if a majority confirms this leader, and
    /// otherwise `None`.
    async fn run(&mut self) -> Option<u64> {
        let Leadership { leader, committed, membership } = self.leadership().await?;
        self.majority.take_if(|(made_for, _)| made_for != membership.log_id());
        let (_, majority) = self.majority.get_or_insert_with(|| {
            let is_voter = |id: u64| membership.voter_ids().any(|voter| voter == id);
            let others = membership.nodes().filter(|(id, _)| **id != leader.voted_for && is_voter(**id));
            let votes = others.map(|(id, node)| stored_votes(&self.member, *id, &node.addr));
            (*membership.log_id(), Majority::new(votes))
        });
        // Two intervals leave time for a round trip to another continent.
        let limit = 2 * Duration::from_millis(self.raft.config().heartbeat_interval);
        majority.follows(leader, limit).await.then_some(committed.index)
    }

    /// Returns this member's current leadership. Returns `None` if it is not an established leader, or its own stored
    /// vote is no longer for that leadership.
    async fn leadership(&mut self) -> Option<Leadership> {
        // Avoid a query of Raft's task if the cached committed entry is still the last in the log. Without a later
        // entry, neither the commit index nor the membership can have changed.
        if self.known.as_ref().is_none_or(|known| Some(known.committed) != self.log.last_log_id()) {
            self.known = read_raft_state(&self.member, &self.raft, Leadership::of).await.flatten();
        }
        let stored = self.log.vote()?.leader_id;
        self.known.clone().filter(|known| known.leader == stored)
    }
}
