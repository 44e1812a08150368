//! The record with the settings for all tenants: the rule that creates them, and the key that signs the receipts of their erasures.

use coffer_proto::internal::v1::TenantPolicyRecord;
use coffer_proto::v1::TenantRule;
use coffer_replica::system_records::{self, Expect};
use coffer_replica::{Deadline, ServiceError, Serving};
use coffer_storage::raft::wire::FORMAT;
use coffer_storage::{SystemKind, TenantRecords};
use prost::Message;

use super::create::{check_allowed, random};
use super::rule::Rule;
use super::store;
use crate::Keys;

/// Reads the record from this member's state. Also returns the condition for a write that replaces the record.
///
/// # Errors
/// The record is unreadable.
pub fn read(serving: &Serving) -> Result<(TenantPolicyRecord, Expect), ServiceError> {
    let what = "read the policy for tenants";
    let stored = serving.engine.system().record(SystemKind::TenantPolicy, "");
    let Some(stored) = stored.map_err(|error| ServiceError::from_storage(what, &error))? else {
        return Ok((TenantPolicyRecord::default(), Expect::Absent));
    };
    let policy =
        TenantPolicyRecord::decode(stored.value).map_err(|error| ServiceError::internal(what, &error))?;
    Ok((policy, Expect::Revision(stored.revision)))
}

/// The name of the tenant that has `database`, and the most specific of its patterns that matches. For a new database of no
/// tenant, these are the name and the pattern that the rule would create.
///
/// # Errors
/// A record is unreadable.
pub fn match_of(serving: &Serving, database: &str) -> Result<Option<(String, String)>, ServiceError> {
    if let Some(tenant) = store::read(serving)?.owner(database) {
        let matching =
            tenant.databases.chunks(1).filter(|one| TenantRecords::matches(one, database)).flatten();
        let pattern = matching.max_by_key(|pattern| (!pattern.ends_with('*'), pattern.len()));
        return Ok(pattern.map(|pattern| (tenant.name.clone(), pattern.clone())));
    }
    if serving.engine.databases().id(database).is_some() {
        return Ok(None);
    }
    Ok(Rule::parse(&read(serving)?.0.rule).ok().and_then(|rule| rule.tenant_of(database)))
}

/// Sets or ends the rule. Databases that exist stay as they are.
///
/// # Errors
/// This member doesn't lead, tenants are off, or the rule is invalid.
pub async fn set_rule(
    keys: &Keys,
    serving: &Serving,
    mut request: TenantRule,
    deadline: &Deadline,
) -> Result<TenantRule, ServiceError> {
    request.rule = request.rule.trim().to_owned();
    store::latest(serving, deadline).await?;
    if !request.rule.is_empty() {
        Rule::parse(&request.rule)?;
        check_allowed(keys, serving)?;
    }
    let (policy, expect) = read(serving)?;
    if policy.rule != request.rule {
        put(serving, TenantPolicyRecord { rule: request.rule.clone(), ..policy }, expect).await?;
        let detail = if request.rule.is_empty() {
            "the rule for new tenants was ended"
        } else {
            "the rule for new tenants was set"
        };
        store::audit(keys, "*", detail);
    }
    Ok(request)
}

/// Makes the key for receipts unless it exists.
///
/// # Errors
/// This member doesn't lead.
pub async fn ensure_receipt_key(serving: &Serving) -> Result<(), ServiceError> {
    match read(serving)? {
        (policy, expect) if policy.receipt_seed.is_empty() => put(serving, policy, expect).await,
        _ => Ok(()),
    }
}

async fn put(serving: &Serving, mut policy: TenantPolicyRecord, expect: Expect) -> Result<(), ServiceError> {
    policy.format = FORMAT;
    if policy.receipt_seed.is_empty() {
        policy.receipt_seed = random::<32>()?.to_vec().into();
    }
    let kind = SystemKind::TenantPolicy.number();
    let value = policy.encode_to_vec();
    Ok(system_records::put(&serving.raft, kind, "", expect, value, store::RAFT_LIMIT).await.map(drop)?)
}
