//! Transfers leadership.
//!
//! openraft's trigger doesn't report the result, and afterwards the leader rejects writes until there is an election.
//! So the conditions are checked first (the successor responds, and has nearly everything), and the result is observed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::MemberKeysRecord;
use coffer_storage::raft::{Raft, TypeConfig};
use coffer_storage::{Engine, LogStore, PeerMemory, SystemKind};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, RaftMetrics};
use prost::Message;
use tokio::time::{Instant, timeout_at};

use crate::error::{LeaderHint, ServiceError};
use crate::member::Serving;
use crate::time::Deadline;

/// Entries that the successor may lack: it waits for them, but no longer than the shortest election timeout.
const MAX_LAG: u64 = 64;

/// The longest silence of a member that may be a successor.
const MAX_SILENCE: Duration = Duration::from_secs(2);

/// How often to check whether the successor has started to shut down.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Why leadership was not transferred.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandOverError {
    /// This member does not lead.
    #[error("this member is not the leader")]
    NotLeader(LeaderHint),
    /// The member is no voter, or there is none but this one.
    #[error("{0}")]
    NoSuccessor(String),
    /// All other voters are shutting down or have exited: nothing can be committed.
    #[error("all other voters are stopping")]
    AllStopping,
    /// At the deadline there is no leader, or another one.
    #[error("{0}")]
    NotTaken(String),
    /// Raft has stopped.
    #[error("this member's Raft has stopped")]
    Stopped,
}

impl From<HandOverError> for ServiceError {
    fn from(error: HandOverError) -> Self {
        let text = error.to_string();
        match error {
            HandOverError::NotLeader(hint) => Self::NotLeader(hint),
            HandOverError::NoSuccessor(_)
            | HandOverError::AllStopping
            | HandOverError::NotTaken(_)
            | HandOverError::Stopped => Self::Membership(text),
        }
    }
}

/// The members that last reported that KMS denied them access: they may be about to shut down, so none becomes the
/// leader.
fn denied_members(engine: &Engine) -> BTreeSet<u64> {
    let records = engine.system().records(SystemKind::MemberKeys).unwrap_or_default();
    let reports =
        records.iter().filter_map(|(_, record)| MemberKeysRecord::decode(record.value.as_ref()).ok());
    reports.filter(|report| report.denial_pending).map(|report| report.member_id).collect()
}

/// Who is not to lead next.
pub struct Ineligible {
    /// Never chosen, but one of them may be named.
    denied: BTreeSet<u64>,
    /// Tracks the members that are shutting down, which can't take over.
    peers: PeerMemory,
}

impl Ineligible {
    /// As a member knows it that has these.
    pub fn known(engine: &Engine, log: &LogStore) -> Self {
        Self { denied: denied_members(engine), peers: log.peer_memory().clone() }
    }

    /// Whether `id` can become the leader, where `to` is the requested successor.
    pub fn may_lead(&self, id: u64, to: Option<u64>) -> bool {
        to.map_or(!self.denied.contains(&id), |to| to == id) && !self.peers.is_stopping(id)
    }
}

/// Answers the call: who leads now. `to` is 0 for the most up-to-date voter.
pub async fn transfer(serving: Arc<Serving>, to: u64, deadline: Deadline) -> Result<u64, ServiceError> {
    let to = (to != 0).then_some(to);
    let unfit = Ineligible::known(&serving.engine, &serving.log);
    Ok(hand_over(&serving.raft, to, &unfit, deadline.left()).await?)
}

/// Transfers leadership to member `to`, or to the most up-to-date voter, and waits until it leads; returns the new
/// leader. Does nothing if `to` already leads. Takes at most `limit`, and less if there is no candidate left.
///
/// # Errors
/// This member isn't the leader, there is no suitable successor, or it did not take over in time.
pub async fn hand_over(
    raft: &Raft,
    to: Option<u64>,
    unfit: &Ineligible,
    limit: Duration,
) -> Result<u64, HandOverError> {
    let deadline = Instant::now() + limit;
    let metrics = raft.metrics().borrow_watched().clone();
    let this = metrics.id;
    if !metrics.state.is_leader() {
        return Err(HandOverError::NotLeader(LeaderHint::from(&metrics)));
    }
    if to == Some(this) {
        return Ok(this);
    }
    if let Some(to) = to.filter(|to| !others(&metrics).any(|voter| voter == *to)) {
        return Err(HandOverError::NoSuccessor(format!(
            "member {to} is not a voter and can't become the leader"
        )));
    }
    if others(&metrics).next().is_none() {
        return Err(HandOverError::NoSuccessor(
            "this member is the only voter: there is no other candidate".to_owned(),
        ));
    }
    let term = metrics.current_term;
    loop {
        let successor = await_fit(raft, to, unfit, deadline).await?;
        raft.trigger().transfer_leader(successor).await.map_err(|_| HandOverError::Stopped)?;
        // Somebody else leads, or this member was elected again.
        let is_over = |metrics: &RaftMetrics<TypeConfig>| {
            metrics.current_leader.is_some_and(|leader| leader != this || metrics.current_term > term)
        };
        let stops = || unfit.peers.is_stopping(successor);
        let found = wait(raft, deadline, |metrics| is_over(metrics) || stops()).await?;
        return match found.filter(is_over).and_then(|metrics| metrics.current_leader) {
            Some(leader) if leader != this && to.is_none_or(|to| to == leader) => Ok(leader),
            Some(leader) if leader != this => Err(HandOverError::NotTaken(format!(
                "member {leader} was elected instead of member {successor}"
            ))),
            // It started to shut down after it was selected: use the next one, if any.
            None if stops() && Instant::now() < deadline => continue,
            Some(_) | None => Err(HandOverError::NotTaken(format!(
                "member {successor} did not become the leader in time; an election follows"
            ))),
        };
    }
}

