//! Changes the home Region while it is down, when clusters may have no leader and the records may be sealed with them.
//!
//! Invariants:
//! - Nothing is sent to a member while any member of the project is known to be denied the key. Each member also checks
//!   that itself, and keeps probing its old home Region until the leader has tested and stored the new settings.
//! - The Region becomes the project's only if a member has tested it, and none has refused it.

use std::time::Duration;

use coffer_client::keys::ChangeAccessRequest;
use coffer_client::status::MemberState;
use futures::future::join_all;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep, timeout_at};

use super::Scope;
use crate::fleet::{Findings, Link, MemberView, View};
use crate::model::{Cluster, Moment, Project, ProjectKey, Topic, listed};
use crate::problem::{Problem, Result};
use crate::records::PendingKey;

/// A member that has just started knows within the time of one probe whether its home Region answers.
const FIRST_PROBE: Duration = Duration::from_secs(5);

/// How long after its start a request still waits for the members to serve. Clients wait 20 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(15);

/// If the records are on these members, they are writable this soon after the members serve: it outlasts an election.
const RECORDS_RETURN: Duration = Duration::from_secs(4);

const POLL: Duration = Duration::from_millis(200);

/// What the members of one cluster said of the new Region.
#[derive(Default)]
struct Answers {
    findings: Findings,
    /// Whether any has tested it.
    is_tested: bool,
    /// The sealed members that use it now.
    moved: Vec<u64>,
}

/// Whether `key` only leaves a home Region that is down, and the usual way is closed.
pub(super) async fn applies(scope: &Scope, key: &ProjectKey) -> Result<bool> {
    let project = scope.project()?;
    if !project.key.as_ref().is_some_and(|old| old.differs_only_in_regions(key)) {
        return Ok(false);
    }
    let end = Instant::now() + FIRST_PROBE;
    let members = || all_members(scope, project);
    loop {
        join_all(
            project.clusters.values().map(|one| async { scope.app.fleet.link(one).read_status().await }),
        )
        .await;
        let is_whole = |view: &View| view.leader().is_some() && silent(view).is_empty();
        if scope.app.records.available().is_ok()
            && scope.views(project).iter().all(|(_, view)| is_whole(view))
        {
            return Ok(false);
        }
        if Instant::now() >= end || !members().iter().any(MemberView::awaits_first_probe) {
            break;
        }
        sleep(POLL).await;
    }
    if scope.app.is_denied(project) {
        return Err(Problem::denial_pending());
    }
    let would_leave = |member: &MemberView| member.lost_home().is_some_and(|home| home != key.home());
    Ok(members().iter().filter(|member| member.current().is_some()).any(would_leave))
}

/// Unseals the members in the new home Region, and leaves it to be stored. Returns what is still to be done.
pub(super) async fn move_home(
    scope: &mut Scope,
    key: ProjectKey,
    turn: OwnedMutexGuard<()>,
    start: Instant,
) -> Result<Vec<String>> {
    let app = scope.app.clone();
    let project = scope.project()?.clone();
    tracing::info!(account = %scope.account.id, address = %scope.address, project = %project.id, region = key.home(), "changing the home Region in an outage");
    try_everywhere(scope, &project.with_key(key.clone()), key.home()).await?;
    scope.note(
        Topic::Keys,
        ("HOME_REGION_OVERRIDDEN", format!("Moved the members to {} in an outage", key.home())),
    );
    let pending = PendingKey {
        organization: scope.organization.id,
        key,
        revision: project.revisions.key,
        author: scope.author(),
        requested: Moment::now(),
    };
    let is_durable = app.pending.put(project.id, pending).await;
    drop(turn);
    let is_starting = |member: &MemberView| member.current().is_some() && !member.is(MemberState::Serving);
    let done = async {
        while all_members(scope, &project).iter().any(is_starting) {
            sleep(POLL).await;
        }
        let end = Instant::now() + RECORDS_RETURN;
        while app.pending.get(project.id).is_some() && Instant::now() < end {
            sleep(POLL).await;
        }
    };
    drop(timeout_at(start + ANSWER_WITHIN, done).await);
    scope.reload();
    let mut lines = Vec::new();
    if !is_durable && app.pending.get(project.id).is_some() {
        lines.push("The local disk can't be written. If coffer-admin restarts before its records are back, save again.".to_owned());
    }
    for (cluster, view) in scope.views(&project) {
        lines.extend(silent(&view).into_iter().map(|id| {
            format!("Cluster {}, member {id} is down. It follows when it is started.", cluster.name)
        }));
    }
    Ok(lines)
}

