//! The settings of a replica set under test.

use std::time::Duration;

use anyhow::Context;
use coffer_testkit::ports::reserve_ports;

use crate::binaries::Binaries;
use crate::clocks::Clocks;
use crate::cluster::Cluster;
use crate::config_file;
use crate::dev_kms::DevKms;
use crate::folder::TestFolder;
use crate::ground::Ground;
use crate::kms::{AwsKmsOptions, AwsKmsService, KeyServer, log_in_to};
use crate::machine_lock::MachineLock;
use crate::network::Network;
use crate::settings::Settings;

/// Places of a [`Network`]: twice the number of concurrent members, so that a joining one finds a free place.
const PLACES: u64 = 16;

/// Makes a [`Cluster`].
#[derive(Debug)]
pub struct ClusterBuilder {
    name: String,
    members: u64,
    encryption: bool,
    scheduled_work: bool,
    settings: Settings,
    aws: Option<AwsKmsOptions>,
    key_server: Option<KeyServer>,
    chaos: bool,
    network: Option<u64>,
    clocks: bool,
    lock: bool,
    own_clocks: bool,
    default_probes: bool,
    programs: Option<Binaries>,
}

impl ClusterBuilder {
    /// Three encrypted members, for the test `name`.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            members: 3,
            encryption: true,
            scheduled_work: false,
            settings: Settings::default(),
            aws: None,
            key_server: None,
            chaos: false,
            network: None,
            clocks: false,
            // nextest has its own limits.
            lock: std::env::var_os("NEXTEST").is_none(),
            own_clocks: false,
            default_probes: false,
            programs: None,
        }
    }

    /// The number of members.
    pub fn members(mut self, members: u64) -> Self {
        self.members = members;
        self
    }

    /// Other programs than those of this build.
    pub fn programs(mut self, programs: Binaries) -> Self {
        self.programs = Some(programs);
        self
    }

    /// Disables encryption, for comparison.
    pub fn plaintext(mut self) -> Self {
        self.encryption = false;
        self
    }

    /// Lets members compare their data, scrub their files and expire documents at the daemon's default intervals. Without this call,
    /// each kind of work is off unless [`ClusterBuilder::settings`] gives its interval.
    pub fn scheduled_work(mut self) -> Self {
        self.scheduled_work = true;
        self
    }

    /// Runs members of the chaos build, whose disks can fail and lose power: see
    /// [`Member::chaos`](crate::Member::chaos).
    pub fn chaos_build(mut self) -> Self {
        self.chaos = true;
        self
    }

    /// Uses an emulator of AWS with the CMK, behind a proxy per Region, instead of a directory.
    pub fn aws(mut self, options: AwsKmsOptions) -> Self {
        self.aws = Some(options);
        self
    }

    /// Uses the first key of another service, instead of a directory.
    pub fn key_server(mut self, server: KeyServer) -> Self {
        log_in_to(&mut self.settings, &server);
        self.settings
            .text("encryption.cmk_arn", &server.key)
            .raw("encryption.regions", "[]")
            .text("encryption.provider", "aws")
            .text("encryption.local_dir", "");
        self.key_server = Some(server);
        self
    }

    /// Routes all traffic between members through proxies ([`Network`]), with random choices from `seed`. This includes
    /// members that join later: see [`Network::same_place`].
    pub fn network(mut self, seed: u64) -> Self {
        self.network = Some(seed);
        self
    }

    /// Gives every member its own wall clock, which [`Cluster::set_clock`] sets.
    pub fn clocks(mut self) -> Self {
        self.clocks = true;
        self
    }

    /// Doesn't take the [`MachineLock`]: callers that start several replica sets in parallel hold it for all of them.
    pub fn lock_held(mut self) -> Self {
        self.lock = false;
        self
    }

    /// Uses all of the daemon's default times: for elections, heartbeats, probes of the CMK and scheduled work.
    pub fn default_clocks(mut self) -> Self {
        self.own_clocks = true;
        self.scheduled_work()
    }

    /// Probes the CMK at the daemon's default times, which are much longer than those for tests.
    pub fn default_probes(mut self) -> Self {
        self.default_probes = true;
        self
    }

    /// Shortens the election timeout from 5 s to 1.5 s. This is for tests that freeze, cut off, time or often replace a leader, that call
    /// before a lost leader is replaced, or that check that some load causes no election.
    pub fn quick_elections(mut self) -> Self {
        self.settings.text("raft.election_timeout", config_file::QUICK_ELECTION_TIMEOUT);
        self
    }

    /// Settings for every member, in addition to the harness's own.
    pub fn settings(mut self, change: impl FnOnce(&mut Settings)) -> Self {
        change(&mut self.settings);
        self
    }

    /// Creates the directory, the CMK and the configurations; starts nothing. Waits for the machine lock.
    ///
    /// # Errors
    /// If the programs are missing or the directory can't be written.
    pub async fn prepare(self) -> anyhow::Result<Cluster> {
        let binaries = self.programs.map_or_else(Binaries::find, Ok)?;
        anyhow::ensure!(
            !self.chaos || binaries.is_chaos_build(),
            "{} is not a chaos build: run `make chaos`, and use the programs in bin/chaos",
            binaries.cofferd.display()
        );
        let lock = match self.lock {
            true => Some(
                tokio::task::spawn_blocking(MachineLock::take).await.context("waiting for the machine")??,
            ),
            false => None,
        };
        let folder = TestFolder::new(&self.name)?;
        let kms = DevKms::create(&folder.path().join("kms"))?;
        let aws = self.aws.map(AwsKmsService::start).transpose()?;
        let ports = reserve_ports(usize::try_from(self.members).context("a number of members")?)?;
        let network = match self.network {
            Some(seed) => Some(Network::start(self.members.max(PLACES), seed).await?),
            None => None,
        };
        let clocks = match self.clocks {
            true => Clocks::create(folder.path())?,
            false => None,
        };
        let ground = Ground {
            binaries,
            chaos: self.chaos,
            folder,
            kms,
            aws,
            key_server: self.key_server,
            network,
            clocks,
            lock,
            default_elections: self.own_clocks,
            default_probes: self.own_clocks || self.default_probes,
        };
        let mut settings = Settings::default();
        if !self.scheduled_work {
            config_file::turn_off_scheduled_work(&mut settings);
        }
        settings.merge(&self.settings);
        Cluster::new(ground, ports, self.encryption, settings)
    }

    /// Calls [`ClusterBuilder::prepare`], starts every member and waits until all are ready and there is a leader.
    ///
    /// # Errors
    /// If that takes longer than 30 s.
    pub async fn start(self) -> anyhow::Result<Cluster> {
        let mut cluster = self.prepare().await?;
        cluster.start_all()?;
        cluster.wait_serving(Duration::from_secs(30)).await?;
        Ok(cluster)
    }
}
