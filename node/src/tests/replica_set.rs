//! The replica set itself.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use coffer_access::{Access, AccessSettings};
use coffer_backup::{BackupLimits, Backups};
use coffer_commands::{Context, SetNames, maintenance};
use coffer_front::server;
use coffer_keyring::kms::local::{LocalKms, LocalKmsAdmin};
use coffer_keyring::kms::{KeyName, Region};
use coffer_keyring::{ClusterId, Keyring, KeystoreParams, MemberId, SealedKeystore};
use coffer_keys::cmk::{EncryptionSection, KeyAccess, Provider};
use coffer_keys::rotation::Rotator;
use coffer_keys::{Keys, rotation, settings};
use coffer_proto::v1::admin_client::AdminClient;
use coffer_proto::v1::documents_client::DocumentsClient;
use coffer_proto::v1::key_admin_client::KeyAdminClient;
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;
use coffer_replica::{Limits, LogClock, Member, MemberIdentity, MemberState, Serving, now_ms, set_up_raft};
use coffer_storage::Features;
use coffer_storage::raft::Raft;
use coffer_storage::{Checkpointer, CheckpointerHandle, Engine, LogStore, StorageOptions};
use coffer_testkit::SimDisk;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{BasicNode, Config, SnapshotPolicy};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::transport::Channel;

use super::until;
use crate::config;

/// How often leaders look for documents that have expired.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(200);

/// A member that serves.
pub struct TestMember {
    pub id: u64,
    pub address: String,
    pub member: Arc<Member>,
    pub keys: Arc<Keys>,
    pub commands: Context,
    pub rotator: Arc<Rotator>,
    pub backups: Arc<Backups>,
    checkpointer: CheckpointerHandle,
    server: JoinHandle<Result<(), tonic::transport::Error>>,
}

/// A replica set.
pub struct ReplicaSet {
    pub cluster: ClusterId,
    pub members: Vec<TestMember>,
    folder: TempDir,
    /// The customer's key that members are started with.
    pub cmk: KeyName,
    limits: Limits,
    max_log_bytes: u64,
    /// What the wall clocks of all members show, milliseconds since 1970.
    wall_ms: Arc<AtomicI64>,
    /// Whether its members follow settings of the customer's key.
    pub keyed: bool,
    /// Whether its leader has the members work on their keys.
    works: bool,
    /// The disks of members that do not write to the real one.
    pub disks: BTreeMap<u64, SimDisk>,
    /// The settings of members with TLS or logins.
    pub access: BTreeMap<u64, AccessSettings>,
}

/// Limits that no test reaches that is not about them.
pub fn limits() -> Limits {
    Limits {
        request_memory: 4 << 30,
        max_concurrent_writes: 64,
        max_queued_writes: 64,
        max_concurrent_reads: 16,
        max_queued_reads: 64,
        max_open_cursors: 16,
        max_client_cursors: 4,
        cursor_timeout: Duration::from_secs(600),
        default_deadline: Duration::from_secs(20),
        max_deadline: Duration::from_secs(60),
        ..Limits::default()
    }
}

impl ReplicaSet {
    /// Three members that have elected a leader.
    pub async fn start() -> Self {
        Self::start_with(3, limits(), 1 << 30).await
    }

    /// Three members that follow settings of the customer's key: a multi-Region one with a replica in eu-west-1.
    pub async fn start_keyed() -> Self {
        let mut set = Self::new(limits(), 1 << 30, true);
        set.kms_admin().replicate(&set.cmk, &Region::parse("eu-west-1").unwrap()).unwrap();
        set.keyed = true;
        set.elect(3).await;
        set
    }

    /// As [`ReplicaSet::start_keyed`], of members that work on their keys as their leader orders.
    pub async fn start_working() -> Self {
        let mut set = Self::new(limits(), 1 << 30, true);
        (set.keyed, set.works) = (true, true);
        set.elect(3).await;
        set
    }

