//! Transfers leadership to another member.
//!
//! openraft's trigger doesn't report its result, and after the trigger the leader rejects writes until there is an
//! election. So this module first checks that the successor responds and has nearly the whole log, and afterwards
//! watches Raft's metrics for the result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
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
use crate::member::Member;
use crate::serving::Serving;
use crate::shortfall::{Shortfall, shortfalls};
use crate::time::Deadline;

/// The most log entries that a member may lack and still count as caught up. A successor waits for the missing entries,
/// but no longer than the shortest election timeout.
const MAX_LAG: u64 = 64;

/// A member that has not answered for this long counts as unresponsive, and can't be a successor.
const MAX_SILENCE: Duration = Duration::from_secs(2);

/// How often `wait` checks its condition while Raft's metrics don't change. They don't show, for example, that the
/// successor has started to shut down.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The longest time for comparing the possible successors. It allows for one call to each tenant's key service.
const MAX_COMPARISON: Duration = Duration::from_secs(1);

/// For how long a leader that an operator has chosen doesn't hand over to a higher priority.
const OPERATORS_HOLD: Duration = Duration::from_mins(15);

/// Why leadership was not transferred.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandOverError {
    /// This member is not the leader.
    #[error("this member is not the leader")]
    NotLeader(LeaderHint),
    /// No transfer was attempted, because the requested member, or every other member, can't take over. The text says
    /// why.
    #[error("{0}")]
    NoSuccessor(String),
    /// All other voters are shutting down or have exited, so nothing can be committed any more.
    #[error("all other voters are stopping")]
    AllStopping,
    /// The transfer was started, but the successor did not become the leader in time, or another member than the
    /// requested one was elected.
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

/// The ids of the members whose last report says that KMS denied them access to the customer key. They may be about to
/// shut down, so they should not become the leader.
fn denied_members(engine: &Engine) -> BTreeSet<u64> {
    let records = engine.system().records(SystemKind::MemberKeys).unwrap_or_default();
    let reports =
        records.iter().filter_map(|(_, record)| MemberKeysRecord::decode(record.value.as_ref()).ok());
    reports.filter(|report| report.denial_pending).map(|report| report.member_id).collect()
}

/// The members that should not become the next leader, or only if there is no better one.
pub struct Ineligible {
    /// Members that KMS has denied access. They are never chosen automatically, but can be requested by id.
    denied: BTreeSet<u64>,
    /// Tracks the members that are shutting down, which can't take over even on request.
    peers: PeerMemory,
    /// What each voter could not serve, by id. Empty if the voters were not compared.
    shortfalls: BTreeMap<u64, Shortfall>,
}

impl Ineligible {
    /// Only the members that are shutting down, for a transfer to a named successor. Unlike [`Self::known`], this never reads the disk.
    pub fn stopping(log: &LogStore) -> Self {
        Self { denied: BTreeSet::new(), peers: log.peer_memory().clone(), shortfalls: BTreeMap::new() }
    }

    /// Collects what this member knows. The denials are read once, from the system records in `engine`. Shutdowns are
    /// looked up in the peer records of `log` at each check.
    pub fn known(engine: &Engine, log: &LogStore) -> Self {
        Self { denied: denied_members(engine), ..Self::stopping(log) }
    }

    /// Whether member `id` may be the successor. If a successor `to` was requested, only that member may, and otherwise
    /// any member that KMS has not denied. A member that is shutting down never may.
    pub fn may_lead(&self, id: u64, to: Option<u64>) -> bool {
        to.map_or(!self.denied.contains(&id), |to| to == id) && !self.peers.is_stopping(id)
    }

    fn shortfall(&self, id: u64) -> Shortfall {
        self.shortfalls.get(&id).copied().unwrap_or(Shortfall::UNKNOWN)
    }
}

impl Serving {
    /// Whether an operator has lately chosen the leader of `term`. That leader doesn't hand over to a higher priority.
    pub fn is_operators_choice(&self, term: u64) -> bool {
        self.operators_choice
            .lock()
            .is_some_and(|(chosen, at)| chosen == term && at.elapsed() < OPERATORS_HOLD)
    }

    /// Records that an operator has chosen the leader of `term` just now.
    pub(crate) fn note_operators_choice(&self, term: u64) {
        *self.operators_choice.lock() = Some((term, std::time::Instant::now()));
    }
}

/// Handles an operator's request to transfer leadership to member `to`, or to the [best successor](hand_over_to_best) if `to` is 0.
/// Returns the id of the new leader, which then counts as [the operator's choice](Serving::is_operators_choice).
///
/// # Errors
/// `NotLeader` if this member doesn't lead, and `Membership` for any other [`HandOverError`].
pub async fn transfer(
    member: &Member,
    serving: &Serving,
    to: u64,
    deadline: Deadline,
) -> Result<u64, ServiceError> {
    let Serving { raft, engine, log, .. } = serving;
    let earlier_choice = *serving.operators_choice.lock();
    // The transport reads the choice, and tells the successor before the successor is elected.
    serving.note_operators_choice(serving.term() + u64::from(to != member.identity().member_id.0));
    let result = match to {
        0 => hand_over_to_best(member, raft, engine, log, deadline.left()).await,
        to => hand_over(raft, Some(to), &Ineligible::stopping(log), deadline.left()).await,
    };
    if result.is_err() {
        *serving.operators_choice.lock() = earlier_choice;
    }
    Ok(result?)
}

