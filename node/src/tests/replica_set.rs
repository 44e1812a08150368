//! A replica set of whole members in the test's process.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use coffer_access::{AccessSettings, IdentityMode, TlsMode};
use coffer_client::{Client, ClientOptions, Credentials};
use coffer_disk::machine_disk;
use coffer_keyring::ClusterId;
use coffer_keyring::kms::local::LocalKmsAdmin;
use coffer_keyring::kms::{KeyName, Region};
use coffer_keys::cmk::Provider;
use coffer_replica::{Limits, MemberState, PausePoint, PausePoints, Span};
use coffer_storage::{Clock, Features};
use coffer_testkit::SimDisk;
use coffer_tls::{Authority, CA_FILE, Holder, MemberFiles, MemberTls};
use openraft::async_runtime::watch::WatchReceiver;
use tempfile::TempDir;

use super::member::{SharedProcess, TestMember, ThreadSetup};
use super::{TIMEOUT, until};
use crate::config::{AutoSize, Config, LimitsSection, MemberAddress, Size};
use crate::lifecycle::Host;

/// A replica set, and what its members are started with.
pub struct ReplicaSet {
    pub cluster: ClusterId,
    /// Declared before `folder`, so that the members are killed before their files are deleted.
    pub members: Vec<TestMember>,
    folder: TempDir,
    /// The directory of the members' data directories and certificates. A restore of the whole replica set begins a new one.
    home: PathBuf,
    /// The data directory of each member that was ever started, by its replica set and its id.
    pub directories: BTreeMap<(ClusterId, u64), PathBuf>,
    /// Issues the certificates, if the members require logins.
    authority: Option<Authority>,
    /// The customer key that members are started with.
    pub cmk: KeyName,
    /// The configuration of each member that starts from now on, apart from the member's id, address and directory.
    pub config: Config,
    /// The address of each member that was ever started.
    addresses: BTreeMap<u64, String>,
    /// How far each member's wall clock is ahead of the system's, in milliseconds.
    clock_offsets: BTreeMap<u64, Arc<AtomicI64>>,
    /// The disks of members that do not write to the real one.
    pub disks: BTreeMap<u64, SimDisk>,
    /// The settings of members with TLS or logins.
    pub access: BTreeMap<u64, AccessSettings>,
    pub pause_points: PausePoints,
    pub thread_setup: ThreadSetup,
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

    /// Three members with these limits and [quick elections](Self::use_quick_elections).
    pub async fn start_with_quick_elections(limits: Limits) -> Self {
        let mut set = Self::new(limits, 1 << 30, false);
        set.use_quick_elections();
        set.elect(3).await;
        set
    }

    /// Three members whose customer key is a multi-Region key.
    pub async fn start_with_multi_region_key() -> Self {
        let mut set = Self::new(limits(), 1 << 30, true);
        set.elect(3).await;
        set
    }

    /// Three members whose customer key is a multi-Region key with a replica in eu-west-1.
    pub async fn start_with_replicated_key() -> Self {
        let mut set = Self::new(limits(), 1 << 30, true);
        set.kms_admin().replicate(&set.cmk, &Region::parse("eu-west-1").unwrap()).unwrap();
        set.elect(3).await;
        set
    }

    /// Three members on simulated disks, which can be slow for longer than the election timeout.
    pub async fn start_on_simulated_disks() -> Self {
        let mut set = Self::new(limits(), 1 << 30, false);
        set.use_quick_elections();
        set.disks = (1..=3).map(|id| (id, SimDisk::new(1 << 30))).collect();
        set.elect(3).await;
        set
    }

    /// One member that deletes expired documents promptly.
    pub async fn start_with_expiry() -> Self {
        let mut set = Self::new(limits(), 1 << 30, false);
        set.enable_expiry();
        set.elect(1).await;
        set
    }

    /// `count` members with these limits, whose logs are bounded by `max_log_bytes`.
    pub async fn start_with(count: u64, limits: Limits, max_log_bytes: u64) -> Self {
        let mut set = Self::new(limits, max_log_bytes, false);
        set.elect(count).await;
        set
    }

