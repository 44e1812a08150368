//! `cloudProviderAccess`: the IAM roles of a project.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::actions::iam_roles;
use crate::api::call::Call;
use crate::api::operation::{Operation, operation};
use crate::model::{IamRole, Id, Moment, Right};
use crate::problem::Result;

pub fn operations() -> Vec<Operation> {
    vec![
        operation("GET G/cloudProviderAccess", "List IAM roles", list),
        operation("POST G/cloudProviderAccess", "Create an external ID for an IAM role", create),
        operation("GET G/cloudProviderAccess/{roleId}", "Get an IAM role", get),
        operation(
            "PATCH G/cloudProviderAccess/{roleId}",
            "Authorize an IAM role, which every member assumes first",
            authorize,
        ),
        operation(
            "DELETE G/cloudProviderAccess/AWS/{roleId}",
            "Remove an IAM role that is not in use",
            delete,
        ),
    ]
}

#[derive(Serialize, Deserialize, JsonSchema)]
enum CloudProvider {
    #[serde(rename = "AWS")]
    Aws,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct RoleList {
    aws_iam_roles: Vec<RoleView>,
    azure_service_principals: Vec<Value>,
    gcp_service_accounts: Vec<Value>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct RoleView {
    provider_name: CloudProvider,
    role_id: Id,
    /// The members' identity. If they have several in one account, that account.
    #[serde(rename = "atlasAWSAccountArn")]
    atlas_aws_account_arn: Option<String>,
    /// All of the members' identities.
    principal_arns: Vec<String>,
    /// Shown to project owners.
    atlas_assumed_role_external_id: Option<String>,
    iam_assumed_role_arn: Option<String>,
    created_date: Moment,
    /// When members first assumed it; none while the project has no cluster to test it.
    authorized_date: Option<Moment>,
    feature_usages: Vec<Value>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct NewRole {
    provider_name: CloudProvider,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Authorization {
    provider_name: CloudProvider,
    iam_assumed_role_arn: String,
}

fn view(call: &Call, role: &IamRole) -> Result<RoleView> {
    // The local copy lacks the external ID, and Terraform would write that into the trust policy.
    call.scope.app.records.available()?;
    let project = call.scope.project()?;
    let usage = json!({ "featureType": "ENCRYPTION_AT_REST", "featureId": { "groupId": project.id } });
    Ok(RoleView {
        provider_name: CloudProvider::Aws,
        role_id: role.id,
        atlas_aws_account_arn: one_principal(&role.principals),
        principal_arns: role.principals.clone(),
        atlas_assumed_role_external_id: call
            .scope
            .require(Right::OwnKey)
            .ok()
            .map(|()| role.external_id.0.clone()),
        iam_assumed_role_arn: role.arn.clone(),
        created_date: role.created,
        authorized_date: project.authorized(role),
        feature_usages: project.uses(role).then_some(usage).into_iter().collect(),
    })
}

fn one_principal(all: &[String]) -> Option<String> {
    let (account, _) = all.first()?.rsplit_once(':')?;
    Some(if all.len() > 1 && all.iter().all(|one| one.starts_with(account)) {
        format!("{account}:root")
    } else {
        all[0].clone()
    })
}

async fn list(call: Call, (): ()) -> Result<RoleList> {
    let aws_iam_roles =
        call.scope.project()?.iam_roles.values().map(|role| view(&call, role)).collect::<Result<_>>()?;
    Ok(RoleList { aws_iam_roles, azure_service_principals: Vec::new(), gcp_service_accounts: Vec::new() })
}

async fn get(call: Call, (): ()) -> Result<RoleView> {
    view(&call, call.scope.project()?.iam_role(call.path.get("roleId"))?)
}

async fn create(mut call: Call, NewRole { provider_name: CloudProvider::Aws }: NewRole) -> Result<RoleView> {
    let id = iam_roles::create(&mut call.scope).await?;
    view(&call, call.scope.project()?.iam_role(&id.to_string())?)
}

async fn authorize(mut call: Call, body: Authorization) -> Result<RoleView> {
    let Authorization { provider_name: CloudProvider::Aws, iam_assumed_role_arn } = body;
    iam_roles::authorize(&mut call.scope, call.path.get("roleId"), &iam_assumed_role_arn).await?;
    get(call, ()).await
}

async fn delete(mut call: Call, (): ()) -> Result<()> {
    iam_roles::delete(&mut call.scope, call.path.get("roleId")).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_identities_are_named_by_their_account() {
        let all = ["a", "b"].map(|name| format!("arn:aws:iam::111122223333:role/{name}"));
        assert_eq!(one_principal(&all[..1]).unwrap(), all[0]);
        assert_eq!(one_principal(&all).unwrap(), "arn:aws:iam::111122223333:root");
    }
}