    /// Three members on simulated disks, which can be slow.
    pub async fn start_on_simulated_disks() -> Self {
        let mut set = Self::new(limits(), 1 << 30, false);
        set.disks = (1..=3).map(|id| (id, SimDisk::new(1 << 30))).collect();
        set.elect(3).await;
        set
    }

    /// `count` members with these limits, whose logs are bounded by `max_log_bytes`.
    pub async fn start_with(count: u64, limits: Limits, max_log_bytes: u64) -> Self {
        let mut set = Self::new(limits, max_log_bytes, false);
        set.elect(count).await;
        set
    }

    /// A set without members.
    pub fn new(limits: Limits, max_log_bytes: u64, multi_region: bool) -> Self {
        let folder = TempDir::new().unwrap();
        let cmk = LocalKmsAdmin::new(&folder.path().join("kms")).create(&region(), multi_region).unwrap();
        let cluster = ClusterId::generate();
        let wall_ms = Arc::new(AtomicI64::new(now_ms()));
        let members = Vec::new();
        let disks = BTreeMap::new();
        let keyed = false;
        let works = false;
        Self {
            cluster,
            members,
            folder,
            cmk,
            limits,
            max_log_bytes,
            wall_ms,
            keyed,
            works,
            disks,
            access: BTreeMap::new(),
        }
    }

    pub async fn elect(&mut self, count: u64) {
        for id in 1..=count {
            self.add_process(id).await;
        }
        let members: BTreeMap<u64, BasicNode> =
            self.members.iter().map(|member| (member.id, BasicNode::new(&member.address))).collect();
        self.members[0].raft().initialize(members).await.unwrap();
        // The leader adds this entry by itself, and tests that count entries must not take it for theirs.
        until("the feature version is recorded", || async {
            self.leads().is_some_and(|leader| {
                let engine = leader.serving().engine.clone();
                let published = leader.raft().metrics().borrow_watched().last_applied;
                engine.system().recorded_features() == Some(Features::OWN)
                    && published == engine.databases().applied()
            })
        })
        .await;
    }

    /// Somebody sets the wall clocks of all members forward, or back.
    pub fn set_clocks(&self, by: i64) {
        self.wall_ms.fetch_add(by, Ordering::Relaxed);
    }

    /// The administrator of the customer's keys.
    pub fn kms_admin(&self) -> LocalKmsAdmin {
        LocalKmsAdmin::new(&self.folder.path().join("kms"))
    }

    /// The customer's key.
    pub fn cmk(&self) -> &KeyName {
        &self.cmk
    }

    /// The configuration of encryption on each member.
    fn encryption(&self) -> EncryptionSection {
        EncryptionSection {
            provider: Provider::Local,
            cmk_arn: self.cmk.to_string(),
            local_dir: self.folder.path().join("kms"),
            ..EncryptionSection::default()
        }
    }

    /// Starts a member that belongs to no replica set yet.
    pub async fn add_process(&mut self, id: u64) -> &TestMember {
        let path = self.keystore(id);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        let params = KeystoreParams {
            cluster: self.cluster.clone(),
            member: MemberId(id),
            cmk: self.cmk.clone(),
            region: region(),
        };
        let keyring = Keyring::create(&path, params, &self.kms()).await.unwrap();
        let address = coffer_testkit::ports::reserve_address().unwrap();
        self.start_process(id, &address.to_string(), keyring).await
    }

    /// Stops a member; answers what it needs to be started again.
    pub async fn stop_process(&mut self, id: u64) -> String {
        let position = self.members.iter().position(|member| member.id == id).unwrap();
        let member = self.members.remove(position);
        let address = member.address.clone();
        member.stop().await;
        address
    }

    /// Starts a member again that was stopped, at the same address.
    pub async fn restart_process(&mut self, id: u64, address: &str) -> &TestMember {
        let sealed = SealedKeystore::open(&self.keystore(id), &self.cluster, MemberId(id)).unwrap().unwrap();
        sealed.confirm(std::slice::from_ref(&self.cmk)).unwrap();
        let keyring = sealed.unseal(&self.kms(), self.cmk.region()).await.unwrap();
        self.start_process(id, address, keyring).await
    }

