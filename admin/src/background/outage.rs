//! Completes a change of the home Region that began in an outage: stores it, and unseals the members that missed it.

use super::Place;
use crate::app::App;
use crate::fleet::{Link, MemberView, is_same_key};
use crate::model::{Event, Id, Organization, Project};
use crate::problem::Result;
use crate::records::PendingKey;
use coffer_client::status::MemberState;

/// Stores all pending keys whose projects are not being changed.
pub async fn store_all(app: &App) {
    for project in app.pending.projects() {
        if let Ok(_turn) = app.turn(project).try_lock_owned()
            && let Err(problem) = store_pending(app, project).await
        {
            tracing::debug!(%project, %problem, "can't store the new home Region yet");
        }
    }
}

/// Makes a project's pending key its key. The caller holds the project's turn.
pub async fn store_pending(app: &App, id: Id) -> Result<()> {
    let Some(PendingKey { organization, key, revision, author, requested }) = app.pending.get(id) else {
        return Ok(());
    };
    app.records.available()?;
    let is_due = |project: &Project| project.revisions.key == revision;
    let mut store = |organization: &mut Organization| {
        if let Some(project) = organization.projects.get_mut(&id).filter(|project| is_due(project)) {
            project.set_key(key.clone(), None);
            let text =
                format!("{}, as requested in an outage at {}", project.key_text(), requested.readable());
            organization.events.push(Event::new(&author, Some(id), Event::KEY_UPDATED, text));
        }
        Ok(())
    };
    if app.records.get(organization).is_some_and(|known| known.projects.get(&id).is_some_and(is_due)) {
        app.records.change(organization, &mut store).await?;
    }
    app.pending.remove(id);
    Ok(())
}

/// Names the new home Region to sealed members that wait for the old one: they were down when it changed, and get settings
/// only once they are unsealed. Returns whether it called one.
pub async fn redirect(app: &App, place: Place, link: &Link) -> Result<bool> {
    let organization = app.records.get(place.organization);
    let view = link.view();
    let Some((project, cluster)) = place.find(organization.as_deref()) else { return Ok(false) };
    let pending = app.pending.key_of(project);
    let is_behind = pending.is_some() || cluster.applied.key != project.revisions.key;
    let Some(key) = pending.or_else(|| project.key.clone()) else { return Ok(false) };
    let has_missed_it = |member: &&MemberView| {
        let (Some(status), Some(own)) = (member.current(), member.encryption()) else { return false };
        // Not if operators have moved the cluster elsewhere, or chosen a Region for this member.
        let lags = view.details.as_ref().is_some_and(|details| {
            status.settings_version < details.settings.version && details.access.regions == key.regions
        });
        (is_behind || lags)
            && member.is(MemberState::Sealed)
            && own.override_region.is_empty()
            && is_same_key(&own.cmk_arn, &key.arn)
            && member.lost_home().is_some_and(|home| home != key.home())
    };
    let members: Vec<_> = view.members.iter().filter(has_missed_it).collect();
    if members.is_empty() || app.is_denied(project) {
        return Ok(false);
    }
    for member in members {
        let answer = link.client()?.key_admin().kms_override(&member.endpoint, key.home(), "").await;
        let is_accepted = answer.is_ok_and(|answer| answer.findings.is_empty());
        tracing::info!(cluster = %cluster.id, member.id, region = key.home(), is_accepted, "overriding a Region");
    }
    Ok(true)
}
