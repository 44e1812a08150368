//! The tenants of one cluster. Only the cluster has their records.

use coffer_client::tenants::{
    ChangeTenantRequest, CreateTenantRequest, DescribeTenantsResponse, ErasureReceipt, MANAGED_KEY,
    RemoveTenantResponse, RestoreTenantRequest, SetTenantKeyRequest, Tenant, TenantDetails, TenantKeyTest,
    TenantLogin, TenantOnMember, TenantRestore, TenantState, Tenants, is_former,
};
use coffer_proto::ErrorCode;
use coffer_proto::check::Check;
use futures::future::try_join_all;

use super::Scope;
use super::tenant_link::Token;
use crate::fleet::TenantEntry;
use crate::model::{self, Event, Moment, Right, Topic};
use crate::problem::{Problem, Result};

/// Above every valid name of a tenant or a key. They go into the activity before a cluster has checked them.
const MAX_TEXT: usize = 2048;

/// A tenant with its details.
#[derive(Clone)]
pub struct Described {
    pub tenant: Tenant,
    pub details: TenantDetails,
}

/// The result of a search.
pub struct Matches {
    /// The first of those that match, sorted by name.
    pub first: Vec<Described>,
    /// The same for removed and erased tenants. Among many tenants, these are found only by their whole names.
    pub former: Vec<Described>,
    /// How many match, and how many the cluster has.
    pub matching: usize,
    pub total: usize,
}

impl From<TenantDetails> for Described {
    fn from(details: TenantDetails) -> Self {
        Self { tenant: details.tenant.clone().unwrap_or_default(), details }
    }
}

impl Described {
    /// Whether it was removed or erased.
    pub fn is_former(&self) -> bool {
        is_former(&self.details, Moment::now().millis())
    }

    pub fn is_managed(&self) -> bool {
        self.tenant.key == MANAGED_KEY
    }

    /// Whether a former tenant has left anything to restore, to erase or to prove.
    fn had_data(&self) -> bool {
        self.tenant.key_version > 0 || self.details.erasure.is_some()
    }
}

/// Finds the tenants that have `text` in their name, their key, or the name of a database. Their states are always current. Among many
/// tenants, one that is only a minute old may be found only by its whole name.
pub async fn search(scope: &Scope, cluster: &str, text: &str, limit: usize) -> Result<Matches> {
    let text = text.trim().to_lowercase();
    let tenants = connect(scope, cluster).await?;
    let link = scope.app.fleet.link(scope.project()?.cluster(cluster)?);
    let (mut found, total, not_read) = match link.known_tenants() {
        None => {
            let mut all = Vec::from_iter(link.describe_tenants().await?.into_iter().map(Described::from));
            let total = all.iter().filter(|one| !one.is_former()).count();
            all.retain(|one| TenantEntry::of(&one.tenant).matches(&text));
            (all, total, 0)
        }
        Some(known) => {
            let others = known.iter().filter(|entry| entry.name != text && entry.matches(&text));
            let names = std::iter::once(&text).chain(others.clone().take(limit).map(|entry| &entry.name));
            let found = try_join_all(names.map(|name| named(&tenants, name))).await?;
            (found.into_iter().flatten().collect(), known.len(), others.count().saturating_sub(limit))
        }
    };
    let former = found
        .extract_if(.., |one| one.is_former())
        .collect::<Vec<_>>()
        .into_iter()
        .filter(Described::had_data)
        .take(limit)
        .collect();
    let matching = found.len() + not_read;
    found.truncate(limit);
    found.sort_by(|one, other| one.tenant.name.cmp(&other.tenant.name));
    Ok(Matches { first: found, former, matching, total })
}

/// All tenants, also former ones, and what holds for all. For everybody who sees the project.
pub async fn describe(scope: &Scope, cluster: &str) -> Result<DescribeTenantsResponse> {
    Ok(connect(scope, cluster).await?.describe("").await?)
}

/// Also finds a former tenant.
pub async fn find(scope: &Scope, cluster: &str, name: &str) -> Result<Described> {
    named(&connect(scope, cluster).await?, name).await?.ok_or_else(not_found)
}

