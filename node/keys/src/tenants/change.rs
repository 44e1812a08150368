//! Changes a tenant's patterns and limits.

use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::v1::ChangeTenantRequest;
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};

use super::calls::LINK_SETUP_MS;
use super::leaving_names::{self, Logins};
use super::remove::forget_unconverted;
use super::{check, store};
use crate::Keys;

/// The databases that a tenant with these patterns would convert, sorted by name.
///
/// # Errors
/// This member doesn't lead, or a pattern is invalid.
pub async fn match_databases(
    serving: &Serving,
    patterns: &[String],
    deadline: &Deadline,
) -> Result<Vec<String>, ServiceError> {
    let tenant = TenantRecord { databases: check::patterns(patterns)?, ..TenantRecord::default() };
    let records = store::latest(serving, deadline).await?;
    let plain = serving.engine.tenants().plain_with_names_of(&tenant).into_iter().map(|(name, _)| name);
    Ok(plain.filter(|name| records.owner(name).is_none_or(store::is_gone)).collect())
}

/// Changes the fields that the request has. The tenant's users lose their rights on names that leave its patterns.
///
/// # Errors
/// This member doesn't lead; the tenant is being removed; or a pattern is invalid, is another tenant's, or no longer covers one of
/// this tenant's databases.
pub async fn change(
    keys: &Keys,
    logins: &dyn Logins,
    serving: &Serving,
    request: &ChangeTenantRequest,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    let given = &request.database_patterns;
    let patterns = (!given.is_empty()).then(|| check::patterns(given)).transpose()?;
    let (before, _) = store::find(serving, &request.name, deadline).await?;
    let (after, _) = leaving_names::edit(logins, serving, &before, |tenant| {
        check::present(tenant)?;
        if let Some(patterns) = patterns.as_ref().filter(|patterns| **patterns != tenant.databases) {
            set_patterns(serving, tenant, patterns)?;
        }
        tenant.quota_bytes = request.quota_bytes.unwrap_or(tenant.quota_bytes);
        tenant.is_suspended = request.is_suspended.unwrap_or(tenant.is_suspended);
        tenant.link_replaces_key = request.link_replaces_key.unwrap_or(tenant.link_replaces_key);
        if request.link_replaces_key == Some(true) {
            if tenant.link_digest.is_empty() {
                return Err(
                    Refusal::not_now("the tenant has no link: make one with `coffer tenant link`").into()
                );
            }
            tenant.link_sets_key_until_ms = serving.now_ms() + LINK_SETUP_MS;
        }
        Ok(())
    })
    .await?;
    differences(&before, &after).for_each(|detail| store::audit(keys, &after.name, detail));
    Ok(())
}

fn set_patterns(serving: &Serving, tenant: &mut TenantRecord, patterns: &[String]) -> Result<(), Refusal> {
    if tenant.erasure.is_some() {
        return Err(Refusal::not_now(
            "the tenant is going to be erased: cancel that before you change its patterns",
        ));
    }
    tenant.databases = patterns.to_vec();
    tenant.is_converting |= !serving.engine.tenants().plain_with_names_of(tenant).is_empty();
    forget_unconverted(serving, tenant);
    Ok(())
}

fn differences(before: &TenantRecord, after: &TenantRecord) -> impl Iterator<Item = String> {
    let either = |flag: bool, yes: &str, no: &str| if flag { yes } else { no }.to_owned();
    [
        (before.databases != after.databases, "its patterns were changed".to_owned()),
        (
            before.quota_bytes != after.quota_bytes,
            either(
                after.quota_bytes > 0,
                &format!("its quota is {} bytes", after.quota_bytes),
                "has no quota",
            ),
        ),
        (before.is_suspended != after.is_suspended, either(after.is_suspended, "suspended", "resumed")),
        (
            before.link_replaces_key != after.link_replaces_key,
            either(
                after.link_replaces_key,
                "its link may replace its key",
                "its link may no longer replace its key",
            ),
        ),
    ]
    .into_iter()
    .filter_map(|(differs, detail)| differs.then_some(detail))
}