    /// `count` members whose leader has stopped its work on keys, alerts and audit heads. That work adds entries to the log at times that
    /// a test can't know. Elections are off, because another leader would take the work up again.
    pub async fn start_without_key_work(count: u64, limits: Limits) -> Self {
        let mut set = Self::new(limits, 1 << 30, false);
        set.pause_points.pause_at(&[PausePoint::KeyWorkFinished], 0);
        set.elect(count).await;
        set.members.iter().for_each(|member| member.raft().runtime_config().elect(false));
        set.until_paused(async || false).await;
        set
    }

    /// A set without members.
    pub fn new(limits: Limits, max_log_bytes: u64, multi_region: bool) -> Self {
        let folder = TempDir::new().unwrap();
        let kms_dir = folder.path().join("kms");
        let region = Region::parse("eu-central-1").unwrap();
        let cmk = LocalKmsAdmin::new(&kms_dir).create(&region, multi_region).unwrap();
        let cluster = ClusterId::generate();

        let mut config = Config { limits: limits_section(limits), ..Config::default() };
        config.cluster.id = cluster.to_string();
        config.encryption.provider = Provider::Local;
        config.encryption.cmk_arn = cmk.to_string();
        config.encryption.local_dir = kms_dir;
        config.storage.max_log_size = Size(max_log_bytes);
        config.storage.block_cache = AutoSize::Fixed(Size::mib(64));
        config.storage.write_buffers = AutoSize::Fixed(Size::mib(64));
        config.limits.memory =
            AutoSize::Fixed(Size(config.memory().other_parts + limits.request_memory as u64));
        // No test may depend on the free space of the machine's disk.
        config.storage.reserve = AutoSize::Fixed(Size(0));
        // Scheduled work is off unless a test sets its interval. A leader's first pass of expiry comes only after a whole interval.
        config.storage.compare_interval = Span::secs(0);
        config.storage.scrub_interval = Span::secs(0);
        config.storage.expiry_interval = Span::secs(24 * 3600);
        config.backup.ship_interval = Span::millis(200);
        // These times keep a leader in office on a busy machine.
        config.raft.heartbeat_interval = Span::millis(100);
        config.raft.election_timeout = Span::secs(5);
        Self {
            cluster,
            members: Vec::new(),
            home: folder.path().to_owned(),
            directories: BTreeMap::new(),
            authority: None,
            folder,
            cmk,
            config,
            addresses: BTreeMap::new(),
            clock_offsets: BTreeMap::new(),
            disks: BTreeMap::new(),
            access: BTreeMap::new(),
            pause_points: PausePoints::default(),
            thread_setup: Arc::new(|| {}),
        }
    }

    /// Makes the members that start from now on look for expired documents five times a second.
    pub fn enable_expiry(&mut self) {
        self.config.storage.expiry_interval = Span::millis(200);
    }

    /// Makes the members that start from now on require TLS and logins. [`Self::client`] then logs in as `CN=operator`.
    pub fn require_logins(&mut self) {
        let authority = Authority::create(&self.home.join("certs"), self.cluster.as_str()).unwrap();
        authority.issue(&Holder::Client("operator".to_owned()), None).unwrap();
        self.authority = Some(authority);
    }

    /// Halves the election timeout of the members that start from now on, for a test in which a leader or its majority is lost.
    pub fn use_quick_elections(&mut self) {
        self.config.raft.election_timeout = Span::millis(2400);
    }

    /// Kills all members, and configures a new replica set of the members 1 to `count` with the same customer key. No member is started.
    pub(super) fn configure_successor(&mut self, count: u64) {
        self.members.clear();
        self.addresses.clear();
        self.access.clear();
        self.cluster = ClusterId::generate();
        self.config.cluster.id = self.cluster.to_string();
        self.home = self.folder().join(self.cluster.as_str());
        std::fs::create_dir(&self.home).unwrap();
        self.configure_members(count);
        if self.authority.is_some() {
            self.require_logins();
        }
    }

    fn configure_members(&mut self, count: u64) {
        self.config.cluster.members =
            (1..=count).map(|id| MemberAddress { id, address: self.address_of(id) }).collect();
    }

