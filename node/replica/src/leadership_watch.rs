//! Tells a task when this member starts or stops leading.

use std::convert::Infallible;

use coffer_storage::raft::{Raft, TypeConfig};
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;

/// Remembers what its task has seen, so that a change isn't lost while the task is busy.
pub struct LeadershipWatch {
    // Not all metrics: those change with every write.
    metrics: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    seen: Option<u64>,
}

impl LeadershipWatch {
    /// Has seen no leadership yet.
    pub fn new(raft: &Raft) -> Self {
        Self { metrics: raft.server_metrics(), seen: None }
    }

    /// The term in which this member leads now, which counts as seen.
    pub fn current(&mut self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        self.seen = metrics.state.is_leader().then_some(metrics.vote.leader_id.term);
        self.seen
    }

    /// Waits for any change of this member's role, its leader or the membership; `false` if Raft has stopped.
    pub async fn roles_changed(&mut self) -> bool {
        self.metrics.changed().await.is_ok()
    }

    /// Returns [`current`](Self::current) once it differs from what was seen last.
    pub async fn changed(&mut self) -> Option<u64> {
        let before = self.seen;
        while self.current() == before {
            if self.metrics.changed().await.is_err() {
                // Raft has stopped, which others notice.
                return std::future::pending().await;
            }
        }
        self.seen
    }
}

/// Runs `work` in each term that this member leads, and drops it when that ends.
pub async fn each_term<F: Future<Output = Infallible>>(raft: &Raft, work: impl Fn(u64) -> F) -> Infallible {
    let mut leadership = LeadershipWatch::new(raft);
    loop {
        let Some(term) = leadership.current() else {
            leadership.changed().await;
            continue;
        };
        tokio::select! {
            biased;
            _ = leadership.changed() => {}
            never = work(term) => match never {},
        }
    }
}
