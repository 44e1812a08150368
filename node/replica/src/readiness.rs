//! Whether a member counts towards a working majority, so that another one can be taken away.
//!
//! Invariant: nothing that a member needs to get there depends on the answer.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use crate::leadership::linearize;
use crate::member::{Member, Serving};
use crate::peer_calls::PeerCall;
use crate::time::Deadline;

/// How long the majority may take to answer: less than the time limit of a probe.
const LIMIT: Duration = Duration::from_secs(3);

/// How far a follower's data may be behind.
const MAX_LAG: Duration = Duration::from_secs(10);

/// Why a serving member does not count.
#[derive(Debug, thiserror::Error)]
pub enum NotInQuorum {
    /// It was never added, or was removed.
    #[error("it is not a member of the replica set (CK0066)")]
    Outsider,
    /// It is a learner.
    #[error("it has no vote until `coffer member promote`")]
    Learner,
    /// No leader is confirmed.
    #[error("no majority confirms a leader: {0} (CK0063)")]
    NoMajority(String),
    /// It is catching up.
    #[error("it has not caught up with the leader")]
    Behind,
    /// It has the writes of tenants only in their backlogs.
    #[error("it is still applying the writes that {0} of its tenants' databases have missed")]
    TenantsBehind(usize),
}

/// Checks that this member votes, has caught up, and has a leader that a majority confirms now.
///
/// # Errors
/// The first of these that does not hold.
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
    // Its heartbeats don't tell: a leader that has lost its majority still sends them.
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
