//! The tenants of one cluster. Only the cluster has their records.

use coffer_client::tenants::{
    CreateTenantRequest, RemoveTenantResponse, SetTenantKeyRequest, Tenant, TenantKeyTest, TenantLogin,
    TenantOnMember, TenantState, Tenants,
};
use coffer_proto::ErrorCode;
use coffer_proto::check::Check;

use super::Scope;
use super::tenant_link::Token;
use crate::model::{self, Event, Right, Topic};
use crate::problem::{Problem, Result};

/// Above every valid name of a tenant or a key. They go into the activity before a cluster has checked them.
const MAX_TEXT: usize = 2048;

/// For everybody who sees the project.
pub async fn list(scope: &Scope, cluster: &str) -> Result<Vec<Tenant>> {
    Ok(connect(scope, cluster).await?.list("").await?)
}

pub async fn find(scope: &Scope, cluster: &str, name: &str) -> Result<Tenant> {
    let found = named(&connect(scope, cluster).await?, name).await?;
    found.ok_or_else(|| Problem::not_found("TENANT_NOT_FOUND", "tenant"))
}

pub(super) async fn named(tenants: &Tenants, name: &str) -> Result<Option<Tenant>> {
    // The cluster would list them all.
    if name.is_empty() {
        return Ok(None);
    }
    match tenants.list(name).await {
        Err(error) if error.code() == Some(ErrorCode::NoSuchKey.number()) => Ok(None),
        found => Ok(found?.pop()),
    }
}

/// Whether a member has a tenant open, as of its last probe. An outage says nothing of that.
pub fn member_check(member: &TenantOnMember) -> Check {
    match member.state() {
        TenantState::Open | TenantState::Converting if member.problem.is_empty() => {
            Check::good(member.probed_ms)
        }
        TenantState::Locking | TenantState::Revoked | TenantState::Damaged => Check::bad(member.probed_ms),
        _ => Check::UNKNOWN,
    }
}

pub fn check(tenant: &Tenant) -> Check {
    Check::all(tenant.members.iter().map(member_check))
}

pub async fn create(scope: &mut Scope, cluster: &str, new: CreateTenantRequest) -> Result<Tenant> {
    let key = if new.key.is_empty() { "no key yet".to_owned() } else { format!("the key {}", new.key) };
    let text = format!("add the tenant {} with {key}", new.name);
    order(scope, cluster, text, |tenants| async move { tenants.create(new).await }).await
}

pub async fn set_key(
    scope: &mut Scope,
    cluster: &str,
    name: &str,
    (key, login): (String, TenantLogin),
) -> Result<Tenant> {
    scope.require(Right::OwnKey)?;
    // The cluster would take it for a rotation.
    if key.is_empty() {
        return Err(Problem::missing("the tenant's new key"));
    }
    let text = format!("move the tenant {name} to the key {key}");
    let change = SetTenantKeyRequest {
        name: name.to_owned(),
        key,
        login: Some(login),
        ..SetTenantKeyRequest::default()
    };
    order(scope, cluster, text, |tenants| async move { tenants.set_key(change).await }).await
}

pub async fn rotate(scope: &mut Scope, cluster: &str, name: &str) -> Result<Tenant> {
    let change = SetTenantKeyRequest { name: name.to_owned(), ..SetTenantKeyRequest::default() };
    let text = format!("rotate the key of the tenant {name}");
    order(scope, cluster, text, |tenants| async move { tenants.set_key(change).await }).await
}

pub async fn test(scope: &Scope, cluster: &str, name: &str) -> Result<Vec<TenantKeyTest>> {
    scope.require(Right::OwnKey)?;
    Ok(connect(scope, cluster).await?.test_key(name).await?)
}

/// Returns the URL of a new link, which ends the former one.
pub async fn new_link(scope: &mut Scope, cluster: &str, name: &str) -> Result<String> {
    scope.require(Right::OwnKey)?;
    let token = Token::generate(scope.project()?.cluster(cluster)?.id, name);
    let (text, digest) = (format!("make a link for the tenant {name}"), token.digest());
    order(scope, cluster, text, |tenants| async move { tenants.set_link(name, &digest).await }).await?;
    Ok(format!("{}/tenant?token={token}", scope.app.config.origin()))
}

pub async fn end_link(scope: &mut Scope, cluster: &str, name: &str) -> Result<()> {
    let text = format!("end the link of the tenant {name}");
    order(scope, cluster, text, |tenants| async move { tenants.set_link(name, &[]).await }).await.map(drop)
}

pub async fn remove(
    scope: &mut Scope,
    cluster: &str,
    name: &str,
    drop_databases: bool,
) -> Result<RemoveTenantResponse> {
    let text = format!("remove the tenant {name}{}", if drop_databases { " with its databases" } else { "" });
    order(scope, cluster, text, |tenants| async move { tenants.remove(name, drop_databases).await }).await
}

async fn connect(scope: &Scope, cluster: &str) -> Result<Tenants> {
    let link = scope.app.fleet.link(scope.project()?.cluster(cluster)?);
    link.leader().await?;
    Ok(link.client()?.tenants())
}

/// Records a request before it is sent.
async fn order<T, F>(
    scope: &mut Scope,
    cluster: &str,
    text: String,
    call: impl FnOnce(Tenants) -> F,
) -> Result<T>
where
    F: Future<Output = coffer_client::Result<T>>,
{
    scope.require(Right::OwnKey)?;
    let text = model::text("A tenant's name with its key", &format!("{text} on {cluster}"), MAX_TEXT)?;
    let tenants = connect(scope, cluster).await?;
    scope.change(Right::OwnKey, |_| Ok((Event::KEY_UPDATED, format!("Requested to {text}")))).await?;
    call(tenants).await.map_err(|error| {
        // The reason can name a database.
        scope.note(Topic::Rotations, ("TENANT_CHANGE_FAILED", format!("The request to {text} failed")));
        error.into()
    })
}
