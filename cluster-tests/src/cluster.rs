//! A replica set of real processes in a temporary directory.

use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use coffer_client::{Client, ClientOptions};
use coffer_proto::v1::{EncryptionStatus, MemberState, RaftRole};
use coffer_testkit::ports::reserve_address;

use crate::binaries::Binaries;
use crate::cli::{Cli, CliOutput};
use crate::clocks::{Clocks, set_clock};
use crate::config_file::{self, KeySource};
use crate::dev_kms::DevKms;
use crate::folder::TestFolder;
use crate::ground::Ground;
use crate::kms::{AwsKmsService, KeyServer};
use crate::machine_lock::MachineLock;
use crate::member::Member;
use crate::network::Network;
use crate::settings::Settings;
use crate::wait::wait_for;

/// A replica set under test. Its processes are killed when it is dropped.
#[derive(Debug)]
pub struct Cluster {
    // The order matters: processes end before their directory is removed, and the next test starts after both.
    members: Vec<Member>,
    /// Removed members: their logs and directories are checked at the end.
    departed: Vec<Member>,
    kms: DevKms,
    aws: Option<AwsKmsService>,
    key_server: Option<KeyServer>,
    network: Option<Network>,
    clocks: Option<Clocks>,
    binaries: Binaries,
    chaos: bool,
    pub(crate) cluster_id: String,
    first: Vec<(u64, String)>,
    encryption: bool,
    settings: Settings,
    folder: TestFolder,
    default_elections: bool,
    default_probes: bool,
    _lock: Option<MachineLock>,
}

impl Cluster {
    pub(crate) fn new(
        ground: Ground,
        ports: Vec<u16>,
        encryption: bool,
        settings: Settings,
    ) -> anyhow::Result<Self> {
        let Ground {
            binaries,
            chaos,
            folder,
            kms,
            aws,
            key_server,
            network,
            clocks,
            lock,
            default_elections,
            default_probes,
        } = ground;
        let first: Vec<(u64, String)> =
            (1..).zip(ports.iter().map(|port| format!("127.0.0.1:{port}"))).collect();
        let mut cluster = Self {
            members: Vec::new(),
            departed: Vec::new(),
            kms,
            aws,
            key_server,
            network,
            clocks,
            binaries,
            chaos,
            cluster_id: uuid::Uuid::new_v4().to_string(),
            first,
            encryption,
            settings,
            folder,
            default_elections,
            default_probes,
            _lock: lock,
        };
        for (id, address) in cluster.first.clone() {
            cluster.make_member(id, address)?;
        }
        Ok(cluster)
    }

    fn make_member(&mut self, id: u64, address: String) -> anyhow::Result<()> {
        let folder = self.folder.path().join(format!("member-{id}"));
        // A joining member gets the current members: the first ones may all have been removed.
        let known: Vec<(u64, String)> = if self.first.iter().any(|(first, _)| *first == id) {
            self.first.clone()
        } else {
            self.members.iter().map(|member| (member.id(), member.address().to_owned())).collect()
        };
        let mut settings = config_file::settings(
            &self.cluster_id,
            id,
            &address,
            &known,
            &folder.join("data"),
            match &self.aws {
                _ if !self.encryption => KeySource::None,
                Some(aws) => KeySource::Aws(aws),
                None => KeySource::Dev(&self.kms),
            },
        );
        if let Some(network) = &self.network {
            network.know(id, &address);
            let routes: Vec<String> =
                network.routes(id).iter().map(|(id, address)| format!("{id} = \"{address}\"")).collect();
            settings.raw("cluster.routes", format!("{{ {} }}", routes.join(", ")));
        }
        if self.default_elections {
            settings.remove_section("raft");
        }
        if self.default_probes {
            settings.remove_section("health");
        }
        settings.merge(&self.settings);
        let program = self.binaries.cofferd.clone();
        let mut member = Member::new(id, address, folder, program, settings)?;
        if self.chaos {
            member.take_chaos_commands();
        }
        if let Some(aws) = &mut self.aws {
            aws.add_member(id);
            member.set_environment(aws.environment(id));
        }
        if self.key_server.is_some() {
            // Nothing should ask AWS; if something does, it must not find this machine's credentials.
            member.environment("AWS_EC2_METADATA_DISABLED", "true");
        }
        if let Some(clocks) = &self.clocks {
            for (name, value) in clocks.environment(&clock_file(self.folder.path(), id))? {
                member.environment(&name, &value);
            }
        }
        self.members.push(member);
        Ok(())
    }

