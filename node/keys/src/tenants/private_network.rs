//! Finds a tenant that would lose its key if the key settings required a private network.

use std::collections::BTreeMap;
use std::future::ready;

use coffer_keyring::kms::{KeyName, KmsError};
use coffer_proto::internal::v1::TenantRecord;
use futures::{StreamExt, stream};

use super::login::TenantService;
use super::store;
use crate::Keys;

/// How many key services are tried at once.
const SERVICES_AT_ONCE: usize = 32;

/// Describes a tenant whose key this member gets only while public addresses are allowed. Tries one tenant of each key service.
pub(crate) async fn tenant_needing_public_network(keys: &Keys) -> Option<String> {
    let records = store::read(&*keys.member.serving().ok()?).ok()?;
    let tenants =
        records.all().map(|(tenant, _)| tenant).filter(|tenant| !tenant.is_removed && tenant.key_version > 0);
    let by_service =
        BTreeMap::from_iter(tenants.filter_map(|tenant| Some((service_of(&tenant.key)?, tenant.clone()))));
    drop(records);
    let problems = stream::iter(by_service.into_values()).map(|tenant| problem_of(keys, tenant));
    problems.buffer_unordered(SERVICES_AT_ONCE).filter_map(ready).next().await
}

/// A text that the keys of one Region of AWS, or of one other server, have in common. `None` for a managed key.
fn service_of(key: &str) -> Option<String> {
    let name = KeyName::parse(key).ok()?;
    Some(match name.as_arn() {
        Some(_) => name.region().to_string(),
        None => Vec::from_iter(key.split('/').take(3)).join("/"),
    })
}

async fn problem_of(keys: &Keys, tenant: TenantRecord) -> Option<String> {
    let error = try_key(keys, &tenant, true).await.err()?;
    // A key that fails either way is no reason to refuse the change.
    try_key(keys, &tenant, false).await.ok()?;
    Some(format!(
        "the tenant {} would be locked, because its key service has no private address: {error}",
        tenant.name
    ))
}

async fn try_key(keys: &Keys, tenant: &TenantRecord, is_private: bool) -> Result<(), KmsError> {
    TenantService::on_network(keys, tenant, is_private)?.unwrap(tenant).await.map(drop)
}
