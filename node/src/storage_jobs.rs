//! The background jobs of the storage: checkpoints, the work on its keys, and its upkeep.

use std::sync::Arc;
use std::time::Duration;

use coffer_replica::jobs::{Job, JobError, Jobs, Next, Step};
use coffer_storage::raft::Raft;
use coffer_storage::{Checkpointer, Engine, KeyMaintenance, LogStore, StorageError, Upkeep};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

/// How long a step may take before it counts as stuck. One step can compact or rewrite a whole database.
const STEP_LIMIT: Duration = Duration::from_hours(6);

/// How long a step of the key maintenance may go on during a shutdown: enough for a flush. The step may also be waiting for Raft.
const KEY_GRACE: Duration = Duration::from_secs(2);

/// Starts the jobs.
pub(crate) fn start(jobs: &Jobs, engine: &Arc<Engine>, log: &LogStore, raft: &Raft) {
    // The databases must not be closed under a running step, so a shutdown waits for the step.
    let job = |name: &str| Job::new(name).stuck_after(STEP_LIMIT).grace(Duration::MAX);
    for chore in Upkeep::all(engine) {
        let job = job(chore.name).first_after(chore.interval(engine));
        jobs.start(job, (engine.clone(), Some(chore)), |(engine, chore)| Box::pin(do_chore(engine, chore)));
    }
    let checkpointer = Checkpointer::new(engine.clone(), log.clone(), raft.clone());
    jobs.start(job("checkpoints"), (checkpointer, log.clone()), |(checkpointer, log)| {
        Box::pin(essential("checkpoint", checkpointer.tick(), Checkpointer::INTERVAL, log))
    });
    let maintenance = KeyMaintenance::new(engine.clone(), log.clone(), raft.clone());
    jobs.start(job("key_maintenance").grace(KEY_GRACE), (maintenance, log.clone()), |(maintenance, log)| {
        Box::pin(essential("key maintenance", maintenance.tick(), KeyMaintenance::INTERVAL, log))
    });
    // A shutdown waits for a running checkpoint, but not for a compaction.
    let engine = engine.clone();
    jobs.on_stop(async { drop(spawn_blocking(move || KeyMaintenance::abort_rewrites(&engine)).await) });
}

/// Runs `chore`, which is on a blocking thread meanwhile.
async fn do_chore(engine: &Arc<Engine>, chore: &mut Option<Upkeep>) -> Step {
    // Only a runtime that shuts down loses the chore.
    let Some(mut taken) = chore.take() else { return Ok(Next::Finished) };
    let shared = engine.clone();
    let returned = spawn_blocking(move || {
        taken.run(&shared);
        taken
    });
    Ok(Next::After(chore.insert(returned.await?).interval(engine)))
}

/// Runs a step that is due every `interval`, and without which the member can't go on. A failure therefore fails the log, which ends the member.
async fn essential(
    what: &str,
    step: impl Future<Output = Result<(), StorageError>>,
    interval: Duration,
    log: &LogStore,
) -> Step {
    let began = Instant::now();
    match step.await {
        Ok(()) => Ok(Next::After(interval.saturating_sub(began.elapsed()))),
        // Raft has ended, as when the member stops.
        Err(StorageError::Closed) => Ok(Next::Finished),
        Err(error) => {
            log.fail(&format!("{what}: {error}"));
            Err(JobError::new(error).then(Next::Finished))
        }
    }
}
