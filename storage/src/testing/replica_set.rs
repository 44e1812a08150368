//! Three members with real openraft and real storage on simulated disks, in one process, without a network.
//!
//! Power can be cut for one of them: its unsynced pages are lost in any combination.

use std::{collections::BTreeMap, future::Future, sync::Arc, time::Duration};

use coffer_proto::internal::v1::{Command, CommandResult};
use coffer_testkit::SimDisk;
use openraft::{
    BasicNode, Config, OptionalSend, SnapshotPolicy,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;

use tokio::{sync::watch, task::JoinHandle};

use super::{SeenMetrics, TestNode, copies::stage_copy, node::keyring};
use crate::{
    SnapshotSource, StateMachine, StorageOptions,
    engine::Engine,
    raft_types::{Proposal, TypeConfig, Vote},
    rotation::KeyMaintenance,
    snapshot::Snapshot,
    state_machine::Raft,
};

type Peers = Arc<Mutex<BTreeMap<u64, (Raft, Arc<Engine>)>>>;

/// Long enough for two busy cores, short enough for many elections in one test.
const ELECTION_MS: u64 = 400;

/// A running member.
pub struct Running {
    pub node: TestNode,
    pub raft: Raft,
}

/// The members and their disks.
pub struct ReplicaSet {
    dir: tempfile::TempDir,
    pub members: BTreeMap<u64, Running>,
    /// The log metrics of each member, over all its starts.
    pub seen: BTreeMap<u64, SeenMetrics>,
    disks: BTreeMap<u64, SimDisk>,
    peers: Peers,
    maintenance: BTreeMap<u64, (watch::Sender<bool>, JoinHandle<()>)>,
}

/// Runs the key maintenance of one member, as the member's runner of jobs would, until the sender of `stopped` is dropped.
async fn maintain_keys(
    engine: Arc<crate::Engine>,
    log: crate::LogStore,
    raft: Raft,
    mut stopped: watch::Receiver<bool>,
    limit: Duration,
) {
    let mut maintenance = KeyMaintenance::new(engine.clone(), log.clone(), raft).with_timeout(limit);
    let mut work = std::pin::pin!(async {
        loop {
            match maintenance.tick().await {
                Ok(()) => tokio::time::sleep(KeyMaintenance::INTERVAL).await,
                Err(crate::StorageError::Closed) => return,
                Err(error) => return log.fail(&format!("key maintenance: {error}")),
            }
        }
    });
    tokio::select! {
        () = &mut work => return,
        _ = stopped.changed() => {}
    }
    tokio::task::spawn_blocking(move || KeyMaintenance::abort_rewrites(&engine)).await.unwrap();
    drop(tokio::time::timeout(Duration::from_secs(2), work).await);
}

impl ReplicaSet {
    /// Starts three members.
    pub async fn start() -> Self {
        let mut set = Self {
            dir: tempfile::tempdir().unwrap(),
            members: BTreeMap::new(),
            seen: (1..=3).map(|id| (id, SeenMetrics::default())).collect(),
            disks: (1..=3).map(|id| (id, SimDisk::new(1 << 30))).collect(),
            peers: Peers::default(),
            maintenance: BTreeMap::new(),
        };
        for id in 1..=3 {
            set.open(id).await;
        }
        let nodes: BTreeMap<u64, BasicNode> = (1..=3).map(|id| (id, BasicNode::new(id))).collect();
        set.members[&1].raft.initialize(nodes).await.unwrap();
        set
    }

    async fn open(&mut self, id: u64) {
        let mut options = StorageOptions::small(self.dir.path().join(format!("member-{id}")));
        options.disk = Arc::new(self.disks[&id].clone());
        let keyring = keyring(self.dir.path(), id);
        let node =
            metrics::with_local_recorder(&self.seen[&id], || TestNode::try_open_with(options, keyring))
                .unwrap_or_else(|error| panic!("member {id} does not open: {error}"));
        let config = Config {
            heartbeat_interval: ELECTION_MS / 4,
            election_timeout_min: ELECTION_MS,
            election_timeout_max: 2 * ELECTION_MS,
            install_snapshot_timeout: 10_000,
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            enable_pre_vote: Some(true),
            enable_leader_restore: Some(false),
            ..Config::default()
        };
        let config = Arc::new(config.validate().unwrap());
        let network = Factory { from: id, peers: self.peers.clone() };
        let machine = StateMachine::new(node.engine.clone());
        let raft = Raft::new(id, config, network, node.log.clone(), machine).await.unwrap();
        self.peers.lock().insert(id, (raft.clone(), node.engine.clone()));
        self.members.insert(id, Running { node, raft });
    }

    /// Starts key maintenance on the members that don't run it yet.
    pub fn look_after_keys(&mut self, limit: Duration) {
        for (id, Running { node, raft }) in &self.members {
            self.maintenance.entry(*id).or_insert_with(|| {
                let (stop, stopped) = watch::channel(false);
                let engine = node.engine.clone();
                let log = node.log.clone();
                (stop, tokio::spawn(maintain_keys(engine, log, raft.clone(), stopped, limit)))
            });
        }
    }

    async fn end_maintenance(&mut self, id: u64) {
        if let Some((stop, task)) = self.maintenance.remove(&id) {
            drop(stop);
            task.await.unwrap();
        }
    }

    /// Cuts the power of a member after `operations` more disk operations.
    pub fn cut_power_after(&self, id: u64, operations: u64) {
        let disk = &self.disks[&id];
        disk.cut_power_at(disk.mutations() + operations);
    }

    /// Blocks the syncs of a member's log: appended entries are not durable.
    pub fn hold_log_syncs(&self, id: u64) {
        self.disks[&id].hold_syncs("/raft/");
    }

    /// Releases blocked syncs of a member.
    pub fn release_log_syncs(&self, id: u64) {
        self.disks[&id].release_syncs();
    }

    /// Cuts the power now, and restarts the member with the remaining disk.
    pub async fn restart_after_power_loss(&mut self, id: u64, seed: u64) {
        self.peers.lock().remove(&id);
        self.end_maintenance(id).await;
        let found = self.disks[&id].power_loss(seed);
        let Running { node, raft } = self.members.remove(&id).unwrap();
        // A member whose disk has failed may stop with that error.
        drop(raft.shutdown().await);
        drop(raft);
        node.crash();
        self.disks.insert(id, found);
        self.open(id).await;
    }

    /// The leader, if there is one. A member whose disk has failed doesn't count, as its process would have exited.
    pub fn leader(&self) -> Option<u64> {
        self.members.values().find_map(|member| {
            let metrics = member.raft.metrics().borrow_watched().clone();
            if member.node.log.failed().borrow().is_some() || metrics.running_state.is_err() {
                self.peers.lock().remove(&metrics.id);
                return None;
            }
            metrics.current_leader.filter(|leader| *leader == metrics.id)
        })
    }

    /// Writes through the current leader until it is acknowledged.
    pub async fn write(&self, command: &Command) -> CommandResult {
        let limit = tokio::time::Instant::now() + Duration::from_secs(60);
        loop {
            assert!(tokio::time::Instant::now() < limit, "no write is acknowledged");
            if let Some(leader) = self.leader() {
                let write = self.members[&leader].raft.client_write(Proposal::new(command));
                match tokio::time::timeout(Duration::from_secs(3), write).await {
                    Ok(Ok(response)) => return response.response().0.clone(),
                    Ok(Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error)))) => {
                        panic!("no membership is changed: {error}")
                    }
                    // Unknown outcome: retry with the same id.
                    Ok(Err(_)) | Err(_) => {}
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until all members have applied the same entries.
    pub async fn converge(&self) {
        let limit = tokio::time::Instant::now() + Duration::from_secs(60);
        loop {
            let applied: Vec<_> =
                self.members.values().map(|member| member.node.engine.databases().applied()).collect();
            let last: Vec<_> = self.members.values().map(|member| member.node.log.last_log_id()).collect();
            if applied.iter().chain(&last).all(|id| *id == applied[0]) {
                return;
            }
            assert!(
                tokio::time::Instant::now() < limit,
                "the members do not converge: {applied:?}, {last:?}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Ends all members.
    pub async fn stop(mut self) {
        for id in 1..=3 {
            self.end_maintenance(id).await;
        }
        for member in std::mem::take(&mut self.members).into_values() {
            member.raft.shutdown().await.unwrap();
            member.node.crash();
        }
    }
}

/// A failed test must not wait for syncs that it has blocked.
impl Drop for ReplicaSet {
    fn drop(&mut self) {
        for disk in self.disks.values() {
            disk.release_syncs();
        }
    }
}

/// Passes calls to the members of the same process.
struct Factory {
    from: u64,
    peers: Peers,
}

impl RaftNetworkFactory<TypeConfig> for Factory {
    type Network = Link;

    async fn new_client(&mut self, target: u64, _node: &BasicNode) -> Link {
        Link { from: self.from, to: target, peers: self.peers.clone() }
    }
}

/// From one member to another.
struct Link {
    from: u64,
    to: u64,
    peers: Peers,
}

impl Link {
    /// Both ends must be alive: a member without power can't send either.
    fn peer(&self) -> Result<(Raft, Arc<Engine>), Unreachable<TypeConfig>> {
        let peers = self.peers.lock();
        let alive = peers.contains_key(&self.from).then(|| peers.get(&self.to).cloned()).flatten();
        alive.ok_or_else(|| Unreachable::from_string("no power"))
    }
}

fn ended(error: impl ToString) -> Unreachable<TypeConfig> {
    Unreachable::from_string(error)
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotSource;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.peer()?.0.append_entries(rpc).await.map_err(ended)?)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.peer()?.0.vote(rpc).await.map_err(ended)?)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.peer()?.0.pre_vote(rpc).await.map_err(ended)?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        _view: Snapshot,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (raft, engine) = self.peer()?;
        let sender = self.peers.lock().get(&self.from).map(|(_, engine)| engine.clone());
        let sender = sender.ok_or_else(|| ended("no power"))?;
        let received = tokio::task::block_in_place(|| stage_copy(&sender, &engine)).map_err(ended)?;
        Ok(raft.install_full_snapshot(vote, received).await.map_err(ended)?)
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.peer()?.0.handle_transfer_leader(req).await.map_err(ended)?)
    }
}
