//! One activity of the console and of all members. It is read from the local disk, so it needs no replica set.
//!
//! Invariants:
//! - Recording never waits. An event is on the disk within about a second, and before the next read.
//! - A mark is stored together with the events before it, so a restart neither loses nor repeats a member's lines.
//! - It has no names of databases or collections: those stay under the key of their cluster.

pub mod audit_line;
mod backlog;
mod database_names;
mod filter;
mod journal;
pub mod key_states;
pub mod report;
pub mod witness;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub use backlog::Queued;
pub use database_names::DatabaseNames;
pub use filter::{Filter, Found, Position};
pub use journal::{Entry, Journal};

use parking_lot::Mutex;

use crate::login::Buckets;
use crate::model::{Event, Held, Holdings, Id, Organization, Topic};
use crate::problem::{Problem, Result};
use crate::records::RecordsKey;
use crate::sync::lock;

/// Entries that wait while the disk fails.
const MAX_WAITING: usize = 50_000;

pub struct Activity {
    journal: Arc<Journal>,
    waiting: Mutex<Vec<Entry>>,
    writing: tokio::sync::Mutex<()>,
    is_failing: AtomicBool,
    /// As they were last recorded, by organization or project.
    holdings: Mutex<HashMap<(Id, Held), Holdings>>,
    /// Strangers can cause refusals, and must not push out older events.
    refusals: Buckets,
}

impl Activity {
    /// Opens nothing yet: the console must start without its activity too.
    pub fn new(state_dir: &Path, key: RecordsKey, siems: Vec<String>) -> Self {
        Self {
            journal: Arc::new(Journal::new(state_dir, key).exported_to(siems)),
            waiting: Mutex::default(),
            writing: tokio::sync::Mutex::default(),
            is_failing: AtomicBool::new(false),
            holdings: Mutex::default(),
            refusals: Buckets::new(60, Duration::from_secs(60)),
        }
    }

    /// Records an event that the records don't have.
    pub fn record(&self, organization: Id, event: Event) {
        self.add([Entry::New(organization, event)]);
    }

    pub fn record_refusal(&self, organization: Id, mut event: Event) {
        let Ok(left) = self.refusals.take((organization, &event.author.name, &event.kind), Instant::now())
        else {
            return;
        };
        if left == 0 {
            event.text += " (repetitions are recorded once a minute)";
        }
        self.record(organization, event.about(Topic::Refusals));
    }

    /// Records the last change of an organization, and who has which role after it.
    pub fn follow(&self, organization: &Organization) {
        self.add(organization.events.iter().map(|event| Entry::Stored(organization.id, event.clone())));
        for project in organization.projects.keys().copied().map(Some).chain([None]) {
            self.track(organization.id, project, Held::Roles, organization.roles(project));
        }
    }

    /// Records how `current` differs from what was recorded before.
    pub fn track(&self, organization: Id, project: Option<Id>, of: Held, current: Holdings) {
        let mut known = lock(&self.holdings);
        let place = (project.unwrap_or(organization), of);
        if known.get(&place) != Some(&current)
            && self.add([Entry::Holdings { organization, project, of, current: current.clone() }])
        {
            known.insert(place, current);
        }
    }

    /// Returns whether there was room.
    pub fn add(&self, entries: impl IntoIterator<Item = Entry>) -> bool {
        let mut waiting = lock(&self.waiting);
        (waiting.len() < MAX_WAITING).then(|| waiting.extend(entries)).is_some()
    }

    /// Whether the last write has failed.
    pub fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    /// Writes what waits. After a failure, that waits on.
    pub async fn flush(&self) {
        let _turn = self.writing.lock().await;
        let entries = lock(&self.waiting).clone();
        let count = entries.len();
        if count == 0 {
            return;
        }
        let written = self.with(move |journal| journal.write(&entries)).await;
        match (self.is_failing.swap(written.is_err(), Ordering::Relaxed), written) {
            (_, Ok(())) => drop(lock(&self.waiting).drain(..count)),
            (false, Err(problem)) => tracing::error!(problem.cause, "can't write the activity to state_dir"),
            (true, Err(_)) => {}
        }
    }

    /// Uses the journal where that may block.
    pub async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Journal) -> journal::Result<T> + Send + 'static,
    ) -> Result<T> {
        let journal = self.journal.clone();
        let result =
            tokio::task::spawn_blocking(move || work(&journal).inspect_err(|_| journal.close())).await;
        result.map_err(Problem::internal)?.map_err(|error| Problem {
            cause: error.to_string(),
            ..Problem::unavailable("The activity can't be read from the disk of coffer-admin. (CK0095)")
        })
    }
}
