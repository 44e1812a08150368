//! The replicated queue of tenant restores. The queue has the waiting and running jobs, and the most recently
//! finished jobs.

use coffer_proto::internal::v1::{TenantRestoreJob, TenantRestoresRecord};
use coffer_proto::v1::TenantRestore;
use coffer_replica::system_records::{Expect, PutError, put};
use coffer_replica::{Deadline, ServiceError, Serving, linearize};
use coffer_storage::SystemKind;
use coffer_storage::raft::wire::FORMAT;
use prost::Message;

use crate::error::{Result, refuse};
use crate::record::RAFT_LIMIT;

const RECORD: &str = "tenant-restores";

/// The most jobs in the queue. This many jobs fit into a system record even with the longest names and
/// failure messages.
const MAX_JOBS: usize = 64;

/// The most jobs that can be waiting or running at a time.
const MAX_UNFINISHED: usize = 32;

/// Reads the jobs from this member's applied state. Also returns the revision that a compare-and-set of the
/// queue must expect.
pub(super) fn read(serving: &Serving) -> Result<(Vec<TenantRestoreJob>, Expect)> {
    let Some(stored) = serving.engine.system().record(SystemKind::Backup, RECORD)? else {
        return Ok((Vec::new(), Expect::Absent));
    };
    let record = TenantRestoresRecord::decode(stored.value)
        .map_err(|error| ServiceError::internal("read the restores", &error))?;
    Ok((record.jobs, Expect::Revision(stored.revision)))
}

/// Changes the jobs by compare-and-set, and returns the result of `change`.
pub(super) async fn edit<T>(
    serving: &Serving,
    change: impl Fn(&mut Vec<TenantRestoreJob>) -> Result<T>,
) -> Result<T> {
    let deadline = Deadline::after(RAFT_LIMIT);
    loop {
        linearize(&serving.raft, &deadline).await?;
        let (before, expect) = read(serving)?;
        let mut jobs = before.clone();
        let answer = change(&mut jobs)?;
        if jobs == before {
            return Ok(answer);
        }
        let value = TenantRestoresRecord { format: FORMAT, jobs }.encode_to_vec();
        match put(&serving.raft, SystemKind::Backup.number(), RECORD, expect, value, RAFT_LIMIT).await {
            Err(PutError::Conflict { .. }) if !deadline.is_over() => {}
            stored => return Ok(stored.map(|_| answer).map_err(ServiceError::from)?),
        }
    }
}

pub(super) fn is_unfinished(job: &TenantRestoreJob) -> bool {
    job.restore.as_ref().is_some_and(|restore| restore.finished_ms == 0)
}

/// Assigns an id to `job` and appends the job to the queue. Returns the restore, and whether the restore is
/// new: if the tenant has an unfinished job with the same request, returns that job's restore instead.
pub(super) fn enter(
    jobs: &mut Vec<TenantRestoreJob>,
    job: TenantRestoreJob,
) -> Result<(TenantRestore, bool)> {
    let mut restore = job.restore.clone().unwrap_or_default();
    let unfinished = jobs.iter().find(|other| other.tenant_id == job.tenant_id && is_unfinished(other));
    match unfinished.and_then(|other| other.restore.as_ref()) {
        Some(other) if other.request == restore.request => return Ok((other.clone(), false)),
        Some(other) => {
            return Err(refuse(format!(
                "the restore {} of this tenant is not finished: retry when it is",
                other.id
            )));
        }
        None if jobs.iter().filter(|other| is_unfinished(other)).count() >= MAX_UNFINISHED => {
            return Err(refuse(format!(
                "{MAX_UNFINISHED} restores of tenants are waiting: retry when one has finished"
            )));
        }
        None => {}
    }
    let last_id = jobs.last().and_then(|last| last.restore.as_ref()).map_or(0, |last| last.id);
    restore.id = (last_id + 1).max(restore.ordered_ms.unsigned_abs());
    // Evicting the oldest jobs loses no unfinished job: jobs finish in queue order, and at most half of a
    // full queue is unfinished.
    jobs.drain(..jobs.len().saturating_sub(MAX_JOBS - 1));
    jobs.push(TenantRestoreJob { restore: Some(restore.clone()), ..job });
    Ok((restore, true))
}

#[cfg(test)]
mod tests {
    use coffer_proto::message;
    use coffer_proto::v1::RestoreTenantRequest;

    use super::*;

    fn job(tenant_id: u64, suffix: &str) -> TenantRestoreJob {
        let request = Some(message!(RestoreTenantRequest { suffix: suffix.to_owned() }));
        TenantRestoreJob {
            restore: Some(message!(TenantRestore { request: request })),
            tenant_id,
            ..TenantRestoreJob::default()
        }
    }

    #[test]
    fn a_repeated_order_is_the_same_job_and_another_one_is_refused() {
        let mut jobs = Vec::new();
        let (first, _) = enter(&mut jobs, job(1, "_a")).unwrap();
        assert_eq!(enter(&mut jobs, job(1, "_a")).unwrap(), (first, false));
        assert!(enter(&mut jobs, job(1, "_b")).is_err());
        assert_eq!(jobs.len(), 1);
    }

    #[test]
    fn the_queue_is_limited_and_forgets_only_finished_jobs() {
        let mut jobs = Vec::new();
        for tenant in 0..100 {
            enter(&mut jobs, job(tenant, "")).unwrap();
            jobs.last_mut().unwrap().restore.as_mut().unwrap().finished_ms = 1;
        }
        let accepted = (0..100).filter(|tenant| enter(&mut jobs, job(*tenant, "")).is_ok()).count();
        assert_eq!(
            [accepted, jobs.iter().filter(|job| is_unfinished(job)).count(), jobs.len()],
            [MAX_UNFINISHED, MAX_UNFINISHED, MAX_JOBS]
        );
    }
}
