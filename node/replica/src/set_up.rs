//! Configures and builds a member's openraft instance, and initializes a new replica set.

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

/// Builds the Raft instance of `member` on its `log` and `engine`. No Raft task runs until the caller calls
/// `Raft::run`.
///
/// The future is boxed so that openraft's main loop is compiled with this crate. Otherwise it would be compiled where
/// it is awaited, in the crate of `cofferd`, which development builds don't optimize.
///
/// # Errors
/// openraft can't read its initial state from storage, or rejects a channel size in `options`.
pub fn set_up_raft(
    member: Arc<Member>,
    options: Config,
    log: LogStore,
    engine: Arc<Engine>,
) -> BoxFuture<'static, Result<Raft, RaftError<TypeConfig, ConfigError>>> {
    async move {
        let id = member.identity().member_id.0;
        // What lagging peers need is not stored across a restart. Until a leader reports it, assume that they need the
        // whole log and any source snapshot that this member has kept for them.
        engine.copies().set_needs(Some(PeerNeeds { log_from: 0, copy: true }));
        Raft::build(id, Arc::new(options), Network::new(member), log, StateMachine::new(engine)).await
    }
    .boxed()
}

/// The capacity of openraft's queue of commands for the state machine. It equals the default capacity of openraft's
/// queue of API requests (`api_channel_size`), from which those commands result.
const APPLY_QUEUE_CAPACITY: u64 = 1 << 16;

/// The intervals and timeouts of one member's Raft, in milliseconds.
pub struct RaftTimes {
    /// The interval between a leader's heartbeats.
    pub heartbeat_ms: u64,
    /// The lower bound of the random election timeout, which begins when the leader lease has expired.
    pub election_min_ms: u64,
    /// The upper bound of the random election timeout. openraft also uses it as the leader lease: the time after a
    /// message from the leader during which a follower grants no vote.
    pub election_max_ms: u64,
    /// openraft's timeout for sending and installing a snapshot.
    pub snapshot_ms: u64,
}

/// Builds and validates openraft's configuration for a member of the replica set `cluster`. All timeouts are set
/// explicitly, because openraft's defaults are too short for real networks and disks.
///
/// # Errors
/// The `times` contradict each other, for example if the heartbeat interval is not below the election timeout.
pub fn raft_options(cluster: &str, times: &RaftTimes) -> Result<Config, ConfigError> {
    let config = Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: times.heartbeat_ms,
        election_timeout_min: times.election_min_ms,
        election_timeout_max: times.election_max_ms,
        install_snapshot_timeout: times.snapshot_ms,
        // Coffer's checkpointer decides when to take a snapshot and purge the log, by the size in bytes. These two
        // options keep openraft from doing either by the number of entries.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // Committed entries wait in this queue, because they are applied only after this member's own log has synced
        // them. A slow disk would fill openraft's default of 1,024 places, and openraft's main loop would then wait for
        // room instead of answering heartbeats.
        state_machine_channel_size: Some(APPLY_QUEUE_CAPACITY),
        // With pre-votes, a member that was disconnected doesn't raise its term, and so doesn't depose a working leader
        // when it returns.
        enable_pre_vote: Some(true),
        // A restarted leader waits for an ordinary election. If it campaigned at once, it would raise its term without a pre-vote, and
        // so depose the leader that was elected while it was down.
        enable_leader_restore: Some(false),
        // openraft would silence a leader that was paused for half of the election timeout. `quiet_periods` does this job instead.
        quorum_loss_probe_interval: None,
        ..Config::default()
    };
    config.validate()
}

/// Initializes a new replica set whose voters are `members`, given as addresses by id. If openraft refuses, as it does
/// when this member already has a vote or a log, that is only logged.
///
/// # Errors
/// Raft has stopped.
pub async fn start_set(raft: &Raft, members: BTreeMap<u64, String>) -> Result<(), Fatal<TypeConfig>> {
    let ids: Vec<u64> = members.keys().copied().collect();
    let nodes: BTreeMap<_, _> =
        members.into_iter().map(|(id, address)| (id, BasicNode::new(address))).collect();
    match raft.initialize(nodes).await {
        Ok(()) => tracing::info!(members = ?ids, "initialized the replica set"),
        // A leader or candidate has reached this member before this call, so the replica set exists already.
        Err(RaftError::APIError(error)) => tracing::info!(%error, "the replica set already exists"),
        Err(RaftError::Fatal(error)) => return Err(error),
    }
    Ok(())
}
