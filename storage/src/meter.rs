//! What one operation of a client has examined, over all tasks and threads that work for it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

tokio::task_local! {
    static CURRENT: Meter;
}

/// Clones share their counts. The default one counts nothing.
#[derive(Clone, Debug, Default)]
pub struct Meter(Option<Arc<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    keys: AtomicU64,
    documents: AtomicU64,
    matches: AtomicU64,
    plan: OnceLock<PlanSummary>,
}

/// The counts of a [`Meter`] at one moment.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// Index entries that were read.
    pub keys: u64,
    /// Documents that were read.
    pub documents: u64,
    /// Matches that went into a pipeline or a sort.
    pub matches: u64,
    /// That of its first search.
    pub plan: Option<PlanSummary>,
}

/// How a search finds its documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanSummary {
    /// What it reads first.
    pub path: AccessPath,
    /// Whether it sorts in memory.
    pub sorts: bool,
}

/// What a search reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessPath {
    /// All documents.
    Collection,
    /// Documents by their `_id`s.
    Id,
    /// The index with this specification, as BSON.
    Index(Bytes),
}

impl Meter {
    /// One that counts.
    pub fn start() -> Self {
        Self(Some(Arc::default()))
    }

    /// The one that this task or thread works for.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Counts what `work` examines.
    pub fn over<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// The same on this thread.
    pub fn during<T>(self, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self, work)
    }

    /// The counts so far.
    pub fn read(&self) -> Reading {
        self.0.as_ref().map_or_else(Reading::default, |counts| Reading {
            keys: counts.keys.load(Relaxed),
            documents: counts.documents.load(Relaxed),
            matches: counts.matches.load(Relaxed),
            plan: counts.plan.get().cloned(),
        })
    }
}

pub(crate) fn examined(keys: u64, documents: u64) {
    count(|counts| {
        counts.keys.fetch_add(keys, Relaxed);
        counts.documents.fetch_add(documents, Relaxed);
    });
}

pub(crate) fn matched(matches: u64) {
    count(|counts| _ = counts.matches.fetch_add(matches, Relaxed));
}

pub(crate) fn planned(plan: impl FnOnce() -> PlanSummary) {
    count(|counts| _ = counts.plan.get_or_init(plan));
}

fn count(add: impl FnOnce(&Counts)) {
    // Background work has no meter.
    let _ = CURRENT.try_with(|meter| meter.0.as_deref().map(add));
}
