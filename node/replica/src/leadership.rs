//! Confirms this member's leadership before a linearizable read, with Raft's ReadIndex protocol: a majority confirms
//! the leader, which then waits until it has applied everything that was committed when the read arrived (Raft
//! dissertation, section 6.4).
//!
//! There are three ways to get that confirmation:
//! - A round of *heartbeats*, which openraft sends and the Raft task of each follower answers.
//! - *Stored votes*: the leader asks only as many followers as make a majority for the vote on their disks. If all of
//!   them still have this leader's vote, no later leader was elected. This is cheaper, because it doesn't wait for
//!   their Raft tasks, and reads that wait together share one round (see `read_index`).
//! - The optional *read lease*: a recent confirmation is reused. The lease lasts half as long as a follower refuses to
//!   vote for another leader (openraft's *leader lease*), which leaves room for clocks that run at different speeds.
//!
//! `planted!` marks a deliberate bug that tests must detect. It is always false outside chaos builds.

use std::cmp::min;
use std::time::Duration;

use coffer_keyring::planted;
use coffer_storage::Engine;
use coffer_storage::raft::{Raft, TypeConfig};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{Instant as _, LinearizerOption, RaftMetrics, RaftState};
use tokio::sync::oneshot;
use tokio::time::timeout_at;

use crate::confirmation::{GaveUp, while_confirmed};
use crate::error::{LeaderHint, ServiceError};
use crate::member::Member;
use crate::serving::Serving;
use crate::time::Deadline;

/// Completes the message "timed out before" when the leadership was not confirmed in time.
const MAJORITY_ANSWERED: &str = "a majority of the members answered";

/// Whether this member is the leader according to its Raft's `metrics`. No majority is asked, so another leader may
/// already have been elected.
///
/// The metrics show leadership in two fields, and either is enough: `current_leader` comes from the member's committed
/// vote, and `state` is its role.
pub fn leads(metrics: &RaftMetrics<TypeConfig>) -> bool {
    metrics.current_leader == Some(metrics.id) || metrics.state.is_leader()
}

/// Runs `read` on Raft's internal state, in Raft's own task. Returns `None` if Raft has stopped or the member is
/// stopping.
///
/// Use this for what Raft's metrics lack, or when the value must be current, such as the vote during a leadership
/// transfer.
pub(crate) async fn read_raft_state<T: Send + 'static>(
    member: &Member,
    raft: &Raft,
    read: impl FnOnce(&RaftState<TypeConfig>) -> T + Send + 'static,
) -> Option<T> {
    if member.is_stopping() || raft.metrics().borrow_watched().running_state.is_err() {
        return None;
    }
    // `Raft::with_raft_state` would log an ERROR when the caller stops waiting, or when Raft stops meanwhile. Neither
    // requires an operator's action.
    let (sender, receiver) = oneshot::channel();
    raft.external_request(move |state| drop(sender.send(read(state)))).await.ok()?;
    receiver.await.ok()
}

/// On a leader, the time since a majority last confirmed it. `None` before the first confirmation, and on other
/// members.
///
/// A long silence means that the leader is cut off, and that its data may be stale. Callers use this to decide whether
/// the leader still counts as up to date, for example for the access rights that it knows.
pub fn majority_silence(metrics: &RaftMetrics<TypeConfig>) -> Option<Duration> {
    // A sole voter is its own majority, but gets no answers to heartbeats that would renew `last_quorum_acked`.
    if metrics.state.is_leader() && metrics.membership_config.voter_ids().eq([metrics.id]) {
        return Some(Duration::ZERO);
    }
    metrics.last_quorum_acked.map(|at| at.elapsed())
}

/// Fails early on a member that is not the leader, to avoid preparing a request that Raft would refuse. Success
/// guarantees nothing, because Raft checks the leadership again.
///
/// # Errors
/// `NotLeader`, which names the leader if it is known.
pub fn refuse_unless_leader(raft: &Raft) -> Result<(), ServiceError> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    if leads(&metrics) {
        return Ok(());
    }
    Err(ServiceError::NotLeader(LeaderHint::from(&*metrics)))
}

