//! Starts a member, and takes it through the boot until it serves. `crate::boot` lists the numbered steps.

use std::pin::pin;
use std::sync::Arc;

use coffer_access::Access;
use coffer_backup::Backups;
use coffer_commands::Context;
use coffer_commands::monitor::MonitorOptions;
use coffer_front::server;
use coffer_keys::alerts::AlertKind;
use coffer_keys::cmk::KeyAccess;
use coffer_keys::rotation::Rotator;
use coffer_keys::{Keys, audit, inventory};
use coffer_replica::{Member, MemberIdentity, MemberState};
use coffer_storage::StorageOptions;
use tokio::time::Instant;

use super::kill_switch::KillSwitch;
use super::serve::serve;
use super::{AUDIT_CLOSE, Ended, Host, Server, StopRequest, drain, log_failed_start, stop_requested};
use crate::boot::{BootError, DataDir, IdentityFile, Opened, Origin, Ports};
use crate::config::{Config, MemoryPlan};
use crate::exit::Exit;
use crate::process::{hangups, possible_connections};
use crate::vitals::ClockFile;
use crate::{boot, machine_memory, metrics};

/// A member that holds its ports and its data directory, and answers calls for its status. It has no keys and no data yet.
pub(crate) struct StartedMember<'a> {
    pub(super) config: &'a Config,
    pub(super) host: Host,
    /// The member's work on its keys, which also leads to the keys themselves.
    pub(crate) rotator: Arc<Rotator>,
    /// The member's work on backups, which also leads to the context of its commands.
    pub(crate) backups: Arc<Backups>,
    pub(super) server: Server,
    pub(super) kill_switch: KillSwitch,
    data_dir: DataDir,
    identity_file: IdentityFile,
    /// Whether an earlier start has used the data directory, which must then have a keystore.
    is_known: bool,
}

/// Steps 4 to 7 of the boot: binds the ports, locks the data directory, and starts to answer calls. [`StartedMember::run`] does the rest.
///
/// The member's tasks run on the current runtime, and some end only with that runtime. So each member needs a runtime of its own.
///
/// # Errors
/// A port or the data directory is unavailable, the directory belongs to another member, or the key service can't be set up.
pub(crate) async fn start(config: &Config, host: Host) -> Result<StartedMember<'_>, BootError> {
    if config.storage.wipe_memory {
        coffer_storage::wipe_freed_memory();
    }
    let reloads = hangups().map_err(|error| BootError::Internal(error.to_string()))?;
    // Step 4.
    let ports = Ports::bind(config).await?;
    // Nothing may be written into the mount point of a missing volume, so this part of step 6 comes first.
    if IdentityFile::new(&config.storage.data_dir).member()?.is_none() && !config.storage.keystore().exists()
    {
        boot::check_may_be_empty(config)?;
    }
    // Step 5.
    let data_dir = DataDir::open(&config.storage.data_dir)?;
    // Step 6.
    let identity = MemberIdentity {
        cluster_id: config
            .cluster
            .cluster_id()
            .ok_or_else(|| BootError::Internal("the configuration was not validated".to_owned()))?,
        member_id: config.cluster.member_id(),
        address: config.advertised_address().to_owned(),
    };
    let origin = Origin::new(data_dir.path()).read()?.into_origin();
    let identity_file = IdentityFile::new(data_dir.path());
    let is_known =
        identity_file.check(&identity.cluster_id, identity.member_id)? || data_dir.log_dir().exists();
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        cluster = %identity.cluster_id,
        member = %identity.member_id,
        address = config.listen_address(),
        data_dir = %data_dir.path().display(),
        "cofferd"
    );
    let MemoryPlan { budget, block_cache, requests, is_overdrawn, other_parts, .. } = config.memory();
    tracing::info!(budget, block_cache, requests, "memory in bytes");
    if is_overdrawn {
        tracing::warn!(
            "storage.block_cache and storage.write_buffers leave requests little memory: set limits.memory"
        );
    }
    // Step 7.
    let kill_switch =
        KillSwitch::new(host.process.clone()).map_err(|error| BootError::Internal(error.to_string()))?;
    let access = KeyAccess::monitored(&config.encryption, identity.member_id, Some(kill_switch.runtimes()))?;
    access.open_files(&config.storage.keyring_dir(), config.health.key_store());
    let member =
        Member::with_clock(identity, config.member_limits(), host.clock.clone(), host.pause_points.clone());
    if let Some(times) = ClockFile::in_dir(data_dir.path()).read() {
        member.time().remember(Some(times.trusted_ms), times.wrong_reading_ms);
    }
    member.requests().memory().set_process(machine_memory::process(other_parts));
    if let Some(warning) = machine_memory::budget_warning(budget, machine_memory::of_cgroup()) {
        tracing::warn!("{warning}");
        member.warn(warning);
    }
    let keys = Keys::new(member.clone(), access);
    let rotator = Rotator::new(keys.clone());
    let options =
        MonitorOptions { slow: config.log.slow_operation.0, collects_shapes: config.metrics.query_shapes };
    let commands =
        Context::new(Access::new(keys.clone(), host.access.clone()), config.set_names()).monitored(options);
    let backups = Backups::new(commands.clone(), (&config.backup).into(), origin);
    member.set_configured(config.cluster.addresses());
    member.set_routes(config.cluster.routes());
    if let (Some(listener), Some(handle)) = (ports.metrics, metrics::start()) {
        metrics::keep_up(member.runner().process(), handle.clone());
        tokio::spawn(metrics::serve(keys.clone(), listener, handle));
    }
    // The audit log opens before calls are answered and before the keystore is touched, so that no event is missing.
    audit::begin(&keys.audit, &keys.access, data_dir.audit_dir()).await;
    super::jobs::start_alerts(&keys);
    inventory::watch(&keys, config.storage.data_dir.clone(), config.health.interval.0);
    coffer_access::watch(&commands.access, reloads);
    coffer_access::verify_peers(&commands.access);
    let connections = possible_connections(config.listen.max_connections);
    let server =
        server::spawn(commands.clone(), rotator.clone(), backups.clone(), ports.services, connections)
            .map_err(BootError::Internal)?;
    Ok(StartedMember {
        config,
        host,
        rotator,
        backups,
        server,
        kill_switch,
        data_dir,
        identity_file,
        is_known,
    })
}

