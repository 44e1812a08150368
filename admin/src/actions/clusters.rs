//! Adopting replica sets, and what is done to one of them.

use std::collections::BTreeMap;

use coffer_client::keys::{Change, KmsAccessSettings, KmsChangeRequest, SetStandby};
use coffer_client::monitoring::{QueriesRequest, QueryShape, merge};
use coffer_keyring::kms::KeyName;
use futures::future::join_all;

use super::{Scope, key};
use crate::background::follow;
use crate::fleet::{Findings, Link, connect};
use crate::model::{
    self, AzureDetails, Cluster, Event, Feature, IamRole, Project, ProjectKey, Right, Topic, listed,
    parse_region,
};
use crate::problem::{Problem, Result, within};

/// The largest replica set.
const MAX_ENDPOINTS: usize = 15;
/// The shapes of queries that are listed, and how long a member may take for them.
const SHAPES: u32 = 50;
const SHAPES_LIMIT: std::time::Duration = std::time::Duration::from_secs(3);

/// Adds a replica set to the project. It takes the project's key; a project without one takes the replica set's.
pub async fn adopt(
    scope: &mut Scope,
    name: &str,
    endpoints: Vec<String>,
    credentials: &str,
) -> Result<String> {
    // It gives control of a key, with the certificates of coffer-admin. Creating a project must not be enough for that.
    scope.require(Right::ManageOrganization)?;
    let _turn = scope.take_turn().await?;
    let app = scope.app.clone();
    let cluster = discover(scope, model::name(name)?, endpoints, credentials).await?;
    let check_new = |project: &Project| {
        let organizations = app.records.all();
        let mut all =
            organizations.iter().flat_map(|one| one.projects.values()).flat_map(|one| one.clusters.values());
        if all.any(|known| known.set_id == cluster.set_id) {
            return Err(Problem::conflict(
                "CLUSTER_ALREADY_ADOPTED",
                "This replica set already belongs to a project. Release it there first.",
            ));
        }
        match project.cluster(&cluster.name) {
            Ok(_) => Err(Problem::bad(
                "DUPLICATE_CLUSTER_NAME",
                format!("This project already has a cluster named {}.", cluster.name),
            )),
            Err(_) => Ok(()),
        }
    };
    check_new(scope.project()?)?;
    let link = Link::new(app.config.clone(), &cluster);
    let details = link.read_details().await?;
    let brings_key = scope.project()?.key.is_none() && link.view().is_encrypted() == Some(true);
    let age_days = details.settings.alerts.filter(|alerts| alerts.cmk_age).map(|alerts| alerts.cmk_age_days);
    let mut wanted = scope.project()?.clone();
    if brings_key {
        take_over(&mut wanted, details.access.clone(), age_days);
        key::test_everywhere(scope, &wanted).await?;
    } else if wanted.key.is_some() {
        let mut findings = Findings::default();
        findings.add_change(&cluster.name, key::test_on(link.clone(), &wanted).await);
        findings.verdict()?;
    }
    let add = |project: &mut Project| {
        check_new(project)?;
        if brings_key {
            take_over(project, details.access.clone(), age_days);
        }
        project.clusters.insert(cluster.id, cluster.clone());
        project.note_key_tested();
        Ok((
            "CLUSTER_CREATED",
            format!("Adopted the cluster {} at {}", cluster.name, listed(cluster.endpoints.values())),
        ))
    };
    scope.change_project(Right::OwnKey, add).await?;
    app.fleet.link(&cluster).update(|view| {
        if view.details.is_none() {
            view.clone_from(&link.view());
        }
    });
    Ok(cluster.name)
}

/// Finds all members from some of them.
async fn discover(scope: &Scope, name: String, endpoints: Vec<String>, credentials: &str) -> Result<Cluster> {
    within(endpoints.len(), MAX_ENDPOINTS, "endpoints")?;
    let reports = connect(&scope.app.config, endpoints, credentials)?.admin().status_all().await;
    let answers: Vec<_> =
        reports.iter().filter_map(|report| Some((&report.endpoint, report.status.as_ref().ok()?))).collect();
    let Some((_, first)) = answers.first() else {
        let reasons = listed(reports.iter().filter_map(|report| report.status.as_ref().err()));
        return Err(Problem::invalid(format!(
            "No member answers. Check the endpoints and the credentials. {reasons}"
        )));
    };
    if answers.iter().any(|(_, status)| status.cluster_id != first.cluster_id) {
        return Err(Problem::invalid("These endpoints belong to different replica sets."));
    }
    let mut endpoints: BTreeMap<_, _> =
        first.members.iter().map(|member| (member.id, member.address.clone())).collect();
    endpoints.extend(answers.iter().rev().map(|(endpoint, status)| (status.member_id, (*endpoint).clone())));
    Ok(Cluster::new(name, first.cluster_id.clone(), endpoints, credentials.to_owned()))
}

