//! `coffer backup` and `coffer restore`.

mod checks;
mod jobs;
mod show;

use coffer_client::backups::{
    BackupPolicy, BackupStore, DeletionTarget, ObjectLock, SetBackupsRequest, StartBackupRequest,
};
use serde_json::json;

pub use jobs::restore;
pub use show::time;

use super::Context;
use crate::args::{Backup, Lock, SetBackups};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::table::counted;

/// Runs it.
pub async fn run(cx: &mut Context, args: Backup) -> Result<(), Failure> {
    let backups = cx.client.backups();
    let pause = |paused| SetBackupsRequest {
        policy: Some(BackupPolicy { paused: Some(paused), ..BackupPolicy::default() }),
        ..SetBackupsRequest::default()
    };
    match args {
        Backup::Set(args) => {
            let lock = wanted_lock(cx, &args).await?;
            set(cx, change(*args, lock)).await
        }
        Backup::Pause => set(cx, pause(true)).await,
        Backup::Resume => set(cx, pause(false)).await,
        Backup::Forget { url, yes } => {
            confirm(&format!("stop counting the backups in {url} as needing their keys"), yes)?;
            set(cx, SetBackupsRequest { forget_store: url, ..SetBackupsRequest::default() }).await
        }
        Backup::Now { keep, full, description, no_wait } => {
            let keep_seconds = keep.map_or(0, |seconds| seconds.max(1));
            jobs::take(cx, StartBackupRequest { full, keep_seconds, description }, no_wait).await
        }
        Backup::Verify => jobs::test(cx).await,
        Backup::Progress => show::status(cx, &backups.show().await?),
        Backup::Flush => {
            let status = backups.ship_log().await?;
            let index = status.shipped_index;
            let until = time(status.shipped_ms);
            let text = format!("the store has all writes until {until}, through log index {index}");
            Ok(cx.output.print(text, &json!({ "shipped_index": index, "shipped_until": until }))?)
        }
        Backup::List { around: None } => show::list(cx, &warn_if_slow(backups.list(None)).await?),
        Backup::List { around } => show::writes(cx, &warn_if_slow(backups.list(around)).await?),
        Backup::Keys => show::keys(cx, &warn_if_slow(backups.keys()).await?),
        Backup::Rewrap { from, to } => {
            let done = backups.rewrap(&from, to.as_deref()).await?;
            warn(&done.warnings);
            let text = format!(
                "rewrapped {}; `coffer kms can-retire` shows whether the old key is still needed",
                counted(done.chains, "chain")
            );
            Ok(cx.output.print(text, &json!({ "chains": done.chains, "warnings": done.warnings }))?)
        }
        Backup::Delete { target, yes } => {
            let (target, what) = match (target.backup, target.chain) {
                (Some(id), _) => (DeletionTarget::BackupId(id), format!("backup {id}")),
                (None, Some(id)) => {
                    (DeletionTarget::Chain(id), format!("all backups and the log of chain {id}"))
                }
                (None, None) => {
                    (DeletionTarget::Unencrypted(true), "all backups and log that need no key".to_owned())
                }
            };
            confirm(&format!("delete {what} for good"), yes)?;
            jobs::delete(cx, target).await
        }
        Backup::Shred { database, yes } => {
            confirm(&format!("make the dropped database {database} unreadable in all backups"), yes)?;
            let done = backups.shred(&database).await?;
            let text = format!(
                "destroyed {} of {}",
                counted(done.keys, "key"),
                counted(done.databases, "dropped database")
            );
            Ok(cx.output.print(text, &json!({ "databases": done.databases, "keys": done.keys }))?)
        }
    }
}

/// The lock of the store that `args` name. Without `--lock`, the present lock stays.
async fn wanted_lock(cx: &Context, args: &SetBackups) -> Result<ObjectLock, Failure> {
    Ok(match args.lock {
        None if args.to.is_some() => cx.client.backups().show().await?.store.unwrap_or_default().lock(),
        None | Some(Lock::None) => ObjectLock::None,
        Some(Lock::Governance) => ObjectLock::Governance,
        Some(Lock::Compliance) => ObjectLock::Compliance,
    })
}

fn change(args: SetBackups, lock: ObjectLock) -> SetBackupsRequest {
    let store = args.to.map(|url| BackupStore {
        url,
        endpoint: args.s3_endpoint.unwrap_or_default(),
        region: args.region.unwrap_or_default(),
        profile: args.profile.unwrap_or_default(),
        role_arn: args.role.unwrap_or_default(),
        lock: lock.into(),
    });
    let policy = BackupPolicy {
        every_seconds: args.every,
        keep_seconds: args.keep,
        keep_weekly_seconds: args.keep_weekly,
        keep_monthly_seconds: args.keep_monthly,
        window_seconds: args.window,
        expire: args.expire,
        paused: None,
    };
    SetBackupsRequest { store, policy: Some(policy), forget_store: String::new() }
}

async fn set(cx: &mut Context, change: SetBackupsRequest) -> Result<(), Failure> {
    let answer = cx.client.backups().set(change).await?;
    warn(&answer.warnings);
    show::status(cx, &answer.status.unwrap_or_default())
}

fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
}

/// Awaits a `listing` of the stores, and says what the command waits for once that takes long.
async fn warn_if_slow<T>(listing: impl Future<Output = T>) -> T {
    const PATIENCE: std::time::Duration = std::time::Duration::from_secs(10);
    let mut listing = Box::pin(listing);
    if let Ok(listed) = tokio::time::timeout(PATIENCE, &mut listing).await {
        return listed;
    }
    warn(&[
        "still waiting for the backup store: `coffer backup progress` shows its known problems".to_owned()
    ]);
    listing.await
}