impl StartedMember<'_> {
    /// Unseals and recovers the member, and serves until `stop` is requested, the customer key is revoked, or the member fails.
    pub(crate) async fn run(self, stop: StopRequest) -> Ended {
        let member = self.rotator.member.clone();
        let ended = self.boot_and_serve(stop).await;
        match member.check_not_revoked() {
            Ok(()) => ended,
            // A revocation prevails over any other reason to end that has come before or beside the revocation.
            Err(_) => Ended { exit: Exit::Revoked, restart: false, ..ended },
        }
    }

    async fn boot_and_serve(self, mut stop: StopRequest) -> Ended {
        let config = self.config;
        let rotator = self.rotator.clone();
        let keys = &rotator.keys;
        // Steps 8 and 9.
        let opened = tokio::select! {
            opened = boot::open_keyring(&rotator, config, self.is_known) => opened.map_err(EarlyEnd::Failed),
            () = stop_requested(&mut stop) => Err(EarlyEnd::Asked),
        };
        let Opened { keyring, unsealing, ordered } = match opened {
            Ok(opened) => opened,
            Err(end) => return self.stop_early(end).await,
        };
        // The monitor starts before the next use of the disk.
        let mut revocation =
            pin!(self.kill_switch.watch_set_key(rotator.clone(), unsealing, config.health.policy()));
        audit::listen(&keys.audit, &keyring).await;
        if !keyring.report().memory_locked {
            let text = "can't lock the keys into memory: they may be written to swap space";
            keys.alerts.raise(AlertKind::MemoryNotLocked, "", text);
        }
        if keyring.encryption_enabled() && machine_memory::can_be_swapped_out() {
            let text = "documents in this member's memory may be written to swap space in plain text: forbid swap for the member, or encrypt the swap space";
            keys.alerts.raise(AlertKind::MemoryNotLocked, "swap", text);
        }
        let options = StorageOptions {
            disk: self.host.disk.clone(),
            clock: rotator.member.clock(),
            memory: rotator.member.requests().memory().clone(),
            ..boot::storage_options(config, &self.data_dir)
        };
        // Steps 10 to 17.
        let booted = tokio::select! {
            booted = boot::bring_up(&rotator, config, options, &self.identity_file, self.is_known, keyring, ordered) => {
                booted.map_err(EarlyEnd::Failed)
            }
            reason = &mut revocation => Err(EarlyEnd::Revoked(reason)),
            expulsion = rotator.member.expelled() => Err(EarlyEnd::Failed(expulsion.into())),
            () = stop_requested(&mut stop) => Err(EarlyEnd::Asked),
        };
        let booted = booted.and_then(|running| {
            let stores = Origin::new(self.data_dir.path()).stores_of_peers().map_err(EarlyEnd::Failed)?;
            self.backups.origin.stores_of_peers.get_or_init(|| stores);
            Ok(running)
        });
        match booted {
            Ok(running) => serve(self, running, revocation, &mut stop).await,
            Err(end) => self.stop_early(end).await,
        }
    }

    /// Stops a member that doesn't serve yet, and so has no leadership to transfer and no databases to close.
    async fn stop_early(self, end: EarlyEnd) -> Ended {
        let keys = &self.rotator.keys;
        let restart = matches!(end, EarlyEnd::Failed(BootError::NeedsRepair(_)));
        let (exit, reason) = match end {
            EarlyEnd::Asked => (Exit::Stopped, "stopping on request".to_owned()),
            EarlyEnd::Revoked(reason) => (Exit::Revoked, reason),
            EarlyEnd::Failed(error) => {
                // The error is logged before the wait for running calls, which can take seconds.
                log_failed_start(&error);
                (error.exit(), error.to_string())
            }
        };
        keys.enter(MemberState::Stopping, reason);
        keys.member.drain();
        keys.member.runner().storage().stop();
        drain(self.server, Instant::now() + self.config.stop.drain_timeout.0).await;
        keys.audit.close(AUDIT_CLOSE).await;
        Ended { restart, ..Ended::now(exit, self.config) }
    }
}

