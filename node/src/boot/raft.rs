//! Steps 15 to 17: Raft is set up, its services can answer, and it runs; a new replica set is started.

use std::collections::BTreeMap;
use std::sync::Arc;

use coffer_keyring::Keyring;
use coffer_replica::{LogClock, Member, Serving, elect_early, set_up_raft};
use coffer_storage::raft::{Raft, restores_leader};
use coffer_storage::{Engine, LogStore};
use openraft::{BasicNode, Config, SnapshotPolicy};

use super::BootError;
use super::election_clock::ElectionClock;
use crate::config::{ClusterSection, RaftSection};

/// As many as openraft has for the requests that lead to them.
const APPLIES: u64 = 1 << 16;

/// openraft's options, none left to its defaults that were chosen for a cluster in one process.
fn options(cluster: &ClusterSection, raft: &RaftSection, id: u64) -> Result<Config, BootError> {
    let clock = ElectionClock::new(raft.election_timeout.0, id);
    let config = Config {
        cluster_name: cluster.id.clone(),
        heartbeat_interval: raft.heartbeat_interval.as_millis(),
        election_timeout_min: clock.min,
        election_timeout_max: clock.max,
        install_snapshot_timeout: raft.snapshot_timeout.as_millis(),
        // The checkpointer decides, by bytes, when a snapshot is taken and the log purged; never openraft, by entries.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // Commits that wait for this member's own disk before they are applied. With openraft's 1,024 a slow disk would fill the queue, and
        // openraft's loop would wait instead of answering heartbeats.
        state_machine_channel_size: Some(APPLIES),
        // A member that was away does not disturb a leader that works.
        enable_pre_vote: Some(true),
        // A restarted leader never resumes its term, but must be elected again. The simulation of storage uses the same
        // function.
        enable_leader_restore: Some(restores_leader()),
        // A leader that reaches no majority stops its heartbeats, so that a member that does reach one is elected.
        quorum_loss_probe_interval: Some(clock.longest()),
        ..Config::default()
    };
    config.validate().map_err(|error| BootError::Raft(error.to_string()))
}

/// Sets Raft up; it does not run yet.
pub(crate) async fn build(
    member: &Arc<Member>,
    cluster: &ClusterSection,
    section: &RaftSection,
    log: LogStore,
    engine: Arc<Engine>,
) -> Result<Raft, BootError> {
    let id = member.identity().member_id.0;
    let options = options(cluster, section, id)?;
    set_up_raft(member.clone(), options, log, engine)
        .await
        .map_err(|error| BootError::Raft(error.to_string()))
}

/// Services are ready before Raft starts, so that vote requests can be answered.
pub(crate) fn run(member: &Arc<Member>, raft: &Raft, engine: Arc<Engine>, log: LogStore, keyring: Keyring) {
    raft.run();
    tokio::spawn(elect_early(member.clone(), raft.clone()));
    member.serve(Serving::new(raft.clone(), engine, log, keyring, LogClock::default()));
}

/// Starts the replica set from the configured members.
pub(crate) async fn start_set(raft: &Raft, cluster: &ClusterSection) -> Result<(), BootError> {
    let members: BTreeMap<u64, BasicNode> =
        cluster.members.iter().map(|member| (member.id, BasicNode::new(&member.address))).collect();
    let ids: Vec<u64> = members.keys().copied().collect();
    match raft.initialize(members).await {
        Ok(()) => {
            tracing::info!(members = ?ids, "initialized the replica set");
            Ok(())
        }
        // A leader was quicker than this call: the set exists, which is all that was wanted.
        Err(openraft::error::RaftError::APIError(error)) => {
            tracing::info!(%error, "the replica set already exists");
            Ok(())
        }
        Err(openraft::error::RaftError::Fatal(error)) => Err(BootError::Raft(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use coffer_replica::Span;

    use super::*;

    #[test]
    fn the_defaults_are_valid_and_safe() {
        let options = options(&ClusterSection::default(), &RaftSection::default(), 1).unwrap();
        assert_eq!(options.enable_leader_restore, Some(false));
        assert_eq!(options.enable_pre_vote, Some(true));
        assert_eq!(options.snapshot_policy, SnapshotPolicy::Never);
        assert_eq!(options.heartbeat_interval, 200);
    }

    #[test]
    fn every_timeout_that_is_allowed_is_one_for_openraft() {
        for (heartbeat, timeout) in [(10, 40), (100, 400), (200, 800), (200, 60_000), (15_000, 60_000)] {
            let section = RaftSection {
                heartbeat_interval: Span::millis(heartbeat),
                election_timeout: Span::millis(timeout),
                ..RaftSection::default()
            };
            for id in 0..16 {
                options(&ClusterSection::default(), &section, id).unwrap();
            }
        }
    }
}
