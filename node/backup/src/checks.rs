//! The results of the leader's checks of customer keys and stores. A result is unknown, and never good, if this leader has not
//! made the check, or has not repeated it in time.

use std::time::Duration;

use coffer_archive::time_text;
use coffer_keys::rotation::plan::is_same_key;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord};
use coffer_proto::v1::{BackupCheck, BackupInfo, BackupKeyCheck, CheckOutcome};

use crate::backups::{Backups, lock};
use crate::leader::{delays, needed_keys, survey};

/// How long a good result still counts after the next check was due.
const GRACE: Duration = Duration::from_secs(120);

/// Creates the result of a check that has ended at `now_ms`.
pub(crate) fn found(outcome: CheckOutcome, reason: impl ToString, now_ms: i64) -> BackupCheck {
    BackupCheck { outcome: outcome.into(), checked_ms: now_ms, reason: reason.to_string() }
}

fn unknown(checked_ms: i64, reason: impl ToString) -> BackupCheck {
    found(CheckOutcome::Unknown, reason, checked_ms)
}

/// Returns the `last` result of a check that is repeated every `period`. Returns an unknown result instead if
/// there was no check, or if a good result is too old.
fn unless_outdated(last: Option<BackupCheck>, period: Duration, now_ms: i64) -> BackupCheck {
    let Some(last) = last else { return unknown(0, "this leader has not checked it yet") };
    let age = Duration::from_millis(now_ms.abs_diff(last.checked_ms));
    if last.outcome() == CheckOutcome::Good && age > period + GRACE {
        return unknown(last.checked_ms, "the next check is overdue");
    }
    last
}

/// Returns, for each customer key that backups need, whether the key has lately unwrapped the keys of its chains.
pub(crate) fn of_keys(backups: &Backups, record: &BackupRecord) -> Vec<BackupKeyCheck> {
    let known = lock(&backups.leading.key_checks).clone();
    let period = backups.limits.ship_interval * needed_keys::PERIOD;
    let check = |(cmk, chains): (&str, Vec<&ChainRecord>)| BackupKeyCheck {
        cmk_arn: cmk.to_owned(),
        check: Some(unless_outdated(known.get(cmk).cloned(), period, backups.member.now_ms())),
        kept_until_ms: chains.iter().map(|chain| chain.kept_until_ms).max().unwrap_or(0),
    };
    needed_keys::needed(record).into_iter().map(check).collect()
}

/// The outcome of a key's check; unknown if there was no check.
pub(crate) fn outcome(key: &BackupKeyCheck) -> CheckOutcome {
    key.check.as_ref().map_or(CheckOutcome::Unknown, BackupCheck::outcome)
}

/// Finds the check of the customer key `cmk` in `keys`. Returns `None` if `cmk` is empty, as for an unencrypted backup.
pub(crate) fn of_key(keys: &[BackupKeyCheck], cmk: &str) -> Option<BackupCheck> {
    let own = keys.iter().find(|key| is_same_key(&key.cmk_arn, cmk)).and_then(|key| key.check.clone());
    (!cmk.is_empty()).then(|| own.unwrap_or_else(|| unless_outdated(None, Duration::ZERO, 0)))
}

/// Adds the check of the backup's customer key to the description of a backup.
pub(crate) fn with_key(keys: &[BackupKeyCheck], backup: BackupInfo) -> BackupInfo {
    BackupInfo { key_check: of_key(keys, &backup.cmk_arn), ..backup }
}

/// Returns the message for operators about a key whose check is bad or unknown; `None` for a good key.
pub(crate) fn key_text(key: &BackupKeyCheck) -> Option<String> {
    let cmk = &key.cmk_arn;
    let reason = key.check.as_ref().map_or("", |check| &check.reason);
    match outcome(key) {
        CheckOutcome::Good => None,
        CheckOutcome::Bad => Some(format!(
            "backups that are kept until {} can't be opened with {cmk}: {reason} (CK0083)",
            time_text(key.kept_until_ms)
        )),
        CheckOutcome::Unknown => Some(format!("it is unknown whether {cmk} opens its backups: {reason}")),
    }
}

/// Returns whether the stores have all objects of the recorded backups. Known damage makes the result bad. A failing shipment, or
/// a doubt about objects that are hidden by delete markers or overwrites, makes a good result unknown.
pub(crate) fn of_stores(backups: &Backups, record: &BackupRecord) -> BackupCheck {
    let leading = &backups.leading;
    let surveyed = unless_outdated(lock(&leading.surveyed).clone(), survey::PERIOD, backups.member.now_ms());
    let hidden = lock(&leading.hidden).clone();
    let outage = delays::of_job(backups, delays::LOG).map(|delay| delay.text);
    let damage = Some(record.damage.clone()).filter(|what| !what.is_empty()).or(hidden.problem);
    let unchecked =
        (!hidden.is_known).then(|| "this leader has not looked for hidden objects yet".to_owned());
    match (damage, outage.or(unchecked).or(hidden.warnings.into_iter().next())) {
        (Some(what), _) => found(CheckOutcome::Bad, what, surveyed.checked_ms),
        (None, Some(doubt)) if surveyed.outcome() == CheckOutcome::Good => {
            unknown(surveyed.checked_ms, doubt)
        }
        (None, _) => surveyed,
    }
}

#[cfg(test)]
mod tests {
    use CheckOutcome::{Bad, Good, Unknown};

    use super::*;

    #[test]
    fn only_a_recent_check_is_good() {
        const NOW_MS: i64 = 1_800_000_000_000;
        let aged = |outcome, age_ms: i64| Some(found(outcome, "", NOW_MS - age_ms));
        for (last, wanted) in [
            (None, Unknown),
            (aged(Good, 0), Good),
            (aged(Good, 600_000), Unknown),
            (aged(Bad, 600_000), Bad),
        ] {
            assert_eq!(unless_outdated(last, Duration::from_secs(30), NOW_MS).outcome(), wanted);
        }
    }
}
