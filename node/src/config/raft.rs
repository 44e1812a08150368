//! `[raft]`: the clocks of the replica set.

use coffer_replica::Span;
use serde::{Deserialize, Serialize};

use super::problems::Problems;

/// The clocks of the replica set; the same for all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RaftSection {
    /// The interval of a leader's heartbeats.
    pub heartbeat_interval: Span,
    /// The time without a heartbeat after which a member starts an election. Members do so at different times, the last
    /// one a third later.
    pub election_timeout: Span,
    /// Whether a leader answers linearizable reads by itself while its followers have promised not to vote.
    pub lease_reads: bool,
    /// How much this member is preferred as the leader. With 0, the member leads only while no other member can.
    pub priority: u32,
    /// How long the sender of a snapshot waits for the receiver to take what was sent.
    pub snapshot_timeout: Span,
    /// How long a starting member waits in each round for its peers' memory of it.
    pub recall_timeout: Span,
}

impl Default for RaftSection {
    fn default() -> Self {
        Self {
            heartbeat_interval: Span::millis(100),
            election_timeout: Span::millis(1200),
            lease_reads: false,
            priority: coffer_replica::DEFAULT_PRIORITY,
            snapshot_timeout: Span::secs(60),
            recall_timeout: Span::secs(2),
        }
    }
}

impl RaftSection {
    /// Half of the time for which a follower refuses votes, so one clock may run twice as fast as another.
    pub(crate) fn read_lease(&self) -> std::time::Duration {
        if self.lease_reads { self.election_timeout.0 / 4 } else { std::time::Duration::ZERO }
    }

    /// Notes what is wrong.
    pub(super) fn check(&self, problems: &mut Problems) {
        problems.unless(self.priority <= 1000, "raft.priority", "must be 0 to 1000");
        problems.unless(
            self.heartbeat_interval >= Span::millis(10),
            "raft.heartbeat_interval",
            "must be at least 10ms",
        );
        problems.unless(
            self.election_timeout.0 >= self.heartbeat_interval.0.saturating_mul(4),
            "raft.election_timeout",
            "must be at least four heartbeat intervals; otherwise a lost packet could start an election",
        );
        problems.unless(
            self.election_timeout <= Span::secs(60),
            "raft.election_timeout",
            "must be at most 60s",
        );
        problems.unless(
            (Span::secs(1)..=Span::secs(3600)).contains(&self.snapshot_timeout),
            "raft.snapshot_timeout",
            "must be 1s to 1h",
        );
        problems.unless(
            (Span::millis(100)..=Span::secs(60)).contains(&self.recall_timeout),
            "raft.recall_timeout",
            "must be 100ms to 60s",
        );
    }
}