/// Leaders test first, which changes nothing. A sealed member can only test a Region by taking it.
async fn try_everywhere(scope: &Scope, wanted: &Project, home: &str) -> Result<()> {
    let links: Vec<_> = wanted.clusters.values().map(|one| (one, scope.app.fleet.link(one))).collect();
    let mut findings = Findings::default();
    let mut is_tested = false;
    for answers in join_all(links.iter().map(|(cluster, link)| ask_leader(cluster, link, wanted))).await {
        is_tested |= answers.is_tested;
        findings.append(answers.findings);
    }
    findings.verdict()?;
    let mut findings = Findings::default();
    let mut moved = Vec::new();
    let person = scope.author().name;
    let all = join_all(links.iter().map(|(cluster, link)| move_sealed(cluster, link, home, &person))).await;
    for ((cluster, _), answers) in links.iter().zip(all) {
        is_tested |= answers.is_tested;
        findings.append(answers.findings);
        moved.extend(answers.moved.iter().map(|id| format!("member {id} of {}", cluster.name)));
    }
    match findings.verdict() {
        Err(problem) if moved.is_empty() => Err(problem),
        // They may serve already, and are of more use there than sealed.
        Err(problem) => Err(Problem {
            detail: format!("The Region was not saved, and only these use it: {}. {problem}", listed(moved)),
            ..problem
        }),
        Ok(_) if is_tested => Ok(()),
        Ok(_) => Err(Problem::unavailable(
            "No member can test the Region: none leads or is sealed. Start the members first. (CK0063)",
        )),
    }
}

async fn ask_leader(cluster: &Cluster, link: &Link, wanted: &Project) -> Answers {
    let view = link.view();
    let mut answers = Answers::default();
    let (Some(_), Some(mut access)) = (view.leader(), wanted.access()) else { return answers };
    let test = async {
        // The local copy lacks it.
        if access.external_id.is_empty() {
            access.external_id = link.read_details().await?.access.external_id;
        }
        let request = ChangeAccessRequest {
            access: Some(access),
            allow_absent: silent(&view),
            validate_only: true,
            ..ChangeAccessRequest::default()
        };
        Ok(link.leader().await?.0.change_access(request).await?)
    };
    answers.findings.add_change(&cluster.name, test.await);
    answers.is_tested = true;
    answers
}

async fn move_sealed(cluster: &Cluster, link: &Link, home: &str, person: &str) -> Answers {
    let view = link.view();
    let mut answers = Answers::default();
    let sealed: Vec<_> = view.members.iter().filter(|member| member.is(MemberState::Sealed)).collect();
    let calls = sealed.iter().map(|member| async {
        Ok(link.client()?.key_admin().kms_override_for(person, &member.endpoint, home, "").await?.findings)
    });
    for (found, member) in join_all(calls).await.into_iter().zip(&sealed) {
        let found: Result<Vec<_>> = found;
        answers.moved.extend(found.as_ref().is_ok_and(Vec::is_empty).then_some(member.id));
        answers.findings.add(&cluster.name, Some(member.id), found);
        answers.is_tested = true;
    }
    answers
}

fn all_members(scope: &Scope, project: &Project) -> Vec<MemberView> {
    scope.views(project).iter().flat_map(|(_, view)| view.members.clone()).collect()
}

fn silent(view: &View) -> Vec<u64> {
    view.members.iter().filter(|member| member.current().is_none()).map(|member| member.id).collect()
}