/// Confirms with a round of heartbeats that this member is the leader, and waits until it has applied every write that
/// was acknowledged before this call. A read that follows is linearizable.
///
/// # Errors
/// `NotLeader` if this member doesn't lead, `ReadNotConfirmed` if no majority answers or Raft has stopped, and
/// `Deadline` if the deadline passes first.
pub fn linearize<'a>(raft: &'a Raft, deadline: &'a Deadline) -> crate::Boxed<'a, Result<(), ServiceError>> {
    confirm(raft, Duration::ZERO, deadline)
}

impl Serving {
    /// Gives a client's read the guarantee of [`linearize`] at a lower cost. It relies on the read lease if one is
    /// configured. Otherwise the leader asks a majority for their stored votes, and falls back on a round of heartbeats.
    ///
    /// Only client reads use the lease, so that no write and no operation on encryption keys depends on a clock.
    ///
    /// # Errors
    /// `NotLeader` if this member doesn't lead, `ReadNotConfirmed` if no majority answers or the member is stopping,
    /// and `Deadline` if the deadline passes first.
    pub fn linearize_read<'a>(
        &'a self,
        deadline: &'a Deadline,
    ) -> crate::Boxed<'a, Result<(), ServiceError>> {
        if !self.read_lease.is_zero() || planted!(StaleRead) {
            return confirm(&self.raft, self.read_lease, deadline);
        }
        Box::pin(async move {
            match while_confirmed(&self.raft, deadline, self.read_index.get()).await {
                Ok(Some(index)) => wait_applied(&self.engine, index, deadline).await,
                // The votes did not confirm this leader. openraft decides, and gives the right error.
                Ok(None) => linearize(&self.raft, deadline).await,
                Err(gave_up) => Err(unconfirmed_read(gave_up)),
            }
        })
    }
}

/// Implements [`linearize`]. No new heartbeats are needed if a majority has answered a message that was sent less than
/// `lease` ago. A `lease` of zero always requires new answers.
///
/// If no majority answers, the error is `ReadNotConfirmed` after twice the longest election timeout. If the deadline
/// comes sooner, two timers end together, and the error is either `ReadNotConfirmed` or `Deadline`.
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
        // Waiting longer for a majority is pointless, because the other members have started an election by then. They
        // wait for openraft's leader lease and then their election timeout, each at most `election_timeout_max`.
        let silence = Duration::from_millis(2 * raft.config().election_timeout_max);
        // `true` has openraft send heartbeats at once if the last confirmation is too old, instead of waiting for the
        // periodic ones.
        let option =
            LinearizerOption::new(Some(lease), true).with_wait_timeout(min(silence, deadline.left()));
        let linearizer = match while_confirmed(raft, deadline, raft.get_read_linearizer(option)).await {
            Err(gave_up) => return Err(unconfirmed_read(gave_up)),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                return Err(ServiceError::NotLeader(forward.into()));
            }
            Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) => {
                return Err(unconfirmed_read(GaveUp::MajorityLost));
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

/// Waits until this member has applied the entry at `index`, whether or not it is the leader.
///
/// Besides linearizable reads, this serves requests that must see a certain earlier write, such as a client's own write
/// on a follower.
///
/// # Errors
/// `Deadline` if the deadline passes first, and `ReadNotConfirmed` if the member is closing its databases.
pub async fn wait_applied(engine: &Engine, index: u64, deadline: &Deadline) -> Result<(), ServiceError> {
    let mut applied = engine.databases().applied_index();
    timeout_at(deadline.at(), applied.wait_for(|applied| *applied >= index))
        .await
        .map_err(|_| ServiceError::Deadline("this member had applied the requested index"))?
        .map_err(|_| ServiceError::ReadNotConfirmed("this member is closing its databases"))?;
    Ok(())
}

/// The error of a read that has stopped waiting for a majority.
fn unconfirmed_read(gave_up: GaveUp) -> ServiceError {
    match gave_up {
        GaveUp::Deadline => ServiceError::Deadline(MAJORITY_ANSWERED),
        GaveUp::MajorityLost => {
            ServiceError::ReadNotConfirmed("this member can't reach a majority of the members")
        }
    }
}