fn take_over(project: &mut Project, access: KmsAccessSettings, age_days: Option<u32>) {
    let KmsAccessSettings {
        cmk_arn: arn,
        regions,
        role_arn,
        external_id,
        require_private_network: private_network,
        azure_tenant_id: tenant_id,
        azure_client_id: client_id,
    } = access;
    let role = (!role_arn.is_empty()).then(|| IamRole::in_use(&role_arn, &external_id));
    project.set_key(
        ProjectKey {
            typed: arn.clone(),
            arn,
            regions,
            role: role.as_ref().map(|role| role.id),
            private_network,
            azure: AzureDetails { tenant_id, client_id, ..AzureDetails::default() },
        },
        age_days,
    );
    project.iam_roles.extend(role.map(|role| (role.id, role)));
}

/// Stops managing a replica set. It keeps running with the settings that it has.
pub async fn release(scope: &mut Scope, name: &str) -> Result<()> {
    let _turn = scope.take_turn().await?;
    let project = scope.project()?;
    let cluster = scope.project()?.cluster(name)?;
    let view = scope.app.fleet.view(cluster);
    let old_keys = view.old_keys(project, cluster);
    // The banner would go with it. One that is gone for good must still be removable.
    if !old_keys.is_empty() && view.members.iter().any(|member| member.current().is_some()) {
        let detail = format!(
            "This cluster still needs {}. Release it when it has moved to the new key. (CK0041)",
            listed(old_keys.keys())
        );
        return Err(Problem::conflict("CLUSTER_NEEDS_OLD_KEY", detail));
    }
    let release = |project: &mut Project| {
        let id = project.cluster(name)?.id;
        project.clusters.remove(&id);
        Ok(("CLUSTER_DELETED", format!("Released the cluster {name}")))
    };
    scope.change_project(Right::OwnKey, release).await
}

/// Encrypts a cluster under the project's key, or decrypts it.
pub async fn switch(scope: &mut Scope, name: &str, enabled: bool) -> Result<()> {
    let _turn = scope.take_turn().await?;
    let project = scope.project()?;
    let cluster = project.cluster(name)?;
    if enabled && project.key.is_none() {
        return Err(Problem::bad(
            "ENCRYPTION_AT_REST_NOT_ENABLED",
            "This project has no key. Set one first.",
        ));
    }
    let link = scope.app.fleet.link(cluster);
    link.read_status().await;
    link.read_details().await?;
    if link.view().is_encrypted() == Some(enabled) {
        return Ok(());
    }
    if enabled {
        follow(&scope.app, scope.place(project, cluster)).await?;
        if Some(link.read_details().await?.access) != project.access() {
            let detail =
                "The key settings were changed on the cluster. Save the project's key again first. (CK0044)";
            return Err(Problem::conflict("CONCURRENT_MODIFICATION", detail));
        }
    }
    let text = format!("turn encryption {} for the cluster {name}", if enabled { "on" } else { "off" });
    scope.order(Right::OwnKey, ("CLUSTER_UPDATE_SUBMITTED", text), link.switch(enabled)).await
}

/// Rotates the key of one database, or all master keys.
pub async fn rotate(scope: &mut Scope, name: &str, database: Option<&str>) -> Result<()> {
    let link = scope.app.fleet.link(scope.project()?.cluster(name)?);
    let send = async {
        let (keys, _) = link.leader().await?;
        match database {
            Some(database) => keys.rotate_database_key(database).await?,
            None => keys.rotate_master_key(None).await?,
        };
        // It has started, and shows with the next details if these fail.
        drop(link.read_details().await);
        Ok(())
    };
    // A database's name belongs under its own cluster's key, not into the records.
    let text = format!(
        "rotate {} of the cluster {name}",
        if database.is_some() { "a database key" } else { "the master keys" }
    );
    scope.order(Right::OwnKey, ("ENCRYPTION_AT_REST_KEY_ROTATION_STARTED", text), send).await
}

