//! Sets up Raft for a member.

use std::collections::BTreeMap;
use std::sync::Arc;

use coffer_proto::internal::v1::PeerNeeds;
use coffer_storage::raft::{Raft, TypeConfig};
use coffer_storage::{Engine, LogStore, StateMachine};
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::errors::{Fatal, RaftError};
use openraft::{BasicNode, Config, ConfigError, SnapshotPolicy};

use crate::member::Member;
use crate::transport::Network;

/// Sets up Raft for `member`. It doesn't run yet.
///
/// The future is boxed so that openraft's loop is compiled with this crate. Otherwise it would be compiled where it is awaited, in the
/// crate of `cofferd`, which development builds don't optimize.
pub fn set_up_raft(
    member: Arc<Member>,
    options: Config,
    log: LogStore,
    engine: Arc<Engine>,
) -> BoxFuture<'static, Result<Raft, RaftError<TypeConfig, ConfigError>>> {
    async move {
        let id = member.identity().member_id.0;
        // Until a leader says otherwise, a member may need all that this one kept for it before the restart.
        engine.copies().set_needs(Some(PeerNeeds { log_from: 0, copy: true }));
        Raft::build(id, Arc::new(options), Network::new(member), log, StateMachine::new(engine)).await
    }
    .boxed()
}

/// As many as openraft has for the requests that lead to them.
const APPLIES: u64 = 1 << 16;

/// The times by which a member's Raft works.
pub struct RaftTimes {
    /// Between two heartbeats.
    pub heartbeat_ms: u64,
    /// The lower bound of its election timeout.
    pub election_min_ms: u64,
    /// The upper bound, which is also its lease.
    pub election_max_ms: u64,
    /// The longest that any member waits before an election.
    pub longest_election_ms: u64,
    /// For the installation of a snapshot.
    pub snapshot_ms: u64,
}

/// openraft's options, none left to its defaults that were chosen for a cluster in one process.
///
/// # Errors
/// The times contradict each other.
pub fn raft_options(cluster: &str, times: &RaftTimes) -> Result<Config, ConfigError> {
    let config = Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: times.heartbeat_ms,
        election_timeout_min: times.election_min_ms,
        election_timeout_max: times.election_max_ms,
        install_snapshot_timeout: times.snapshot_ms,
        // The checkpointer decides, by bytes, when a snapshot is taken and the log purged; never openraft, by entries.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // Commits that wait for this member's own disk before they are applied. With openraft's 1,024 a slow disk would fill the queue, and
        // openraft's loop would wait instead of answering heartbeats.
        state_machine_channel_size: Some(APPLIES),
        // A member that was away does not disturb a leader that works.
        enable_pre_vote: Some(true),
        // A restarted leader waits for an ordinary election. If it campaigned at once, it would raise its term without a pre-vote, and
        // so depose the leader that was elected while it was down.
        enable_leader_restore: Some(false),
        // A leader that reaches no majority stops its heartbeats, so that a member that does reach one is elected.
        quorum_loss_probe_interval: Some(times.longest_election_ms),
        ..Config::default()
    };
    config.validate()
}

/// Starts a replica set of these members with their addresses, unless it exists.
///
/// # Errors
/// Raft has stopped.
pub async fn start_set(raft: &Raft, members: BTreeMap<u64, String>) -> Result<(), Fatal<TypeConfig>> {
    let ids: Vec<u64> = members.keys().copied().collect();
    let nodes: BTreeMap<_, _> =
        members.into_iter().map(|(id, address)| (id, BasicNode::new(address))).collect();
    match raft.initialize(nodes).await {
        Ok(()) => tracing::info!(members = ?ids, "initialized the replica set"),
        // A leader was quicker than this call: the set exists, which is all that was wanted.
        Err(RaftError::APIError(error)) => tracing::info!(%error, "the replica set already exists"),
        Err(RaftError::Fatal(error)) => return Err(error),
    }
    Ok(())
}
