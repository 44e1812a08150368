//! Brings a project's settings to one of its clusters. Every step can be retried, and is recorded after it is done.

use coffer_client::ErrorKind;
use coffer_client::keys::{
    AlertPolicy, Change, ChangeAccessRequest, KmsChangeRequest, KmsChangeResponse, KmsSettings,
    RotationPolicy, SetPolicy,
};
use coffer_client::status::MemberState;
use coffer_proto::ErrorCode;

use crate::app::App;
use crate::fleet::{Findings, Link};
use crate::model::{
    Cluster, DAY, DEFAULT_KEY_AGE_DAYS, Id, Moment, Organization, Project, Revisions, Source,
};
use crate::problem::{Problem, Result};

const SHOWN_TRIES: u32 = 20;

/// Where a cluster is in the records.
#[derive(Clone, Copy)]
pub struct Place {
    pub organization: Id,
    pub project: Id,
    pub cluster: Id,
}

impl Place {
    pub(super) fn source(self, app: &App, member: u64) -> Option<Source> {
        Some(Source::new(self.find(app.records.get(self.organization).as_deref())?.1, member))
    }

    pub(super) fn find(self, organization: Option<&Organization>) -> Option<(&Project, &Cluster)> {
        let project = organization?.projects.get(&self.project)?;
        Some((project, project.clusters.get(&self.cluster)?))
    }
}

/// Applies what the cluster lacks, and records its current members.
pub async fn follow(app: &App, place: Place) -> Result<()> {
    let organization = app.records.get(place.organization);
    let Some(link) = place.find(organization.as_deref()).map(|(_, cluster)| app.fleet.link(cluster)) else {
        return Ok(());
    };
    let _turn = link.following.lock().await;
    // The local copy lacks the external id.
    app.records.available()?;
    let organization = app.records.get(place.organization);
    let Some((project, cluster)) = place.find(organization.as_deref()) else { return Ok(()) };
    let mut applied = cluster.applied;
    let mut result = Ok(());
    if project.is_ahead_of(cluster) {
        result = apply(&link, project, &cluster.name, &mut applied).await;
        link.update(|view| view.refusal = result.clone().err().map(|problem| problem.detail));
    }
    let endpoints = link.view().endpoints();
    if (applied, &endpoints) != (cluster.applied, &cluster.endpoints) {
        let mut record = |organization: &mut Organization| {
            if let Some(cluster) = organization.project_mut(place.project)?.clusters.get_mut(&place.cluster) {
                (cluster.applied, cluster.endpoints) = (applied, endpoints.clone());
            }
            Ok(())
        };
        app.records.change(place.organization, &mut record).await?;
    }
    result
}

/// Confirms the project's key to a sealed member that waits for exactly that (CK0025). A member accepts a key that its file
/// doesn't name only from its peers or an operator, so one without peers would not start after its owner changed the key.
pub async fn confirm(app: &App, place: Place, link: &Link) -> Result<()> {
    let organization = app.records.get(place.organization);
    let view = link.view();
    let Some(key) = place.find(organization.as_deref()).and_then(|(project, _)| project.key.as_ref()) else {
        return Ok(());
    };
    let (_, id) = key.arn.split_once(":key/").unwrap_or_default();
    if let [only] = &view.members[..]
        && only.is(MemberState::Sealed)
        && [id, "CK0025"].iter().all(|part| only.reason().contains(part))
    {
        link.client()?.key_admin().kms_override(&only.endpoint, "", &key.arn).await?;
        // Each confirmation is a line in its audit log.
        tokio::time::sleep(super::PERIOD * 3).await;
    }
    Ok(())
}

async fn apply(link: &Link, project: &Project, name: &str, applied: &mut Revisions) -> Result<()> {
    let (keys, _) = link.leader().await?;
    let wanted = project.revisions;
    // Returns the version of the settings.
    let accepted = |answer: KmsChangeResponse| {
        let mut findings = Findings::default();
        let version = answer.settings.as_ref().map_or(0, |new| new.version);
        findings.add_change(name, Ok(answer));
        findings.verdict().map(|_| version)
    };
    let request = ChangeAccessRequest { access: project.access(), ..ChangeAccessRequest::default() };
    let version = if applied.key == wanted.key { 0 } else { accepted(keys.change_access(request).await?)? };
    // Before the key counts as applied, or the old key would seem free for a moment.
    let settings = shown_settings(link, version).await?;
    applied.key = wanted.key;

    let window = Some(project.window.map(Into::into).unwrap_or_default());
    let rotation = settings
        .rotation
        .filter(|_| applied.window != wanted.window)
        .map(|own| RotationPolicy { window, ..own });
    let days = project.key_age_days();
    let age = AlertPolicy { cmk_age: days.is_some(), cmk_age_days: days.unwrap_or(DEFAULT_KEY_AGE_DAYS) };
    let alerts = (applied.key_age != wanted.key_age).then_some(age);
    if rotation.is_some() || alerts.is_some() {
        let change = Some(Change::SetPolicy(SetPolicy { rotation, alerts }));
        accepted(
            keys.kms_change(KmsChangeRequest {
                change,
                expected_version: settings.version,
                ..KmsChangeRequest::default()
            })
            .await?,
        )?;
    }
    (applied.window, applied.key_age) = (wanted.window, wanted.key_age);

    let days = u32::try_from((project.deferred_until.0 - Moment::now().0 + DAY - 1) / DAY).unwrap_or(0);
    if applied.deferral != wanted.deferral && days > 0 {
        match keys.defer_rotation(days).await {
            // MongoDB's IllegalOperation: this cluster has no scheduled rotation.
            Err(error)
                if error.kind() == ErrorKind::Refused
                    && error.code() == Some(ErrorCode::IllegalOperation.number()) => {}
            other => drop(other?),
        }
    }
    applied.deferral = wanted.deferral;
    Ok(())
}

/// Reads the details until they have `version`. A leader shows new settings a moment after it has stored them.
async fn shown_settings(link: &Link, version: u64) -> Result<KmsSettings> {
    for _ in 0..SHOWN_TRIES {
        let settings = link.read_details().await?.settings;
        if settings.version >= version {
            return Ok(settings);
        }
        tokio::time::sleep(super::PERIOD / SHOWN_TRIES).await;
    }
    Err(Problem::unavailable("The leader has stored the settings, but doesn't use them yet."))
}