    /// Starts the members 1 to `count`, and waits until they have founded the replica set and have a leader.
    pub async fn elect(&mut self, count: u64) {
        self.configure_members(count);
        for id in 1..=count {
            self.launch(id).await;
        }
        for member in &self.members {
            member.until_serving().await;
        }
        // The leader adds these entries by itself, and tests that count entries must not take them for their own.
        until("the first records of the replica set", || async {
            self.leads().is_some_and(|leader| {
                let engine = leader.serving().engine.clone();
                let published = leader.raft().metrics().borrow_watched().last_applied;
                let reports = engine.system().records(coffer_storage::SystemKind::MemberKeys).unwrap();
                engine.system().recorded_features() == Some(Features::OWN)
                    && self.members.iter().all(|member| member.member.time().trusted_now_ms().is_some())
                    && reports.len() == self.members.len()
                    && published == engine.databases().applied()
            })
        })
        .await;
    }

    /// Sets the wall clocks of all members forward by `ms`, or back if `ms` is negative.
    pub fn set_clocks(&self, ms: i64) {
        self.clock_offsets.keys().for_each(|id| self.set_clock(*id, ms));
    }

    /// Sets the wall clock of one member forward by `ms`, or back if `ms` is negative.
    pub fn set_clock(&self, id: u64, ms: i64) {
        self.clock_offsets[&id].fetch_add(ms, Ordering::Relaxed);
    }

    /// The administrator of the customer's keys.
    pub fn kms_admin(&self) -> LocalKmsAdmin {
        LocalKmsAdmin::new(&self.config.encryption.local_dir)
    }

    /// The customer's key.
    pub fn cmk(&self) -> &KeyName {
        &self.cmk
    }

