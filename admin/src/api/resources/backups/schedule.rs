//! The backup schedule.

use coffer_client::backups::BackupPolicy;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::reader;
use crate::actions::backups;
use crate::api::call::Call;
use crate::api::operation::{Operation, operation};
use crate::api::version::FIRST;
use crate::model::backup_schedule::{PolicyItem, WrittenSchedule, policy};
use crate::model::{self, Id, Moment};
use crate::problem::{Problem, Result};

const VERSIONS: &[&str] = &[FIRST, "2024-08-05"];
const DAY: u64 = model::DAY.unsigned_abs();

pub fn operations() -> Vec<Operation> {
    vec![
        operation("GET C/backup/schedule", "Get the backup schedule", get).versions(VERSIONS),
        operation("PATCH C/backup/schedule", "Change the backup schedule", change).versions(VERSIONS),
        operation(
            "DELETE C/backup/schedule",
            "Forget how the schedule was written; backups continue",
            forget,
        )
        .status(200)
        .versions(VERSIONS),
    ]
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Schedule {
    cluster_id: Id,
    cluster_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_snapshot: Option<Moment>,
    restore_window_days: u64,
    /// As written. It has no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    reference_hour_of_day: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reference_minute_of_hour: Option<u8>,
    policies: [Policy; 1],
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ScheduleChange {
    restore_window_days: Option<u16>,
    reference_hour_of_day: Option<u8>,
    reference_minute_of_hour: Option<u8>,
    /// At most one. Its items replace all current ones.
    policies: Option<Vec<Policy>>,
    /// Not supported, unless empty.
    copy_settings: Option<Vec<Value>>,
    /// Not supported, unless empty.
    extra_retention_settings: Option<Vec<Value>>,
    /// Not supported, unless false.
    auto_export_enabled: Option<bool>,
}

impl ScheduleChange {
    /// Refuses Atlas's settings that promise more copies, or a longer retention, than the cluster would keep.
    fn check_supported(&self) -> Result<()> {
        let has_items = |list: &Option<Vec<Value>>| list.as_ref().is_some_and(|list| !list.is_empty());
        let refusal = if has_items(&self.copy_settings) {
            "A cluster has one store of backups, so copySettings must be empty. Replicate the bucket in its storage service instead."
        } else if has_items(&self.extra_retention_settings) {
            "extraRetentionSettings must be empty. Set the retention in the policy's items instead."
        } else if self.auto_export_enabled == Some(true) {
            "Snapshots are not exported, so autoExportEnabled must be false. The store of backups is already in your own bucket."
        } else {
            return Ok(());
        };
        Err(Problem::unsupported(refusal))
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Policy {
    id: Option<Id>,
    policy_items: Vec<PolicyItem>,
}

async fn get(call: Call, (): ()) -> Result<Schedule> {
    let status = reader(&call).await?.show().await?;
    let cluster = call.scope.project()?.cluster(call.path.get("clusterName"))?;
    let policy = status.policy.unwrap_or_default();
    Ok(Schedule {
        cluster_id: cluster.id,
        cluster_name: cluster.name.clone(),
        next_snapshot: Moment::if_set(status.next_backup_ms),
        restore_window_days: policy.window_seconds() / DAY,
        policies: [Policy {
            id: Some(cluster.id.derive("backup policy")),
            policy_items: cluster.schedule.items_for(&policy),
        }],
        reference_hour_of_day: cluster.schedule.hour,
        reference_minute_of_hour: cluster.schedule.minute,
    })
}

async fn change(mut call: Call, change: ScheduleChange) -> Result<Schedule> {
    change.check_supported()?;
    let mut wanted = match change.policies.as_deref().unwrap_or_default() {
        [] => BackupPolicy::default(),
        [only] => policy(&only.policy_items)?,
        _ => return Err(Problem::invalid("A cluster has one backup policy.")),
    };
    wanted.window_seconds = change.restore_window_days.map(|days| u64::from(days) * DAY);
    backups::set(&mut call.scope, call.path.get("clusterName"), None, wanted).await?;
    let old = call.scope.project()?.cluster(call.path.get("clusterName"))?.schedule.clone();
    let written = WrittenSchedule {
        items: change.policies.into_iter().flatten().next().map_or(old.items, |only| only.policy_items),
        hour: change.reference_hour_of_day.or(old.hour),
        minute: change.reference_minute_of_hour.or(old.minute),
    };
    backups::keep_wording(&mut call.scope, call.path.get("clusterName"), &written).await?;
    get(call, ()).await
}

/// Terraform calls it before it writes a schedule, so it must not interrupt backups.
async fn forget(mut call: Call, (): ()) -> Result<Schedule> {
    backups::keep_wording(&mut call.scope, call.path.get("clusterName"), &WrittenSchedule::default()).await?;
    get(call, ()).await
}
