//! The index that a linearizable read must see (Raft dissertation, section 6.4), found without a round of heartbeats.
//!
//! A member stores its vote before it grants it. So if a majority still has this leader's vote on disk after a read has arrived,
//! no later leader had been elected by then. That needs no clock, no turn of a follower's Raft, and no more followers than make a
//! majority.
//!
//! Invariant: a read gets the result of a round that began after it arrived. Whatever is in doubt is left to openraft, which also
//! gives the errors.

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

/// More than the reads that a member admits by default; further ones wait.
const MOST_QUEUED: usize = 1024;

type Waiting = oneshot::Sender<Option<u64>>;

/// Reads that wait for a round.
pub(crate) struct ReadIndex(mpsc::Sender<Waiting>);

impl ReadIndex {
    /// Starts its task, which ends with it.
    pub(crate) fn start(member: Arc<Member>, raft: Raft, log: LogStore) -> Self {
        let (sender, receiver) = mpsc::channel(MOST_QUEUED);
        tokio::spawn(Rounds { member, raft, log, known: None, majority: None }.serve(receiver));
        Self(sender)
    }

    /// The last index that was committed when this was called, or a later one; `None` if no majority confirms this leader soon.
    pub(crate) async fn get(&self) -> Option<u64> {
        let (waiting, index) = oneshot::channel();
        self.0.send(waiting).await.ok()?;
        index.await.ok()?
    }
}

/// What the Raft of a leader knew at one moment.
#[derive(Clone)]
struct Leadership {
    leader: LeaderId,
    /// An entry of its own term, and so behind all that earlier leaders committed.
    committed: LogId,
    membership: Arc<StoredMembership>,
}

impl Leadership {
    /// `None` also while the voters change.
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

struct Rounds {
    member: Arc<Member>,
    raft: Raft,
    log: LogStore,
    known: Option<Leadership>,
    /// With the entry of the membership that it was made for.
    majority: Option<(Option<LogId>, Majority)>,
}

impl Rounds {
    async fn serve(mut self, mut queue: mpsc::Receiver<Waiting>) {
        let mut reads = Vec::new();
        while queue.recv_many(&mut reads, MOST_QUEUED).await > 0 {
            let index = self.run().await;
            for read in reads.drain(..) {
                // Its client may have left.
                let _ = read.send(index);
            }
        }
    }

    async fn run(&mut self) -> Option<u64> {
        let Leadership { leader, committed, membership } = self.leadership().await?;
        self.majority.take_if(|(made_for, _)| made_for != membership.log_id());
        let (_, majority) = self.majority.get_or_insert_with(|| {
            let is_voter = |id: u64| membership.voter_ids().any(|voter| voter == id);
            let others = membership.nodes().filter(|(id, _)| **id != leader.voted_for && is_voter(**id));
            let votes = others.map(|(id, node)| stored_votes(&self.member, *id, &node.addr));
            (*membership.log_id(), Majority::new(votes))
        });
        let limit = Duration::from_millis(self.raft.config().heartbeat_interval);
        majority.follows(leader, limit).await.then_some(committed.index)
    }

    /// `None` unless this member's own vote is still for itself.
    async fn leadership(&mut self) -> Option<Leadership> {
        // Without a later entry, neither the commit index nor the membership has changed.
        if self.known.as_ref().is_none_or(|known| Some(known.committed) != self.log.last_log_id()) {
            self.known = read_raft_state(&self.member, &self.raft, Leadership::of).await.flatten();
        }
        let stored = self.log.vote()?.leader_id;
        self.known.clone().filter(|known| known.leader == stored)
    }
}
