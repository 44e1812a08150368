//! Verifying the members' audit logs, and the report that rests on them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_client::keys::VerifyAuditResponse;
use coffer_client::status::MemberState;
use coffer_proto::check::{Check, Outcome};
use futures::future::join_all;
use tokio::time::timeout;

use super::Scope;
use crate::activity::DatabaseNames;
use crate::activity::report::Report;
use crate::background::verification;
use crate::fleet::MemberView;
use crate::model::{Author, Cluster, Id, Moment, Right, Source, listed};
use crate::problem::{Problem, Result};

/// How long a report waits for verifications. Slower ones count for the next report.
const VERIFICATION_WAIT: Duration = Duration::from_secs(10);

/// Has every member verify its audit log, and returns a line for each.
pub async fn verify(scope: &Scope, name: &str) -> Result<Vec<String>> {
    scope.require(Right::ManageProject)?;
    let cluster = scope.project()?.cluster(name)?;
    let view = scope.app.fleet.view(cluster);
    let author = scope.author();
    let answers =
        join_all(view.members.iter().map(|member| verify_member(scope, &author, cluster, member))).await;
    let lines = view.members.iter().zip(&answers).map(|(MemberView { id, .. }, answer)| match answer {
        Ok((check, log)) => match check.outcome() {
            Outcome::Good => format!("Member {id}: {} lines are intact, from {} to {}.", log.lines, log.first, log.last),
            Outcome::Unknown => format!(
                "Member {id}: its chain is intact, but there is no head to show that it is whole. It doesn't serve, or has never had a key."
            ),
            Outcome::Bad => format!("Member {id}: {}", listed(&log.problems)),
        },
        Err(problem) => format!("Member {id} was not checked: {problem}"),
    });
    let checks = answers.iter().map(|answer| answer.as_ref().map_or(Check::UNKNOWN, |(check, _)| *check));
    let detail = match Check::all(checks).outcome() {
        Outcome::Good => return Ok(lines.collect()),
        Outcome::Unknown => "Not all audit logs could be verified.",
        Outcome::Bad => "An audit log is invalid. (CK0053)",
    };
    Err(Problem { findings: lines.collect(), ..Problem::conflict("AUDIT_LOG_INVALID", detail) })
}

/// Also records the result.
async fn verify_member(
    scope: &Scope,
    author: &Author,
    cluster: &Cluster,
    member: &MemberView,
) -> Result<(Check, VerifyAuditResponse)> {
    let place = scope.place(scope.project()?, cluster);
    let asked = Moment::now();
    let log = scope.app.fleet.link(cluster).client()?.key_admin().verify_audit(&member.endpoint).await?;
    let event = verification(author, place, Source::new(cluster, member.id), &log, asked);
    scope.app.activity.record(place.organization, event);
    Ok((log.check(asked.millis()), log))
}

/// The project's report, and whether each member's audit logs were verified through its end. With `may_call`, members
/// verify what is not, and name their databases.
pub async fn report(
    scope: &Scope,
    period: RangeInclusive<Moment>,
    may_call: bool,
) -> Result<(Report, BTreeMap<Source, Check>)> {
    let (mut report, mut chains) = read(scope, period.clone()).await?;
    if may_call {
        let verifications = start_verifications(scope, &chains)?;
        if !verifications.is_empty() {
            drop(timeout(VERIFICATION_WAIT, join_all(verifications)).await);
            (report, chains) = read(scope, period).await?;
        }
        report.name_databases(
            &database_names(scope, scope.project()?.clusters.keys().copied().collect()).await,
        );
    }
    Ok((report, chains))
}

async fn read(scope: &Scope, period: RangeInclusive<Moment>) -> Result<(Report, BTreeMap<Source, Check>)> {
    let project = scope.project()?;
    let until = *period.end();
    let id = project.id;
    let organization = scope.require(Right::SeeOrganization).ok().map(|()| scope.organization.id);
    scope.app.activity.flush().await;
    let report =
        scope.app.activity.with(move |journal| Report::read(journal, id, organization, &period)).await?;
    let views = scope.views(project);
    let members =
        views.iter().flat_map(|(cluster, view)| view.members.iter().map(|one| Source::new(cluster, one.id)));
    let chains = report.chains(members, until);
    Ok((report, chains))
}

fn start_verifications(
    scope: &Scope,
    chains: &BTreeMap<Source, Check>,
) -> Result<Vec<tokio::task::JoinHandle<()>>> {
    let shared = Arc::new(scope.clone());
    let mut started = Vec::new();
    for (cluster, view) in scope.views(scope.project()?) {
        // The others have no head to compare with.
        let is_due = |member: &&MemberView| {
            let known = chains.get(&Source::new(cluster, member.id));
            member.is(MemberState::Serving)
                && member.encryption().is_some()
                && known.is_none_or(|check| check.outcome() == Outcome::Unknown)
        };
        let due: Vec<_> = view.members.iter().filter(is_due).cloned().collect();
        if due.is_empty() || scope.app.verifications.take(cluster.id, Instant::now()).is_err() {
            continue;
        }
        for member in due {
            let scope = shared.clone();
            let cluster = cluster.clone();
            started.push(tokio::spawn(async move {
                // Without it, the report says how far the log was verified.
                drop(verify_member(&scope, &Author::console(), &cluster, &member).await);
            }));
        }
    }
    Ok(started)
}

/// The names in those of these `clusters` that the account may see, and that have a leader.
pub async fn database_names(scope: &Scope, clusters: BTreeSet<Id>) -> DatabaseNames {
    let visible = scope.visible_projects().flat_map(|project| project.clusters.values());
    let wanted: Vec<_> = visible.filter(|cluster| clusters.contains(&cluster.id)).collect();
    let mut reads = Vec::new();
    for cluster in wanted {
        let link = scope.app.fleet.link(cluster);
        reads.push(async move { (cluster.id, link.database_names().await) });
    }
    DatabaseNames(join_all(reads).await.into_iter().collect())
}
