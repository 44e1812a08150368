//! Checks whether a new member may get the tenants' data, and whether a learner could serve the tenants as the leader.

use std::time::Duration;

use coffer_proto::internal::v1::{ReportTenantsRequest, ReportTenantsResponse, TenantReport};
use coffer_replica::{Deadline, Member, PeerCall, Serving, name_key_at};
use tokio::time::{Instant, sleep};

use super::report::{PEER_LIMIT, is_well, report};
use super::store;
use crate::Keys;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The pause between two polls is at least this many times the duration of the last poll. Reports on thousands of
/// tenants would otherwise slow the learner down.
const PAUSE_FACTOR: u32 = 4;

/// Checks that the new member `id` at `address` encrypts its data, if the replica set has tenants.
///
/// # Errors
/// The member doesn't answer, or its encryption is off. An unencrypted member would write the tenants' managed keys to
/// disk in plain text, and could not take a copy of the tenants' databases.
pub async fn check_new_member(member: &Member, id: u64, address: &str) -> Result<(), String> {
    let Ok(serving) = member.serving() else { return Ok(()) };
    let records =
        store::read(&serving).map_err(|error| format!("the tenants can't be read ({error}): retry"))?;
    if records.all().len() == 0 {
        return Ok(());
    }
    match name_key_at(member, id, address, PEER_LIMIT).await {
        Ok(answer) if answer.is_unencrypted => Err(
            "its encryption is off, but the tenants of this replica set need encryption: stop it, empty its data directory, and \
             start it with encryption.enabled = true and the replica set's key, which `coffer kms show` names"
                .to_owned(),
        ),
        Ok(_) => Ok(()),
        Err(error) => Err(format!("it did not say whether it encrypts its data ({error}): retry")),
    }
}

/// Waits until the member `peer` has applied the tenants' backlogs, and can fetch most of the tenant keys that the leader can fetch. A single
/// tenant's key service may refuse the new machine. Such a refusal raises an alert, but must not keep the replica set from replacing a member.
///
/// # Errors
/// What the peer still lacks at the deadline.
pub async fn await_serving(
    keys: &Keys,
    serving: &Serving,
    peer: u64,
    deadline: &Deadline,
) -> Result<(), String> {
    if !serving.engine.tenants().exist() {
        return Ok(());
    }
    let index = serving.engine.databases().published_index();
    let request = ReportTenantsRequest { all: true, ..ReportTenantsRequest::default() };
    loop {
        let began = Instant::now();
        let asked = async {
            let mut call = PeerCall::new(&keys.member, peer, PEER_LIMIT.min(deadline.left()))?;
            call.await_applied(index).await?;
            call.report_tenants(request).await
        };
        let result = match asked.await {
            Ok(learner) => check(&report(keys, serving, request), &learner),
            Err(error) => Err(format!("it has not applied the log ({error})")),
        };
        let pause = POLL_INTERVAL.max(began.elapsed() * PAUSE_FACTOR);
        if result.is_ok() || deadline.left() < pause + (4 * POLL_INTERVAL).max(pause) {
            return result;
        }
        sleep(pause).await;
    }
}

fn check(leader: &ReportTenantsResponse, learner: &ReportTenantsResponse) -> Result<(), String> {
    if learner.databases_catching_up > 0 {
        let count = learner.databases_catching_up;
        return Err(format!(
            "it is still applying the writes that {count} of its tenants' databases have missed"
        ));
    }
    if learner.known_revision == 0 && leader.known_revision > 0 {
        return Err("it has not read the tenants' records yet".to_owned());
    }
    let works_on_leader = |report: &&TenantReport| {
        let at = leader.tenants.binary_search_by_key(&report.tenant_id, |own| own.tenant_id);
        at.is_ok_and(|at| is_well(&leader.tenants[at]))
    };
    let tried = Vec::from_iter(
        learner.tenants.iter().filter(works_on_leader).filter_map(|report| report.member.as_ref()),
    );
    let lacking = tried.iter().filter(|member| member.key_version == 0).count();
    if lacking > tried.len() / 2 {
        let count = tried.len();
        return Err(format!(
            "it lacks {lacking} of {count} tenants' keys that the leader can fetch; see `coffer tenant list`"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use coffer_proto::v1::{TenantOnMember, TenantState};

    use super::*;

    fn with_keys(has_key: &[bool]) -> ReportTenantsResponse {
        let report = |(tenant_id, has_key): (u64, &bool)| {
            let state = if *has_key { TenantState::Open } else { TenantState::Unavailable };
            let member =
                TenantOnMember { state: state.into(), key_version: (*has_key).into(), ..Default::default() };
            TenantReport { tenant_id, member: Some(member), ..Default::default() }
        };
        ReportTenantsResponse { tenants: (1..).zip(has_key).map(report).collect(), ..Default::default() }
    }

    #[test]
    fn a_learner_needs_its_backlogs_applied_and_most_keys_that_the_leader_gets() {
        let all = with_keys(&[true; 3]);
        assert!(check(&all, &ReportTenantsResponse { databases_catching_up: 1, ..all.clone() }).is_err());
        assert!(check(&all, &with_keys(&[false, false, true])).unwrap_err().contains("2 of 3"));
        assert_eq!(check(&all, &with_keys(&[false, true, true])), Ok(()));
        assert_eq!(
            check(&with_keys(&[false; 3]), &with_keys(&[false; 3])),
            Ok(()),
            "an outage of their service"
        );
    }
}