/// Sets a cluster's standby key after every member has tested it; an empty name removes it. Returns warnings.
pub async fn set_standby(scope: &mut Scope, name: &str, key: &str) -> Result<Vec<String>> {
    let _turn = scope.take_turn().await?;
    let link = scope.app.fleet.link(scope.project()?.cluster(name)?);
    let (key, text) = match key {
        "" => (String::new(), format!("remove the standby key of the cluster {name}")),
        key => {
            let key = KeyName::parse(key).map_err(Problem::invalid)?;
            (key.to_string(), format!("set the standby key of the cluster {name} to {key}"))
        }
    };
    let send = async {
        let change = Some(Change::SetStandby(SetStandby { key }));
        let answer =
            link.leader().await?.0.kms_change(KmsChangeRequest { change, ..Default::default() }).await?;
        let mut findings = Findings::default();
        findings.add_change(name, Ok(answer));
        let warnings = findings.verdict()?;
        // It is set, and shows with the next details if these fail.
        drop(link.read_details().await);
        Ok(warnings)
    };
    scope.order(Right::OwnKey, (Event::KEY_UPDATED, text), send).await
}

/// Makes one member use another Region; an empty one ends that. It needs no records: it is how they get unsealed.
pub async fn choose_region(scope: &mut Scope, name: &str, member: &str, region: &str) -> Result<()> {
    scope.require(Right::OwnKey)?;
    let cluster = scope.project()?.cluster(name)?;
    let link = scope.app.fleet.link(cluster);
    let found = link.view().members.iter().find(|one| one.id.to_string() == member).cloned();
    let member = found.ok_or_else(|| Problem::not_found("RESOURCE_NOT_FOUND", "member"))?;
    if let Some(reason) = &member.silence {
        return Err(Problem::unavailable(format!(
            "Member {} does not answer: {reason}. Start it first.",
            member.id
        )));
    }
    let region = if region.is_empty() { String::new() } else { parse_region(region)? };
    tracing::info!(account = %scope.account.id, address = %scope.address, cluster = %cluster.id, member.id, region, "overriding a Region");
    let mut findings = Findings::default();
    let person = scope.author().name;
    findings.add(
        name,
        Some(member.id),
        Ok(link
            .client()?
            .key_admin()
            .kms_override_for(&person, &member.endpoint, &region, "")
            .await?
            .findings),
    );
    findings.verdict()?;
    let text = format!(
        "Made member {} of the cluster {name} use {}",
        member.id,
        if region.is_empty() { "the project's Regions" } else { &region }
    );
    if scope.change(Right::OwnKey, |_| Ok(("CLUSTER_UPDATE_SUBMITTED", text.clone()))).await.is_err() {
        scope.note(Topic::Keys, ("CLUSTER_UPDATE_SUBMITTED", text));
    }
    link.read_status().await;
    Ok(())
}

/// The most expensive shapes of queries, and the members that have not listed theirs.
pub async fn queries(scope: &Scope, name: &str) -> Result<(Vec<QueryShape>, Vec<u64>)> {
    if !scope.project()?.has(Feature::Queries) {
        return Err(Problem::unsupported(
            "Queries are hidden in this project. An owner can show them under Settings.",
        ));
    }
    let link = scope.app.fleet.link(scope.project()?.cluster(name)?);
    let monitoring = link.client()?.admin().monitoring();
    let view = link.view();
    let answers = join_all(view.members.iter().map(|member| async {
        member.current()?;
        let request = QueriesRequest { limit: SHAPES, ..QueriesRequest::default() };
        tokio::time::timeout(SHAPES_LIMIT, monitoring.queries(&member.endpoint, request)).await.ok()?.ok()
    }))
    .await;
    let silent = view
        .members
        .iter()
        .zip(&answers)
        .filter(|(_, answer)| answer.is_none())
        .map(|(member, _)| member.id)
        .collect();
    Ok((merge(answers.into_iter().flatten().flatten()).into_iter().take(SHAPES as usize).collect(), silent))
}
