//! Moves all votes, and the leadership, to the members of one Region. The former voters stay as learners, and so become standbys.
//!
//! Invariants:
//! - Each step is an ordinary change of one voter, or a transfer of leadership, so no acknowledged write is lost.
//! - The steps follow from the membership and the tags alone, so a repeated call continues an interrupted one.

use std::collections::BTreeSet;
use std::sync::Arc;

use coffer_storage::raft::Membership;
use openraft::ChangeMembers;

use crate::error::{LeaderHint, ServiceError};
use crate::member::Member;
use crate::membership::{await_log, check_majority_without, leading, outcome, promote, refused};
use crate::peer_calls::PeerCall;
use crate::serving::Serving;
use crate::tags::MemberTags;
use crate::time::Deadline;
use crate::transfer::transfer;

/// The members that vote after a switchover to `region`.
///
/// # Errors
/// The Region has no electable member, or a voter has no Region to which the replica set could switch back.
fn new_voters(
    tags: &MemberTags,
    membership: &Membership,
    region: &str,
) -> Result<BTreeSet<u64>, ServiceError> {
    let in_region = membership.nodes().map(|(id, _)| *id).filter(|id| tags.region(*id) == Some(region));
    let voters = BTreeSet::from_iter(in_region.filter(|id| tags.is_electable(*id)));
    if voters.is_empty() {
        return Err(refused(
            "no electable member has this Region as its tag `region`: `coffer member tags` lists the tags"
                .to_owned(),
        ));
    }
    tags.check_voters_have_regions(membership)?;
    Ok(voters)
}

/// Has the member `id` apply the log, and then check its access to the keys in `region`.
///
/// # Errors
/// The reason why that member can't take over.
async fn check_successor(
    member: &Member,
    serving: &Serving,
    id: u64,
    region: &str,
    deadline: &Deadline,
) -> Result<(), String> {
    let asked = async {
        let index = serving.engine.databases().published_index();
        PeerCall::new(member, id, deadline.left())?.await_applied(index).await?;
        PeerCall::new(member, id, deadline.left())?.check_successor(region).await
    };
    match asked.await {
        Ok(problem) if problem.is_empty() => Ok(()),
        Ok(problem) => Err(problem),
        Err(error) => Err(format!("the member did not test its keys ({error})")),
    }
}

/// Carries out this leader's part of a switchover to `region`. Each member that gets a vote is checked before the first change.
///
/// A leader outside the Region ends by transferring its leadership, and returns `NotLeader`. The next leader takes the former leader's vote when the client
/// repeats the call there.
///
/// # Errors
/// `Membership` if a member of the Region doesn't answer, has not caught up, or can't use a key. Otherwise, this member can't confirm its
/// leadership, or the outcome of a change is unknown.
pub async fn switch_over(
    member: &Member,
    serving: Arc<Serving>,
    region: &str,
    deadline: Deadline,
) -> Result<(), ServiceError> {
    let metrics = leading(&serving.raft, &deadline).await?;
    let membership = metrics.membership_config.membership();
    let new = new_voters(&*serving.refresh_tags()?, membership, region)?;
    let old = BTreeSet::from_iter(membership.voter_ids());
    for id in new.difference(&old) {
        await_log(&serving, *id, &deadline).await?;
        check_successor(member, &serving, *id, region, &deadline)
            .await
            .map_err(|why| refused(format!("member {id} can't take over, so no vote was moved: {why}")))?;
    }
    for id in new.difference(&old) {
        promote(serving.clone(), *id, std::future::ready(Ok(())), deadline).await?;
    }
    // From here on each write waits for the new Region, which therefore has nearly the whole log at the transfer.
    for id in old.difference(&new).filter(|id| **id != metrics.id) {
        check_majority_without(&serving.raft, *id, &deadline).await?;
        let demotion =
            serving.raft.change_membership(ChangeMembers::RemoveVoters(BTreeSet::from([*id])), true);
        outcome(&deadline, demotion).await?;
    }
    if new.contains(&metrics.id) {
        return Ok(());
    }
    // All other voters are in the new Region by now.
    let leader = transfer(member, &serving, 0, deadline).await?;
    let address = membership.get_node(&leader).map(|node| node.addr.clone());
    Err(ServiceError::NotLeader(LeaderHint { id: Some(leader), address }))
}
