//! API keys and their access lists.

use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::actions::accounts::{self, Roles};
use crate::api::call::{Call, Page};
use crate::api::operation::{Operation, operation};
use crate::model::{Account, AccountKind, Id, Login, OrgRole, ProjectRole};
use crate::problem::{Problem, Result};

pub fn operations() -> Vec<Operation> {
    vec![
        operation("GET O/apiKeys", "List an organization's API keys", list),
        operation("POST O/apiKeys", "Create an API key", create::<OrgRole>),
        operation("GET O/apiKeys/{apiUserId}", "Get an API key", get),
        operation("PATCH O/apiKeys/{apiUserId}", "Change an API key", update::<OrgRole>),
        operation("DELETE O/apiKeys/{apiUserId}", "Delete an API key", remove),
        operation("GET G/apiKeys", "List a project's API keys", list),
        operation("POST G/apiKeys", "Create an API key for a project", create::<ProjectRole>),
        operation("GET G/apiKeys/{apiUserId}", "Get an API key of a project", get),
        operation("POST G/apiKeys/{apiUserId}", "Add an API key to a project", assign),
        operation(
            "PATCH G/apiKeys/{apiUserId}",
            "Set an API key's roles in a project",
            update::<ProjectRole>,
        ),
        operation("DELETE G/apiKeys/{apiUserId}", "Remove an API key from a project", remove),
        operation(
            "GET O/apiKeys/{apiUserId}/accessList",
            "List where an API key may be used; empty: anywhere",
            networks,
        ),
        operation("POST O/apiKeys/{apiUserId}/accessList", "Add addresses to an access list", add_networks),
        operation(
            "GET O/apiKeys/{apiUserId}/accessList/{ipAddress}",
            "Get an entry of an access list",
            get_network,
        ),
        operation(
            "DELETE O/apiKeys/{apiUserId}/accessList/{ipAddress}",
            "Remove an entry of an access list",
            remove_network,
        ),
    ]
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ApiKeyView {
    id: Id,
    desc: String,
    public_key: String,
    /// Whole when it is created, then masked.
    private_key: String,
    roles: Vec<RoleAssignment>,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged, rename_all_fields = "camelCase")]
enum RoleAssignment {
    Organization { org_id: Id, role_name: OrgRole },
    Project { group_id: Id, role_name: ProjectRole },
}

#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "ApiKeyWith{R}")]
struct ApiKeyChange<R> {
    desc: Option<String>,
    /// Required for a new key.
    roles: Option<Vec<R>>,
}

/// One of the two.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct AccessListEntry {
    cidr_block: Option<String>,
    ip_address: Option<String>,
}

fn named(call: &Call) -> Result<&Account> {
    find(call, accounts::list(&call.scope)?)
}

fn find<'a>(call: &Call, all: impl IntoIterator<Item = &'a Account>) -> Result<&'a Account> {
    let found = all.into_iter().find(|account| {
        account.kind() == AccountKind::ApiKey && call.path.get("apiUserId").parse() == Ok(account.id)
    });
    found.ok_or_else(|| Problem::bad("API_KEY_NOT_FOUND", "This API key does not exist."))
}

fn view(call: &Call, key: &Account) -> ApiKeyView {
    let org_id = call.scope.organization.id;
    let only = call.scope.project_id;
    let mut roles: Vec<_> =
        key.org_roles.iter().map(|&role_name| RoleAssignment::Organization { org_id, role_name }).collect();
    for (&group_id, granted) in
        key.project_roles.iter().filter(|(id, _)| only.is_none_or(|only| only == **id))
    {
        roles.extend(granted.iter().map(|&role_name| RoleAssignment::Project { group_id, role_name }));
    }
    let ending = if let Login::ApiKey { ending, .. } = &key.login { ending } else { "" };
    ApiKeyView {
        id: key.id,
        desc: key.description.clone(),
        public_key: key.name.clone(),
        private_key: format!("********{ending}"),
        roles,
    }
}

async fn list(call: Call, (): ()) -> Result<Page<ApiKeyView>> {
    call.page(
        accounts::list(&call.scope)?
            .into_iter()
            .filter(|account| account.kind() == AccountKind::ApiKey)
            .map(|key| view(&call, key)),
    )
}

async fn get(call: Call, (): ()) -> Result<ApiKeyView> {
    Ok(view(&call, named(&call)?))
}

async fn create<R>(mut call: Call, new: ApiKeyChange<R>) -> Result<ApiKeyView>
where
    Roles: From<Vec<R>>,
{
    let (mut key, private) = accounts::new_api_key(&new.desc.unwrap_or_default())?;
    accounts::add(&mut call.scope, &mut key, &new.roles.unwrap_or_default().into()).await?;
    Ok(ApiKeyView { private_key: private.0, ..view(&call, &key) })
}

async fn update<R>(mut call: Call, change: ApiKeyChange<R>) -> Result<ApiKeyView>
where
    Roles: From<Vec<R>>,
{
    // Roles bring it into the project.
    let id = if change.roles.is_some() {
        find(&call, call.scope.organization.accounts.values())
    } else {
        named(&call)
    }?
    .id;
    accounts::update(
        &mut call.scope,
        id,
        change.roles.map(Roles::from).as_ref(),
        None,
        change.desc.as_deref(),
    )
    .await?;
    get(call, ()).await
}

async fn assign(call: Call, assignments: Vec<ApiKeyChange<ProjectRole>>) -> Result<()> {
    let roles = assignments.into_iter().filter_map(|assignment| assignment.roles).flatten().collect();
    update::<ProjectRole>(call, ApiKeyChange { desc: None, roles: Some(roles) }).await.map(drop)
}

async fn remove(mut call: Call, (): ()) -> Result<()> {
    let id = named(&call)?.id;
    accounts::remove(&mut call.scope, id).await
}

fn entry(network: &str) -> AccessListEntry {
    let host =
        network.parse::<IpNet>().ok().filter(|network| network.prefix_len() == network.max_prefix_len());
    AccessListEntry {
        cidr_block: Some(network.to_owned()),
        ip_address: host.map(|host| host.addr().to_string()),
    }
}

async fn networks(call: Call, (): ()) -> Result<Page<AccessListEntry>> {
    call.page(named(&call)?.access_list.iter().map(|network| entry(network)))
}

async fn get_network(call: Call, (): ()) -> Result<AccessListEntry> {
    let found = named(&call)?.access_list.get(&accounts::network(call.path.get("ipAddress"))?);
    found.map(|network| entry(network)).ok_or_else(|| Problem::not_found("RESOURCE_NOT_FOUND", "entry"))
}

async fn add_networks(mut call: Call, entries: Vec<AccessListEntry>) -> Result<Page<AccessListEntry>> {
    // The answer is a page, and must not fail after the change.
    call.range()?;
    let typed: Vec<_> =
        entries.into_iter().map(|entry| entry.cidr_block.or(entry.ip_address).unwrap_or_default()).collect();
    let id = named(&call)?.id;
    accounts::list_networks(&mut call.scope, id, &typed, true).await?;
    networks(call, ()).await
}

async fn remove_network(mut call: Call, (): ()) -> Result<()> {
    let id = named(&call)?.id;
    accounts::list_networks(&mut call.scope, id, &call.path.all("ipAddress"), false).await
}
