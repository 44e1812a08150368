//! When backups are taken, and how long they are kept.

use coffer_proto::v1::BackupPolicy;

pub(crate) const HOUR_MS: i64 = 3600 * 1000;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;
pub(crate) const WEEK_MS: i64 = 7 * DAY_MS;

/// The most backups in one chain. A restore keeps one pack of each backup in memory.
pub(crate) const MAX_CHAIN_BACKUPS: u32 = 32;

/// The most chains of a replica set. All chains must fit into the record of backups.
pub(crate) const MAX_CHAINS: usize = 256;

/// The longest time for which a backup can be kept.
const MAX_KEEP_MS: i64 = 20 * 366 * DAY_MS;

/// The schedule and the retention of backups. Unlike in `BackupPolicy`, every field has a value, and times are milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    pub(crate) every_ms: i64,
    pub(crate) keep_ms: i64,
    pub(crate) weekly_ms: i64,
    pub(crate) monthly_ms: i64,
    pub(crate) window_ms: i64,
    pub(crate) expire: bool,
    pub(crate) paused: bool,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            every_ms: DAY_MS,
            keep_ms: WEEK_MS,
            weekly_ms: 5 * WEEK_MS,
            monthly_ms: 365 * DAY_MS,
            window_ms: WEEK_MS,
            expire: true,
            paused: false,
        }
    }
}

impl Policy {
    /// Returns this policy, with each field replaced that `change` sets.
    pub(crate) fn with(self, change: Option<BackupPolicy>) -> Self {
        let change = change.unwrap_or_default();
        Self {
            every_ms: change.every_seconds.map_or(self.every_ms, millis),
            keep_ms: change.keep_seconds.map_or(self.keep_ms, millis),
            weekly_ms: change.keep_weekly_seconds.map_or(self.weekly_ms, millis),
            monthly_ms: change.keep_monthly_seconds.map_or(self.monthly_ms, millis),
            window_ms: change.window_seconds.map_or(self.window_ms, millis),
            expire: change.expire.unwrap_or(self.expire),
            paused: change.paused.unwrap_or(self.paused),
        }
    }

    /// Returns the policy if it is valid, or else the reason for the operator.
    pub(crate) fn check(self) -> Result<Self, String> {
        if !(60_000..=WEEK_MS).contains(&self.every_ms) {
            return Err("the time between backups must be 1 minute to 7 days".to_owned());
        }
        [self.keep_ms, self.weekly_ms, self.monthly_ms, self.window_ms]
            .into_iter()
            .try_for_each(check_keep)?;
        let chain_ms = (self.every_ms * i64::from(MAX_CHAIN_BACKUPS)).min(WEEK_MS);
        let recent_ms = self.keep_ms.max(self.window_ms);
        let weekly = (self.weekly_ms - recent_ms).max(0) / WEEK_MS;
        let chains = recent_ms / chain_ms
            + weekly
            + (self.monthly_ms - recent_ms.max(self.weekly_ms)).max(0) / (30 * DAY_MS);
        // A quarter of the chains is reserved for backups on demand, and for changes of the customer key.
        let most = MAX_CHAINS as i64 * 3 / 4;
        if chains > most {
            return Err(format!(
                "this would keep {chains} full backups, and the limit is {most}: keep backups for less time, or take \
                 them less often"
            ));
        }
        Ok(self)
    }
}

impl From<Policy> for BackupPolicy {
    fn from(policy: Policy) -> Self {
        let seconds = |ms: i64| Some(ms.unsigned_abs() / 1000);
        Self {
            every_seconds: seconds(policy.every_ms),
            keep_seconds: seconds(policy.keep_ms),
            keep_weekly_seconds: seconds(policy.weekly_ms),
            keep_monthly_seconds: seconds(policy.monthly_ms),
            window_seconds: seconds(policy.window_ms),
            expire: Some(policy.expire),
            paused: Some(policy.paused),
        }
    }
}

pub(crate) fn millis(seconds: u64) -> i64 {
    i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1000)
}

pub(crate) fn check_keep(keep_ms: i64) -> Result<(), String> {
    if keep_ms > MAX_KEEP_MS { Err("backups can be kept for at most 20 years".to_owned()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_keeps_what_it_does_not_name() {
        let hourly = Policy::default()
            .with(Some(BackupPolicy { every_seconds: Some(3600), ..BackupPolicy::default() }));
        assert_eq!(hourly, Policy { every_ms: HOUR_MS, ..Policy::default() });
        assert_eq!(Policy::default().with(Some(hourly.into())), hourly);
    }

    #[test]
    fn policies_that_outgrow_the_record_are_refused() {
        let usual = Policy::default();
        for good in [usual, Policy { every_ms: HOUR_MS, monthly_ms: 3650 * DAY_MS, ..usual }] {
            assert_eq!(good.check(), Ok(good));
        }
        for bad in [
            Policy { every_ms: 0, ..usual },
            Policy { every_ms: 60_000, ..usual },
            Policy { keep_ms: 3650 * DAY_MS, ..usual },
            Policy { window_ms: millis(u64::MAX), ..usual },
        ] {
            assert!(bad.check().is_err(), "{bad:?}");
        }
    }
}
