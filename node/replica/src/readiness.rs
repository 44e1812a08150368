//! The quorum check of `/readyz`: whether this member counts towards a working majority, so that another member can be
//! stopped, as in a rolling restart.
//!
//! Invariant: nothing that a member needs in order to pass this check depends on the check's result. Otherwise a member
//! that is not ready could never become ready.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use crate::leadership::linearize;
use crate::member::Member;
use crate::peer_calls::PeerCall;
use crate::serving::Serving;
use crate::time::Deadline;

/// The timeout for confirming the leader. It is shorter than the timeout of a readiness probe.
const LIMIT: Duration = Duration::from_secs(3);

/// How far a follower's data may be behind the leader's for the follower to count as caught up.
const MAX_LAG: Duration = Duration::from_secs(10);

/// Why a serving member does not count towards a working majority.
#[derive(Debug, thiserror::Error)]
pub enum NotInQuorum {
    /// The member was never added to the replica set, or was removed.
    #[error("it is not a member of the replica set (CK0066)")]
    Outsider,
    /// The member is a learner, and has no vote.
    #[error("it has no vote until `coffer member promote`")]
    Learner,
    /// No leader is known, or its leadership could not be confirmed. The text says why.
    #[error("no majority confirms a leader: {0} (CK0063)")]
    NoMajority(String),
    /// The member is a follower whose data is too far behind the leader's.
    #[error("it has not caught up with the leader")]
    Behind,
    /// This many databases of tenants have a backlog of writes that the member has stored but not yet applied.
    #[error("it is still applying the writes that {0} of its tenants' databases have missed")]
    TenantsBehind(usize),
}

/// Checks that this member is a voter, that a majority confirms its leader now, and, on a follower, that its data has
/// caught up.
///
/// # Errors
/// The first of these conditions that does not hold.
pub async fn check_quorum(member: &Member, serving: &Serving) -> Result<(), NotInQuorum> {
    let metrics = serving.raft.server_metrics().borrow_watched().clone();
    let membership = metrics.membership_config.membership();
    if membership.get_node(&metrics.id).is_none() {
        return Err(NotInQuorum::Outsider);
    }
    if membership.voter_ids().all(|id| id != metrics.id) {
        return Err(NotInQuorum::Learner);
    }
    let leader = metrics.current_leader.ok_or_else(|| no_majority("none is known"))?;
    if leader == metrics.id {
        return linearize(&serving.raft, &Deadline::after(LIMIT)).await.map_err(no_majority);
    }
    // Receiving heartbeats proves nothing, because a leader that has lost its majority can still send them.
    PeerCall::new(member, leader, LIMIT).map_err(no_majority)?.confirm_leader().await.map_err(no_majority)?;
    let current_at_ms = member.freshness().current_at_ms(serving.engine.databases().published_index());
    if Duration::from_millis(serving.now_ms().abs_diff(current_at_ms)) > MAX_LAG {
        return Err(NotInQuorum::Behind);
    }
    match serving.engine.tenants().databases_catching_up() {
        0 => Ok(()),
        count => Err(NotInQuorum::TenantsBehind(count)),
    }
}

fn no_majority(why: impl ToString) -> NotInQuorum {
    NotInQuorum::NoMajority(why.to_string())
}