    /// The directory of the test, which contains those of the members.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The directory that simulates KMS.
    pub fn kms(&self) -> &DevKms {
        &self.kms
    }

    /// The AWS emulator with the CMK.
    ///
    /// # Panics
    /// If the replica set was created without [`ClusterBuilder::aws`](crate::ClusterBuilder::aws).
    pub fn aws(&self) -> &AwsKmsService {
        self.aws.as_ref().expect("a replica set whose CMK is in AWS")
    }

    /// The same, mutable.
    ///
    /// # Panics
    /// If the replica set was created without [`ClusterBuilder::aws`](crate::ClusterBuilder::aws).
    pub fn aws_mut(&mut self) -> &mut AwsKmsService {
        self.aws.as_mut().expect("a replica set whose CMK is in AWS")
    }

    /// The service with the CMK, if it was given to [`ClusterBuilder::key_server`](crate::ClusterBuilder::key_server).
    pub fn key_server(&self) -> Option<&KeyServer> {
        self.key_server.as_ref()
    }

    /// Whether members run the chaos build, so that their disks can fail.
    pub fn is_chaos_build(&self) -> bool {
        self.chaos
    }

    /// The network between the members, if the replica set was created with
    /// [`ClusterBuilder::network`](crate::ClusterBuilder::network).
    pub fn network(&self) -> Option<&Network> {
        self.network.as_ref()
    }

    /// Whether members have their own wall clocks: the replica set was created with
    /// [`ClusterBuilder::clocks`](crate::ClusterBuilder::clocks), on Linux.
    pub fn has_clocks(&self) -> bool {
        self.clocks.is_some()
    }

    /// Sets the offset of a member's wall clock to `seconds`, now and after restarts.
    ///
    /// # Errors
    /// If members don't have their own clocks, or the file can't be written.
    pub fn set_clock(&self, id: u64, seconds: i64) -> anyhow::Result<()> {
        ensure!(self.has_clocks(), "members have no separate wall clocks");
        set_clock(&clock_file(self.folder.path(), id), seconds)
    }

    /// All members, including those that don't run.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// All members, mutable.
    pub fn members_mut(&mut self) -> &mut [Member] {
        &mut self.members
    }

    /// The ids of all members.
    pub fn ids(&self) -> Vec<u64> {
        self.members.iter().map(Member::id).collect()
    }

    /// The member with this id.
    ///
    /// # Panics
    /// If there is none.
    pub fn member(&self, id: u64) -> &Member {
        self.members.iter().find(|member| member.id() == id).unwrap_or_else(|| panic!("no member {id}"))
    }

    /// The member with this id, mutable.
    ///
    /// # Panics
    /// If there is none.
    pub fn member_mut(&mut self, id: u64) -> &mut Member {
        self.members.iter_mut().find(|member| member.id() == id).unwrap_or_else(|| panic!("no member {id}"))
    }

    /// Creates the directory and the configuration of a member that joins later under a new id; doesn't start it.
    ///
    /// # Errors
    /// If the directory can't be written.
    pub fn new_member(&mut self, id: u64) -> anyhow::Result<&mut Member> {
        if self.members.iter().any(|member| member.id() == id) {
            bail!("member {id} already exists");
        }
        self.make_member(id, reserve_address()?.to_string())?;
        Ok(self.member_mut(id))
    }

    /// Creates and starts a member under a new id, and adds it to the replica set as a learner.
    ///
    /// # Errors
    /// If it doesn't answer, or the replica set rejects it.
    pub async fn join(&mut self, id: u64) -> anyhow::Result<()> {
        self.new_member(id)?;
        if self.members[0].tls.ca.is_some() {
            self.certify(id).await?;
        }
        self.member_mut(id).start()?;
        let member = self.member(id);
        wait_for(&format!("member {id} to answer"), Duration::from_secs(15), async || {
            member.status().await.map(drop).map_err(|error| format!("{error:#}"))
        })
        .await
        .with_context(|| self.log_tails())?;
        self.client()?.admin().add_member(id, member.address()).await.context("adding a member")?;
        Ok(())
    }

    /// Forgets a member that has been removed: it no longer counts for [`Cluster::wait_serving`] and the invariants.
    pub fn forget(&mut self, id: u64) {
        self.departed.extend(self.members.extract_if(.., |member| member.id() == id));
    }

    /// The forgotten members.
    pub fn departed(&self) -> &[Member] {
        &self.departed
    }

