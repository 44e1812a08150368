//! Completes a change of voters that an earlier leader has left half done.
//!
//! Coffer changes one voter at a time, which openraft does in a single entry. Releases up to 0.3.0 took two entries, with a joint
//! membership between them. A joint membership needs majorities of both the old and the new voters, and openraft keeps a joint membership
//! until the voters are changed again.

use std::collections::BTreeSet;
use std::time::Duration;

use coffer_storage::raft::Raft;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;

use crate::jobs::{Job, JobError, Jobs, Next, Step};
use crate::leadership::linearize;
use crate::time::Deadline;

/// The pause between two attempts, and the timeout for a majority's confirmation in each.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the leader's job that replaces a joint membership by its new voters.
pub fn complete_joint_membership(jobs: &Jobs, raft: &Raft) {
    jobs.start(Job::new("joint_membership").retry_after(RETRY_INTERVAL), raft.clone(), |raft| {
        Box::pin(step(raft))
    });
}

async fn step(raft: &Raft) -> Step {
    if raft.metrics().borrow_watched().membership_config.get_joint_config().len() <= 1 {
        return Ok(Next::Finished);
    }
    // openraft refuses the change until the first entry of this term is committed.
    linearize(raft, &Deadline::after(RETRY_INTERVAL)).await?;
    // Adding no voter yields the new voters. Members that are only among the old voters were being removed, so none is retained.
    raft.change_membership(ChangeMembers::AddVoterIds(BTreeSet::new()), false)
        .await
        .map_err(JobError::new)?;
    tracing::info!("completed the change of voters that an earlier leader had begun");
    Ok(Next::After(RETRY_INTERVAL))
}
