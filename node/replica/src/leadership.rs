//! Confirms this member's leadership before a linearizable read: ReadIndex, which is a new round of heartbeats,
//! followed by a wait until it has applied everything committed at that moment (Raft dissertation, section 6.4).

use std::cmp::min;
use std::time::Duration;

use coffer_keyring::planted;
use coffer_storage::raft::{Raft, TypeConfig};
use coffer_storage::{Engine, Feature};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{Instant as _, LinearizerOption, RaftMetrics, RaftState};
use tokio::time::timeout_at;

use crate::error::{LeaderHint, ServiceError};
use crate::member::{Member, Serving};
use crate::time::Deadline;

const MAJORITY_ANSWERED: &str = "a majority of the members answered";

/// Whether a member leads, as far as its Raft knows.
pub fn leads(metrics: &RaftMetrics<TypeConfig>) -> bool {
    metrics.current_leader == Some(metrics.id) || metrics.state.is_leader()
}

/// Runs `read` in Raft's task; `None` if Raft has stopped, or the member is stopping.
pub(crate) async fn read_raft_state<T: Send + 'static>(
    member: &Member,
    raft: &Raft,
    read: impl FnOnce(&RaftState<TypeConfig>) -> T + Send + 'static,
) -> Option<T> {
    // openraft logs an error if it is asked after its end.
    if member.is_stopping() || raft.metrics().borrow_watched().running_state.is_err() {
        return None;
    }
    raft.with_raft_state(read).await.ok()
}

/// On a leader, how long ago a majority last confirmed it; `None` before that, and on other members.
pub fn majority_silence(metrics: &RaftMetrics<TypeConfig>) -> Option<Duration> {
    // The only voter is its own majority: no heartbeat ever renews openraft's time.
    if metrics.state.is_leader() && metrics.membership_config.voter_ids().eq([metrics.id]) {
        return Some(Duration::ZERO);
    }
    metrics.last_quorum_acked.map(|at| at.elapsed())
}

/// Spares a member that does not lead the work of checking what it will refuse. Raft itself decides in the end.
pub fn refuse_unless_leader(raft: &Raft) -> Result<(), ServiceError> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    if leads(&metrics) {
        return Ok(());
    }
    Err(ServiceError::NotLeader(LeaderHint::from(&*metrics)))
}

/// Waits until this member, as leader, has applied all that was acknowledged before the call.
///
/// # Errors
/// It does not lead, no majority answers, or the deadline came first.
pub fn linearize<'a>(raft: &'a Raft, deadline: &'a Deadline) -> crate::Boxed<'a, Result<(), ServiceError>> {
    confirm(raft, Duration::ZERO, deadline)
}

impl Serving {
    /// As [`linearize`], for a client's read. Nothing else uses the lease, so that no write or key depends on a clock.
    ///
    /// # Errors
    /// Those of that function.
    pub fn linearize_read<'a>(
        &'a self,
        deadline: &'a Deadline,
    ) -> crate::Boxed<'a, Result<(), ServiceError>> {
        let in_force = self.engine.system().recorded_features();
        let asks_for_votes = in_force.is_some_and(|features| features.has(Feature::StoredVotes));
        if !asks_for_votes || !self.read_lease.is_zero() || planted!(StaleRead) {
            return confirm(&self.raft, self.read_lease, deadline);
        }
        Box::pin(async move {
            match timeout_at(deadline.at(), self.read_index.get()).await {
                Ok(Some(index)) => wait_applied(&self.engine, index, deadline).await,
                Ok(None) => linearize(&self.raft, deadline).await,
                Err(_) => Err(ServiceError::Deadline(MAJORITY_ANSWERED)),
            }
        })
    }
}

/// As [`linearize`], where an answer of the majority to a message that is younger than `lease` will do.
fn confirm<'a>(
    raft: &'a Raft,
    lease: Duration,
    deadline: &'a Deadline,
) -> crate::Boxed<'a, Result<(), ServiceError>> {
    Box::pin(async move {
        // Planted: a member that was once elected believes that there was no later election.
        if planted!(StaleRead) && raft.metrics().borrow_watched().state.is_leader() {
            return Ok(());
        }
        // After this time other members have started an election: openraft's own lease and timeout, each at most
        // `election_timeout_max`.
        let silence = Duration::from_millis(2 * raft.config().election_timeout_max);
        let option =
            LinearizerOption::new(Some(lease), true).with_wait_timeout(min(silence, deadline.left()));
        let linearizer = match timeout_at(deadline.at(), raft.get_read_linearizer(option)).await {
            Err(_) => return Err(ServiceError::Deadline(MAJORITY_ANSWERED)),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                return Err(ServiceError::NotLeader(forward.into()));
            }
            Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) => {
                return Err(ServiceError::ReadNotConfirmed(
                    "this member can't reach a majority of the members",
                ));
            }
            Ok(Err(RaftError::Fatal(_))) => {
                return Err(ServiceError::ReadNotConfirmed("this member's Raft has stopped"));
            }
            Ok(Ok(linearizer)) => linearizer,
        };
        match linearizer.try_await_ready(raft, Some(deadline.left())).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ServiceError::Deadline("this member had applied what was committed")),
            Err(_) => Err(ServiceError::ReadNotConfirmed("this member's Raft has stopped")),
        }
    })
}

/// Waits until this member has applied the entry at `index`, whether or not it leads.
///
/// # Errors
/// The deadline came first, or the member stops.
pub async fn wait_applied(engine: &Engine, index: u64, deadline: &Deadline) -> Result<(), ServiceError> {
    let mut applied = engine.databases().applied_index();
    timeout_at(deadline.at(), applied.wait_for(|applied| *applied >= index))
        .await
        .map_err(|_| ServiceError::Deadline("this member had applied the requested index"))?
        .map_err(|_| ServiceError::ReadNotConfirmed("this member is closing its databases"))?;
    Ok(())
}
