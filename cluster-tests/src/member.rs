//! One member: its directory, its configuration, and its process.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use coffer_client::{Client, ClientOptions, Credentials};
use coffer_proto::v1::admin_client::AdminClient;
use coffer_proto::v1::{
    EncryptionStatus, KeysRequest, KeysResponse, MemberState, StateHashRequest, StateHashResponse,
    StatusRequest, StatusResponse,
};
use coffer_tls::ClientTls;
use rustix::process::Signal;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::chaos_socket;
use crate::cli::CliOutput;
use crate::files::replace_folder;
use crate::invariants::{ErrorWindow, clean_logs, clean_logs_outside};
use crate::process::{ChildProcess, tail};
use crate::settings::Settings;
use crate::wait::{POLL, wait_for};

/// The timeout of a request to a member. A member answers within milliseconds; a frozen one never.
const CALL: Duration = Duration::from_secs(2);

/// For a call that reads a whole database: each new try would start from its beginning. The caller's deadline ends it sooner.
const WHOLE_DATABASE: Duration = Duration::from_secs(600);

/// The timeout for a process to revert its own files and to kill itself.
const POWER_LOSS: Duration = Duration::from_secs(10);

/// The timeout of a command of `cofferd`, such as the restore of a benchmark.
const COMMAND: Duration = Duration::from_secs(300);

/// A member of a replica set under test.
#[derive(Debug)]
pub struct Member {
    id: u64,
    address: String,
    folder: PathBuf,
    program: PathBuf,
    settings: Settings,
    environment: Vec<(String, String)>,
    /// The control socket of a chaos build.
    chaos: Option<PathBuf>,
    /// The files that the harness connects with.
    pub(crate) tls: ClientTls,
    process: Option<ChildProcess>,
    logs: Vec<PathBuf>,
    /// Logs of starts that were expected to fail: they should contain an ERROR.
    refusals: Vec<PathBuf>,
    /// Logs of starts in which the member belonged to another replica set.
    foreign_logs: Vec<PathBuf>,
    /// The parts of the logs in which a fault explains some ERROR lines.
    error_windows: Vec<ErrorWindow>,
}

/// A place in the logs of a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogPosition {
    /// The index of the log, of which there is one for each start.
    log: usize,
    /// The line in that log, counted from 0.
    line: usize,
}

impl Member {
    /// A member that hasn't been started yet; writes its configuration into `folder`.
    ///
    /// # Errors
    /// If the directory can't be written.
    pub(crate) fn new(
        id: u64,
        address: String,
        folder: PathBuf,
        program: PathBuf,
        settings: Settings,
    ) -> anyhow::Result<Self> {
        fs::create_dir_all(folder.join("logs")).with_context(|| format!("creating {}", folder.display()))?;
        let logs = Vec::new();
        let refusals = Vec::new();
        let member = Self {
            id,
            address,
            folder,
            program,
            settings,
            environment: Vec::new(),
            chaos: None,
            tls: ClientTls::default(),
            process: None,
            logs,
            refusals,
            foreign_logs: Vec::new(),
            error_windows: Vec::new(),
        };
        member.write_config()?;
        Ok(member)
    }

    fn write_config(&self) -> anyhow::Result<()> {
        let path = self.config();
        fs::write(&path, self.settings.to_string()).with_context(|| format!("writing {}", path.display()))
    }

    /// Its id.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Its address for clients and peers, `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sets the address on which the member listens from its next start on. Peers and existing clients are not informed.
    pub(crate) fn listen_on(&mut self, address: String) -> anyhow::Result<()> {
        self.settings.text("listen.address", &address);
        self.address = address;
        self.write_config()
    }

    /// Its configuration file.
    pub fn config(&self) -> PathBuf {
        self.folder.join("cofferd.toml")
    }

    /// Its data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Its keystore.
    pub fn keystore(&self) -> PathBuf {
        self.data_dir().join("keyring/keystore.json")
    }

    /// Environment variables for its next starts, such as credentials.
    pub fn set_environment(&mut self, environment: Vec<(String, String)>) {
        self.environment = environment;
    }

