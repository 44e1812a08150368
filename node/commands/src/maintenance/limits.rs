//! Keeps events within their retention, and capped collections within their size.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::jobs::{Failures, Job, JobError, Jobs, Next, Step};
use coffer_replica::scheduler::{Turn, Work};
use coffer_replica::{Serving, propose_system};

use super::{ENTRY_LIMIT, Openings, poll_interval, rest, with_engine};

/// The leader's work that deletes the events that are beyond their retention.
pub(super) struct Trimming {
    pub serving: Arc<Serving>,
    pub openings: Arc<Openings>,
}

impl Work for Trimming {
    type Target = DatabaseId;
    type Rest = ();

    fn interval(&self) -> Duration {
        poll_interval(&self.serving)
    }

    async fn list(&self) -> Result<Vec<DatabaseId>, JobError> {
        let now_ms = self.serving.trusted_now_ms();
        with_engine(&self.serving, move |engine| engine.streams().databases_to_trim(now_ms)).await
    }

    async fn take_turn(&self, database: DatabaseId, (): ()) -> Result<Turn<()>, JobError> {
        let serving = &self.serving;
        self.openings.open_if_outdated(serving, database).await;
        let now_ms = serving.trusted_now_ms();
        if let Some(trim) =
            with_engine(serving, move |engine| engine.streams().due_trim(database, now_ms)).await?
        {
            propose_system(serving, Action::TrimEvents(trim), ENTRY_LIMIT).await?;
        }
        Ok(Turn::Done)
    }
}

/// Starts the leader's job that evicts from capped collections.
pub(super) fn start_eviction(jobs: &Jobs, serving: &Arc<Serving>) {
    jobs.start(Job::new("capped_eviction"), serving.clone(), |serving| Box::pin(evict(serving)));
}

/// Evicts what single commands had no room for, one part of each collection.
async fn evict(serving: &Serving) -> Step {
    let began = Instant::now();
    let mut failures = Failures::default();
    let mut has_evicted = false;
    for action in with_engine(serving, |engine| engine.catalogs().due_evictions()).await? {
        let result = failures.note(propose_system(serving, Action::Evict(action), ENTRY_LIMIT).await);
        has_evicted |= result.is_some_and(|result| result.deleted > 0);
    }
    if !has_evicted {
        return failures.then(Next::After(poll_interval(serving)));
    }
    rest(began.elapsed()).await;
    failures.then(Next::Now)
}
