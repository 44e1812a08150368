//! A tenant's life beyond its key: its limits and usage, restores and erasure.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use coffer_client::tenants::{
    self as client, ChangeTenantRequest, RestoreTenantRequest, TenantDetails, cleanup_end_ms, is_erased,
};
use coffer_proto::message;
use coffer_proto::v1::RestoreTarget;
use coffer_proto::v1::restore_target::Target;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::tenants::{TenantView, view};
use crate::actions::tenants;
use crate::api::call::Call;
use crate::api::operation::{Operation, operation};
use crate::model::Moment;
use crate::problem::{Problem, Result};

pub(super) fn operations() -> [Operation; 9] {
    [
        operation(
            "GET C/tenantPolicy",
            "Get the rule for new tenants, and the key that verifies receipts",
            policy,
        ),
        operation("PUT C/tenantPolicy", "Set or end the rule for new tenants", set_rule),
        operation("POST C/tenantMatches", "List the databases that patterns would convert", match_databases),
        operation("PATCH C/tenants/{tenantName}", "Change a tenant's patterns, quota or suspension", change),
        operation("POST C/tenants/{tenantName}/restores", "Restore all databases of a tenant", restore)
            .status(202),
        operation("PUT C/tenants/{tenantName}/erasure", "Order the erasure of a tenant", erase),
        operation(
            "DELETE C/tenants/{tenantName}/erasure",
            "Cancel that during its waiting time",
            cancel_erasure,
        ),
        operation("GET C/tenants/{tenantName}/receipt", "Get the signed receipt for an erasure", receipt),
        operation(
            "POST C/tenants/{tenantName}/release",
            "Free the names of a removed or erased tenant",
            release,
        ),
    ]
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct TenantLife {
    suspended: bool,
    quota_bytes: Option<u64>,
    /// Its compressed documents and indexes on the leader.
    stored_bytes: u64,
    /// Of the members that have answered. The counters begin at zero with each start of a member.
    usage: Vec<TenantUsage>,
    link_replaces_key: bool,
    /// The destruction of its former keys, after its last change of the key, its conversion or its erasure.
    cleanup: Option<TenantCleanup>,
    /// Its last restore.
    restore: Option<TenantRestore>,
    erasure: Option<TenantErasure>,
    /// When the names of a removed or erased tenant were freed.
    released: Option<Moment>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct TenantUsage {
    member_id: u64,
    since: Option<Moment>,
    operations: u64,
    cpu_micros: u64,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct TenantCleanup {
    complete: Option<Moment>,
    /// The members that are not done, including those that have left the cluster.
    pending_members: Vec<u64>,
    backups_done: Option<Moment>,
    backups_problem: String,
    locked_until: Option<Moment>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct TenantRestore {
    id: u64,
    finished: Option<Moment>,
    /// Empty unless it has failed. The tenant's data is unchanged then.
    failure: String,
    collections: u64,
    documents: u64,
    log_index: u64,
    /// Restoring to this log index undoes a restore in place.
    replaced_index: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
struct TenantErasure {
    /// The erasure can be cancelled until then.
    due: Moment,
    began: Option<Moment>,
    complete: bool,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct TenantPolicy {
    /// Empty: there is none.
    rule: String,
    /// As PEM. Empty until the cluster has had a tenant.
    receipt_public_key: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewTenantRule {
    /// A database name with `{tenant}` in it. The first write to such a database creates its tenant. Empty ends the rule.
    rule: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TenantPatterns {
    database_patterns: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct TenantMatches {
    databases: Vec<String>,
}

/// Absent fields keep their values.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TenantChange {
    /// All its patterns. Databases that only the new ones match are converted, for good.
    database_patterns: Option<Vec<String>>,
    /// 0 ends the quota.
    quota_bytes: Option<u64>,
    suspended: Option<bool>,
    /// Whether the holder of its link may replace its customer key, once and within 14 days.
    link_replaces_key: Option<bool>,
}

/// A request names one moment at most. Without one, a removed tenant gets its last state, and a restore beside gets the latest.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct NewTenantRestore {
    time: Option<Moment>,
    log_index: Option<u64>,
    backup_id: Option<u64>,
    /// With one, the present databases stay, and each is restored beside it, with this after its name.
    suffix: Option<String>,
    /// Leaves out `expireAfterSeconds`.
    #[serde(default)]
    without_expiry: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct NewTenantErasure {
    /// How long it can be cancelled, counted from its first order. The default is seven days.
    wait_seconds: Option<u64>,
}

/// `coffer tenant verify-receipt` reads this as it is.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ErasureReceipt {
    /// A JSON text.
    statement: String,
    /// Ed25519 over the statement, in Base64.
    signature: String,
    public_key: String,
}

impl TenantLife {
    pub(super) fn of(details: &TenantDetails) -> Self {
        let usage = details.usage.iter().flat_map(|usage| &usage.members).map(|member| TenantUsage {
            member_id: member.member_id,
            since: Moment::if_set(member.since_ms),
            operations: member.operations,
            cpu_micros: member.cpu_micros,
        });
        let cleanup = details.cleanup.as_ref().map(|cleanup| TenantCleanup {
            complete: cleanup_end_ms(details).map(Moment::of_millis),
            pending_members: cleanup
                .members
                .iter()
                .filter(|member| member.done_ms == 0)
                .map(|member| member.member_id)
                .collect(),
            backups_done: Moment::if_set(cleanup.backups_ms),
            backups_problem: cleanup.backups_problem.clone(),
            locked_until: Moment::if_set(cleanup.locked_until_ms),
        });
        let erasure = details.erasure.map(|erasure| TenantErasure {
            due: Moment::of_millis(erasure.due_ms),
            began: Moment::if_set(erasure.begun_ms),
            complete: is_erased(details),
        });
        Self {
            suspended: details.is_suspended,
            quota_bytes: (details.quota_bytes > 0).then_some(details.quota_bytes),
            stored_bytes: details.usage.as_ref().map_or(0, |usage| usage.stored_bytes),
            usage: usage.collect(),
            link_replaces_key: details.link_replaces_key,
            cleanup,
            restore: details.restore.clone().map(TenantRestore::from),
            erasure,
            released: Moment::if_set(details.released_ms),
        }
    }
}

impl From<client::TenantRestore> for TenantRestore {
    fn from(restore: client::TenantRestore) -> Self {
        Self {
            id: restore.id,
            finished: Moment::if_set(restore.finished_ms),
            failure: restore.failure,
            collections: restore.collections,
            documents: restore.documents,
            log_index: restore.log_index,
            replaced_index: (restore.replaced_index > 0).then_some(restore.replaced_index),
        }
    }
}

async fn policy(call: Call, (): ()) -> Result<TenantPolicy> {
    let policy = tenants::policy(&call.scope, call.path.get("clusterName")).await?;
    Ok(TenantPolicy { rule: policy.rule, receipt_public_key: policy.receipt_public_key })
}

async fn set_rule(mut call: Call, NewTenantRule { rule }: NewTenantRule) -> Result<TenantPolicy> {
    tenants::set_rule(&mut call.scope, call.path.get("clusterName"), &rule).await?;
    policy(call, ()).await
}

async fn match_databases(call: Call, patterns: TenantPatterns) -> Result<TenantMatches> {
    let databases =
        tenants::match_databases(&call.scope, call.path.get("clusterName"), &patterns.database_patterns)
            .await?;
    Ok(TenantMatches { databases })
}

async fn change(mut call: Call, change: TenantChange) -> Result<TenantView> {
    // The cluster would take it for no change.
    if change.database_patterns.as_ref().is_some_and(Vec::is_empty) {
        return Err(Problem::missing("at least one pattern"));
    }
    let request = message!(ChangeTenantRequest {
        name: call.path.get("tenantName").to_owned(),
        database_patterns: change.database_patterns.unwrap_or_default(),
        quota_bytes: change.quota_bytes,
        is_suspended: change.suspended,
        link_replaces_key: change.link_replaces_key,
    });
    tenants::change(&mut call.scope, call.path.get("clusterName"), request).await.map(view)
}

async fn restore(mut call: Call, new: NewTenantRestore) -> Result<TenantRestore> {
    let given = [
        new.time.map(|time| Target::TimeMs(time.millis())),
        new.log_index.map(Target::LogIndex),
        new.backup_id.map(Target::BackupId),
    ];
    let mut given = given.into_iter().flatten();
    let target = Some(RestoreTarget { target: given.next() });
    if given.next().is_some() {
        return Err(Problem::invalid("Name only one of time, logIndex and backupId."));
    } else if new.suffix.as_deref() == Some("") {
        return Err(Problem::invalid("The suffix is empty. To replace the present data, leave it out."));
    }
    let name = call.path.get("tenantName").to_owned();
    let request = message!(RestoreTenantRequest {
        name,
        target,
        suffix: new.suffix.unwrap_or_default(),
        without_expiry: new.without_expiry
    });
    tenants::restore(&mut call.scope, call.path.get("clusterName"), request).await.map(TenantRestore::from)
}

async fn erase(mut call: Call, new: NewTenantErasure) -> Result<TenantView> {
    tenants::erase(
        &mut call.scope,
        call.path.get("clusterName"),
        call.path.get("tenantName"),
        new.wait_seconds,
    )
    .await
    .map(view)
}

async fn cancel_erasure(mut call: Call, (): ()) -> Result<()> {
    tenants::cancel_erasure(&mut call.scope, call.path.get("clusterName"), call.path.get("tenantName"))
        .await
        .map(drop)
}

async fn receipt(call: Call, (): ()) -> Result<ErasureReceipt> {
    let receipt =
        tenants::receipt(&call.scope, call.path.get("clusterName"), call.path.get("tenantName")).await?;
    Ok(ErasureReceipt {
        signature: STANDARD.encode(&receipt.signature),
        statement: receipt.statement,
        public_key: receipt.public_key,
    })
}

async fn release(mut call: Call, (): ()) -> Result<TenantView> {
    tenants::release(&mut call.scope, call.path.get("clusterName"), call.path.get("tenantName"))
        .await
        .map(view)
}
