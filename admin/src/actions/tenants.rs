//! The tenants of one cluster. Only the cluster has their records.

use coffer_client::tenants::{
    CreateTenantRequest, RemoveTenantResponse, SetTenantKeyRequest, Tenant, TenantKeyTest, TenantLogin,
    TenantOnMember, TenantState, Tenants,
};
use coffer_proto::ErrorCode;
use coffer_proto::check::Check;
use futures::future::try_join_all;

use super::Scope;
use super::tenant_link::Token;
use crate::fleet::TenantEntry;
use crate::model::{self, Event, Right, Topic};
use crate::problem::{Problem, Result};

/// Above every valid name of a tenant or a key. They go into the activity before a cluster has checked them.
const MAX_TEXT: usize = 2048;

/// The result of a search.
pub struct Matches {
    /// The first of those that match, sorted by name.
    pub first: Vec<Tenant>,
    /// How many match, and how many the cluster has.
    pub matching: usize,
    pub total: usize,
}

/// Finds the tenants that have `text` in their name, their key, or the name of a database. Their states are always current. Among many
/// tenants, one that is only a minute old may be found only by its whole name.
pub async fn search(scope: &Scope, cluster: &str, text: &str, limit: usize) -> Result<Matches> {
    let text = text.trim().to_lowercase();
    let tenants = connect(scope, cluster).await?;
    let link = scope.app.fleet.link(scope.project()?.cluster(cluster)?);
    let Some(known) = link.known_tenants() else {
        let mut first = link.list_tenants().await?;
        let total = first.len();
        first.retain(|tenant| TenantEntry::of(tenant).matches(&text));
        let matching = first.len();
        first.truncate(limit);
        return Ok(Matches { first, matching, total });
    };
    let others = known.iter().filter(|entry| entry.name != text && entry.matches(&text));
    let names = std::iter::once(&text).chain(others.clone().take(limit).map(|entry| &entry.name));
    let found = try_join_all(names.map(|name| named(&tenants, name))).await?;
    let mut first = Vec::from_iter(found.into_iter().flatten());
    let matching = first.len() + others.count().saturating_sub(limit);
    first.truncate(limit);
    first.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(Matches { first, matching, total: known.len() })
}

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
