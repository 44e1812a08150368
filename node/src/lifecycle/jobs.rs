//! Starts the background jobs of a serving member, and raises the alerts about all of its jobs.

use std::sync::Arc;
use std::time::Duration;

use coffer_backup::Backups;
use coffer_commands::monitor;
use coffer_keys::alerts::AlertKind;
use coffer_keys::rotation::{self, Rotator};
use coffer_keys::{Keys, settings, tenants};
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, Next};

use crate::boot::keep_marker;
use crate::concerns::monitor_set;
use crate::config::Config;
use crate::{capacity, leader, standbys};

/// How often the jobs' reports are checked for alerts.
const ALERT_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the jobs that need a serving member, including those of its terms as the leader.
pub(super) fn start_serving(
    rotator: &Arc<Rotator>,
    backups: &Arc<Backups>,
    serving: &Arc<Serving>,
    config: &Config,
) {
    let keys = &rotator.keys;
    let member = &rotator.member;
    let jobs = member.runner().serving();
    settings::follow(keys, config.key_settings());
    keep_marker(jobs, member, &serving.log, config);
    monitor_set(jobs, member, &config.cluster);
    capacity::watch(jobs, keys, serving);
    standbys::watch(jobs, keys, serving);
    rotation::complete_rotations(jobs, rotator, serving);
    monitor::start(jobs, &backups.commands.monitor);
    coffer_commands::tenants::end_work_of_locked(jobs, &backups.commands, serving);
    tenants::start_supervision(keys, serving, config.health.policy());
    coffer_keys::repair::keep_healthy(jobs, keys, serving, config.storage.scrub_policy());
    tenants::recheck_idle(jobs, keys, serving, config.health.policy().interval);
    coffer_backup::start_jobs(jobs, backups, serving);
    leader::lead(rotator.clone(), backups.clone(), serving.clone(), config);
}

/// Starts the job that keeps an alert open for each job that keeps failing or is stuck.
pub(super) fn start_alerts(keys: &Arc<Keys>) {
    keys.member.runner().process().start(Job::new("job_alerts"), keys.clone(), |keys| {
        Box::pin(async {
            let reports = keys.member.runner().reports();
            let mut failing = Vec::new();
            for (report, text) in reports.iter().filter_map(|report| Some((report, report.alert()?))) {
                keys.alerts.raise(AlertKind::JobFailing, &report.name, text);
                failing.push(report.name.as_str());
            }
            keys.alerts.retain(AlertKind::JobFailing, &failing);
            Ok(Next::After(ALERT_INTERVAL))
        })
    });
}