    /// Changes its configuration, which the next start reads.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn configure(&mut self, change: impl FnOnce(&mut Settings)) -> anyhow::Result<()> {
        change(&mut self.settings);
        self.write_config()
    }

    /// Sets the program of its next starts, as an upgrade does.
    pub fn set_program(&mut self, program: PathBuf) {
        self.program = program;
    }

    /// Sets an environment variable for its next starts.
    pub fn environment(&mut self, name: &str, value: &str) {
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Runs a command of `cofferd`, such as `restore`, with its configuration and its environment.
    ///
    /// # Errors
    /// If it can't be started, or doesn't end.
    pub async fn cofferd(&self, arguments: &[&str]) -> anyhow::Result<CliOutput> {
        let mut command = tokio::process::Command::new(&self.program);
        command.args(arguments).arg("--config").arg(self.config());
        let output = command.envs(self.environment.clone()).kill_on_drop(true).output();
        let output = tokio::time::timeout(COMMAND, output).await;
        Ok(output.with_context(|| format!("cofferd {} did not end", arguments.join(" ")))??.into())
    }

    /// Runs a command of `cofferd` for as long as it takes, and returns the most resident memory that it was seen with, in bytes.
    ///
    /// # Errors
    /// If it fails.
    pub async fn cofferd_with_peak(&self, arguments: &[&str]) -> anyhow::Result<u64> {
        let config = self.config().display().to_string();
        let arguments = [arguments, &["--config", &config]].concat();
        let mut process = ChildProcess::start(&self.program, &arguments, self.folder.join("command.log"))?;
        let mut peak = 0;
        loop {
            peak = Self::memory_bytes(process.id(), "VmHWM:").unwrap_or(peak);
            if let Some(status) = process.exited() {
                anyhow::ensure!(status.success(), "{status}: {}", process.output());
                return Ok(peak);
            }
            tokio::time::sleep(crate::wait::POLL).await;
        }
    }

    /// Enables the control socket for its next starts, with a chaos build.
    pub(crate) fn take_chaos_commands(&mut self) {
        self.chaos = Some(self.folder.join("chaos"));
    }

    /// Sends a command, such as `disk enospc`, to a running member of a chaos build
    /// (`coffer_testkit::chaos::ChaosCommand` lists them), and returns its answer.
    ///
    /// # Errors
    /// If it is not a chaos build, doesn't run, or the command fails.
    pub async fn chaos(&self, command: &str) -> anyhow::Result<String> {
        let socket =
            self.chaos.as_deref().with_context(|| format!("member {} is not a chaos build", self.id))?;
        chaos_socket::ask(socket, command)
            .await
            .with_context(|| format!("sending member {}: {command}", self.id))
    }

    /// Simulates a power loss of a running member of a chaos build: unsynced data is lost, partly and torn as `seed`
    /// determines. Returns after its process has ended, with what was lost.
    ///
    /// # Errors
    /// If it is not a chaos build, or doesn't end by SIGKILL.
    pub async fn power_loss(&mut self, seed: u64) -> anyhow::Result<String> {
        // A process that has just started doesn't listen yet.
        let start = Instant::now();
        while let Err(error) = self.chaos("status").await {
            ensure!(start.elapsed() < POWER_LOSS && self.is_running(), "{error:#}");
            tokio::time::sleep(POLL).await;
        }
        let answer = self.chaos(&format!("power-loss {seed}")).await?;
        let status = self.exited(POWER_LOSS).await?;
        ensure!(
            status.signal() == Some(Signal::KILL.as_raw()),
            "member {} lost power, but exited with {status}",
            self.id
        );
        Ok(answer)
    }

    /// Starts it. It may not be ready when this returns.
    ///
    /// # Errors
    /// If it already runs or can't be started.
    pub fn start(&mut self) -> anyhow::Result<()> {
        if self.is_running() {
            bail!("member {} is already running", self.id);
        }
        let log = self.folder.join(format!("logs/start-{}.log", self.logs.len() + 1));
        let config = self.config();
        let config = config.to_str().context("a directory name that is not valid UTF-8")?;
        self.logs.push(log.clone());
        let mut environment = self.environment.clone();
        if let Some(socket) = &self.chaos {
            environment.push(("COFFER_CHAOS_SOCKET".to_owned(), socket.display().to_string()));
        }
        self.process =
            Some(ChildProcess::start_with(&self.program, &["--config", config], &environment, log)?);
        Ok(())
    }

    /// Whether its process runs (frozen or not).
    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(|process| process.exited().is_none())
    }

    fn process(&mut self) -> anyhow::Result<&mut ChildProcess> {
        let id = self.id;
        self.process.as_mut().with_context(|| format!("member {id} was not started"))
    }

    /// The process id.
    ///
    /// # Errors
    /// If it wasn't started.
    pub fn process_id(&mut self) -> anyhow::Result<u32> {
        Ok(self.process()?.id())
    }

    /// Kills it with SIGKILL, and waits for its end. Does nothing if it doesn't run.
    pub fn kill(&mut self) {
        // Dropping a process kills it and waits for it.
        self.process = None;
    }

    /// Freezes it: it keeps its connections, but answers nothing.
    ///
    /// # Errors
    /// If it doesn't run.
    pub fn freeze(&mut self) -> anyhow::Result<()> {
        self.process()?.freeze()
    }

    /// Resumes a frozen member.
    ///
    /// # Errors
    /// If it doesn't run.
    pub fn thaw(&mut self) -> anyhow::Result<()> {
        self.process()?.signal(Signal::CONT)
    }

    /// Replaces `to` by a directory that it writes to, as that is at one moment.
    ///
    /// # Errors
    /// If it doesn't run, or the copy fails.
    pub fn copy_while_frozen(&mut self, from: &Path, to: &Path) -> anyhow::Result<()> {
        self.freeze()?;
        let copied = replace_folder(from, to);
        self.thaw()?;
        copied
    }

    /// Sends SIGHUP, which reloads its certificates.
    ///
    /// # Errors
    /// If it doesn't run.
    pub fn reload(&mut self) -> anyhow::Result<()> {
        self.process()?.signal(Signal::HUP)
    }

    /// Sends SIGTERM, without waiting.
    ///
    /// # Errors
    /// If it doesn't run.
    pub fn terminate(&mut self) -> anyhow::Result<()> {
        self.process()?.signal(Signal::TERM)
    }

    /// Waits until it has exited.
    ///
    /// # Errors
    /// If it still runs after `deadline`.
    pub async fn exited(&mut self, deadline: Duration) -> anyhow::Result<ExitStatus> {
        let id = self.id;
        let status = self
            .process()?
            .wait(deadline)
            .await
            .with_context(|| format!("waiting for member {id} to exit"))?;
        self.process = None;
        Ok(status)
    }

    /// Its exit status, if it has exited and this wasn't reported yet.
    pub fn take_exit(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.exited()?;
        self.process = None;
        Some(status)
    }

    /// Its last start was expected to fail: its log may contain ERROR lines.
    pub fn expect_refusal(&mut self) {
        self.refusals.extend(self.logs.last().cloned());
    }

    /// Notes that the member's last start belongs to another replica set, whose errors and terms the invariants ignore.
    pub(crate) fn mark_start_as_foreign(&mut self) {
        self.expect_refusal();
        self.foreign_logs.extend(self.logs.last().cloned());
    }

    /// Where the member's logs end now.
    pub(crate) fn log_position(&self) -> LogPosition {
        LogPosition { log: self.logs.len().saturating_sub(1), line: self.output().lines().count() }
    }

    /// Accepts ERROR lines that contain one of `expected`, if the member has logged them between `from` and now.
    pub(crate) fn expect_errors_since(&mut self, from: LogPosition, expected: &'static [&'static str]) {
        let to = self.log_position();
        for (index, log) in self.logs.iter().enumerate().skip(from.log) {
            let first = if index == from.log { from.line } else { 0 };
            let end = if index == to.log { to.line } else { usize::MAX };
            self.error_windows.push(ErrorWindow { log: log.clone(), lines: first..end, expected });
        }
    }

    /// Starts it and waits until it has failed with exit status `code`. Returns its output.
    ///
    /// # Errors
    /// If it doesn't exit, or has another status.
    pub async fn start_refused(&mut self, code: i32, deadline: Duration) -> anyhow::Result<String> {
        self.start()?;
        let id = self.id;
        let wait = self.process()?.wait(deadline).await;
        let output = self.process()?.output();
        self.process = None;
        self.expect_refusal();
        let status = wait.with_context(|| format!("member {id} should have failed to start"))?;
        if status.code() != Some(code) {
            bail!("member {id} exited with {status} instead of {code}:\n{output}");
        }
        Ok(output)
    }

    /// The resident memory of its process in bytes.
    ///
    /// # Errors
    /// If it doesn't run.
    pub fn resident_bytes(&mut self) -> anyhow::Result<u64> {
        Self::memory_bytes(self.process_id()?, "VmRSS:")
    }

    /// The most memory that its process has had resident.
    ///
    /// # Errors
    /// If it isn't running.
    pub fn peak_resident_bytes(&mut self) -> anyhow::Result<u64> {
        Self::memory_bytes(self.process_id()?, "VmHWM:")
    }

    fn memory_bytes(process: u32, label: &str) -> anyhow::Result<u64> {
        let path = format!("/proc/{process}/status");
        let text = fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
        let kib =
            text.lines().find_map(|line| line.strip_prefix(label)?.trim().strip_suffix(" kB")?.parse().ok());
        kib.map(|kib: u64| kib * 1024).with_context(|| format!("{path} does not contain the resident memory"))
    }

    /// The logs of its starts, oldest first.
    pub fn logs(&self) -> &[PathBuf] {
        &self.logs
    }

    /// The logs of the starts in which the member belonged to the replica set under test, oldest first.
    pub(crate) fn own_logs(&self) -> impl Iterator<Item = &PathBuf> {
        self.logs.iter().filter(|log| !self.foreign_logs.contains(log))
    }

    /// Checks its logs: no panic, and no ERROR except in starts that were expected to fail and in lines that contain
    /// one of `expected`.
    ///
    /// # Errors
    /// The first unexpected line.
    pub fn check_logs(&self, expected: &[&str]) -> anyhow::Result<()> {
        let (refused, others): (Vec<_>, Vec<_>) =
            self.logs.iter().cloned().partition(|log| self.refusals.contains(log));
        clean_logs_outside(&others, expected, &self.error_windows)?;
        // Every line contains the empty text.
        clean_logs(&refused, &[""])
    }

    /// The end of its newest log.
    pub fn log_tail(&self) -> String {
        self.logs.last().map(|log| tail(log, 15)).unwrap_or_default()
    }

    /// The complete output of its last start.
    pub fn output(&self) -> String {
        self.logs
            .last()
            .and_then(|log| fs::read(log).ok())
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            .unwrap_or_default()
    }

    async fn channel(&self) -> anyhow::Result<Channel> {
        self.channel_within(CALL).await
    }

    async fn channel_within(&self, limit: Duration) -> anyhow::Result<Channel> {
        let endpoint =
            Endpoint::from_shared(format!("http://{}", self.address))?.connect_timeout(CALL).timeout(limit);
        if self.tls.ca.is_some() {
            return Ok(coffer_tls::channel(&endpoint, self.tls.clone()));
        }
        endpoint.connect().await.with_context(|| format!("connecting to member {}", self.id))
    }

    pub(crate) fn credentials(&self) -> Credentials {
        let trusting = self.tls.ca.iter().fold(Credentials::default(), Credentials::ca_file);
        self.tls.certificate.iter().fold(trusting, Credentials::certificate_file)
    }

    async fn admin(&self) -> anyhow::Result<AdminClient<Channel>> {
        Ok(AdminClient::new(self.channel().await?))
    }

    /// A gRPC channel, for calls that the driver doesn't support.
    ///
    /// # Errors
    /// If it can't be reached.
    pub async fn connect(&self) -> anyhow::Result<Channel> {
        self.channel().await
    }

    /// Its status.
    ///
    /// # Errors
    /// If it can't be reached or doesn't answer in time.
    pub async fn status(&self) -> anyhow::Result<StatusResponse> {
        // The channel's timeout ends with the head of the answer, and a member can freeze after that.
        let call = async { Ok(self.admin().await?.status(StatusRequest {}).await?.into_inner()) };
        tokio::time::timeout(CALL * 2, call).await.context("no complete answer")?
    }

    /// The state of its customer key, for [`wait_for`].
    ///
    /// # Errors
    /// If it can't be reached, or doesn't report the state.
    pub async fn key(&self) -> Result<EncryptionStatus, String> {
        let status = self.status().await.map_err(|error| format!("member {}: {error:#}", self.id))?;
        status.encryption.ok_or_else(|| format!("member {} does not report its encryption", self.id))
    }

    /// The kinds of its open alerts.
    ///
    /// # Errors
    /// If it can't be reached.
    pub async fn open_alerts(&self) -> Result<BTreeSet<String>, String> {
        let status = self.status().await.map_err(|error| format!("member {}: {error:#}", self.id))?;
        let own = status.alerts.into_iter().filter(|alert| alert.member_id == self.id);
        Ok(own.filter(|alert| alert.resolved.is_empty()).map(|alert| alert.kind).collect())
    }

    /// Its key hierarchy.
    ///
    /// # Errors
    /// If it can't be reached or has no keys.
    pub async fn keys(&self) -> anyhow::Result<KeysResponse> {
        Ok(self.admin().await?.keys(KeysRequest {}).await?.into_inner())
    }

    /// The hashes of the collections of `database`, once it has applied `at_least_index`.
    ///
    /// # Errors
    /// If it can't be reached or doesn't know the database.
    pub async fn state_hash(&self, database: &str, at_least_index: u64) -> anyhow::Result<StateHashResponse> {
        let request =
            StateHashRequest { database: database.into(), collection: String::new(), at_least_index };
        let mut request = tonic::Request::new(request);
        request.set_timeout(WHOLE_DATABASE);
        Ok(AdminClient::new(self.channel_within(WHOLE_DATABASE).await?)
            .state_hash(request)
            .await?
            .into_inner())
    }

    /// The member's status in the standard gRPC health service.
    ///
    /// # Errors
    /// If it can't be reached.
    pub async fn health(&self) -> anyhow::Result<ServingStatus> {
        let request = HealthCheckRequest { service: String::new() };
        let answer = HealthClient::new(self.channel().await?).check(request).await?.into_inner();
        Ok(answer.status())
    }

    /// A driver that connects only to this member.
    ///
    /// # Errors
    /// If the driver rejects the address.
    pub fn client(&self) -> anyhow::Result<Client> {
        self.client_with(ClientOptions::default())
    }

    /// A driver that connects only to this member, with these options; the endpoint is filled in.
    ///
    /// # Errors
    /// If the driver rejects its options.
    pub fn client_with(&self, options: ClientOptions) -> anyhow::Result<Client> {
        let endpoints = vec![self.address.clone()];
        let options = ClientOptions { learn_members: false, endpoints, ..options };
        Client::connect_with(options, self.credentials())
            .with_context(|| format!("a driver for member {}", self.id))
    }

    /// Waits until it is in `state`.
    ///
    /// # Errors
    /// After `deadline`, with the end of its log.
    pub async fn wait_state(&self, state: MemberState, deadline: Duration) -> anyhow::Result<StatusResponse> {
        wait_for(&format!("member {} to be {state:?}", self.id), deadline, async || {
            let status = self.status().await.map_err(|error| format!("{error:#}"))?;
            if status.state() == state {
                return Ok(status);
            }
            Err(format!("it is {:?}: {}", status.state(), status.state_reason))
        })
        .await
        .with_context(|| format!("its log ends with:\n{}", self.log_tail()))
    }
}