    /// The directory that has the members' data directories and the local KMS.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub fn keystore(&self, id: u64) -> PathBuf {
        self.data_dir(id).join("keyring").join("keystore.json")
    }

    /// A driver that finds the leader, and retries across elections.
    pub fn client(&self) -> Client {
        self.connect(match self.authority {
            Some(_) => self.trust().certificate_file(self.home.join("certs/operator.pem")),
            None => Credentials::default(),
        })
    }

    /// A driver that logs in as a user of `admin`. The members must [require logins](Self::require_logins).
    pub fn client_of(&self, user: &str, password: &str) -> Client {
        self.connect(self.trust().password("admin", user, password))
    }

    fn trust(&self) -> Credentials {
        Credentials::default().ca_file(self.home.join("certs").join(CA_FILE))
    }

    fn connect(&self, credentials: Credentials) -> Client {
        let options = ClientOptions { deadline: TIMEOUT, ..ClientOptions::new(self.addresses.values()) };
        Client::connect_with(options, credentials).unwrap()
    }

    /// Starts a member on an empty directory, or on the directory that the member had before, and waits until the member serves.
    pub async fn start_member(&mut self, id: u64) -> &TestMember {
        let member = self.launch(id).await;
        member.until_serving().await;
        member
    }

    /// Starts a new member while the customer key is disabled, and waits until the member is sealed.
    pub async fn start_sealed_member(&mut self, id: u64) -> &TestMember {
        self.kms_admin().disable(&self.cmk).unwrap();
        let member = self.launch(id).await;
        until("a sealed member", || async { member.member.state() == MemberState::Sealed }).await;
        member
    }

    /// Starts a member without waiting for its boot, which needs answers from a majority.
    pub async fn launch(&mut self, id: u64) -> &TestMember {
        let config = self.config_of(id);
        self.directories.insert((self.cluster.clone(), id), self.data_dir(id));
        let offset = self.clock_offsets.entry(id).or_default().clone();
        let system = Clock::system();
        let host = Host {
            clock: Clock::new(move || system.now_ms() + offset.load(Ordering::Relaxed)),
            disk: self.disks.get(&id).map_or_else(machine_disk, |disk| Arc::new(disk.clone())),
            access: self.access_of(id),
            pause_points: self.pause_points.clone(),
            process: Arc::new(SharedProcess),
        };
        self.members.push(TestMember::start(config, host, self.thread_setup.clone()).await);
        self.members.last().unwrap()
    }

    /// The configuration that a member would be started with now.
    pub(super) fn config_of(&mut self, id: u64) -> Config {
        let mut config = self.config.clone();
        config.cluster.member_id = id;
        config.listen.address = self.address_of(id);
        config.storage.data_dir = self.data_dir(id);
        config
    }

    /// A member's settings for TLS and logins. Issues the member's certificate at its first start.
    fn access_of(&mut self, id: u64) -> AccessSettings {
        if let Some(authority) = self.authority.as_ref().filter(|_| !self.access.contains_key(&id)) {
            let holder = Holder::Member { id, hosts: vec!["127.0.0.1".to_owned()] };
            let certificate = authority.issue(&holder, None).unwrap();
            let files = MemberFiles {
                cluster: self.cluster.to_string(),
                member: id,
                ca: certificate.with_file_name(CA_FILE),
                client_ca: certificate.with_file_name(CA_FILE),
                member_certificate: certificate.clone(),
                certificate,
                crl: None,
                subjects: BTreeMap::new(),
            };
            let settings = AccessSettings {
                tls_mode: TlsMode::Require,
                tls: Some(MemberTls::load(files).unwrap()),
                identity_mode: IdentityMode::Require,
                operators: vec!["CN=operator".to_owned()],
                ..AccessSettings::default()
            };
            self.access.insert(id, settings);
        }
        self.access.get(&id).cloned().unwrap_or_default()
    }

    /// Gives a member another address, in the configuration of all members that start from now on. Returns that address.
    pub fn give_new_address(&mut self, id: u64) -> String {
        self.addresses.remove(&id);
        let address = self.address_of(id);
        let configured = self.config.cluster.members.iter_mut().filter(|member| member.id == id);
        configured.for_each(|member| member.address.clone_from(&address));
        address
    }

    /// A member's data directory.
    pub fn data_dir(&self, id: u64) -> PathBuf {
        self.home.join(id.to_string())
    }

    fn address_of(&mut self, id: u64) -> String {
        let reserve = || coffer_testkit::ports::reserve_address().unwrap().to_string();
        self.addresses.entry(id).or_insert_with(reserve).clone()
    }

    /// Kills a member, and takes it off `members`.
    pub fn kill(&mut self, id: u64) {
        self.member(id).kill();
        self.members.retain(|member| member.id != id);
    }

    /// Waits until a member has stopped at a pause point, and returns that member and the point. Returns `None` if `is_over` holds first.
    pub async fn until_paused(&self, is_over: impl AsyncFn() -> bool) -> Option<(u64, PausePoint)> {
        until("a pause or the end of the work", || async {
            self.pause_points.paused().is_some() || is_over().await
        })
        .await;
        self.pause_points.paused()
    }

    /// The member that leads, by its own word, and has applied the first entry of its term.
    pub async fn leader(&self) -> &TestMember {
        until("a leader", || async { self.leads().is_some() }).await;
        self.leads().unwrap_or_else(|| panic!("leadership is lost again"))
    }

    fn leads(&self) -> Option<&TestMember> {
        self.members.iter().find(|member| {
            let Ok(serving) = member.member.serving() else { return false };
            let metrics = serving.raft.metrics().borrow_watched().clone();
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
            tokio::time::timeout(TIMEOUT, applied.wait_for(|applied| *applied >= index))
                .await
                .unwrap_or_else(|_| panic!("member {} has not applied {index}", member.id))
                .unwrap();
        }
    }

    /// Kills all members, and fails the test if a member had ended by itself.
    pub async fn stop(self) {
        for member in &self.members {
            assert_eq!(member.kill(), None, "member {}: {}", member.id, member.member.condition().reason);
        }
    }
}

/// The options that give a member these limits, apart from the memory.
fn limits_section(limits: Limits) -> LimitsSection {
    LimitsSection {
        memory: AutoSize::Auto,
        max_concurrent_writes: limits.max_concurrent_writes,
        max_queued_writes: limits.max_queued_writes,
        max_concurrent_reads: limits.max_concurrent_reads,
        max_queued_reads: limits.max_queued_reads,
        max_open_cursors: limits.max_open_cursors,
        max_client_cursors: limits.max_client_cursors,
        cursor_timeout: Span(limits.cursor_timeout),
        default_deadline: Span(limits.default_deadline),
        max_deadline: Span(limits.max_deadline),
        transaction_lifetime: Span(limits.transaction_lifetime),
        max_open_transactions: limits.max_open_transactions,
    }
}