pub fn not_found() -> Problem {
    Problem::not_found("TENANT_NOT_FOUND", "tenant")
}

async fn named(tenants: &Tenants, name: &str) -> Result<Option<Described>> {
    Ok(with_link(tenants, name, &[]).await?.and_then(|mut found| found.tenants.pop()).map(Described::from))
}

/// The answer about one tenant, if it exists. With an empty `digest`, its link doesn't matter.
pub(super) async fn with_link(
    tenants: &Tenants,
    name: &str,
    digest: &[u8],
) -> Result<Option<DescribeTenantsResponse>> {
    // The cluster would list them all.
    if name.is_empty() {
        return Ok(None);
    }
    match tenants.describe_with_link(name, digest).await {
        Err(error) if error.code() == Some(ErrorCode::NoSuchKey.number()) => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// The result of a change, with the details that can be had. Lacking them is no failure of the change.
pub async fn with_details(scope: &Scope, cluster: &str, tenant: Tenant) -> Described {
    let details = find(scope, cluster, &tenant.name).await.map(|found| found.details).unwrap_or_default();
    Described { tenant, details }
}

/// What holds for all tenants of a cluster: the rule, and the key that verifies receipts.
pub async fn policy(scope: &Scope, cluster: &str) -> Result<DescribeTenantsResponse> {
    Ok(connect(scope, cluster).await?.policy().await?)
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
    let key = match new.key.as_str() {
        "" => "no key yet".to_owned(),
        MANAGED_KEY => "a managed key".to_owned(),
        key => format!("the key {key}"),
    };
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
    let text = format!("make a link for the tenant {name}");
    let digest = token.digest();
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

/// The databases that a tenant with these patterns would convert.
pub async fn match_databases(scope: &Scope, cluster: &str, patterns: &[String]) -> Result<Vec<String>> {
    scope.require(Right::OwnKey)?;
    Ok(connect(scope, cluster).await?.match_databases(patterns).await?)
}

pub async fn set_rule(scope: &mut Scope, cluster: &str, rule: &str) -> Result<String> {
    let text = format!("{} the rule for new tenants", if rule.trim().is_empty() { "end" } else { "set" });
    order(scope, cluster, text, |tenants| async move { tenants.set_rule(rule).await }).await
}

pub async fn change(scope: &mut Scope, cluster: &str, change: ChangeTenantRequest) -> Result<Described> {
    let verb = match change.is_suspended {
        Some(true) => "suspend",
        Some(false) => "resume",
        None => "change",
    };
    let text = format!("{verb} the tenant {}", change.name);
    order(scope, cluster, text, |tenants| async move { tenants.change(change).await })
        .await
        .map(Described::from)
}

pub async fn restore(
    scope: &mut Scope,
    cluster: &str,
    request: RestoreTenantRequest,
) -> Result<TenantRestore> {
    let text = format!(
        "restore the tenant {} {}",
        request.name,
        if request.suffix.is_empty() { "in place" } else { "beside its present data" }
    );
    order(scope, cluster, text, |tenants| async move { tenants.restore(request).await }).await
}

pub async fn erase(
    scope: &mut Scope,
    cluster: &str,
    name: &str,
    wait_seconds: Option<u64>,
) -> Result<Described> {
    let text = format!("erase the tenant {name}");
    order(scope, cluster, text, |tenants| async move { tenants.erase(name, wait_seconds).await })
        .await
        .map(Described::from)
}

pub async fn cancel_erasure(scope: &mut Scope, cluster: &str, name: &str) -> Result<Described> {
    let text = format!("cancel the erasure of the tenant {name}");
    order(scope, cluster, text, |tenants| async move { tenants.cancel_erasure(name).await })
        .await
        .map(Described::from)
}

/// For everybody who sees the project.
pub async fn receipt(scope: &Scope, cluster: &str, name: &str) -> Result<ErasureReceipt> {
    Ok(connect(scope, cluster).await?.receipt(name).await?)
}

pub async fn release(scope: &mut Scope, cluster: &str, name: &str) -> Result<Described> {
    let text = format!("release the names of the tenant {name}");
    order(scope, cluster, text, |tenants| async move { tenants.release(name).await })
        .await
        .map(Described::from)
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
