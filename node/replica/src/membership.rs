//! Adds, promotes and removes the members of the replica set.
//!
//! The leader makes all changes, one at a time. It rejects some changes that Raft would allow but that would do harm:
//! reusing an id, adding an address at which another process answers, or a removal that leaves no working majority.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::v1;
use coffer_storage::FEATURE;
use coffer_storage::Features;
use coffer_storage::raft::{Membership, Raft, TypeConfig};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{BasicNode, ChangeMembers, RaftMetrics};
use tokio::time::{Instant, timeout_at};
use tonic::Code;

use crate::error::{LeaderHint, ServiceError, Uncertainty};
use crate::leadership::linearize;
use crate::member::{Member, PeerRecord};
use crate::refusal::Refusal;
use crate::serving::Serving;
use crate::submission::write_error;
use crate::time::Deadline;
use crate::transfer::{answered_within, answers, hand_over_to_best, has_caught_up, matched, wait};
use crate::transport::{PeerAnswer, PeerRecordError, ask_peer_record};

/// How long a change waits for a new member to answer, or for the remaining voters before a removal.
const HELLO_LIMIT: Duration = Duration::from_secs(2);

/// The longest time in which a learner must get an entry to count as caught up.
const MAX_DELAY: Duration = Duration::from_millis(500);

/// Adds member `id` at `address` as a learner, and returns the new list of members. Doesn't wait until the learner has
/// caught up. `verified` is awaited once the new member has answered, and checks that it may receive data.
///
/// # Errors
/// `Refused` for an invalid address or the id 0. `Membership` if the id or the address was already used, or the new
/// member doesn't answer, runs an older version or fails `verified`. Otherwise, this member can't confirm that it
/// leads, or the outcome of the change is unknown.
pub async fn add(
    member: &Member,
    serving: Arc<Serving>,
    id: u64,
    address: String,
    verified: impl Future<Output = Result<(), String>>,
    deadline: Deadline,
) -> Result<Vec<v1::Member>, ServiceError> {
    check_address(&address)?;
    let metrics = leading(&serving.raft, &deadline).await?;
    let membership = metrics.membership_config.membership();
    check_new(id, &address, membership)?;
    // The id is not in the membership, so recorded progress under it must come from a removed member.
    if matches!(member.peer_record(id), PeerRecord::Remembered(_)) {
        return Err(refused(format!(
            "member {id} was removed from this replica set, and ids can't be reused: choose another id"
        )));
    }
    let PeerAnswer { feature, program_feature, .. } = probe(member, id, &address, &deadline).await?;
    check_version(id, program_feature)?;
    verified.await.map_err(|why| refused(format!("member {id} would get no data: {why}")))?;
    // Otherwise the learner would count as a member of the previous release until the learner reports a release.
    serving.log.peer_memory().note_feature(id, feature);
    let node = BasicNode::new(address);
    let response = outcome(&deadline, serving.raft.add_learner(id, node, false)).await?;
    Ok(members_after(&serving.raft, &response))
}

/// Makes the learner `id` a voter, and returns the new list of members. Does nothing if it already votes.
///
/// First waits until the learner has nearly the whole log. `serves_tenants` then checks that the learner has applied
/// the tenants' writes and can fetch their keys.
///
/// # Errors
/// `Membership` if the member doesn't exist, doesn't answer, has not caught up by the deadline, or fails
/// `serves_tenants`. Otherwise, this member can't confirm that it leads, or the outcome of the change is unknown.
pub async fn promote(
    serving: Arc<Serving>,
    id: u64,
    serves_tenants: impl Future<Output = Result<(), String>>,
    deadline: Deadline,
) -> Result<Vec<v1::Member>, ServiceError> {
    let metrics = leading(&serving.raft, &deadline).await?;
    let membership = metrics.membership_config.membership();
    if membership.get_node(&id).is_none() {
        return Err(refused(format!("member {id} does not exist: add it first")));
    }
    if membership.voter_ids().any(|voter| voter == id) {
        return Ok(members(membership));
    }
    await_log(&serving, id, &deadline).await?;
    serves_tenants.await.map_err(|why| refused(format!("{}: {why}", unready(id, true))))?;
    // Check again, because the learner may have failed while `serves_tenants` was waiting.
    await_log(&serving, id, &deadline).await?;
    let change = ChangeMembers::AddVoterIds(BTreeSet::from([id]));
    let response = outcome(&deadline, serving.raft.change_membership(change, true)).await?;
    Ok(members_after(&serving.raft, &response))
}

