//! What Raft says of this member and its replica set, for the crates above, which don't know openraft.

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
use crate::member::Serving;
use crate::transfer::{answered_within, answers};

/// How often [`raft_failed`] polls: to be woken by Raft's metrics is to be woken by every write.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state of Raft at one moment.
pub struct RaftView<'a>(Cow<'a, RaftMetrics<TypeConfig>>);

impl RaftView<'_> {
    /// The id of this member.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// Its term.
    pub fn term(&self) -> u64 {
        self.0.current_term
    }

    /// Its role.
    pub fn role(&self) -> RaftRole {
        match self.0.state {
            ServerState::Leader => RaftRole::Leader,
            ServerState::Follower => RaftRole::Follower,
            ServerState::Candidate => RaftRole::Candidate,
            ServerState::Learner => RaftRole::Learner,
            ServerState::Shutdown => RaftRole::Unspecified,
        }
    }

    /// Whether its role is that of the leader.
    pub fn is_leader(&self) -> bool {
        self.0.state.is_leader()
    }

    /// Whether it is the leader, or still counts as the one while it removes itself.
    pub fn leads(&self) -> bool {
        leads(&self.0)
    }

    /// The leader that it knows.
    pub fn leader(&self) -> LeaderHint {
        LeaderHint::from(&*self.0)
    }

    /// The last membership in its log.
    pub fn membership(&self) -> &Membership {
        self.0.membership_config.membership()
    }

    /// The last index of its log.
    pub fn last_index(&self) -> Option<u64> {
        self.0.last_log_index
    }

    /// The last index that it knows to be committed.
    pub fn committed_index(&self) -> Option<u64> {
        self.0.local_committed.map(|id| id.index)
    }

    /// Whether it has applied an entry of its term.
    pub fn has_term_begun(&self) -> bool {
        self.0.last_applied.is_some_and(|id| *id.leader_id == self.term())
    }

    /// On a leader, how long ago a majority last confirmed it; zero if it is the only voter.
    pub fn majority_silence(&self) -> Option<Duration> {
        majority_silence(&self.0)
    }

    /// On a leader, how long ago a majority last answered a heartbeat.
    pub fn quorum_age(&self) -> Option<Duration> {
        self.0.last_quorum_acked.map(|at| at.elapsed())
    }

    /// On a leader, each member with the last index that it is known to hold.
    pub fn progress(&self) -> impl Iterator<Item = (u64, Option<u64>)> {
        self.0.replication.iter().flatten().map(|(id, matched)| (*id, matched.map(|matched| matched.index)))
    }

    /// On a leader, the last index that the member `id` is known to hold.
    pub fn matched(&self, id: u64) -> Option<u64> {
        self.progress().find(|(other, _)| *other == id)?.1
    }

    /// On a leader, whether the member `id` has answered lately.
    pub fn answers(&self, id: u64) -> bool {
        answers(&self.0, id)
    }

    /// On a leader, the other members that have not answered within `time`.
    pub fn silent(&self, time: Duration) -> impl Iterator<Item = u64> {
        let members = self.0.heartbeat.iter().flatten().map(|(id, _)| *id);
        members.filter(move |id| *id != self.id() && !answered_within(&self.0, *id, time))
    }
}

/// Follows the state of Raft, which changes with every write.
pub struct RaftWatch(WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>);

impl RaftWatch {
    /// Of a Raft that may not serve yet.
    pub fn new(raft: &Raft) -> Self {
        Self(raft.metrics())
    }

    /// A copy of the present state.
    pub fn current(&self) -> RaftView<'static> {
        RaftView(Cow::Owned(self.0.borrow_watched().clone()))
    }

    /// Waits for a change; `false` if Raft has stopped.
    pub async fn changed(&mut self) -> bool {
        self.0.changed().await.is_ok()
    }
}

impl Serving {
    /// A copy of the state of Raft.
    pub fn view(&self) -> RaftView<'static> {
        RaftWatch::new(&self.raft).current()
    }

    /// Reads the state of Raft without a copy. Raft waits meanwhile.
    pub fn with_view<T>(&self, read: impl FnOnce(&RaftView<'_>) -> T) -> T {
        read(&RaftView(Cow::Borrowed(&self.raft.metrics().borrow_watched())))
    }

    /// The term of this member.
    pub fn term(&self) -> u64 {
        self.with_view(|view| view.term())
    }

    /// Whether the role of this member is that of the leader.
    pub fn is_leader(&self) -> bool {
        self.with_view(|view| view.is_leader())
    }

    /// Whether `id` leads, or is in the last membership or the last committed one.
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

    /// After this much silence of a leader, the other members have started an election.
    pub fn election_silence(&self) -> Duration {
        Duration::from_millis(2 * self.raft.config().election_timeout_max)
    }
}

/// Waits until Raft has failed, and says why.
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
