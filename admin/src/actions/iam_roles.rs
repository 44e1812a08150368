//! IAM roles: created with an external id, trusted by their owner in AWS, authorized here, then used for the key.

use std::collections::BTreeSet;
use std::time::Duration;

use coffer_client::KeyAdmin;
use coffer_keyring::kms::IamArn;
use futures::future::join_all;
use tokio::time::timeout;

use super::{Scope, key};
use crate::fleet::{Findings, connect};
use crate::model::{IamRole, Id, Moment, Project, Right};
use crate::problem::{Problem, Result};

/// Members give STS 3 s, and clients wait 5 s.
const LIMIT: Duration = Duration::from_millis(3500);

/// A member of one of the project's clusters.
struct Member {
    cluster: String,
    id: u64,
    keys: KeyAdmin,
    endpoint: String,
}

pub async fn create(scope: &mut Scope) -> Result<Id> {
    scope.may_change(Right::OwnKey)?;
    let role = IamRole::new(principals(scope).await?);
    let add = |project: &mut Project| {
        project.iam_roles.insert(role.id, role.clone());
        Ok(("CLOUD_PROVIDER_ACCESS_AWS_IAM_ROLE_ADDED", format!("Created the role {}", role.id)))
    };
    scope.change_project(Right::OwnKey, add).await.map(|()| role.id)
}

/// Every member assumes the role first. One that is in use must also reach the keys. Without clusters, it is
/// only saved.
pub async fn authorize(scope: &mut Scope, id: &str, arn: &str) -> Result<()> {
    let _turn = scope.take_turn().await?;
    let mut wanted = scope.project()?.clone();
    let old = wanted.iam_role(id)?;
    let arn = IamArn::parse_role(arn.trim()).map_err(Problem::invalid)?.to_string();
    let authorized = (!wanted.clusters.is_empty()).then(Moment::now);
    let role = IamRole { arn: Some(arn.clone()), authorized, ..old.clone() };
    let changes_key = wanted.uses(old) && old.arn != role.arn;
    if changes_key {
        wanted.iam_roles.insert(role.id, role.clone());
        key::test_everywhere(scope, &wanted).await?;
    } else {
        let members = members(scope)?;
        let mut findings = Findings::default();
        let tests = members
            .iter()
            .map(|member| in_time(member.keys.test_role(&member.endpoint, &arn, &role.external_id.0)));
        for (found, member) in join_all(tests).await.into_iter().zip(&members) {
            findings.add(&member.cluster, Some(member.id), found);
        }
        findings.verdict()?;
    }
    let authorize = |project: &mut Project| {
        project.iam_roles.insert(role.id, role.clone());
        project.revisions.key += u64::from(changes_key);
        Ok((
            "CLOUD_PROVIDER_ACCESS_AWS_IAM_ROLE_UPDATED",
            match authorized {
                Some(_) => format!("Authorized {arn} as the role {}", role.id),
                None => format!("Saved {arn} as the role {}, without a test", role.id),
            },
        ))
    };
    scope.change_project(Right::OwnKey, authorize).await
}

pub async fn delete(scope: &mut Scope, id: &str) -> Result<()> {
    let _turn = scope.take_turn().await?;
    let project = scope.project()?;
    let role = project.iam_role(id)?.clone();
    // A cluster may not have taken the project's new role yet.
    let is_on_cluster =
        scope.views(project).iter().filter(|(_, view)| view.is_encrypted() != Some(false)).any(
            |(_, view)| {
                let access = view.details.as_ref().map(|details| &details.access);
                access.is_some_and(|access| {
                    role.arn.as_ref() == Some(&access.role_arn) && role.external_id.0 == access.external_id
                })
            },
        );
    if project.uses(&role) || is_on_cluster {
        return Err(Problem::bad(
            "AWS_IAM_ROLE_IN_USE",
            "The key is used through this role. Switch it to another role first.",
        ));
    }
    let delete = |project: &mut Project| {
        project.iam_roles.remove(&role.id);
        Ok(("CLOUD_PROVIDER_ACCESS_AWS_IAM_ROLE_DELETED", format!("Removed the role {}", role.id)))
    };
    scope.change_project(Right::OwnKey, delete).await
}

/// Who the project's members are in AWS. Before it has a cluster, the members that store the records stand in.
async fn principals(scope: &Scope) -> Result<Vec<String>> {
    let config = &scope.app.config;
    if let Some(principal) = &config.aws_principal {
        return Ok(vec![principal.0.to_string()]);
    }
    let mut members = members(scope)?;
    if members.is_empty() {
        let keys =
            connect(config, config.records.endpoints.clone(), &config.records.credentials)?.key_admin();
        let stand_in = |endpoint: &String| Member {
            cluster: String::new(),
            id: 0,
            keys: keys.clone(),
            endpoint: endpoint.clone(),
        };
        members.extend(config.records.endpoints.iter().map(stand_in));
    }
    let answers =
        join_all(members.iter().map(|member| in_time(member.keys.aws_identity(&member.endpoint)))).await;
    let mut principals = BTreeSet::new();
    let mut findings = Findings::default();
    for (answer, member) in answers.into_iter().zip(&members) {
        principals
            .extend(answer.iter().map(|answer| answer.principal_arn.clone()).filter(|arn| !arn.is_empty()));
        if !member.cluster.is_empty() {
            findings.add(&member.cluster, Some(member.id), answer.map(|answer| answer.findings));
        }
    }
    findings.verdict()?;
    if principals.is_empty() {
        let detail = "The members' AWS identity is unknown. Adopt a cluster that uses AWS KMS, or have an operator set aws_principal.";
        return Err(Problem::conflict("AWS_IDENTITY_UNKNOWN", detail));
    }
    Ok(principals.into_iter().collect())
}

fn members(scope: &Scope) -> Result<Vec<Member>> {
    let mut all = Vec::new();
    for cluster in scope.project()?.clusters.values() {
        let link = scope.app.fleet.link(cluster);
        for (id, endpoint) in link.view().endpoints() {
            all.push(Member {
                cluster: cluster.name.clone(),
                id,
                keys: link.client()?.key_admin(),
                endpoint,
            });
        }
    }
    Ok(all)
}

async fn in_time<T>(call: impl Future<Output = coffer_client::Result<T>>) -> Result<T> {
    Ok(timeout(LIMIT, call)
        .await
        .map_err(|_| Problem::unavailable("It did not answer in time. (CK0043)"))??)
}
