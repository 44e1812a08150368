//! Selects a member, and defines how it may react to a disk fault.

use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_proto::v1::MemberState;
use rand::RngExt as _;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;

use super::super::{ClusterUnderTest, Injection};
use crate::cluster::Cluster;

/// The exit statuses for disk failures: the Raft log or a database failed; a boot file could not be read or written
/// (docs/exit-status.md).
const DISK_FAILED: [i32; 2] = [74, 73];

/// The timeout for a member that is exiting.
const ENDING: Duration = Duration::from_secs(20);

/// Why no fault is possible now, if so.
pub(crate) fn obstacle(field: &mut ClusterUnderTest) -> Option<Injection> {
    let why = if !field.cluster.is_chaos_build() {
        "cofferd is not a chaos build: run `make chaos`, and use the programs in bin/chaos".to_owned()
    } else if !field.may_start() {
        "the member could not be unsealed after a restart: its key is unavailable".to_owned()
    } else if !field.is_whole() {
        "another member is out of service".to_owned()
    } else {
        return None;
    };
    Some(Injection::Skipped(why))
}

/// A member that serves: the leader or a follower with equal probability.
pub(super) async fn choose(field: &mut ClusterUnderTest, rng: &mut ChaCha8Rng) -> Option<u64> {
    let mut leaders = Vec::new();
    let mut followers = Vec::new();
    let wants_leader = rng.random_bool(0.5);
    for id in field.free() {
        match field.cluster.member(id).status().await {
            Ok(status) if status.state() != MemberState::Serving => {}
            Ok(status) if status.leader_id == id => leaders.push(id),
            Ok(_) => followers.push(id),
            Err(_) => {}
        }
    }
    let (first, second) = if wants_leader { (leaders, followers) } else { (followers, leaders) };
    first.choose(rng).or_else(|| second.choose(rng)).copied()
}

/// Repairs the disk of a member and makes it serve: one that exited is restarted, as by its supervisor. One that
/// noticed the fault and still runs is stopped and restarted, since failed background writes can surface at any later
/// time. Returns its exit status, if it ended.
///
/// # Errors
/// If the member exited with a status that a disk fault doesn't explain.
pub async fn recover(cluster: &mut Cluster, id: u64) -> anyhow::Result<Option<i32>> {
    let member = cluster.member_mut(id);
    if member.is_running() {
        // In this order: otherwise the fault could hit between the check and the repair.
        let healed = member.chaos("disk heal").await;
        let struck = match member.chaos("status").await {
            Ok(status) => !status.starts_with("struck=0 "),
            // It is exiting, or about to.
            Err(_) => true,
        };
        if !struck && healed.is_ok() {
            return Ok(None);
        }
        if member.is_running() {
            // It may be gone by now.
            let _ = member.terminate();
        }
    }
    let status = member.exited(ENDING).await?;
    let expected = status.code().is_some_and(|code| code == 0 || DISK_FAILED.contains(&code));
    ensure!(
        expected,
        "member {id} exited with {status} after its disk had failed; its log ends with:\n{}",
        member.log_tail()
    );
    // The new process has no faults.
    member.start().context("starting a member after its disk has recovered")?;
    Ok(status.code())
}