    /// Kills all members and deletes their data. They become the empty members of a new replica set, with the same
    /// addresses and the same customer key.
    ///
    /// # Errors
    /// If a directory can't be changed.
    pub fn lose_all(&mut self) -> anyhow::Result<()> {
        self.kill_all()?;
        self.cluster_id = uuid::Uuid::new_v4().to_string();
        for member in &mut self.members {
            if member.data_dir().exists() {
                std::fs::remove_dir_all(member.data_dir()).context("deleting a data directory")?;
            }
            member.configure(|settings| _ = settings.text("cluster.id", &self.cluster_id))?;
        }
        Ok(())
    }

    /// Calls [`Cluster::lose_all`], runs `cofferd restore` with these arguments for each member, and waits until they
    /// serve.
    ///
    /// # Errors
    /// If a restore fails, or they don't serve within 30 s.
    pub async fn restore(&mut self, arguments: &[&str]) -> anyhow::Result<()> {
        self.lose_all()?;
        for member in &self.members {
            member.cofferd(&[&["restore"], arguments].concat()).await?.succeeded()?;
        }
        self.start_all()?;
        self.wait_serving(Duration::from_secs(30)).await.map(drop)
    }

    /// Starts every member that doesn't run.
    ///
    /// # Errors
    /// If one can't be started.
    pub fn start_all(&mut self) -> anyhow::Result<()> {
        for member in &mut self.members {
            if !member.is_running() {
                member.start()?;
            }
        }
        Ok(())
    }

    /// Kills all members with SIGKILL at once.
    ///
    /// # Errors
    /// If one can't be signalled.
    pub fn kill_all(&mut self) -> anyhow::Result<()> {
        for member in &mut self.members {
            if member.is_running() {
                // Frozen first, so that none notices the death of another.
                member.freeze()?;
            }
        }
        for member in &mut self.members {
            member.kill();
        }
        Ok(())
    }

    /// Stops all members with SIGTERM and returns their exit statuses.
    ///
    /// # Errors
    /// If one doesn't exit within 20 s.
    pub async fn stop_all(&mut self) -> anyhow::Result<Vec<(u64, ExitStatus)>> {
        for member in &mut self.members {
            if member.is_running() {
                member.terminate()?;
            }
        }
        self.all_exited(Duration::from_secs(20)).await
    }

    /// Waits until every running member has exited.
    ///
    /// # Errors
    /// If one still runs after `deadline`.
    pub async fn all_exited(&mut self, deadline: Duration) -> anyhow::Result<Vec<(u64, ExitStatus)>> {
        let mut ended = Vec::new();
        for member in &mut self.members {
            if member.process_id().is_ok() {
                ended.push((member.id(), member.exited(deadline).await?));
            }
        }
        Ok(ended)
    }

    /// Waits until `holds` is true for the key status of every member.
    ///
    /// # Errors
    /// After `deadline`, with the ends of the logs.
    pub async fn wait_keys(
        &self,
        what: &str,
        deadline: Duration,
        holds: impl Fn(&EncryptionStatus) -> bool,
    ) -> anyhow::Result<()> {
        wait_for(what, deadline, async || {
            for member in &self.members {
                let key = member.key().await?;
                if !holds(&key) {
                    return Err(format!("member {}: {key:?}", member.id()));
                }
            }
            Ok(())
        })
        .await
        .with_context(|| self.log_tails())
    }

    /// Waits until every running member is ready, agrees on one leader, which is returned, and knows its address: a new
    /// member learns of its leader before it has the first entry, which contains the members.
    ///
    /// # Errors
    /// After `deadline`, with the ends of the logs.
    pub async fn wait_serving(&mut self, deadline: Duration) -> anyhow::Result<u64> {
        let running: Vec<u64> =
            self.members.iter_mut().filter_map(|member| member.is_running().then(|| member.id())).collect();
        let this = &*self;
        wait_for(&format!("members {running:?} to serve under one leader"), deadline, async || {
            let mut leader = None;
            for id in &running {
                let status =
                    this.member(*id).status().await.map_err(|error| format!("member {id}: {error:#}"))?;
                if status.state() != MemberState::Serving {
                    return Err(format!("member {id} is {:?}: {}", status.state(), status.state_reason));
                }
                if status.leader_id == 0 || !running.contains(&status.leader_id) {
                    return Err(format!(
                        "member {id} knows no running leader (it reports {})",
                        status.leader_id
                    ));
                }
                if status.leader_address.is_empty() {
                    return Err(format!("member {id} does not know the members yet"));
                }
                if *leader.get_or_insert(status.leader_id) != status.leader_id {
                    return Err(format!(
                        "member {id} follows {}, another member follows {leader:?}",
                        status.leader_id
                    ));
                }
            }
            leader.ok_or_else(|| "no member runs".to_owned())
        })
        .await
        .with_context(|| self.log_tails())
    }