/// Waits until the learner `id` has nearly the whole log, and has answered a message sent after this call began. A distant learner of a
/// busy replica set always lacks the entries that are on their way, so it is enough if it gets each entry within [`MAX_DELAY`].
///
/// # Errors
/// `NotLeader` if this member loses its leadership. `Membership` at the deadline, with the progress of the learner's
/// copy if one is running.
pub(crate) async fn await_log(serving: &Serving, id: u64, deadline: &Deadline) -> Result<(), ServiceError> {
    let asked = send_heartbeats(&serving.raft).await;
    let mut caught_up = None;
    while caught_up.is_none() && !deadline.is_over() {
        let last_index = serving.with_view(|view| view.last_index());
        caught_up = wait(&serving.raft, deadline.within(MAX_DELAY).at(), |metrics| {
            let has_log = has_caught_up(metrics, id) || matched(metrics, id) >= last_index;
            !metrics.state.is_leader() || (has_log && answered_within(metrics, id, asked.elapsed()))
        })
        .await?;
    }
    match caught_up {
        Some(metrics) if !metrics.state.is_leader() => {
            Err(ServiceError::NotLeader(LeaderHint::from(&metrics)))
        }
        Some(_) => Ok(()),
        None => {
            let is_there = answers(&serving.raft.metrics().borrow_watched(), id);
            let copy = serving.engine.copies().all().get(&id).map(|copy| format!(" (its copy: {copy})"));
            Err(refused(unready(id, is_there) + &copy.unwrap_or_default()))
        }
    }
}

/// Removes member `id`, and returns the new list of members.
///
/// A leader doesn't remove itself. It transfers leadership and returns `NotLeader`, and its successor removes it when
/// the client retries there.
///
/// # Errors
/// `Membership` if the member doesn't exist, no majority of the remaining voters answers, or the transfer fails.
/// Otherwise, this member can't confirm that it leads, or the outcome of the change is unknown.
pub async fn remove(
    member: &Member,
    serving: Arc<Serving>,
    id: u64,
    deadline: Deadline,
) -> Result<Vec<v1::Member>, ServiceError> {
    let metrics = leading(&serving.raft, &deadline).await?;
    let membership = metrics.membership_config.membership();
    if membership.get_node(&id).is_none() {
        return Err(refused(format!("the replica set has no member {id}")));
    }
    let change = if membership.voter_ids().any(|voter| voter == id) {
        check_majority_without(&serving.raft, id, &deadline).await?;
        ChangeMembers::RemoveVoters(BTreeSet::from([id]))
    } else {
        ChangeMembers::RemoveNodes(BTreeSet::from([id]))
    };
    if id == metrics.id {
        let leader =
            hand_over_to_best(member, &serving.raft, &serving.engine, &serving.log, deadline.left()).await?;
        let address = membership.get_node(&leader).map(|node| node.addr.clone());
        return Err(ServiceError::NotLeader(LeaderHint { id: Some(leader), address }));
    }
    let response = outcome(&deadline, serving.raft.change_membership(change, false)).await?;
    Ok(members_after(&serving.raft, &response))
}

/// Checks that member `id` answers at `address`, and belongs to no other founding. The `Recall` call serves as the probe: only the right
/// member of this replica set accepts it, and the answer contains that member's feature version.
pub(crate) async fn probe(
    member: &Member,
    id: u64,
    address: &str,
    deadline: &Deadline,
) -> Result<PeerAnswer, ServiceError> {
    let asked =
        ask_peer_record(member, id, member.dialled(id, address), HELLO_LIMIT.min(deadline.left())).await;
    let answer = asked.map_err(|error| refused(probe_failure(id, address, &error)))?;
    match answer.other_founding {
        None => Ok(answer),
        Some(theirs) => Err(refused(format!(
            "member {id} at {address} belongs to another replica set with the same id, {theirs}: check its data directory"
        ))),
    }
}

/// The message for an operator when the probe of the new member `id` at `address` has failed with `error`.
fn probe_failure(id: u64, address: &str, error: &PeerRecordError) -> String {
    match error {
        // These codes don't come from the transport, so some process has received the call and rejected it.
        PeerRecordError::Status(status)
            if !matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled) =>
        {
            format!("the process at {address} is not member {id} of this replica set: {}", status.message())
        }
        PeerRecordError::Unknown => {
            format!(
                "this version does not support the answer of member {id} at {address}: upgrade this member \
                 first"
            )
        }
        PeerRecordError::Address(_) | PeerRecordError::Status(_) | PeerRecordError::Silent(_) => format!(
            "member {id} does not respond at {address} ({error}): start it first, with this replica set's \
             id"
        ),
    }
}

/// The message for an operator when the learner `id` can't become a voter. `is_there` says whether the learner answers,
/// and so only lags behind.
fn unready(id: u64, is_there: bool) -> String {
    if is_there {
        format!("member {id} has not caught up yet and can't become a voter; retry later")
    } else {
        format!("member {id} does not respond and can't become a voter: start it first")
    }
}

