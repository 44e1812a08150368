//! Changes the addresses of members in the membership.
//!
//! Invariant: an address is stored only after the member has answered there under its own id. Raft would otherwise count another process's
//! votes and acknowledgements for that member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::v1;
use futures::future::{join_all, try_join_all};
use openraft::{BasicNode, ChangeMembers};

use crate::error::ServiceError;
use crate::jobs::{Job, JobError, Jobs, Next, Step};
use crate::member::Member;
use crate::membership::{check_address, leading, members, members_after, outcome, probe, refused};
use crate::refusal::Refusal;
use crate::serving::Serving;
use crate::time::Deadline;

/// How often a leader looks for moved members that have begun to answer.
const MOVE_INTERVAL: Duration = Duration::from_millis(500);

/// The timeout for storing the addresses of moved members.
const MOVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Gives members the new `addresses`, by id, in one change. Returns the new list of members.
///
/// # Errors
/// `Refused` for an invalid address. `Membership` if a member doesn't exist or doesn't answer at its new address, or two members would share
/// an address. Otherwise, this member can't confirm that it leads, or the outcome of the change is unknown.
pub async fn set_addresses(
    member: &Member,
    serving: &Serving,
    addresses: BTreeMap<u64, String>,
    deadline: Deadline,
) -> Result<Vec<v1::Member>, ServiceError> {
    if addresses.is_empty() {
        return Err(Refusal::argument("name at least one member and its new address").into());
    }
    addresses.values().try_for_each(|address| check_address(address))?;
    let metrics = leading(&serving.raft, &deadline).await?;
    let membership = metrics.membership_config.membership();
    if let Some(id) = addresses.keys().find(|id| membership.get_node(id).is_none()) {
        return Err(refused(format!("the replica set has no member {id}")));
    }
    let mut taken = BTreeSet::new();
    for (id, node) in membership.nodes() {
        let address = addresses.get(id).unwrap_or(&node.addr);
        if !taken.insert(address) {
            return Err(refused(format!(
                "two members would have the address {address}: change both in one command"
            )));
        }
    }
    let is_changed =
        |(id, address): &(u64, String)| membership.get_node(id).is_some_and(|node| node.addr != *address);
    let changed: BTreeMap<u64, String> = addresses.into_iter().filter(is_changed).collect();
    if changed.is_empty() {
        return Ok(members(membership));
    }
    try_join_all(changed.iter().map(|(id, address)| check_answers(member, *id, address, &deadline))).await?;
    tracing::info!(addresses = ?changed, "changing the addresses of members");
    let nodes = changed.into_iter().map(|(id, address)| (id, BasicNode::new(address))).collect();
    let response =
        outcome(&deadline, serving.raft.change_membership(ChangeMembers::SetNodes(nodes), true)).await?;
    Ok(members_after(&serving.raft, &response))
}

/// Starts the leader's job that stores the `configured` address of each member that answers there, for a replica set whose members have all
/// moved.
pub fn follow_move(
    jobs: &Jobs,
    member: &Arc<Member>,
    serving: &Arc<Serving>,
    configured: BTreeMap<u64, String>,
) {
    let job = Job::new("moved_addresses").retry_after(MOVE_TIMEOUT);
    jobs.start(job, (member.clone(), serving.clone(), configured), |(member, serving, configured)| {
        Box::pin(store_answering(member, serving, configured))
    });
}

/// Stores those of the `configured` addresses at which their members answer now.
async fn store_answering(member: &Member, serving: &Serving, configured: &BTreeMap<u64, String>) -> Step {
    let deadline = Deadline::after(MOVE_TIMEOUT);
    let answering =
        join_all(unstored_addresses(serving, configured).into_iter().map(|(id, address)| async move {
            check_answers(member, id, &address, &deadline).await.ok().map(|()| (id, address))
        }));
    let addresses: BTreeMap<u64, String> = answering.await.into_iter().flatten().collect();
    if !addresses.is_empty() {
        let stored = set_addresses(member, serving, addresses, deadline).await;
        stored
            .map_err(|error| JobError::from(error).context("can't store the addresses in cluster.members"))?;
    }
    Ok(Next::After(MOVE_INTERVAL))
}

/// The `configured` addresses that differ from those of the same members in the membership.
pub fn unstored_addresses(serving: &Serving, configured: &BTreeMap<u64, String>) -> BTreeMap<u64, String> {
    serving.with_view(|view| {
        let differs = |id: &u64, address: &String| {
            view.membership().get_node(id).is_some_and(|node| node.addr != *address)
        };
        configured
            .iter()
            .filter(|(id, address)| differs(id, address))
            .map(|(id, address)| (*id, address.clone()))
            .collect()
    })
}

/// Checks that the member `id` answers at `address`. This member can't call itself, so its own address must be the configured one.
async fn check_answers(
    member: &Member,
    id: u64,
    address: &str,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    let identity = member.identity();
    match id == identity.member_id.0 {
        true if address == identity.address => Ok(()),
        true => Err(refused(format!(
            "member {id} is configured with the address {}: change its configuration and restart it first",
            identity.address
        ))),
        false => probe(member, id, address, deadline).await.map(drop),
    }
}
