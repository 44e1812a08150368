//! Notifies a task when this member becomes the leader or stops being the leader.

use coffer_storage::raft::{Raft, TypeConfig};
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;

/// Watches this member's leadership for one task. It remembers the state that the task saw last, so that a change isn't
/// missed while the task is busy.
pub struct LeadershipWatch {
    // Only the server metrics, because the full metrics change with every write.
    metrics: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    /// The last result of `current`.
    seen: Option<u64>,
}

impl LeadershipWatch {
    /// Creates a watch that starts from "not the leader". On a leader, the first [`changed`](Self::changed) therefore
    /// returns at once.
    pub fn new(raft: &Raft) -> Self {
        Self { metrics: raft.server_metrics(), seen: None }
    }

    /// Returns the term in which this member leads now, or `None` if it doesn't lead, and marks that state as seen.
    pub fn current(&mut self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        self.seen = metrics.state.is_leader().then_some(metrics.vote.leader_id.term);
        self.seen
    }

    /// Waits for any change of this member's role, its leader or the membership. Returns `false` if Raft has stopped.
    pub async fn roles_changed(&mut self) -> bool {
        self.metrics.changed().await.is_ok()
    }

    /// Waits until [`current`](Self::current) differs from the state that was seen last, and returns the new value.
    /// Never completes if Raft stops without such a change.
    pub async fn changed(&mut self) -> Option<u64> {
        let before = self.seen;
        while self.current() == before {
            if self.metrics.changed().await.is_err() {
                // Raft has stopped. Another task detects that and shuts the member down.
                return std::future::pending().await;
            }
        }
        self.seen
    }
}