    async fn start_process(&mut self, id: u64, address: &str, keyring: Keyring) -> &TestMember {
        let mut options = StorageOptions::new(self.folder.path().join(id.to_string()));
        options.max_log_bytes = self.max_log_bytes;
        if let Some(disk) = self.disks.get(&id) {
            options.disk = Arc::new(disk.clone());
        }
        let cluster = self.cluster.clone();
        let encryption = self.keyed.then(|| self.encryption());
        let member = TestMember::start(
            id,
            address,
            cluster,
            options,
            keyring,
            self.limits,
            encryption,
            self.access.get(&id).cloned().unwrap_or_default(),
            self.wall_ms.clone(),
        )
        .await;
        if self.works {
            member.coordinate();
        }
        self.members.push(member);
        self.members.last().unwrap()
    }

    fn kms(&self) -> LocalKms {
        LocalKms::open(&self.folder.path().join("kms")).unwrap()
    }

    pub fn keystore(&self, id: u64) -> PathBuf {
        self.folder.path().join(id.to_string()).join("keyring").join("keystore.json")
    }

    /// The member that leads, by its own word, and has applied the first entry of its term.
    pub async fn leader(&self) -> &TestMember {
        until("a leader", || async { self.leads().is_some() }).await;
        self.leads().unwrap_or_else(|| panic!("leadership is lost again"))
    }

    fn leads(&self) -> Option<&TestMember> {
        self.members.iter().find(|member| {
            let metrics = member.raft().metrics().borrow_watched().clone();
            metrics.state.is_leader()
                && metrics.current_leader == Some(member.id)
                && metrics.last_quorum_acked.is_some()
                && metrics.last_applied.is_some_and(|id| *id.leader_id == metrics.current_term)
        })
    }

    /// A member that does not lead and knows who does.
    pub async fn follower(&self) -> &TestMember {
        let leader = self.leader().await.id;
        let follower = self.members.iter().find(|member| member.id != leader).unwrap();
        until("a follower that knows the leader", || async {
            follower.raft().metrics().borrow_watched().current_leader == Some(leader)
        })
        .await;
        follower
    }

    pub fn member(&self, id: u64) -> &TestMember {
        self.members.iter().find(|member| member.id == id).unwrap()
    }

    /// Waits until every member has applied `index`.
    pub async fn applied_everywhere(&self, index: u64) {
        for member in &self.members {
            let mut applied = member.serving().engine.databases().applied_index();
            tokio::time::timeout(crate::tests::TIMEOUT, applied.wait_for(|applied| *applied >= index))
                .await
                .unwrap_or_else(|_| panic!("member {} has not applied {index}", member.id))
                .unwrap();
        }
    }

    /// Stops all members.
    pub async fn stop(self) {
        for member in self.members {
            member.stop().await;
        }
    }
}

