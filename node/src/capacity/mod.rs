//! Watches whether a member keeps up: the space on its disk and on those of its peers, and its background work.

mod ballast;
mod disks;

use std::sync::Arc;
use std::time::Duration;

use coffer_keys::Keys;
use coffer_keys::alerts::AlertKind;
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, Jobs, Next};
use coffer_replica::scheduler::WorkKind;

pub(crate) use self::ballast::Ballast;

/// How often the background work is checked.
const WORK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a copy may make no progress before that raises an alert. It covers the reboot of a machine.
const COPY_STALL: Duration = Duration::from_mins(10);

/// Starts the jobs that watch the disks and the background work.
pub(crate) fn watch(jobs: &Jobs, keys: &Arc<Keys>, serving: &Arc<Serving>) {
    disks::watch(jobs, keys, serving);
    jobs.start(
        Job::new("overdue_work").first_after(WORK_INTERVAL),
        (keys.clone(), serving.clone()),
        |(keys, serving)| {
            Box::pin(async {
                alert_stalled_copies(keys, serving);
                alert_overdue_work(keys, serving);
                Ok(Next::After(WORK_INTERVAL))
            })
        },
    );
}

fn alert_overdue_work(keys: &Keys, serving: &Serving) {
    for kind in WorkKind::ALL {
        let text = (serving.scheduler.overdue(kind) > kind.alert_after()).then(|| {
            let minutes = kind.alert_after().as_secs() / 60;
            format!("a database or a tenant has waited more than {minutes} minutes for its {}", kind.name())
        });
        keys.alerts.set(AlertKind::WorkOverdue, kind.name(), text);
    }
}

fn alert_stalled_copies(keys: &Keys, serving: &Serving) {
    let copies = serving.engine.copies().all().into_iter();
    let stalled = Vec::from_iter(
        copies.filter(|(_, copy)| copy.progressed.elapsed() > COPY_STALL).map(|(id, _)| id.to_string()),
    );
    for member in &stalled {
        let text =
            format!("the copy of the data to member {member} makes no progress: `coffer status` says why");
        keys.alerts.raise(AlertKind::CopyStalled, member, text);
    }
    keys.alerts.retain(AlertKind::CopyStalled, &Vec::from_iter(stalled.iter().map(String::as_str)));
}