/// Transfers leadership to the eligible voter that can serve the most, even if that voter can serve less than this member. For a leader that
/// must go. Takes at most `limit`, and returns the id of the new leader.
///
/// # Errors
/// As [`hand_over`].
pub async fn hand_over_to_best(
    member: &Member,
    raft: &Raft,
    engine: &Arc<Engine>,
    log: &LogStore,
    limit: Duration,
) -> Result<u64, HandOverError> {
    let start = Instant::now();
    let mut unfit = Ineligible::known(engine, log);
    let voters = Vec::from_iter(candidates(&raft.metrics().borrow_watched(), None, &unfit));
    if voters.len() > 1 {
        unfit.shortfalls = shortfalls(member, engine, &voters, MAX_COMPARISON.min(limit / 4)).await;
    }
    hand_over(raft, None, &unfit, limit.saturating_sub(start.elapsed())).await
}

/// Transfers leadership to member `to`, or to the best eligible voter if `to` is `None`. Waits until another
/// member leads, and returns its id. Does nothing if `to` is this member and already leads. Takes at most `limit`, and
/// fails earlier if no candidate is left.
///
/// # Errors
/// This member isn't the leader, there is no suitable successor, the successor did not take over in time, or Raft has
/// stopped.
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
        let successor = await_successor(raft, to, unfit, deadline).await?;
        raft.trigger().transfer_leader(successor).await.map_err(|_| HandOverError::Stopped)?;
        // The transfer has ended once another member leads, or this member was elected again in a later term.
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
            // The successor began to shut down after it was selected. Try the next candidate, if any.
            None if stops() && Instant::now() < deadline => continue,
            Some(_) | None => Err(HandOverError::NotTaken(format!(
                "member {successor} did not become the leader in time; an election follows"
            ))),
        };
    }
}

/// The ids of the voters other than this member.
fn others(metrics: &RaftMetrics<TypeConfig>) -> impl Iterator<Item = u64> {
    metrics.membership_config.voter_ids().filter(|id| *id != metrics.id)
}

/// The voters that are eligible and respond. If `to` is set, only that member is considered.
fn candidates(
    metrics: &RaftMetrics<TypeConfig>,
    to: Option<u64>,
    unfit: &Ineligible,
) -> impl Iterator<Item = u64> {
    others(metrics).filter(move |id| unfit.may_lead(*id, to) && answers(metrics, *id))
}

/// Selects the successor among the [`candidates`] that have caught up: the most up-to-date of those with the smallest shortfall. Returns
/// `None` if no voter qualifies now.
fn select_successor(metrics: &RaftMetrics<TypeConfig>, to: Option<u64>, unfit: &Ineligible) -> Option<u64> {
    candidates(metrics, to, unfit)
        .filter(|id| has_caught_up(metrics, *id))
        .max_by_key(|id| (Reverse(unfit.shortfall(*id)), matched(metrics, *id)))
}

/// Whether a successor can be selected now, and no candidate that still has to catch up would be a better one.
fn is_best_ready(metrics: &RaftMetrics<TypeConfig>, to: Option<u64>, unfit: &Ineligible) -> bool {
    select_successor(metrics, to, unfit).is_some_and(|ready| {
        candidates(metrics, to, unfit).all(|id| unfit.shortfall(ready) <= unfit.shortfall(id))
    })
}

/// On a leader, the last log index that member `id` is known to hold.
pub(crate) fn matched(metrics: &RaftMetrics<TypeConfig>, id: u64) -> Option<u64> {
    let replication = metrics.replication.as_ref()?;
    replication.get(&id).copied().flatten().map(|matched| matched.index)
}

/// On a leader, whether member `id` has answered within `MAX_SILENCE`.
pub fn answers(metrics: &RaftMetrics<TypeConfig>, id: u64) -> bool {
    answered_within(metrics, id, MAX_SILENCE)
}

/// On a leader, whether member `id` has answered a message that was sent less than `time` ago.
pub fn answered_within(metrics: &RaftMetrics<TypeConfig>, id: u64, time: Duration) -> bool {
    let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(&id).copied().flatten());
    heard.is_some_and(|at| at.elapsed() < time)
}

/// On a leader, whether member `id` lacks at most `MAX_LAG` entries of the log.
pub fn has_caught_up(metrics: &RaftMetrics<TypeConfig>, id: u64) -> bool {
    let last = metrics.last_log_index.unwrap_or(0);
    matched(metrics, id).is_some_and(|matched| matched + MAX_LAG >= last)
}

/// Waits until a voter qualifies as the successor, and returns its id. Waits at most half of the time until `deadline`,
/// to leave the other half for the election. Fails at once if this member loses its leadership, or the requested member
/// or all other voters are shutting down.
async fn await_successor(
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
        !metrics.state.is_leader() || is_best_ready(metrics, to, unfit) || all_stop(metrics) || named_stops()
    })
    .await?;
    let metrics = ready.unwrap_or_else(|| raft.metrics().borrow_watched().clone());
    if !metrics.state.is_leader() {
        return Err(HandOverError::NotLeader(LeaderHint::from(&metrics)));
    }
    select_successor(&metrics, to, unfit).ok_or_else(|| match all_stop(&metrics) {
        true => HandOverError::AllStopping,
        false => HandOverError::NoSuccessor(why_not(to, named_stops(), |id| answers(&metrics, id))),
    })
}

/// The message for an operator when there is no successor. `to` is the requested member, if any, and `stops` whether
/// that member is shutting down. `answers` says whether a member responds to the leader.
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

/// Waits until `wanted` holds for Raft's metrics, and returns these metrics, or `None` at the deadline. `wanted` is
/// also checked every `POLL_INTERVAL`, so it may depend on the time or on other state.
///
/// # Errors
/// `Stopped` if Raft has stopped.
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