/// The voters that could take over.
fn others(metrics: &RaftMetrics<TypeConfig>) -> impl Iterator<Item = u64> {
    metrics.membership_config.voter_ids().filter(|id| *id != metrics.id)
}

/// The requested member, or the most up-to-date voter; `None` if it could not be elected now.
fn fit(metrics: &RaftMetrics<TypeConfig>, to: Option<u64>, unfit: &Ineligible) -> Option<u64> {
    others(metrics)
        .filter(|id| unfit.may_lead(*id, to))
        .filter(|id| answers(metrics, *id) && has_caught_up(metrics, *id))
        .max_by_key(|id| matched(metrics, *id))
}

fn matched(metrics: &RaftMetrics<TypeConfig>, id: u64) -> Option<u64> {
    let replication = metrics.replication.as_ref()?;
    replication.get(&id).copied().flatten().map(|matched| matched.index)
}

/// Whether the leader heard of a member a moment ago.
pub fn answers(metrics: &RaftMetrics<TypeConfig>, id: u64) -> bool {
    answered_within(metrics, id, MAX_SILENCE)
}

/// Whether a member answered a message that the leader sent less than `time` ago.
pub fn answered_within(metrics: &RaftMetrics<TypeConfig>, id: u64, time: Duration) -> bool {
    let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(&id).copied().flatten());
    heard.is_some_and(|at| at.elapsed() < time)
}

/// Whether a member holds what this one does, a few entries aside.
pub fn has_caught_up(metrics: &RaftMetrics<TypeConfig>, id: u64) -> bool {
    let last = metrics.last_log_index.unwrap_or(0);
    matched(metrics, id).is_some_and(|matched| matched + MAX_LAG >= last)
}

/// Waits for a fit successor: half of the time for getting ready, the other half is for the election.
async fn await_fit(
    raft: &Raft,
    to: Option<u64>,
    unfit: &Ineligible,
    deadline: Instant,
) -> Result<u64, HandOverError> {
    let now = Instant::now();
    let ready_by = now + deadline.saturating_duration_since(now) / 2;
    let all_stop = |metrics: &RaftMetrics<TypeConfig>| others(metrics).all(|id| unfit.peers.is_stopping(id));
    let named_stops = || to.is_some_and(|to| unfit.peers.is_stopping(to));
    let ready = wait(raft, ready_by, |metrics| {
        !metrics.state.is_leader() || fit(metrics, to, unfit).is_some() || all_stop(metrics) || named_stops()
    })
    .await?;
    let metrics = ready.unwrap_or_else(|| raft.metrics().borrow_watched().clone());
    if !metrics.state.is_leader() {
        return Err(HandOverError::NotLeader(LeaderHint::from(&metrics)));
    }
    fit(&metrics, to, unfit).ok_or_else(|| match all_stop(&metrics) {
        true => HandOverError::AllStopping,
        false => HandOverError::NoSuccessor(why_not(to, named_stops(), |id| answers(&metrics, id))),
    })
}

/// Why leadership can't be transferred: `to`, or every other voter, could not be elected now. `stops` is the reason if
/// `to` is shutting down.
fn why_not(to: Option<u64>, stops: bool, answers: impl Fn(u64) -> bool) -> String {
    match to {
        Some(to) if stops => format!("member {to} is stopping and can't become the leader"),
        Some(to) if !answers(to) => {
            format!("member {to} does not respond to the leader and can't take over")
        }
        Some(to) => format!(
            "member {to} lags behind and can't become the leader: it may lack at most {MAX_LAG} log \
             entries; retry later"
        ),
        None => format!(
            "no other voter can become the leader: a successor must respond, lack at most {MAX_LAG} log \
             entries, and have access to the customer key"
        ),
    }
}

/// Waits until the metrics are as wanted, and looks again where they do not change; `None` at the deadline.
pub(super) async fn wait(
    raft: &Raft,
    deadline: Instant,
    wanted: impl Fn(&RaftMetrics<TypeConfig>) -> bool,
) -> Result<Option<RaftMetrics<TypeConfig>>, HandOverError> {
    let mut watched = raft.metrics();
    loop {
        let metrics = watched.borrow_watched().clone();
        if wanted(&metrics) {
            return Ok(Some(metrics));
        }
        match timeout_at(deadline.min(Instant::now() + POLL_INTERVAL), watched.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Err(HandOverError::Stopped),
            Err(_) if Instant::now() >= deadline => return Ok(None),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::why_not;

    #[test]
    fn a_refusal_says_what_keeps_the_member_from_leading() {
        assert!(why_not(Some(3), false, |_| false).starts_with("member 3 does not respond"));
        assert!(why_not(Some(3), false, |_| true).starts_with("member 3 lags behind"));
        assert!(why_not(Some(3), true, |_| true).starts_with("member 3 is stopping"));
        assert!(why_not(None, false, |_| false).starts_with("no other voter can become the leader"));
    }
}