impl TestMember {
    #[allow(clippy::too_many_arguments)] // one place calls it
    async fn start(
        id: u64,
        address: &str,
        cluster: ClusterId,
        options: StorageOptions,
        keyring: Keyring,
        limits: Limits,
        encryption: Option<EncryptionSection>,
        access: AccessSettings,
        wall_ms: Arc<AtomicI64>,
    ) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let identity =
            MemberIdentity { cluster_id: cluster, member_id: MemberId(id), address: address.clone() };
        let key = match &encryption {
            Some(encryption) => KeyAccess::new(encryption, MemberId(id)).unwrap(),
            None => KeyAccess::off(),
        };
        let member = Member::new(identity, limits);
        let keys = Keys::new(member.clone(), key);
        let rotator = Rotator::new(keys.clone());
        let commands = context(keys.clone(), access);
        let log = LogStore::open(&options, &keyring).unwrap();
        member.set_log(log.clone());
        member.set_incarnation(keyring.next_incarnation().unwrap().0);
        member.trust().start(&keyring, &log).unwrap();
        tokio::spawn(coffer_access::verify_peers(commands.access.clone()));
        let engine = Engine::recover(&options, &keyring, &log).unwrap();
        let raft = set_up_raft(member.clone(), config(), log.clone(), engine.clone()).await.unwrap();
        let backups = backups_of(commands.clone());
        let server =
            server::spawn(commands.clone(), rotator.clone(), backups.clone(), listener.into(), 1000).unwrap();
        raft.run();
        let checkpointer = Checkpointer::spawn(engine.clone(), log.clone(), raft.clone());
        let log_clock = LogClock::with_wall(move || wall_ms.load(Ordering::Relaxed));
        member.serve(Serving::new(member.clone(), raft, engine, log, keyring, log_clock));
        if let Some(encryption) = encryption {
            let seed = config::Config { encryption, ..config::Config::default() }.key_settings();
            tokio::spawn(settings::follow(keys.clone(), seed));
        }
        // It ends with the member, as in the daemon.
        let work = commands.clone();
        tokio::spawn(async move {
            let stop = work.member.draining().clone();
            let Ok(serving) = work.serving() else { return };
            tokio::select! {
                () = stop.cancelled() => {}
                never = coffer_replica::each_term(&serving.raft, |term| maintenance::work(&work, &serving, term, EXPIRY_INTERVAL)) => match never {},
            }
        });
        Self { id, address, member, keys, commands, rotator, backups, checkpointer, server }
    }

    fn coordinate(&self) {
        let rotator = self.rotator.clone();
        let work = tokio::spawn(async move {
            let Ok(serving) = rotator.member.serving() else { return };
            let lead = coffer_replica::each_term(&serving.raft, |_| rotation::coordinate(&rotator, &serving));
            tokio::join!(lead, rotation::complete_rotations(&rotator));
        });
        // It ends with the member, as in the daemon.
        let stop = self.member.draining().clone();
        tokio::spawn(async move {
            stop.cancelled().await;
            work.abort();
        });
    }

    pub fn serving(&self) -> Arc<Serving> {
        self.member.serving().unwrap()
    }

    pub fn raft(&self) -> Raft {
        self.serving().raft.clone()
    }

    /// The last index of its log.
    pub fn last_index(&self) -> u64 {
        self.raft().metrics().borrow_watched().last_log_index.unwrap_or(0)
    }

    /// The term that it is in.
    pub fn term(&self) -> u64 {
        self.raft().metrics().borrow_watched().current_term
    }

    pub fn documents(&self) -> DocumentsClient<Channel> {
        DocumentsClient::new(self.channel())
            .max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
    }

    pub fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel())
    }

    pub fn key_admin(&self) -> KeyAdminClient<Channel> {
        KeyAdminClient::new(self.channel())
    }

    pub fn channel(&self) -> Channel {
        Channel::from_shared(format!("http://{}", self.address)).unwrap().connect_lazy()
    }

    /// This member is unreachable.
    pub async fn cut_off(&self) {
        self.server.abort();
        self.member.drain();
    }

    async fn stop(self) {
        let serving = self.serving();
        self.member.enter(MemberState::Stopping, "the test is over");
        self.member.drain();
        serving.raft.shutdown().await.unwrap();
        self.checkpointer.stop().await;
        serving.engine.databases().close();
        serving.log.close().unwrap();
        // Its port is free when it has ended.
        self.server.abort();
        drop(self.server.await);
    }
}

/// What the commands of a member run in.
pub fn context(keys: Arc<Keys>, access: AccessSettings) -> Context {
    let names = SetNames { set: keys.member.identity().cluster_id.to_string(), horizons: Vec::new() };
    Context::new(Access::new(keys, access), names)
}

/// Backups that are never set up.
pub fn backups_of(commands: Context) -> Arc<Backups> {
    Backups::new(commands, BackupLimits::default(), String::new())
}

fn region() -> Region {
    Region::parse("eu-central-1").unwrap()
}

/// As the daemon has it, with timings for loopback under load.
fn config() -> Config {
    Config {
        heartbeat_interval: 100,
        election_timeout_min: 700,
        election_timeout_max: 1400,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        ..Config::default()
    }
    .validate()
    .unwrap()
}