pub(crate) fn refused(why: String) -> ServiceError {
    ServiceError::Membership(why)
}

/// Confirms this member's leadership, waits until it has applied the first entry of its term, and returns Raft's
/// metrics. Raft rejects membership changes before that entry, so a newly elected leader would otherwise fail a request
/// that succeeds a moment later.
pub(crate) async fn leading(
    raft: &Raft,
    deadline: &Deadline,
) -> Result<RaftMetrics<TypeConfig>, ServiceError> {
    linearize(raft, deadline).await?;
    let metrics = raft.metrics().borrow_watched().clone();
    if metrics.state.is_leader() {
        Ok(metrics)
    } else {
        Err(ServiceError::NotLeader(LeaderHint::from(&metrics)))
    }
}

/// Checks that `address` is a `host:port` that other members can dial. Wildcard hosts such as `0.0.0.0` are refused.
pub(crate) fn check_address(address: &str) -> Result<(), Refusal> {
    let refuse = |why: &str| {
        Err(Refusal::argument(format!(
            "invalid address: expected host:port, such as 10.0.0.4:27100, but it {why}"
        )))
    };
    if address.len() > 300 {
        return refuse("is too long");
    }
    let Some((host, port)) = address.rsplit_once(':') else {
        return refuse("has no port");
    };
    if port.parse::<u16>().map_or(true, |port| port == 0) {
        return refuse("has an invalid port: use 1 to 65535");
    }
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    if bare.is_empty() || bare == "0.0.0.0" || bare == "::" {
        return refuse("has a host that other members can't reach");
    }
    if address.parse::<http::uri::Authority>().is_err() || address.contains('@') {
        return refuse("is invalid");
    }
    Ok(())
}

/// Refuses a new member whose feature version, `feature`, is older than the leader's. The log may already contain
/// commands that it can't apply. A lower version in force makes no exception, because that can rise as soon as the last
/// old member has gone.
fn check_version(id: u64, feature: u32) -> Result<(), ServiceError> {
    if !Features::of(feature).covers(FEATURE) {
        return Err(refused(format!(
            "member {id} runs an older version than the leader: start it with the leader's version or a \
             newer one"
        )));
    }
    Ok(())
}

/// Checks that a new member's id is greater than all ids in `membership`, and that no member has its address.
fn check_new(id: u64, address: &str, membership: &Membership) -> Result<(), ServiceError> {
    if id == 0 {
        return Err(Refusal::argument("a member id must be at least 1").into());
    }
    if membership.get_node(&id).is_some() {
        return Err(refused(format!("member {id} already exists: choose another id")));
    }
    let greatest = membership.nodes().map(|(id, _)| *id).max().unwrap_or(0);
    if id < greatest {
        return Err(refused(format!(
            "the id of a new member must be greater than {greatest}, because ids are never reused"
        )));
    }
    if let Some((other, _)) = membership.nodes().find(|(_, node)| node.addr == address) {
        return Err(refused(format!("member {other} already has this address")));
    }
    Ok(())
}

/// Triggers a round of heartbeats, and returns a time just before it. A change of the voters must count only answers to
/// messages sent after that time: a change that relies on a member that has just failed can neither be committed nor
/// taken back.
async fn send_heartbeats(raft: &Raft) -> Instant {
    let asked = Instant::now();
    // The trigger fails only if Raft has stopped, which the caller's wait for the answers reports.
    drop(raft.trigger().heartbeat().await);
    asked
}

/// Checks that a majority of the voters that remain without member `id` answers now. Waits at most `HELLO_LIMIT` for
/// their answers.
///
/// # Errors
/// `Membership` if `id` is the last voter, too few voters answer, or Raft has stopped.
pub(crate) async fn check_majority_without(
    raft: &Raft,
    id: u64,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    let asked = send_heartbeats(raft).await;
    let by = deadline.at().min(Instant::now() + HELLO_LIMIT);
    let enough = |(alive, stay): (usize, usize)| stay > 0 && alive > stay / 2;
    let last = |metrics: &RaftMetrics<TypeConfig>| alive_without(metrics, id, asked).1 == 0;
    wait(raft, by, |metrics| {
        last(metrics) || !metrics.state.is_leader() || enough(alive_without(metrics, id, asked))
    })
    .await?;
    let metrics = raft.metrics().borrow_watched().clone();
    if !metrics.state.is_leader() {
        return Err(ServiceError::NotLeader(LeaderHint::from(&metrics)));
    }
    let (alive, stay) = alive_without(&metrics, id, asked);
    if stay == 0 {
        return Err(refused(format!(
            "member {id} is the last voter: removing it would destroy the replica set and its data"
        )));
    }
    if !enough((alive, stay)) {
        return Err(refused(format!(
            "only {alive} of the {stay} remaining voters respond: without member {id} there would be no \
             majority"
        )));
    }
    Ok(())
}

