//! Keeps this member's view of the members' tags up to date, and on the leader raises the alert `standby_behind`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_keys::Keys;
use coffer_keys::alerts::AlertKind;
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, Jobs, Next, Step};
use coffer_replica::tags::LATE_SECONDS;

/// The pause between two looks at the standbys.
const INTERVAL: Duration = Duration::from_secs(1);

/// For how long a standby must be late or silent before the alert opens. A restart of the standby takes less.
const GRACE: Duration = Duration::from_secs(10);

struct Watch {
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    /// Since when each standby has been late or silent, by its id.
    late_since: BTreeMap<u64, Instant>,
}

/// Starts the job.
pub(crate) fn watch(jobs: &Jobs, keys: &Arc<Keys>, serving: &Arc<Serving>) {
    let job = Job::new("standbys").wake_on(serving.engine.system().changes());
    let watch = Watch { keys: keys.clone(), serving: serving.clone(), late_since: BTreeMap::new() };
    jobs.start(job, watch, |watch| Box::pin(async { watch.step() }));
}

impl Watch {
    fn step(&mut self) -> Step {
        let tags = self.serving.refresh_tags()?;
        if tags.is_empty() && self.late_since.is_empty() {
            return Ok(Next::OnWake);
        }
        let view = self.serving.view();
        let mut late_since = BTreeMap::new();
        let mut subjects = Vec::new();
        for (id, region) in tags.standbys(view.membership()).into_iter().filter(|_| view.is_leader()) {
            let problem = match (self.serving.behind_seconds(id), view.answers(id)) {
                (Some(seconds), true) if seconds < LATE_SECONDS => continue,
                (Some(seconds), true) => format!("lacks {seconds} s of writes"),
                (Some(seconds), false) => format!("doesn't answer, and lacks {seconds} s of writes"),
                (None, _) => "has not answered this leader, or is getting its copy of the data".to_owned(),
            };
            let since = self.late_since.get(&id).copied().unwrap_or_else(Instant::now);
            late_since.insert(id, since);
            if since.elapsed() >= GRACE {
                let text = format!("the standby {id} in {region} {problem}");
                self.keys.alerts.raise_of_set(AlertKind::StandbyBehind, &id.to_string(), text);
            }
            // An alert of an earlier leader stays open while its standby is late.
            subjects.push(id.to_string());
        }
        self.late_since = late_since;
        if view.is_leader() {
            self.keys.alerts.retain_of_set(
                AlertKind::StandbyBehind,
                &Vec::from_iter(subjects.iter().map(String::as_str)),
            );
        }
        Ok(Next::After(INTERVAL))
    }
}