    /// The member that reports itself as the leader and has followers.
    ///
    /// # Errors
    /// If there is none within 15 s.
    pub async fn leader(&self) -> anyhow::Result<u64> {
        wait_for("a leader", Duration::from_secs(15), async || {
            let mut best: Option<(u64, u64)> = None;
            for member in &self.members {
                let Ok(status) = member.status().await else { continue };
                if status.role() == RaftRole::Leader && best.is_none_or(|(term, _)| term < status.term) {
                    best = Some((status.term, member.id()));
                }
            }
            best.map(|(_, id)| id).ok_or_else(|| "no leader".to_owned())
        })
        .await
        .with_context(|| self.log_tails())
    }

    /// Waits until all running members have applied what the leader has applied now.
    ///
    /// # Errors
    /// After `deadline`.
    pub async fn wait_converged(&mut self, deadline: Duration) -> anyhow::Result<u64> {
        self.wait_serving(deadline).await?;
        // Directly after a start, a leader may not know its predecessor's commit index; a linearizable read determines
        // it.
        self.client()?.list_databases().await.context("a linearizable read")?;
        let leader = self.wait_serving(deadline).await?;
        let target = self.member(leader).status().await?.applied_index;
        let running: Vec<u64> =
            self.members.iter_mut().filter_map(|member| member.is_running().then(|| member.id())).collect();
        let this = &*self;
        wait_for(&format!("members {running:?} to apply index {target}"), deadline, async || {
            for id in &running {
                let status =
                    this.member(*id).status().await.map_err(|error| format!("member {id}: {error:#}"))?;
                if status.applied_index < target {
                    return Err(format!("member {id} is at {}", status.applied_index));
                }
            }
            Ok(())
        })
        .await
        .with_context(|| self.log_tails())?;
        Ok(target)
    }

    /// The ends of all members' logs, for error messages.
    pub fn log_tails(&self) -> String {
        let tails = self
            .members
            .iter()
            .map(|member| format!("--- the log of member {} ends with\n{}", member.id(), member.log_tail()));
        tails.collect::<Vec<_>>().join("\n")
    }

    /// The addresses of all members.
    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| member.address().to_owned()).collect()
    }

    /// The connection string for MongoDB's clients.
    pub fn connection_string(&self) -> String {
        format!("mongodb://{}/", self.endpoints().join(","))
    }

    /// A driver for the replica set.
    ///
    /// # Errors
    /// If the driver rejects its options.
    pub fn client(&self) -> anyhow::Result<Client> {
        self.client_with(ClientOptions::default())
    }

    /// A driver for the replica set with these options; the endpoints are filled in.
    ///
    /// # Errors
    /// If the driver rejects its options.
    pub fn client_with(&self, options: ClientOptions) -> anyhow::Result<Client> {
        let options = ClientOptions { endpoints: self.endpoints(), ..options };
        Client::connect_with(options, self.members[0].credentials()).context("a driver for the replica set")
    }

    /// Runs `coffer` with these arguments and the members' endpoints, without input.
    ///
    /// # Errors
    /// If the program can't be run.
    pub async fn coffer(&self, arguments: &[&str]) -> anyhow::Result<CliOutput> {
        self.cli().run(arguments).await
    }

    /// The command line, for runs with input.
    pub fn cli(&self) -> Cli {
        Cli::new(self.binaries.coffer.clone(), self.endpoints(), &self.members[0].tls)
    }

    /// Ends a successful test: checks the logs of all members, kills them and removes the directory.
    ///
    /// # Errors
    /// If a log contains a panic or an ERROR line that `expected_errors` (parts of lines) doesn't include.
    pub fn finish_expecting(mut self, expected_errors: &[&str]) -> anyhow::Result<()> {
        for member in self.members.iter_mut().chain(&mut self.departed) {
            member.kill();
        }
        for member in self.members.iter().chain(&self.departed) {
            member.check_logs(expected_errors)?;
        }
        self.folder.finish();
        Ok(())
    }

    /// [`Cluster::finish_expecting`] without expected errors.
    ///
    /// # Errors
    /// If a log contains a panic or an ERROR line.
    pub fn finish(self) -> anyhow::Result<()> {
        self.finish_expecting(&[])
    }
}

/// The file with the clock offset of member `id`.
fn clock_file(folder: &Path, id: u64) -> PathBuf {
    folder.join(format!("member-{id}/clock"))
}