/// Counts the voters other than `id`. Returns how many of them are alive, and how many there are. A voter is alive if
/// it is this member, or has answered a message sent after `asked`.
fn alive_without(metrics: &RaftMetrics<TypeConfig>, id: u64, asked: Instant) -> (usize, usize) {
    let stay: Vec<u64> = metrics.membership_config.voter_ids().filter(|voter| *voter != id).collect();
    let alive = stay
        .iter()
        .filter(|voter| **voter == metrics.id || answered_within(metrics, **voter, asked.elapsed()))
        .count();
    (alive, stay.len())
}

/// Awaits a membership change until the deadline, and converts its errors. A timeout or a stop of Raft gives
/// `OutcomeUnknown`, because the change may still be committed.
pub(crate) async fn outcome(
    deadline: &Deadline,
    change: impl Future<
        Output = Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>,
    >,
) -> Result<ClientWriteResponse<TypeConfig>, ServiceError> {
    match timeout_at(deadline.at(), change).await {
        Err(_) => Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline)),
        Ok(Ok(response)) => Ok(response),
        Ok(Err(RaftError::APIError(error))) => Err(write_error(error)),
        Ok(Err(RaftError::Fatal(_))) => {
            Err(ServiceError::OutcomeUnknown(Uncertainty::Interrupted(LeaderHint::default())))
        }
    }
}

/// Lists the voters and learners of `membership` as messages of the public API, in the order of their ids.
pub fn members(membership: &Membership) -> Vec<v1::Member> {
    let voter = |id: &u64| membership.voter_ids().any(|voter| voter == *id);
    membership
        .nodes()
        .map(|(id, node)| v1::Member { id: *id, address: node.addr.clone(), voter: voter(id) })
        .collect()
}

/// Lists the members after a change: from Raft's `response`, or from its metrics if the response has no membership.
pub(crate) fn members_after(raft: &Raft, response: &ClientWriteResponse<TypeConfig>) -> Vec<v1::Member> {
    match &response.membership {
        Some(membership) => members(membership),
        None => members(raft.metrics().borrow_watched().membership_config.membership()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn membership() -> Membership {
        let nodes = [(1, "a:1"), (2, "b:1"), (5, "c:1")].map(|(id, address)| (id, BasicNode::new(address)));
        Membership::new(vec![BTreeSet::from([1, 2])], BTreeMap::from(nodes)).unwrap()
    }

    #[test]
    fn a_new_member_has_a_new_id_and_a_new_address() {
        assert!(check_new(6, "d:1", &membership()).is_ok());
        for (id, address) in [(0, "d:1"), (2, "d:1"), (5, "d:1"), (3, "d:1"), (6, "b:1")] {
            assert!(check_new(id, address, &membership()).is_err(), "{id} {address}");
        }
    }

    #[test]
    fn a_new_member_knows_what_the_leader_knows() {
        assert!(check_version(6, FEATURE).is_ok() && check_version(6, FEATURE + 1).is_ok());
        // Feature versions up to 4 don't report their version, which then arrives as 0.
        for old in [0, 4] {
            let refused = check_version(6, old).unwrap_err().to_string();
            assert!(refused.contains("member 6 runs an older version"), "{refused}");
        }
    }

    #[test]
    fn addresses_are_host_and_port() {
        for good in ["10.0.0.4:27100", "host.example:1", "[::1]:27100", "localhost:65535"] {
            assert!(check_address(good).is_ok(), "{good}");
        }
        for bad in [
            "",
            "host",
            "host:",
            "host:0",
            "host:70000",
            ":1",
            "0.0.0.0:1",
            "[::]:1",
            "a b:1",
            "u@h:1",
            "h:1/x",
        ] {
            assert!(check_address(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_refusal_says_who_is_missing_and_who_is_somebody_else() {
        let status = |code| PeerRecordError::Status(Box::new(tonic::Status::new(code, "this is member 3")));
        assert!(
            probe_failure(4, "a:1", &status(Code::Unavailable))
                .starts_with("member 4 does not respond at a:1")
        );
        let other = probe_failure(4, "a:1", &status(Code::FailedPrecondition));
        assert_eq!(other, "the process at a:1 is not member 4 of this replica set: this is member 3");
        assert!(unready(4, false).starts_with("member 4 does not respond"));
        assert!(unready(4, true).starts_with("member 4 has not caught up"));
    }

    #[test]
    fn members_are_told_with_their_votes() {
        let reported: Vec<(u64, bool)> = members(&membership()).iter().map(|m| (m.id, m.voter)).collect();
        assert_eq!(reported, [(1, true), (2, true), (5, false)]);
    }
}
