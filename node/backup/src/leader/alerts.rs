//! Derives the backup alerts, and the metric of the newest backup's time, from the backup record and from the
//! failures of the leader's jobs.

use coffer_archive::time_text;
use coffer_keys::alerts::AlertKind;
use coffer_proto::internal::v1::BackupRecord;
use coffer_replica::Serving;
use coffer_storage::ADMIN;
use metrics::gauge;

use super::{BACKUP_TIME, delays, is_encrypted};
use crate::backups::Backups;
use crate::error::Result;
use crate::record::{plain_chains, policy};

/// How long after its founding a replica set may lack a store for backups without an alert. Operators need some time to set a store up.
const SETUP_MS: i64 = 15 * 60_000;

/// Raises or clears the alerts about missing, delayed, damaged and unencrypted backups, gaps in the log, and an
/// unaccepted restore.
pub(super) fn raise(backups: &Backups, serving: &Serving, record: &BackupRecord) -> Result<()> {
    let alerts = &backups.keys.alerts;
    alerts.set_of_set(AlertKind::NoBackups, missing_alert(backups, serving, record).map(str::to_owned));

    let delayed = delays::all(backups).find(|delay| delay.is_overdue).map(|delay| delay.text);
    alerts.set_of_set(AlertKind::BackupDelayed, delayed);

    let from = time_text(record.gap_from_ms);
    let until_ms = record.gap_until_ms;
    let gap = match until_ms {
        _ if record.gap_from_ms == 0 => None,
        0 => Some(format!(
            "no moment after {from} can be restored until the next backup is complete: its log was lost"
        )),
        _ if serving.now_ms() - until_ms > policy(record).window_ms => None,
        _ => Some(format!(
            "no moment between {from} and {} can be restored: its log was lost",
            time_text(until_ms)
        )),
    };
    alerts.set_of_set(AlertKind::BackupGap, gap);

    let untested =
        (!record.test_failure.is_empty()).then(|| format!("the last test failed: {}", record.test_failure));
    alerts.set_of_set(
        AlertKind::BackupDamaged,
        Some(record.damage.clone()).filter(|what| !what.is_empty()).or(untested),
    );

    let plain = is_encrypted(serving)?.then(|| unencrypted_alert(record)).flatten();
    alerts.set_of_set(AlertKind::BackupUnencrypted, plain);

    let restored = serving.engine.system().unaccepted_restore()?;
    let waits = restored.map(|origin| {
        format!("documents don't expire until `coffer restore accept`: this is a restore of {origin}")
    });
    alerts.set_of_set(AlertKind::RestoreNotAccepted, waits);

    gauge!(BACKUP_TIME).set(record.newest.as_ref().map_or(0, |backup| backup.time_ms / 1000) as f64);
    Ok(())
}

/// Returns the text of the alert that no backups are taken; `None` if they are, or if there is nothing to lose yet.
fn missing_alert(backups: &Backups, serving: &Serving, record: &BackupRecord) -> Option<&'static str> {
    if !record.stores.is_empty() {
        return policy(record)
            .paused
            .then_some("backups are paused, so no later write can be restored: run `coffer backup resume`");
    }
    let is_new =
        backups.member.founding().is_none_or(|founding| serving.now_ms() - founding.founded_ms < SETUP_MS);
    let has_data = || serving.engine.databases().ids().iter().any(|id| *id != ADMIN);
    (!is_new && has_data()).then_some("this replica set has no backups: run `coffer backup set --to URL`")
}

/// Returns the text of the alert about unencrypted chains; `None` if all chains are encrypted.
fn unencrypted_alert(record: &BackupRecord) -> Option<String> {
    let until_ms = plain_chains(record).map(|chain| chain.kept_until_ms).max()?;
    let stores =
        record.stores.iter().filter(|store| plain_chains(record).any(|chain| chain.store == store.id));
    let urls: Vec<_> = stores.filter_map(|store| Some(store.location.as_ref()?.url.as_str())).collect();
    let kept = if until_ms == 0 { String::new() } else { format!(", kept until {}", time_text(until_ms)) };
    Some(format!(
        "backups or log that were stored with encryption off are readable without a key in {}{kept}",
        urls.join(", ")
    ))
}
