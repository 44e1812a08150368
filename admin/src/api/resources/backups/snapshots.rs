//! Backups, which Atlas calls snapshots.

use std::num::NonZeroU16;

use coffer_client::backups::{BackupInfo, BackupJob, DeletionTarget};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{id_text, parse_id, reader};
use crate::actions::backups;
use crate::api::call::{Call, Page};
use crate::api::operation::{Operation, operation};
use crate::model::{DAY, Moment, Right};
use crate::problem::{Problem, Result};

pub fn operations() -> Vec<Operation> {
    vec![
        operation("GET C/backup/snapshots", "List backups, the newest first", list),
        operation("GET C/backup/snapshots/{snapshotId}", "Get a backup", get),
        operation("POST C/backup/snapshots", "Take a backup", take),
        operation("DELETE C/backup/snapshots/{snapshotId}", "Delete a backup", delete),
    ]
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Snapshot {
    id: String,
    /// `queued`, `inProgress` or `completed`.
    status: &'static str,
    #[serde(rename = "type")]
    kind: &'static str,
    /// `onDemand` or `scheduled`.
    snapshot_type: &'static str,
    description: String,
    created_at: Moment,
    expires_at: Moment,
    /// The customer key that decrypts it. Left out while it runs, and if it is not encrypted.
    #[serde(rename = "masterKeyUUID", skip_serializing_if = "Option::is_none")]
    master_key: Option<String>,
    /// What it added to the store.
    storage_size_bytes: u64,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct SnapshotOrder {
    /// It is readable in the store without a key.
    description: Option<String>,
    retention_in_days: Option<NonZeroU16>,
}

impl From<BackupInfo> for Snapshot {
    fn from(backup: BackupInfo) -> Self {
        let BackupInfo { id, on_demand, description, kept_until_ms, .. } = backup;
        Self {
            status: "completed",
            created_at: Moment::of_millis(backup.time_ms),
            master_key: Some(backup.cmk_arn).filter(|arn| !arn.is_empty()),
            storage_size_bytes: backup.stored_bytes,
            ..BackupJob { id, on_demand, description, kept_until_ms, ..BackupJob::default() }.into()
        }
    }
}

impl From<BackupJob> for Snapshot {
    fn from(job: BackupJob) -> Self {
        Self {
            id: id_text(job.id),
            status: if job.member_id == 0 { "queued" } else { "inProgress" },
            kind: "replicaSet",
            snapshot_type: if job.on_demand { "onDemand" } else { "scheduled" },
            description: job.description,
            created_at: Moment::of_millis(job.id.cast_signed()),
            expires_at: Moment::of_millis(job.kept_until_ms),
            master_key: None,
            storage_size_bytes: 0,
        }
    }
}

/// Also returns why some may be missing.
async fn all(call: &Call) -> Result<(Vec<Snapshot>, Option<String>)> {
    let backups = reader(call).await?;
    // In this order, a backup that ends meanwhile is in one of the answers.
    let status = backups.show().await?;
    let mut listed = if status.store.is_some() { backups.list(None).await? } else { Default::default() };
    let job = status.job.filter(|job| !job.test && listed.backups.iter().all(|backup| backup.id != job.id));
    let stored = listed.backups.into_iter().rev().map(Snapshot::from);
    Ok((job.map(Snapshot::from).into_iter().chain(stored).collect(), listed.problems.pop()))
}

fn unreadable(why: &str) -> Problem {
    Problem::unavailable(format!("The backups can't be listed: {why}"))
}

async fn list(call: Call, (): ()) -> Result<Page<Snapshot>> {
    match all(&call).await? {
        // Owners delete keys that no listed backup needs.
        (_, Some(why)) => Err(unreadable(&why)),
        (snapshots, None) => call.page(snapshots),
    }
}

async fn get(call: Call, (): ()) -> Result<Snapshot> {
    find(&call, parse_id(call.path.get("snapshotId"), "backup")?).await
}

async fn delete(mut call: Call, (): ()) -> Result<()> {
    call.scope.require(Right::OwnKey)?;
    let id = parse_id(call.path.get("snapshotId"), "backup")?;
    if find(&call, id).await?.status != "completed" {
        return Err(Problem::conflict(
            "CLUSTER_REFUSED",
            "This backup still runs. Delete it when it is complete.",
        ));
    }
    backups::delete(&mut call.scope, call.path.get("clusterName"), DeletionTarget::BackupId(id))
        .await
        .map(drop)
}

async fn find(call: &Call, id: u64) -> Result<Snapshot> {
    let id = id_text(id);
    let (snapshots, why) = all(call).await?;
    let absent =
        || why.map_or_else(|| Problem::not_found("RESOURCE_NOT_FOUND", "backup"), |why| unreadable(&why));
    snapshots.into_iter().find(|snapshot| snapshot.id == id).ok_or_else(absent)
}

async fn take(mut call: Call, order: SnapshotOrder) -> Result<Snapshot> {
    let keep_seconds = order.retention_in_days.map(|days| u64::from(days.get()) * DAY.unsigned_abs());
    let description = order.description.unwrap_or_default();
    Ok(backups::take(&mut call.scope, call.path.get("clusterName"), description, keep_seconds).await?.into())
}
