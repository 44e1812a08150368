//! `coffer member replace`: adds and promotes a new member, and removes an old one.
//!
//! Invariants:
//! - The steps are derived from the leader's membership alone, so running the command again continues it.
//! - No member is removed unless the new member has just answered.

use std::time::{Duration, Instant};

use coffer_client::status::{Member, MemberState, RaftRole, StatusResponse};
use coffer_client::{Admin, Error, MemberReport};
use coffer_proto::wire::reason;

use super::no_service;
use super::status::{is_rival, state_name};
use crate::args::ReplaceMember;
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::table::grouped;

/// The pause between two looks at the leader's status.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long the command waits for an election to end before its first step.
const ELECTION_WAIT: Duration = Duration::from_secs(5);

/// How long the command waits for the new member to finish its start.
const START_WAIT: Duration = Duration::from_secs(15);

/// The shortest time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// One change of the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Add,
    Promote,
    Remove,
}

/// Makes the steps of the replacement that are still missing, and returns the members afterwards. Reports each step on
/// standard error. Waits without a time limit for the new member to catch up.
pub async fn run(admin: &Admin, args: &ReplaceMember) -> Result<Vec<Member>, Failure> {
    let ReplaceMember { old, new_id, address, yes } = args;
    let (reports, leader) = find_leader(admin).await?;
    let steps = plan(&leader.members, args, old_answers(admin, &reports, &leader, *old).await)?;
    let mut members = leader.members.clone();
    if steps.is_empty() {
        return Ok(members);
    }
    check_may_vote(admin, &members, *old).await?;
    check_new_member(admin, &leader, args).await?;
    if steps.contains(&Step::Remove) {
        confirm(&format!("replace member {old}, whose id can't be reused, by member {new_id}"), *yes)?;
    } else {
        eprintln!("the replica set has no member {old}, so no member is removed");
    }
    for step in steps {
        members = match step {
            Step::Add => {
                eprintln!("adding member {new_id} as a learner");
                admin.add_member(*new_id, address).await?
            }
            Step::Promote => {
                eprintln!(
                    "waiting for member {new_id} to catch up; after an interruption, run this command again"
                );
                promote_when_caught_up(admin, *new_id).await?
            }
            Step::Remove => {
                // The confirmation or the copy may have taken hours.
                check_new_member(admin, &leader, args).await?;
                eprintln!("removing member {old}");
                admin.remove_member(*old).await?
            }
        };
    }
    Ok(members)
}

/// Refuses to replace a learner that has tags, such as a standby, because its replacement would get a vote.
async fn check_may_vote(admin: &Admin, members: &[Member], old: u64) -> Result<(), Failure> {
    let Some(learner) = members.iter().find(|member| member.id == old && !member.voter) else {
        return Ok(());
    };
    let described = match admin.describe_members().await {
        // A leader of the previous release doesn't know the call, and has no tags.
        Err(Error::BadAnswer(_)) => return Ok(()),
        described => described?,
    };
    if described.iter().any(|details| details.member.as_ref() == Some(learner) && !details.tags.is_empty()) {
        return Err(Failure::Refused(format!(
            "member {old} has tags and no vote, but its replacement would vote: use `coffer member add`, `coffer member tags` and \
             `coffer member remove {old}`"
        )));
    }
    Ok(())
}

/// The steps that lead from `members` to the replacement. An old member that answers keeps its vote until the new
/// member has one, unless the new member needs its address. Any other old member is removed first, because it would
/// count towards the majority that the later steps need.
///
/// # Errors
/// The leader would refuse to add the new member, possibly after the old member was removed.
fn plan(members: &[Member], args: &ReplaceMember, old_answers: bool) -> Result<Vec<Step>, Failure> {
    let ReplaceMember { old, new_id, address, .. } = args;
    if old == new_id {
        return Err(Failure::Usage(
            "the new member needs another id, because ids are never reused".to_owned(),
        ));
    }
    let has_address = |member: &Member| member.address.eq_ignore_ascii_case(address.trim());
    let has_old = members.iter().any(|member| member.id == *old);
    let voters = members.iter().filter(|member| member.voter).count();
    let mut steps = match members.iter().find(|member| member.id == *new_id) {
        Some(new) if !has_address(new) => {
            let why = format!("member {new_id} already exists at {}: choose another id", new.address);
            return Err(Failure::Refused(why));
        }
        // An interrupted replacement has given the new member the greatest id, and an odd number of voters one more.
        Some(new)
            if new.voter
                && has_old
                && (members.iter().any(|member| member.id > new.id) || voters % 2 == 1) =>
        {
            return Err(Failure::Refused(format!(
                "member {new_id} already votes: choose a new id, or use `coffer member remove {old}` to only remove that member"
            )));
        }
        Some(new) if new.voter => Vec::new(),
        Some(_) => vec![Step::Promote],
        None => {
            let greatest = members.iter().map(|member| member.id).fold(*old, u64::max);
            if *new_id < greatest {
                return Err(Failure::Refused(format!(
                    "the id of the new member must be greater than {greatest}, because ids are never reused"
                )));
            }
            if let Some(other) = members.iter().find(|member| member.id != *old && has_address(member)) {
                return Err(Failure::Refused(format!("member {} already has this address", other.id)));
            }
            vec![Step::Add, Step::Promote]
        }
    };
    match members.iter().find(|member| member.id == *old) {
        Some(member) if old_answers && !has_address(member) => steps.push(Step::Remove),
        Some(_) => steps.insert(0, Step::Remove),
        None => {}
    }
    Ok(steps)
}

