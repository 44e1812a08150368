//! Read-only access to Raft's state of this member and its replica set, for the higher crates, which don't depend on
//! openraft.

use std::borrow::Cow;
use std::time::Duration;

use coffer_proto::v1::RaftRole;
use coffer_storage::raft::{Membership, Raft, TypeConfig};
use futures::FutureExt as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Instant as _, RaftMetrics, ServerState};

use crate::error::LeaderHint;
use crate::leadership::{leads, majority_silence};
use crate::serving::Serving;
use crate::transfer::{answered_within, answers, has_caught_up};

/// How often [`raft_failed`] polls. It doesn't wait for changes of Raft's metrics, because every write would wake it.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state of this member's Raft at one moment.
pub struct RaftView<'a>(Cow<'a, RaftMetrics<TypeConfig>>);

impl RaftView<'_> {
    /// The id of this member.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// This member's current term.
    pub fn term(&self) -> u64 {
        self.0.current_term
    }

    /// This member's Raft role; `Unspecified` after Raft has shut down.
    pub fn role(&self) -> RaftRole {
        match self.0.state {
            ServerState::Leader => RaftRole::Leader,
            ServerState::Follower => RaftRole::Follower,
            ServerState::Candidate => RaftRole::Candidate,
            ServerState::Learner => RaftRole::Learner,
            ServerState::Shutdown => RaftRole::Unspecified,
        }
    }

    /// Whether this member's Raft role is leader.
    pub fn is_leader(&self) -> bool {
        self.0.state.is_leader()
    }

    /// Whether this member's role is leader, or Raft still names it as the leader, as it does while a leader is being
    /// removed from the membership.
    pub fn leads(&self) -> bool {
        leads(&self.0)
    }

    /// The id and the address of the leader, as far as this member knows them.
    pub fn leader(&self) -> LeaderHint {
        LeaderHint::from(&*self.0)
    }

    /// The last membership in this member's log, which may not be committed yet.
    pub fn membership(&self) -> &Membership {
        self.0.membership_config.membership()
    }

    /// The index of the last entry in this member's log; `None` if there has never been one.
    pub fn last_index(&self) -> Option<u64> {
        self.0.last_log_index
    }

    /// The last index that this member knows to be committed.
    pub fn committed_index(&self) -> Option<u64> {
        self.0.local_committed.map(|id| id.index)
    }

    /// Whether this member has applied an entry of its current term, and therefore all entries of earlier terms.
    pub fn has_term_begun(&self) -> bool {
        self.0.last_applied.is_some_and(|id| *id.leader_id == self.term())
    }

    /// On a leader, the time since a majority last confirmed it; zero if it is the only voter. `None` before the first
    /// confirmation, and on other members.
    pub fn majority_silence(&self) -> Option<Duration> {
        majority_silence(&self.0)
    }

    /// On a leader, the time since a majority last answered a heartbeat, as openraft reports it. Unlike
    /// [`RaftView::majority_silence`], this has no special case for a sole voter.
    pub fn quorum_age(&self) -> Option<Duration> {
        self.0.last_quorum_acked.map(|at| at.elapsed())
    }

    /// On a leader, the id of each member with the last log index that the member is known to hold. Empty on other
    /// members.
    pub fn progress(&self) -> impl Iterator<Item = (u64, Option<u64>)> {
        self.0.replication.iter().flatten().map(|(id, matched)| (*id, matched.map(|matched| matched.index)))
    }

    /// On a leader, the last log index that member `id` is known to hold. `None` if unknown, and on other members.
    pub fn matched(&self, id: u64) -> Option<u64> {
        self.progress().find(|(other, _)| *other == id)?.1
    }

    /// On a leader, whether member `id` has answered a message of the last two seconds. `false` on other members.
    pub fn answers(&self, id: u64) -> bool {
        answers(&self.0, id)
    }

    /// On a leader, whether member `id` has nearly the whole log. `false` on other members.
    pub fn has_caught_up(&self, id: u64) -> bool {
        has_caught_up(&self.0, id)
    }

    /// On a leader, the ids of the other members that have not answered within `time`. Empty on other members.
    pub fn silent(&self, time: Duration) -> impl Iterator<Item = u64> {
        let members = self.0.heartbeat.iter().flatten().map(|(id, _)| *id);
        members.filter(move |id| *id != self.id() && !answered_within(&self.0, *id, time))
    }
}

/// Watches the state of Raft, which changes with every write.
pub struct RaftWatch(WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>);

impl RaftWatch {
    /// Starts watching `raft`. This needs no [`Serving`], so it also works before the member serves.
    pub fn new(raft: &Raft) -> Self {
        Self(raft.metrics())
    }

    /// Returns a copy of the current state.
    pub fn current(&self) -> RaftView<'static> {
        RaftView(Cow::Owned(self.0.borrow_watched().clone()))
    }

    /// Waits until the state changes. Returns `false` if Raft has stopped.
    pub async fn changed(&mut self) -> bool {
        self.0.changed().await.is_ok()
    }
}

impl Serving {
    /// Returns a copy of the current state of Raft.
    pub fn view(&self) -> RaftView<'static> {
        RaftWatch::new(&self.raft).current()
    }

    /// Calls `read` with the current state of Raft, without copying it. Keep `read` short: Raft can't publish its next
    /// state until `read` returns.
    pub fn with_view<T>(&self, read: impl FnOnce(&RaftView<'_>) -> T) -> T {
        read(&RaftView(Cow::Borrowed(&self.raft.metrics().borrow_watched())))
    }

    /// This member's current Raft term.
    pub fn term(&self) -> u64 {
        self.with_view(|view| view.term())
    }

    /// Whether this member's Raft role is leader. No majority is asked to confirm that.
    pub fn is_leader(&self) -> bool {
        self.with_view(|view| view.is_leader())
    }

    /// Whether member `id` is the current leader, or is in the last membership or the last committed membership.
    pub fn knows_member(&self, id: u64) -> bool {
        let metrics = self.raft.server_metrics().borrow_watched().clone();
        let memberships = [metrics.membership_config, metrics.committed_membership_config];
        metrics.current_leader == Some(id)
            || memberships.iter().any(|stored| stored.membership().get_node(&id).is_some())
    }

    /// How often a leader sends heartbeats.
    pub fn heartbeat_interval(&self) -> Duration {
        Duration::from_millis(self.raft.config().heartbeat_interval)
    }

    /// The time without a message from the leader after which the other members have started an election: openraft's
    /// leader lease plus the election timeout, each at most `election_timeout_max`.
    pub fn election_silence(&self) -> Duration {
        Duration::from_millis(2 * self.raft.config().election_timeout_max)
    }
}

/// Waits until Raft has failed or stopped, and returns the reason.
pub async fn raft_failed(raft: &Raft) -> String {
    let mut metrics = raft.metrics();
    loop {
        if let Err(error) = &metrics.borrow_watched().running_state {
            return error.to_string();
        }
        if metrics.changed().now_or_never().is_some_and(|changed| changed.is_err()) {
            return "its task is gone".to_owned();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
