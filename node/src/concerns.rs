//! Monitors a serving member, and sets its concerns: no leader, unreachable members, a changed address.

use std::sync::Arc;
use std::time::Duration;

use coffer_replica::addresses::unstored_addresses;
use coffer_replica::jobs::{Job, Jobs, Next, Step};
use coffer_replica::{Concern, Member, RaftView};

use crate::config::ClusterSection;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long a member may leave the leader's messages unanswered before the leader's status says so.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The warning of a member whose move is over. Its configured addresses would override any later change.
const MOVE_IS_OVER: &str =
    "the replica set has stored all addresses in cluster.members: remove cluster.moved";

/// Starts the job that sets the member's concerns.
pub(crate) fn monitor_set(jobs: &Jobs, member: &Arc<Member>, cluster: &ClusterSection) {
    // A member that has just started hears of its leader in a moment.
    let job = Job::new("concerns").first_after(Duration::from_secs(2));
    jobs.start(job, (member.clone(), cluster.clone()), |(member, cluster)| {
        Box::pin(async { update(member, cluster) })
    });
}

fn update(member: &Member, cluster: &ClusterSection) -> Step {
    let serving = member.serving()?;
    if cluster.moved && unstored_addresses(&serving, &cluster.addresses()).is_empty() {
        member.warn(MOVE_IS_OVER);
    }
    let now = serving.view();
    member.concern(Concern::Address, other_address(&now, &member.identity().address));
    member.concern(Concern::Set, waits_for_set(&now, cluster));
    let started = now.membership().voter_ids().next().is_some();
    let text = "there is no leader: a majority of the members is unreachable, so writes fail";
    member.concern(Concern::Leader, (started && serving.lacks_leader()).then(|| text.to_owned()));
    member.concern(Concern::Peers, silent(&now));
    Ok(Next::After(POLL_INTERVAL))
}

/// Peers and drivers dial the stored address, so they can't reach a member whose `configured` address has changed.
fn other_address(now: &RaftView<'_>, configured: &str) -> Option<String> {
    let id = now.id();
    let stored = &now.membership().get_node(&id).filter(|node| node.addr != configured)?.addr;
    Some(format!(
        "the replica set knows this member's address as {stored}, but it is configured as {configured}: if the member has moved, run \
         `coffer member set-address {id}={configured}`"
    ))
}

/// What a member waits for that belongs to no replica set.
fn waits_for_set(now: &RaftView<'_>, cluster: &ClusterSection) -> Option<String> {
    if now.membership().nodes().next().is_some() {
        return None;
    }
    let first = cluster.members.iter().map(|member| member.id).min();
    Some(match first {
        Some(first) if cluster.own_address().is_some() => {
            format!(
                "the replica set has not been initialized: member {first} does that when all members \
                 respond"
            )
        }
        _ => format!("waiting to be added to the replica set: `coffer member add {}`", now.id()),
    })
}

/// On a leader, the members that have not answered for long.
fn silent(now: &RaftView<'_>) -> Option<String> {
    let silent: Vec<_> = now.silent(TIMEOUT).map(|id| id.to_string()).collect();
    match silent.as_slice() {
        [] => None,
        [one] => Some(format!("member {one} does not respond")),
        many => Some(format!("members {} do not respond", many.join(", "))),
    }
}
