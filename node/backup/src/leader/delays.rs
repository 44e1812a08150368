//! The failures that delay backups, for the status of backups and for the alert `backup_delayed`. They come from the reports of the
//! leader's background jobs.

use std::fmt::Display;
use std::time::Duration;

use coffer_replica::jobs::JobError;

use crate::backups::{Backups, lock};

/// The names of the background jobs whose failures delay backups.
pub(crate) const LOG: &str = "backup_log";
pub(super) const COORDINATION: &str = "backup_coordination";
pub(super) const SURVEY: &str = "backup_survey";
pub(super) const DELETIONS: &str = "backup_deletions";
pub(super) const STANDBY_KEY: &str = "backup_standby_key";
pub(super) const TENANT_WRAPS: &str = "backup_tenant_keys";

/// How many shipping intervals a job may keep failing before an alert is raised: a minute by default.
const TOLERATED_INTERVALS: u32 = 6;

/// How long the start of a new chain may keep failing before an alert is raised, for example while KMS is
/// down. The timeout is long because incremental backups continue in the old chain meanwhile.
const CHAIN_TIMEOUT: Duration = Duration::from_hours(23);

/// How long one shipment of the log may take before an alert is raised, if that is longer than the tolerated intervals. A store that
/// doesn't answer causes the first failure only after several timeouts of 90 s.
const SHIPMENT_LIMIT: Duration = Duration::from_mins(1);

/// A failure that delays backups.
pub(crate) struct Delay {
    pub(crate) text: String,
    /// Whether the failure has lasted long enough for the alert `backup_delayed`.
    pub(crate) is_overdue: bool,
}

/// Converts an error of one of the jobs above, which raises `backup_delayed` instead of `job_failing`. `what` says what can't be done.
pub(super) fn error(what: impl Display, error: impl Into<JobError>) -> JobError {
    error.into().context(what).alerted_elsewhere()
}

/// All present delays, the most important first.
pub(crate) fn all(backups: &Backups) -> impl Iterator<Item = Delay> {
    let of_chain = lock(&backups.leading.chain_problem).clone();
    let of_chain = of_chain.map(|(since, text)| Delay { text, is_overdue: since.elapsed() > CHAIN_TIMEOUT });
    let jobs = [LOG, COORDINATION, SURVEY, DELETIONS, STANDBY_KEY, TENANT_WRAPS];
    let shipping = backups.member.runner().report(LOG).and_then(|report| report.running_since);
    let of_shipment = shipping.and_then(|since| of_shipment(since.elapsed(), backups.limits.ship_interval));
    jobs.into_iter().filter_map(|name| of_job(backups, name)).chain(of_shipment).chain(of_chain)
}

/// The delay that a shipment of the log causes after it has `lasted` so long without a result.
fn of_shipment(lasted: Duration, ship_interval: Duration) -> Option<Delay> {
    let text = "a shipment of the log doesn't end: the store or this member's disk doesn't answer";
    let is_overdue = lasted > SHIPMENT_LIMIT.max(ship_interval * TOLERATED_INTERVALS);
    is_overdue.then(|| Delay { text: text.to_owned(), is_overdue })
}

/// The delay that the job `name` causes, if that job is failing.
pub(crate) fn of_job(backups: &Backups, name: &str) -> Option<Delay> {
    let report = backups.member.runner().report(name)?;
    let (lasted, text) = report.failure()?;
    Some(Delay {
        text: text.to_owned(),
        is_overdue: lasted > backups.limits.ship_interval * TOLERATED_INTERVALS,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shipment_without_a_result_is_overdue_after_a_minute_or_six_intervals() {
        for (lasted, interval, expected) in
            [(59, 1, false), (61, 1, true), (61, 10, true), (61, 20, false), (121, 20, true)]
        {
            let delay = of_shipment(Duration::from_secs(lasted), Duration::from_secs(interval));
            assert_eq!(
                delay.is_some_and(|delay| delay.is_overdue),
                expected,
                "{lasted} s with an interval of {interval} s"
            );
        }
    }
}
