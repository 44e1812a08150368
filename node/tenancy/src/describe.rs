//! Tenants with all their details.

use std::sync::Arc;

use coffer_backup::{Backups, tenant_restore};
use coffer_keyring::TenantId;
use coffer_keys::tenants::{Survey, no_tenant, policy, store};
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::message;
use coffer_proto::v1::{
    DescribeTenantsRequest, DescribeTenantsResponse, TenantCleanup, TenantDetails, TenantUsage,
};
use coffer_replica::{Deadline, ServiceError, Serving};
use coffer_tls::signature::SigningKey;

/// Answers `DescribeTenants`.
///
/// # Errors
/// This member doesn't lead, or there is no tenant of this name.
pub async fn describe(
    backups: &Arc<Backups>,
    serving: &Serving,
    request: DescribeTenantsRequest,
    deadline: &Deadline,
) -> Result<DescribeTenantsResponse, ServiceError> {
    let records = store::latest(serving, deadline).await?;
    // A link ends with the removal of its tenant, unless it must still lead to a receipt.
    let has_link = |(tenant, _): &&(TenantRecord, u64)| {
        tenant.link_digest == request.link_digest && (tenant.removed_ms == 0 || tenant.erasure.is_some())
    };
    let wanted = match request.name.as_str() {
        _ if request.only_policy => Vec::new(),
        "" if request.link_digest.is_empty() => records.all().collect(),
        name if request.link_digest.is_empty() => vec![records.named(name).ok_or_else(no_tenant)?],
        name => vec![records.ever_named(name).find(has_link).ok_or_else(no_tenant)?],
    };
    let survey = Survey::of(&backups.keys, serving, &wanted, true).await;
    let mut restores = tenant_restore::latest(backups, serving)?;
    let mut tenants = Vec::with_capacity(wanted.len());
    for stored in wanted {
        let tenant = &stored.0;
        let stored_bytes = serving.engine.tenants().stored_bytes(TenantId(tenant.id));
        tenants.push(message!(TenantDetails {
            tenant: Some(survey.show(serving, stored)),
            is_suspended: tenant.is_suspended,
            quota_bytes: tenant.quota_bytes,
            usage: Some(message!(TenantUsage { stored_bytes, members: survey.usage(tenant) })),
            link_replaces_key: tenant.link_replaces_key,
            cleanup: cleanup(tenant),
            restore: restores.remove(&tenant.id),
            erasure: tenant.erasure,
            removed_ms: tenant.removed_ms,
            released_ms: tenant.released_ms,
        }));
        // Thousands take a while.
        tokio::task::consume_budget().await;
    }
    let (policy, _) = policy::read(serving)?;
    let receipt_public_key =
        SigningKey::new(&policy.receipt_seed).map(|key| key.public_key()).unwrap_or_default();
    Ok(message!(DescribeTenantsResponse { tenants, rule: policy.rule, receipt_public_key }))
}

/// The details of one tenant.
///
/// # Errors
/// As [`describe`].
pub async fn details(
    backups: &Arc<Backups>,
    serving: &Serving,
    name: &str,
    deadline: &Deadline,
) -> Result<TenantDetails, ServiceError> {
    let request = message!(DescribeTenantsRequest { name: name.to_owned() });
    Ok(describe(backups, serving, request, deadline).await?.tenants.pop().ok_or_else(no_tenant)?)
}

/// An earlier cleanup that is complete must not pass for that of a later erasure or conversion.
fn cleanup(tenant: &TenantRecord) -> Option<TenantCleanup> {
    let is_being_erased =
        tenant.erasure.is_some_and(|erasure| erasure.begun_ms != 0) && !store::is_erased(tenant);
    let awaits_conversion =
        tenant.conversion_secret.as_ref().is_some_and(|secret| secret.last_chain.is_none())
            || (tenant.converted_ms != 0 && !tenant.had_conversion_secret && !store::is_erased(tenant));
    let progress = store::progress(tenant).filter(|_| !is_being_erased);
    progress.filter(|progress| !(awaits_conversion && store::is_complete(progress))).cloned()
}
