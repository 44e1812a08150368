//! Detects *hidden* objects: backup objects that somebody has deleted or overwritten in a versioned bucket. A
//! full scan covers all chains once an hour. A quick scan covers, each minute, the objects that a restore of
//! the latest state depends on first.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_archive::hidden_text;
use coffer_keys::alerts::AlertKind;
use coffer_proto::internal::v1::BackupRecord;
use coffer_replica::Serving;
use coffer_replica::jobs::{Failures, Jobs, Next, Step};
use tokio::sync::watch;

use super::store_job;
use crate::backups::{Backups, lock};
use crate::error::{Result, blocking};
use crate::record::{self, open_chains};

/// The number of shipping intervals between two quick scans: a minute by default.
const QUICK_SCAN_INTERVALS: u32 = 6;

/// The time between two full scans, which list every object.
const FULL_SCAN_PERIOD: Duration = Duration::from_secs(3600);

/// The result of the last full scan for hidden objects.
#[derive(Clone, Default)]
pub(crate) struct Hidden {
    /// Whether this leader has completed a full scan.
    pub(crate) is_known: bool,
    pub(crate) problem: Option<String>,
    /// Warnings about stores whose permissions keep the scan from seeing everything.
    pub(crate) warnings: Vec<String>,
    /// The store id and the name of one hidden object. Quick scans check whether this object is still hidden.
    example: Option<(u32, String)>,
}

pub(super) fn start(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    let requests = backups.leading.look_for_hidden.subscribe();
    let job = store_job("backup_hidden_objects").wake_on(requests.clone());
    let scanner = Scanner {
        backups: backups.clone(),
        serving: serving.clone(),
        requests,
        completed: None,
        from_index: None,
    };
    jobs.start(job, scanner, |scanner| Box::pin(scanner.step()));
}

struct Scanner {
    backups: Arc<Backups>,
    serving: Arc<Serving>,
    /// Changes when a full scan is requested.
    requests: watch::Receiver<()>,
    /// When the last full scan ended; `None` if another full scan is due.
    completed: Option<Instant>,
    /// The first log index of the segment that was the newest at the last scan.
    from_index: Option<u64>,
}

impl Scanner {
    async fn step(&mut self) -> Step {
        let backups = &self.backups;
        let leading = &backups.leading;
        if self.requests.borrow_and_update().has_changed() {
            self.completed = None;
        }
        let record = record::read(&self.serving.engine)?;
        let shared = backups.clone();
        let last_segment = leading.shipped.borrow().last_segment;
        let is_due = self.completed.is_none_or(|at| at.elapsed() > FULL_SCAN_PERIOD);
        let from = self.from_index.unwrap_or(last_segment);
        let scan = move || match is_due || has_changed(&shared, &record, from)? {
            true => full_scan(&shared, &record).map(Some),
            false => Ok(None),
        };
        let mut failures = Failures::default();
        if let Some(found) = failures.note(blocking(scan).await) {
            self.from_index = Some(last_segment).filter(|index| *index != 0);
            if let Some(found) = found {
                (*lock(&leading.hidden), self.completed) = (found, Some(Instant::now()));
            }
        }
        let problem = lock(&leading.hidden).problem.clone();
        backups.keys.alerts.set_of_set(AlertKind::BackupHidden, problem);
        failures.then(Next::After(backups.limits.ship_interval * QUICK_SCAN_INTERVALS))
    }
}

/// Runs a quick scan, and returns whether the result contradicts the last full scan. `from_index` is the
/// first log index of the segment that was the newest at the previous scan. Blocks.
fn has_changed(backups: &Backups, record: &BackupRecord, from_index: u64) -> Result<bool> {
    let known = lock(&backups.leading.hidden).clone();
    if !known.warnings.is_empty() && warnings(backups, record) != known.warnings {
        return Ok(true);
    }
    if let Some((store, name)) = known.example {
        let hidden = backups.store(record, store).and_then(|store| Ok(store.hidden(&name, "")?));
        return Ok(
            hidden.is_ok_and(|hidden| hidden.is_empty()) || record.stores.iter().all(|one| one.id != store)
        );
    }
    for (chain, _) in open_chains(record) {
        if !backups.place(record, chain)?.hidden_from(from_index)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Runs a full scan of all recorded chains for hidden objects. Blocks.
fn full_scan(backups: &Backups, record: &BackupRecord) -> Result<Hidden> {
    let warnings = warnings(backups, record);
    let mut names = Vec::new();
    let mut example = None;
    for store in record.stores.iter().rev() {
        for chain in record.chains.iter().rev().filter(|chain| chain.store == store.id) {
            match backups.place(record, chain)?.hidden() {
                Ok(hidden) => names.extend(hidden),
                // A former store that is gone must not keep the current store from being scanned.
                Err(_) if record.stores.last() != Some(store) => break,
                Err(error) => return Err(error.into()),
            }
            example = example.or_else(|| Some((store.id, names.first()?.clone())));
        }
    }
    Ok(Hidden { is_known: true, problem: hidden_text(&names), warnings, example })
}

fn warnings(backups: &Backups, record: &BackupRecord) -> Vec<String> {
    let of_stores = record.stores.iter().filter_map(|store| {
        let warning = backups.store(record, store.id).ok()?.permission_warning().ok()??;
        Some(format!("{}: {warning}", store.location.as_ref()?.url))
    });
    of_stores.collect()
}
