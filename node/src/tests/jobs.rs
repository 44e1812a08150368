//! The background jobs of whole members, as operators see them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use coffer_proto::v1::{BackgroundJob, ListJobsRequest, StatusRequest};
use coffer_replica::jobs::{Job, JobError, Next};

use super::tenants::eventually;
use super::{ReplicaSet, TestMember, limits, until};

async fn jobs_of(member: &TestMember) -> Vec<BackgroundJob> {
    member.admin().list_jobs(ListJobsRequest::default()).await.unwrap().into_inner().jobs
}

async fn job_of(member: &TestMember, name: &str) -> Option<BackgroundJob> {
    jobs_of(member).await.into_iter().find(|job| job.name == name)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_job_is_listed_and_raises_an_alert_until_it_succeeds() {
    let set = ReplicaSet::start_without_key_work(1, limits()).await;
    let member = set.leader().await;
    let is_broken = Arc::new(AtomicBool::new(true));
    let job = Job::new("of_a_test").retry_after(Duration::from_millis(10)).alert_after(Duration::ZERO);
    member.member.runner().serving().start(job, is_broken.clone(), |is_broken| {
        Box::pin(async {
            if is_broken.load(Ordering::Relaxed) {
                Err(JobError::new("it is broken"))
            } else {
                Ok(Next::OnWake)
            }
        })
    });
    until("the alert", || async { member.has_alert("job_failing") }).await;
    let failing = job_of(member, "of_a_test").await.unwrap();
    assert_eq!(
        (&*failing.state, &*failing.last_error, failing.last_success_ms),
        ("failing", "it is broken", 0)
    );
    let status = member.admin().status(StatusRequest {}).await.unwrap().into_inner();
    let alert = status.alerts.iter().find(|alert| alert.kind == "job_failing").unwrap();
    assert_eq!(
        (&*alert.help_code, &*alert.text),
        ("CK0105", "the background job of_a_test keeps failing: it is broken")
    );

    is_broken.store(false, Ordering::Relaxed);
    until("the end of the alert", || async { !member.has_alert("job_failing") }).await;
    let healed = job_of(member, "of_a_test").await.unwrap();
    assert_eq!((&*healed.state, &*healed.last_error, healed.failures), ("waiting", "it is broken", 0));
    assert_ne!(healed.last_success_ms, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_jobs_of_a_leader_move_with_the_leadership() {
    let set = ReplicaSet::start().await;
    let (former, successor) = (set.leader().await, set.follower().await);
    let has_shipped =
        async |member| job_of(member, "backup_log").await.is_some_and(|job| job.last_success_ms != 0);
    until("the first leader's jobs", || has_shipped(former)).await;
    eventually(async || set.client().admin().transfer_leader(Some(successor.id)).await).await;
    until("the successor's jobs", || has_shipped(successor)).await;
    until("the end of the first leader's jobs", || async {
        jobs_of(former).await.iter().all(|job| job.kind != "leader")
    })
    .await;
    assert_eq!(job_of(former, "checkpoints").await.unwrap().kind, "storage");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_write_of_the_key_inventory_is_reported_and_retried() {
    let mut set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let file = set.member(1).serving().engine.databases().data_dir().join(coffer_proto::inventory::FILE);
    set.kill(1);
    // The member writes the new content to this path first.
    let obstacle = file.with_extension("new");
    drop(std::fs::remove_file(&obstacle));
    drop(std::fs::remove_file(&file));
    std::fs::create_dir(&obstacle).unwrap();
    let member = set.start_member(1).await;
    let job = async || job_of(member, "key_inventory_file").await.unwrap();
    until("the failure", || async { job().await.state == "failing" }).await;
    assert!(job().await.last_error.starts_with("can't write keyring/inventory.json: "));

    std::fs::remove_dir(&obstacle).unwrap();
    until("the retry", || async { job().await.failures == 0 && file.exists() }).await;
}