/// Returns the reports of all members, and the status of the leader. Waits briefly for an election.
async fn find_leader(admin: &Admin) -> Result<(Vec<MemberReport>, StatusResponse), Failure> {
    let began = Instant::now();
    loop {
        let reports = admin.status_all().await;
        if let Some(leader) = leader_among(admin, &reports).cloned() {
            return Ok((reports, leader));
        }
        if began.elapsed() >= ELECTION_WAIT {
            let why = no_service::why(&reports);
            return Err(Failure::Unreachable(format!("no leader answers, so nothing was changed\n  {why}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The status of the leader of the real replica set, if that leader has answered.
fn leader_among<'a>(admin: &Admin, reports: &'a [MemberReport]) -> Option<&'a StatusResponse> {
    reports
        .iter()
        .filter(|report| !is_rival(admin, &report.endpoint))
        .filter_map(|report| report.status.as_ref().ok())
        .filter(|status| status.role() == RaftRole::Leader && status.leader_id == status.member_id)
        .max_by_key(|status| status.term)
}

/// Whether member `old` serves as a member of the replica set of `leader`. A process with that id that has lost its
/// data doesn't count.
async fn old_answers(admin: &Admin, reports: &[MemberReport], leader: &StatusResponse, old: u64) -> bool {
    let is_old = |endpoint: &str, status: &StatusResponse| {
        status.member_id == old
            && status.cluster_id == leader.cluster_id
            && status.state() == MemberState::Serving
            && !status.members.is_empty()
            && !is_rival(admin, endpoint)
    };
    if reports
        .iter()
        .any(|report| report.status.as_ref().is_ok_and(|status| is_old(&report.endpoint, status)))
    {
        return true;
    }
    // With `--only-endpoints`, the reports can lack the old member.
    match leader.members.iter().find(|member| member.id == old) {
        Some(member) if reports.iter().all(|report| report.endpoint != member.address) => {
            admin.status(&member.address).await.is_ok_and(|status| is_old(&member.address, &status))
        }
        _ => false,
    }
}

/// Checks that the new member answers at its address, and can belong to the replica set of `leader`.
async fn check_new_member(
    admin: &Admin,
    leader: &StatusResponse,
    args: &ReplaceMember,
) -> Result<(), Failure> {
    let ReplaceMember { new_id, address, .. } = args;
    let status = match status_after_start(admin, address).await {
        Ok(status) => status,
        Err(error @ Error::Invalid(_)) => return Err(error.into()),
        Err(error) => {
            return Err(Failure::Unreachable(format!(
                "member {new_id} does not answer at {address}: start it, and run this command again\n  {error}"
            )));
        }
    };
    let is_added = leader.members.iter().any(|member| member.id == *new_id);
    let problem = if status.member_id != *new_id {
        format!("is member {}, not member {new_id}", status.member_id)
    } else if status.cluster_id != leader.cluster_id {
        format!("has the cluster id {}, not {}", status.cluster_id, leader.cluster_id)
    } else if is_rival(admin, address) {
        "belongs to another replica set with the same id".to_owned()
    } else if !is_added && status.state() != MemberState::Serving {
        format!("is {}", state_name(status.state()))
    } else {
        return Ok(());
    };
    Err(Failure::Refused(format!("the process at {address} {problem}: fix that, and run this command again")))
}

/// The status of the member at `address`. Waits briefly for a member that has just been started, and doesn't serve yet.
async fn status_after_start(admin: &Admin, address: &str) -> Result<StatusResponse, Error> {
    let began = Instant::now();
    loop {
        let status = admin.status(address).await?;
        if status.state() == MemberState::Serving || began.elapsed() >= START_WAIT {
            return Ok(status);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Promotes the learner `id` as soon as the leader accepts that, and reports the progress meanwhile. Outlasts elections
/// and restarts, because repeating a promotion is harmless.
async fn promote_when_caught_up(admin: &Admin, id: u64) -> Result<Vec<Member>, Failure> {
    let mut reported: Option<Instant> = None;
    loop {
        let reports = admin.status_all().await;
        let leader = leader_among(admin, &reports);
        if leader.is_some_and(|leader| leader.members.iter().all(|member| member.id != id)) {
            return Err(Failure::Refused(format!("member {id} was removed before it had caught up")));
        }
        let matched = leader.and_then(|leader| {
            let progress = leader.progress.iter().find(|progress| progress.member_id == id)?;
            Some((leader, progress.matched_index))
        });
        let progress = match matched {
            // An attempt would fail, and would hold up other changes of the replica set until its deadline.
            Some((leader, 0)) => {
                let prefix = format!("copying the data to member {id}:");
                let copy = leader.notices.iter().find(|notice| notice.starts_with(&prefix));
                copy.cloned().unwrap_or_else(|| format!("member {id} has received no data yet"))
            }
            _ => match admin.promote_member(id).await {
                Ok(members) => return Ok(members),
                Err(error) if is_temporary(&error) => match matched {
                    Some((leader, index)) => {
                        format!("log entry {} of {}: {error}", grouped(index), grouped(leader.last_log_index))
                    }
                    None => error.to_string(),
                },
                Err(error) => return Err(error.into()),
            },
        };
        if reported.is_none_or(|then| then.elapsed() >= PROGRESS_INTERVAL) {
            eprintln!("{progress}");
            reported = Some(Instant::now());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether a promotion that has failed with `error` can succeed later.
fn is_temporary(error: &Error) -> bool {
    match error {
        Error::Refused { code_name, .. } => code_name == reason::MEMBERSHIP,
        Error::Unreachable { .. }
        | Error::Sealed { .. }
        | Error::Overloaded { .. }
        | Error::OutcomeUnknown { .. } => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::Step::{Add, Promote, Remove};
    use super::*;

    /// Voters with these ids, each at `host:ID`.
    fn voters(ids: &[u64]) -> Vec<Member> {
        ids.iter().map(|&id| Member { id, address: format!("host:{id}"), voter: true }).collect()
    }

    fn replace(old: u64, new_id: u64, address: &str) -> ReplaceMember {
        ReplaceMember { old, new_id, address: address.to_owned(), yes: true }
    }

    #[test]
    fn only_an_old_member_that_answers_at_another_address_is_removed_last() {
        let members = voters(&[1, 2, 3]);
        assert_eq!(plan(&members, &replace(2, 4, "host:4"), true).unwrap(), [Add, Promote, Remove]);
        assert_eq!(plan(&members, &replace(2, 4, "host:4"), false).unwrap(), [Remove, Add, Promote]);
        assert_eq!(plan(&members, &replace(2, 4, "HOST:2"), true).unwrap(), [Remove, Add, Promote]);
    }

    #[test]
    fn an_interrupted_replacement_continues() {
        let args = replace(2, 4, "host:4");
        let with_learner = |ids: &[u64]| {
            let mut members = voters(ids);
            members.push(Member { id: 4, address: "host:4".to_owned(), voter: false });
            members
        };
        assert_eq!(plan(&voters(&[1, 3]), &args, false).unwrap(), [Add, Promote]);
        assert_eq!(plan(&with_learner(&[1, 3]), &args, false).unwrap(), [Promote]);
        assert_eq!(plan(&with_learner(&[1, 2, 3]), &args, true).unwrap(), [Promote, Remove]);
        assert_eq!(plan(&voters(&[1, 2, 3, 4]), &args, true).unwrap(), [Remove]);
        assert!(plan(&voters(&[1, 3, 4]), &args, false).unwrap().is_empty());
    }

    #[test]
    fn a_new_member_that_cannot_be_added_is_refused_before_any_step() {
        for (args, why) in [
            (replace(2, 2, "host:2"), "another id"),
            (replace(2, 5, "host:6"), "already exists"),
            (replace(2, 4, "host:4"), "greater than 5"),
            (replace(2, 5, "host:5"), "already votes"),
            (replace(5, 2, "host:2"), "already votes"),
            (replace(2, 6, "host:1"), "member 1 already has this address"),
        ] {
            let refusal = plan(&voters(&[1, 2, 5]), &args, false).unwrap_err().to_string();
            assert!(refusal.contains(why), "{refusal}");
        }
    }
}
