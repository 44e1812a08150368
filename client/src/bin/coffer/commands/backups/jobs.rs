//! Starts backups, tests, deletions and restores, and waits for them. They continue if `coffer` is interrupted.

use std::collections::BTreeSet;
use std::time::Duration;

use coffer_client::backups::{
    BackupStatus, DeletionTarget, RestoreTarget, StartBackupRequest, StartRestoreRequest, Target,
};
use coffer_keyring::moment::Moment;
use serde_json::json;

use super::show::{backup_json, restore_json, time};
use super::{Context, warn};
use crate::args::Restore;
use crate::failure::Failure;
use crate::table::{bytes, counted, documents};

/// The pause between two looks at the status.
const LOOK: Duration = Duration::from_millis(200);

/// Waits for a status, and reports new problems meanwhile, since the members retry without end.
async fn wait(cx: &Context, is_done: impl Fn(&BackupStatus) -> bool) -> Result<BackupStatus, Failure> {
    let mut reported = BTreeSet::new();
    loop {
        let status = cx.client.backups().show().await?;
        if is_done(&status) {
            return Ok(status);
        }
        // What follows the object's name, which is new in each attempt.
        let cause = |problem: &str| problem.rsplit(": ").next().unwrap_or_default().to_owned();
        warn(
            &status
                .problems
                .into_iter()
                .filter(|problem| reported.insert(cause(problem)))
                .collect::<Vec<_>>(),
        );
        tokio::time::sleep(LOOK).await;
    }
}

async fn wait_for_running_backup(cx: &Context) -> Result<(), Failure> {
    wait(cx, |status| status.job.as_ref().is_none_or(|job| job.test)).await.map(drop)
}

async fn wait_for_job(cx: &Context, id: u64) -> Result<BackupStatus, Failure> {
    wait(cx, |status| status.job.as_ref().is_none_or(|job| job.id != id)).await
}

pub(super) async fn take(
    cx: &mut Context,
    request: StartBackupRequest,
    no_wait: bool,
) -> Result<(), Failure> {
    if !no_wait {
        wait_for_running_backup(cx).await?;
    }
    let id = cx.client.backups().start(request).await?.id;
    if no_wait {
        return Ok(cx
            .output
            .print(format!("started backup {id}; see `coffer backup progress`"), &json!({ "id": id }))?);
    }
    let backup = match wait_for_job(cx, id).await?.newest.filter(|newest| newest.id == id) {
        Some(backup) => Some(backup),
        None => cx.client.backups().list(None).await?.backups.into_iter().find(|backup| backup.id == id),
    };
    let backup = backup
        .ok_or_else(|| Failure::Refused(format!("backup {id} was cancelled, because backups were paused")))?;
    let data = bytes(backup.data_bytes);
    let stored = bytes(backup.stored_bytes);
    let until = time(backup.kept_until_ms);
    let text = format!(
        "backup {id} has {data} at log index {}, took {stored} in the store, and is kept until {until}",
        backup.log_index
    );
    Ok(cx.output.print(text, &backup_json(&backup))?)
}

pub(super) async fn test(cx: &mut Context) -> Result<(), Failure> {
    wait_for_running_backup(cx).await?;
    let id = cx.client.backups().start_test().await?.id;
    let status = wait_for_job(cx, id).await?;
    if status.tested_job != id {
        return Err(Failure::Refused(
            "the test gave way to a backup or a deletion: start it again".to_owned(),
        ));
    }
    if !status.test_failure.is_empty() {
        return Err(Failure::Refused(format!("the test failed: {} (CK0082)", status.test_failure)));
    }
    let warnings = [status.problems, status.warnings].concat();
    warn(&warnings);
    let backup = status.newest.unwrap_or_default().id;
    let caveat = if warnings.is_empty() { "" } else { ", but read the warnings" };
    Ok(cx.output.print(
        format!("backup {backup} and its log restore the members' data{caveat}"),
        &json!({ "passed": backup, "warnings": warnings }),
    )?)
}

pub(super) async fn delete(cx: &mut Context, target: DeletionTarget) -> Result<(), Failure> {
    let done = cx.client.backups().delete(target).await?;
    warn(&done.warnings);
    let what = match done.chains.len() as u64 {
        0 => counted(done.backups.len() as u64, "backup"),
        chains => format!(
            "{} and the log of {}",
            counted(done.backups.len() as u64, "backup"),
            counted(chains, "chain")
        ),
    };
    let text = match done.pending {
        true => format!("deleting {what}: it is not finished while `coffer backup progress` shows it"),
        false if done.backups.is_empty() && done.chains.is_empty() => {
            "the replica set has no backups that need no key".to_owned()
        }
        false => format!("deleted {what}"),
    };
    let json = json!({ "backups": done.backups, "chains": done.chains, "pending": done.pending, "warnings": done.warnings });
    Ok(cx.output.print(text, &json)?)
}

/// Runs `coffer restore`.
pub async fn restore(cx: &mut Context, args: Restore) -> Result<(), Failure> {
    let Some(name) = &args.name else {
        if args.source != "accept" {
            return Err(Failure::Usage("add --as NAME: a restore never overwrites".to_owned()));
        }
        let accepted = cx.client.backups().accept_restore().await?;
        let text = if accepted {
            "accepted the restore: documents expire again"
        } else {
            "there is no restore to accept"
        };
        return Ok(cx.output.print(text, &json!({ "accepted": accepted }))?);
    };
    let id = cx.client.backups().start_restore(request(&args, name)?).await?.id;
    if args.no_wait {
        return Ok(cx
            .output
            .print(format!("started restore {id}; see `coffer backup progress`"), &json!({ "id": id }))?);
    }
    let status =
        wait(cx, |status| !status.restores.iter().any(|job| job.id == id && job.finished_ms == 0)).await?;
    let job = status.restores.into_iter().find(|job| job.id == id);
    let job =
        job.ok_or_else(|| Failure::Refused(format!("the replica set no longer remembers restore {id}")))?;
    if !job.failure.is_empty() {
        return Err(Failure::Refused(job.failure));
    }
    warn(&job.notes);
    let collections = counted(job.collections, "collection");
    let documents = documents(job.documents);
    let text = format!(
        "restored {} as {name}: {collections} with {documents}, as of log index {}",
        args.source, job.log_index
    );
    Ok(cx.output.print(text, &restore_json(&job))?)
}

fn request(args: &Restore, name: &str) -> Result<StartRestoreRequest, Failure> {
    let ((database, collection), (to_database, to_collection)) =
        match (args.source.split_once('.'), name.split_once('.')) {
            (None, None) => ((args.source.as_str(), ""), (name, "")),
            (Some(source), Some(to)) if !source.1.is_empty() && !to.1.is_empty() => (source, to),
            (Some(source), None) if !source.1.is_empty() && !name.is_empty() => (source, (source.0, name)),
            _ => {
                return Err(Failure::Usage(
                    "restore a database as a database, and a collection as DB.COLLECTION".to_owned(),
                ));
            }
        };
    let target = match (args.backup, args.at) {
        (Some(id), _) => Some(Target::BackupId(id)),
        (None, Moment::Latest) => None,
        (None, Moment::Time(time_ms)) => Some(Target::TimeMs(time_ms)),
        (None, Moment::Index(index)) => Some(Target::LogIndex(index)),
    };
    Ok(StartRestoreRequest {
        database: database.to_owned(),
        collection: collection.to_owned(),
        to_database: to_database.to_owned(),
        to_collection: to_collection.to_owned(),
        target: Some(RestoreTarget { target }),
    })
}