/// Why a member stops before it serves.
enum EarlyEnd {
    Asked,
    Revoked(String),
    Failed(BootError),
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use coffer_keyring::keystore::is_encrypted;
    use coffer_keyring::kms::local::LocalKmsAdmin;
    use coffer_keyring::kms::{KeyName, Region};
    use coffer_keyring::{ClusterId, Keyring};
    use coffer_keys::cmk::Provider;
    use coffer_replica::Span;
    use tokio::time::timeout;

    use crate::config::MemberAddress;
    use crate::lifecycle::run_on_this_machine;

    use super::*;

    /// A member whose peers never answer, so that it never serves.
    fn lonely(dir: &std::path::Path, cmk: String) -> Config {
        let mut config = Config::default();
        config.cluster.id = ClusterId::generate().to_string();
        config.cluster.member_id = 1;
        config.cluster.members =
            (1..=3).map(|id| MemberAddress { id, address: format!("127.0.0.1:{id}") }).collect();
        config.listen.address = "127.0.0.1:0".to_owned();
        config.storage.data_dir = dir.join("data");
        config.encryption.provider = Provider::Local;
        config.encryption.cmk_arn = cmk;
        config.encryption.local_dir = dir.join("kms");
        config.health.interval = Span::millis(50);
        config.health.confirm = Span::millis(20);
        config.check().unwrap();
        config
    }

    /// Runs with `config` until `unsealed` reports that the key was used, then revokes the key, and checks that this
    /// ends the member.
    async fn ends_by_revocation(
        config: Config,
        (admin, cmk): (LocalKmsAdmin, KeyName),
        unsealed: impl Fn() -> bool,
    ) {
        let (_stop, stopped) = tokio::sync::watch::channel(false);
        let life = tokio::spawn(async move { run_on_this_machine(&config, stopped).await });
        timeout(Duration::from_secs(60), async {
            while !unsealed() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await
        .unwrap();
        assert!(!life.is_finished(), "it waits for its peers");
        admin.disable(&cmk).unwrap();
        let ended = timeout(Duration::from_secs(60), life).await.unwrap().unwrap();
        assert_eq!(ended.exit, Exit::Revoked);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_revocation_ends_a_member_that_waits_for_its_peers() {
        let dir = tempfile::tempdir().unwrap();
        let admin = LocalKmsAdmin::new(&dir.path().join("kms"));
        let cmk = admin.create(&Region::parse("eu-central-1").unwrap(), false).unwrap();
        let config = lonely(dir.path(), cmk.to_string());
        // The log is opened after unsealing; then the peers are asked.
        let log = dir.path().join("data/raft/segment-00000001.log");
        ends_by_revocation(config, (admin, cmk), || log.exists()).await;
    }

    /// What is rebuilt may take longer than the pause between two looks at the key, and with nothing in it still takes longer than 50 ms.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_revocation_ends_a_member_that_has_just_turned_encryption_on() {
        let dir = tempfile::tempdir().unwrap();
        let admin = LocalKmsAdmin::new(&dir.path().join("kms"));
        let cmk = admin.create(&Region::parse("eu-central-1").unwrap(), false).unwrap();
        let mut config = lonely(dir.path(), cmk.to_string());
        config.encryption.allow_off = true;
        let keystore = config.storage.keystore();
        let cluster = ClusterId::parse(&config.cluster.id).unwrap();
        let plain = Keyring::create_plain(&keystore, cluster, config.cluster.member_id()).unwrap();
        plain.order_form_change(true, 1).unwrap();
        drop(plain);

        let sealed = || is_encrypted(&keystore).ok().flatten() == Some(true);
        ends_by_revocation(config, (admin, cmk), sealed).await;
    }
}
