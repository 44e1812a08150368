//! The backups of one cluster. Their settings are the cluster's own.

use std::sync::Arc;

use coffer_client::BackupAdmin;
use coffer_client::backups::{
    BackupJob, BackupPolicy, BackupStore, DeleteBackupsResponse, DeletionTarget, RestoreJob, RestoreTarget,
    SetBackupsRequest, StartBackupRequest, StartRestoreRequest, Target,
};

use super::Scope;
use super::scope::Deed;
use crate::fleet::Link;
use crate::model::backup_schedule::WrittenSchedule;
use crate::model::{Project, Right};
use crate::problem::Result;

/// The calls that only read, for everybody who sees the project. Fails quickly without a leader.
pub async fn reader(scope: &Scope, name: &str) -> Result<BackupAdmin> {
    Ok(connect(scope, name).await?.1)
}

async fn connect(scope: &Scope, name: &str) -> Result<(Arc<Link>, BackupAdmin)> {
    let link = scope.app.fleet.link(scope.project()?.cluster(name)?);
    link.leader().await?;
    let backups = link.client()?.backups();
    Ok((link, backups))
}

async fn order<T, F>(
    scope: &mut Scope,
    name: &str,
    right: Right,
    (kind, text): Deed,
    call: impl FnOnce(BackupAdmin) -> F,
) -> Result<T>
where
    F: Future<Output = coffer_client::Result<T>>,
{
    scope.require(right)?;
    let (link, backups) = connect(scope, name).await?;
    let send = async { Ok(call(backups).await?) };
    let answer = scope.order(right, (kind, format!("{text} of the cluster {name}")), send).await?;
    // It is done, and shows with the next details if these fail.
    drop(link.read_details().await);
    Ok(answer)
}

/// Changes the store or the policy, and returns warnings.
pub async fn set(
    scope: &mut Scope,
    name: &str,
    store: Option<BackupStore>,
    policy: BackupPolicy,
) -> Result<Vec<String>> {
    let text = match (&store, policy.paused) {
        (Some(store), _) => format!("use {} for the backups", store.url),
        (None, Some(true)) => "pause the backups".to_owned(),
        (None, Some(false)) => "resume the backups".to_owned(),
        (None, None) => "change the backup schedule".to_owned(),
    };
    let request = SetBackupsRequest { store, policy: Some(policy), ..SetBackupsRequest::default() };
    let deed = ("CPS_SNAPSHOT_SCHEDULE_UPDATED_AUDIT", text);
    let call = |backups: BackupAdmin| async move { backups.set(request).await };
    Ok(order(scope, name, Right::OwnKey, deed, call).await?.warnings)
}

/// Remembers how a client of the API wrote the schedule.
pub async fn keep_wording(scope: &mut Scope, name: &str, written: &WrittenSchedule) -> Result<()> {
    let keep = |project: &mut Project| {
        let id = project.cluster(name)?.id;
        project.clusters.entry(id).and_modify(|cluster| cluster.schedule.clone_from(written));
        Ok((
            "CPS_SNAPSHOT_SCHEDULE_UPDATED_AUDIT",
            format!("Saved the items of the backup schedule of the cluster {name}"),
        ))
    };
    scope.change_project(Right::OwnKey, keep).await
}

/// Starts a backup. Without `keep_seconds`, it is kept as long as scheduled ones.
pub async fn take(
    scope: &mut Scope,
    name: &str,
    description: String,
    keep_seconds: Option<u64>,
) -> Result<BackupJob> {
    let request = StartBackupRequest { full: false, keep_seconds: keep_seconds.unwrap_or(0), description };
    let deed = ("CPS_ON_DEMAND_SNAPSHOT_REQUESTED", "take a backup".to_owned());
    order(scope, name, Right::BackUp, deed, |backups| async move { backups.start(request).await }).await
}

/// Deletes backups for good. The cluster refuses while a lock or a restore needs them.
pub async fn delete(scope: &mut Scope, name: &str, target: DeletionTarget) -> Result<DeleteBackupsResponse> {
    let text = match target {
        DeletionTarget::BackupId(id) => format!("delete the backup {id}"),
        DeletionTarget::Chain(id) => format!("delete the chain {id} of backups"),
        DeletionTarget::Unencrypted(_) => "delete the unencrypted backups".to_owned(),
    };
    let call = |backups: BackupAdmin| async move { backups.delete(target).await };
    order(scope, name, Right::OwnKey, ("CPS_SNAPSHOT_DELETED_AUDIT", text), call).await
}

/// Starts a test of the newest backup.
pub async fn test(scope: &mut Scope, name: &str) -> Result<()> {
    let deed = ("CPS_RESTORE_REQUESTED_AUDIT", "test the newest backup".to_owned());
    order(scope, name, Right::BackUp, deed, |backups| async move { backups.start_test().await.map(drop) })
        .await
}

/// Starts to restore `DB` or `DB.COLLECTION` under another name of the same form; by default the latest state.
pub async fn restore(
    scope: &mut Scope,
    name: &str,
    from: &str,
    to: &str,
    target: Option<Target>,
) -> Result<RestoreJob> {
    let split = |namespace: &str| {
        let (database, collection) = namespace.split_once('.').unwrap_or((namespace, ""));
        (database.to_owned(), collection.to_owned())
    };
    let (database, collection) = split(from);
    let (to_database, to_collection) = split(to);
    // Names belong under their own cluster's key, not into the records.
    let text = format!("restore a {}", if collection.is_empty() { "database" } else { "collection" });
    let target = Some(RestoreTarget { target });
    let request = StartRestoreRequest { database, collection, to_database, to_collection, target };
    let call = |backups: BackupAdmin| async move { backups.start_restore(request).await };
    order(scope, name, Right::OwnKey, ("CPS_RESTORE_REQUESTED_AUDIT", text), call).await
}

/// Moves the backups that need an old key to the current one, and returns warnings.
pub async fn rewrap(scope: &mut Scope, name: &str, old_key: &str) -> Result<Vec<String>> {
    let deed = (
        "ENCRYPTION_AT_REST_KEY_ROTATION_STARTED",
        format!("move the backups under {old_key} to the current key"),
    );
    let call = |backups: BackupAdmin| async move { backups.rewrap(old_key, None).await };
    Ok(order(scope, name, Right::OwnKey, deed, call).await?.warnings)
}

/// What a restore reads and writes, each as `DB` or `DB.COLLECTION`.
pub fn namespaces(job: &RestoreJob) -> (String, String) {
    let join = |database, collection: String| {
        if collection.is_empty() { database } else { format!("{database}.{collection}") }
    };
    let request = job.request.clone().unwrap_or_default();
    (join(request.database, request.collection), join(request.to_database, request.to_collection))
}
