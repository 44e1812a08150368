//! Stops a member that was removed from the replica set.
//!
//! A leader ends its replication to a member as soon as it appends that member's removal, so the member can't learn of the removal from its
//! own log. Instead, each answer to the `Recall` call has the caller's *standing*: whether the answering peer's membership lists the caller. A
//! member asks at its start, and whenever it hears from no leader.
//!
//! Invariants:
//! - Only the newest applied membership among the answers counts, so neither a lagging peer nor an uncommitted removal stops a member.
//! - A member that waits to be added is listed nowhere either. So a removal also needs a sign that the member has belonged to the replica set.
//! - The verdict is not stored. A removed member finds it out again at each start, before the member serves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::Standing;
use futures::future::join_all;

use crate::founding::Expulsion;
use crate::jobs::{Job, Next, Step};
use crate::member::Member;

/// The pause between two checks.
const INTERVAL: Duration = Duration::from_millis(500);

/// How long a peer may take to answer.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Member {
    /// The standing of the member `id` in this member's view. `None` until this member has applied a membership.
    pub(crate) fn standing_of(&self, id: u64) -> Option<Standing> {
        let log = self.log()?;
        // Only a running Raft knows the memberships that are in the log, but not applied yet.
        let serving = self.serving().ok();
        // A leader lists a new member before it gets that member's stamp, so the stamp is read first.
        let has_taken_part = serving.is_some() && log.peer_memory().stamp_of(id).is_some();
        let is_in_log = serving.is_some_and(|serving| serving.knows_member(id));
        let applied = log.known_membership()?;
        Some(Standing {
            membership_index: applied.log_id().as_ref()?.index,
            is_listed: is_in_log || applied.membership().get_node(&id).is_some(),
            has_taken_part,
        })
    }

    /// Checks this member's `standings`, which are by the id of the peer that has reported each.
    ///
    /// # Errors
    /// [`Expulsion::Removed`] if the standings show that this member was removed.
    pub fn check_standings(&self, standings: &BTreeMap<u64, Standing>) -> Result<(), Expulsion> {
        let own_id = self.identity().member_id.0;
        let own = self.log().and_then(|log| log.known_membership()).map(|applied| Standing {
            membership_index: applied.log_id().map_or(0, |id| id.index),
            is_listed: applied.membership().get_node(&own_id).is_some(),
            has_taken_part: false,
        });
        witness(own.unwrap_or_default(), standings).map_or(Ok(()), |peer| Err(Expulsion::Removed { peer }))
    }
}

/// The peer whose answer shows that this member was removed, if any. `own` is the member's standing in its own applied membership.
fn witness(own: Standing, standings: &BTreeMap<u64, Standing>) -> Option<u64> {
    let all = || standings.values().chain([&own]);
    let newest = all().map(|standing| standing.membership_index).max()?;
    if all().any(|standing| standing.membership_index == newest && standing.is_listed) {
        return None;
    }
    let proves = |standing: &Standing| {
        standing.membership_index == newest && (own.is_listed || standing.has_taken_part)
    };
    standings.iter().find(|(_, standing)| proves(standing)).map(|(peer, _)| *peer)
}

/// Starts the job that [expels](Member::expelled) a serving member once a peer shows that the member was removed.
pub fn watch_for_removal(member: &Arc<Member>) {
    let job = Job::new("removal_check").first_after(INTERVAL);
    member.runner().serving().start(job, member.clone(), |member| Box::pin(check(member)));
}

/// Asks all peers for this member's standing, unless the member is in touch with a leader.
async fn check(member: &Member) -> Step {
    let is_in_touch = {
        let serving = member.serving()?;
        let as_leader = serving.with_view(|view| view.majority_silence());
        as_leader
            .or_else(|| member.freshness().leader_silence())
            .is_some_and(|silence| silence < serving.leader_lease())
    };
    if is_in_touch || member.founding().is_none() {
        return Ok(Next::After(INTERVAL));
    }
    let ask = |(id, address): (u64, String)| async move {
        let answer = member.find_peer(id, &address, TIMEOUT).await.ok()?;
        Some((id, answer.standing?))
    };
    let standings = join_all(member.peers().into_iter().map(ask)).await.into_iter().flatten().collect();
    if let Err(expulsion) = member.check_standings(&standings) {
        member.expel(expulsion);
    }
    Ok(Next::After(INTERVAL))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(membership_index: u64) -> Standing {
        Standing { membership_index, is_listed: true, has_taken_part: true }
    }

    fn unknown(membership_index: u64) -> Standing {
        Standing { membership_index, is_listed: false, has_taken_part: false }
    }

    fn former(membership_index: u64) -> Standing {
        Standing { has_taken_part: true, ..unknown(membership_index) }
    }

    #[test]
    fn only_the_newest_membership_removes_and_only_a_member_that_has_belonged() {
        for (case, own, answers, expected) in [
            ("nobody answers", listed(5), vec![], None),
            ("removed", listed(5), vec![listed(5), unknown(9)], Some(2)),
            ("a peer that lags doesn't know this member yet", listed(5), vec![former(3)], None),
            ("waits to be added", unknown(0), vec![unknown(9), unknown(9)], None),
            (
                "replays the memberships from before it was added",
                unknown(3),
                vec![unknown(5), listed(9)],
                None,
            ),
            ("only the leader's log has the addition", unknown(5), vec![former(5), listed(5)], None),
            ("removed before it had applied its addition", unknown(0), vec![unknown(9), former(9)], Some(2)),
            ("added again under the same id", listed(5), vec![former(9), listed(12)], None),
            ("has replayed its earlier removal", unknown(9), vec![former(9), listed(12)], None),
        ] {
            assert_eq!(witness(own, &(1..).zip(answers).collect()), expected, "{case}");
        }
    }
}
