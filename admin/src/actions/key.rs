//! A project's key. A change is tested by every member of every cluster, then stored, then brought to the clusters. One
//! refusal changes nothing. `outage` has the exception.

use std::sync::Arc;

use coffer_client::keys::{ChangeAccessRequest, KmsChangeResponse};
use futures::future::join_all;
use tokio::time::Instant;

use super::{Scope, outage};
use crate::fleet::{Findings, Health, Link};
use crate::model::{DEFAULT_KEY_AGE_DAYS, Event, KeyChange, Project, Right, listed};
use crate::problem::{Problem, Result};

/// Returns the members' warnings.
pub async fn test(scope: &mut Scope, change: &KeyChange) -> Result<Vec<String>> {
    let _turn = scope.take_turn_without_records().await?;
    scope.app.records.available().map_err(|why| {
        Problem::unavailable(format!(
            "Nothing can be tested now. A new home Region is tested when it is saved. {why}"
        ))
    })?;
    let project = scope.project()?;
    test_everywhere(scope, &project.with_key(change.apply(project)?)).await
}

/// `seen` is the revision of the key that a form was filled in from.
pub async fn set(scope: &mut Scope, change: &KeyChange, seen: Option<u64>) -> Result<Vec<String>> {
    let start = Instant::now();
    let turn = scope.take_turn_without_records().await?;
    let project = scope.project()?;
    if seen.is_some_and(|seen| seen != project.revisions.key) {
        return Err(Problem::changed_meanwhile());
    }
    let pending = scope.app.pending.key_of(project);
    let key = change.apply(&pending.clone().map_or_else(|| project.clone(), |key| project.with_key(key)))?;
    if pending.as_ref() == Some(&key) && !scope.app.is_denied(project) {
        return Ok(Vec::new());
    }
    if outage::applies(scope, &key).await? {
        return outage::move_home(scope, key, turn, start).await;
    }
    scope.app.records.available().map_err(|why| {
        Problem::unavailable(format!(
            "Nothing can be changed now, except a home Region that members can't reach. {why}"
        ))
    })?;
    let warnings = test_everywhere(scope, &project.with_key(key.clone())).await?;
    let set = |project: &mut Project| {
        project.set_key(key.clone(), Some(DEFAULT_KEY_AGE_DAYS));
        project.note_key_tested();
        Ok((Event::KEY_UPDATED, project.key_text()))
    };
    scope.change_project(Right::OwnKey, set).await.map(|()| warnings)
}

pub async fn disable(scope: &mut Scope) -> Result<()> {
    let _turn = scope.take_turn().await?;
    let mut users = scope.views(scope.project()?);
    users.retain(|(_, view)| {
        view.is_encrypted() != Some(false)
            || view.health() != Health::NotEncrypted
            || view.tasks().next().is_some()
    });
    if !users.is_empty() {
        let names = listed(users.iter().map(|(cluster, _)| &cluster.name));
        let detail = format!(
            "These clusters use the key, or can't confirm that they don't: {names}. Turn their encryption off first."
        );
        return Err(Problem::conflict("CANNOT_DISABLE_ENCRYPTION_AT_REST", detail));
    }
    let disable = |project: &mut Project| {
        project.key = None;
        project.revisions.key += 1;
        Ok((Event::KEY_UPDATED, project.key_text()))
    };
    scope.change_project(Right::OwnKey, disable).await
}

/// Whether members have tested the key, and none was denied it since. An outage leaves it true.
pub fn is_valid(scope: &Scope, project: &Project) -> bool {
    project.key.is_some() && !project.clusters.is_empty() && !scope.app.is_denied(project)
}

/// Tests the key of `wanted` on its clusters.
pub(super) async fn test_everywhere(scope: &Scope, wanted: &Project) -> Result<Vec<String>> {
    let answers =
        join_all(wanted.clusters.values().map(|cluster| test_on(scope.app.fleet.link(cluster), wanted)))
            .await;
    let mut findings = Findings::default();
    wanted
        .clusters
        .values()
        .zip(answers)
        .for_each(|(cluster, answer)| findings.add_change(&cluster.name, answer));
    findings.verdict()
}

pub(super) async fn test_on(link: Arc<Link>, wanted: &Project) -> Result<KmsChangeResponse> {
    let keys = link.leader().await.map_err(|problem| match link.view().health() {
        Health::Denied => Problem::denial_pending(),
        _ => problem,
    });
    let request = ChangeAccessRequest {
        access: wanted.access(),
        validate_only: true,
        ..ChangeAccessRequest::default()
    };
    Ok(keys?.0.change_access(request).await?)
}
