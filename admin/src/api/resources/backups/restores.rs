//! Restores of a database or a collection, within their cluster and never over existing data.

use coffer_client::backups::{RestoreJob, Target};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{id_text, parse_id, reader};
use crate::actions::backups;
use crate::api::call::{Call, Page};
use crate::api::operation::{Operation, operation, unsupported};
use crate::model::{Moment, Right};
use crate::problem::{Problem, Result};

pub fn operations() -> Vec<Operation> {
    vec![
        operation("GET C/collectionRestoreJobs", "List recent restores, the newest first", list),
        operation("GET C/collectionRestoreJobs/{jobId}", "Get a restore", get),
        operation(
            "POST C/collectionRestoreJobs",
            "Restore a database or a collection under a new name",
            start,
        ),
        operation("GET C/backup/restoreJobs", "List no restores of whole clusters", none),
        unsupported(
            "POST C/backup/restoreJobs",
            "A running cluster is never overwritten: use collectionRestoreJobs, or `cofferd restore` on new members.",
        ),
    ]
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Renaming {
    /// `DB`, or `DB.COLLECTION`.
    source_namespace: String,
    /// By default the same name.
    target_namespace: Option<String>,
}

/// One database or one collection. Without a backup or a time, its latest state.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct RestoreOrder {
    databases: Option<Vec<Renaming>>,
    collections: Option<Vec<Renaming>>,
    database_suffix: Option<String>,
    collection_suffix: Option<String>,
    snapshot_id: Option<String>,
    #[serde(rename = "pointInTimeUTCSeconds")]
    point_in_time: Option<u32>,
    /// If given, this cluster.
    target_cluster_name: Option<String>,
    target_group_id: Option<String>,
    /// Only `CREATE_NEW`.
    write_strategy: Option<String>,
    /// `ALL` or `ALL_EXCEPT_TTL`. With both, TTL indexes come back as plain ones.
    index_strategy: Option<String>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Restore {
    id: String,
    /// `IN_PROGRESS`, `SUCCESSFUL` or `FAILED`.
    state: &'static str,
    databases: Vec<Renaming>,
    collections: Vec<Renaming>,
    created_at: Moment,
    #[serde(skip_serializing_if = "Option::is_none")]
    finished_at: Option<Moment>,
    #[serde(skip_serializing_if = "String::is_empty", default)]
    error_message: String,
    restored_documents: u64,
}

impl From<RestoreJob> for Restore {
    fn from(job: RestoreJob) -> Self {
        let (source_namespace, target) = backups::namespaces(&job);
        let mut databases = vec![Renaming { source_namespace, target_namespace: Some(target) }];
        let collections = databases.extract_if(.., |one| one.source_namespace.contains('.')).collect();
        Self {
            id: id_text(job.id),
            state: match (job.finished_ms, job.failure.is_empty()) {
                (0, _) => "IN_PROGRESS",
                (_, true) => "SUCCESSFUL",
                (_, false) => "FAILED",
            },
            databases,
            collections,
            created_at: Moment::of_millis(job.started_ms),
            finished_at: Moment::if_set(job.finished_ms),
            error_message: job.failure,
            restored_documents: job.documents,
        }
    }
}

async fn list(call: Call, (): ()) -> Result<Page<Restore>> {
    call.page(reader(&call).await?.show().await?.restores.into_iter().rev().map(Restore::from))
}

async fn get(call: Call, (): ()) -> Result<Restore> {
    let id = parse_id(call.path.get("jobId"), "restore")?;
    let status = reader(&call).await?.show().await?;
    let job = status.restores.into_iter().find(|job| job.id == id);
    job.map(Restore::from).ok_or_else(|| Problem::not_found("RESOURCE_NOT_FOUND", "restore"))
}

async fn none(call: Call, (): ()) -> Result<Page<Value>> {
    call.scope.project()?.cluster(call.path.get("clusterName"))?;
    call.page(None)
}

async fn start(mut call: Call, order: RestoreOrder) -> Result<Restore> {
    call.scope.require(Right::OwnKey)?;
    let name = call.path.get("clusterName");
    let is = |given: &Option<String>, wanted: &str| {
        given.as_ref().is_none_or(|it| it.eq_ignore_ascii_case(wanted))
    };
    if !is(&order.target_cluster_name, name) || !is(&order.target_group_id, call.path.get("groupId")) {
        return Err(Problem::invalid("The target must be this cluster."));
    }
    if !is(&order.write_strategy, "CREATE_NEW")
        || !(is(&order.index_strategy, "ALL") || is(&order.index_strategy, "ALL_EXCEPT_TTL"))
    {
        return Err(Problem::invalid(
            "Use the writeStrategy CREATE_NEW and the indexStrategy ALL_EXCEPT_TTL.",
        ));
    }
    let one = match (
        order.databases.as_deref().unwrap_or_default(),
        order.collections.as_deref().unwrap_or_default(),
    ) {
        ([one], []) if !one.source_namespace.contains('.') => one,
        ([], [one]) if one.source_namespace.contains('.') => one,
        _ => return Err(Problem::invalid("Name one database, or one collection as DB.COLLECTION.")),
    };
    let to = one.target_namespace.as_ref().filter(|to| !to.is_empty()).unwrap_or(&one.source_namespace);
    let suffixes = (order.database_suffix.unwrap_or_default(), order.collection_suffix.unwrap_or_default());
    let to = match to.split_once('.') {
        Some((database, collection)) => format!("{database}{}.{collection}{}", suffixes.0, suffixes.1),
        None if suffixes.1.is_empty() => format!("{to}{}", suffixes.0),
        None => return Err(Problem::invalid("Use collectionSuffix only with collections.")),
    };
    let target = match (order.snapshot_id, order.point_in_time) {
        (Some(_), Some(_)) => {
            return Err(Problem::invalid("Specify snapshotId or pointInTimeUTCSeconds, not both."));
        }
        (Some(id), None) => Some(Target::BackupId(parse_id(&id, "backup")?)),
        (None, time) => time.map(|seconds| Target::TimeMs(i64::from(seconds) * 1000)),
    };
    Ok(backups::restore(&mut call.scope, name, &one.source_namespace, &to, target).await?.into())
}
