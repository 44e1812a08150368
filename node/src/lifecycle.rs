//! Runs a member, from binding its ports to its exit.
//!
//! Invariants:
//! - Every reason to end is returned as a value to this module: except for panics, nothing else ends the process.
//! - The first failure of the log, of a database or of Raft ends the member: it never continues partially.
//! - Each step of a shutdown has a deadline; the process then ends, whatever still hangs.
//! - The customer key is monitored from the moment that it unsealed the member, in every state.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use coffer_access::Access;
use coffer_backup::Backups;
use coffer_commands::Context;
use coffer_commands::monitor::{self, MonitorOptions};
use coffer_front::server;
use coffer_keys::alerts::AlertKind;
use coffer_keys::cmk::{KeyAccess, Unsealing};
use coffer_keys::rotation::Rotator;
use coffer_keys::{Keys, audit, cmk, inventory, rotation, settings};
use coffer_proto::help::HelpCode;
use coffer_replica::help::hint;
use coffer_replica::raft_failed;
use coffer_replica::{HandOverError, Ineligible, Member, MemberIdentity, MemberState, hand_over};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::announce::{report_leadership, tell_stopping};
use crate::boot::{BootError, DataDir, IdentityFile, Opened, Origin, Ports, Running};
use crate::concerns::monitor_set;
use crate::config::{Config, MemoryPlan};
use crate::exit::Exit;
use crate::process::{self, Signals, hangups, possible_connections};
use crate::{boot, capacity, leader, machine_memory, metrics};

type Server = JoinHandle<Result<(), tonic::transport::Error>>;

/// How long a member whose access was revoked looks for a successor. An available one takes over within milliseconds;
/// but usually the others are denied too, and the shutdown must not be delayed.
const REVOKED_HANDOVER: Duration = Duration::from_secs(1);

/// How long calls may continue after a storage failure: long enough to return an error.
const FAILED_DRAIN: Duration = Duration::from_millis(200);

/// How long the last lines of the audit log may take.
const AUDIT_CLOSE: Duration = Duration::from_millis(500);

/// How a life ended.
pub(crate) struct Ended {
    /// Why.
    pub(crate) exit: Exit,
    /// By when the process ends, whatever still reads or writes.
    pub(crate) by: Instant,
    /// Whether the program is started again in the place of this process.
    pub(crate) restart: bool,
}

impl Ended {
    /// Nothing was closed yet.
    fn now(exit: Exit, config: &Config) -> Self {
        Self { exit, by: Instant::now() + config.stop.close_timeout.0, restart: false }
    }
}

/// Lives; returns why the process ends.
pub(crate) async fn run(config: &Config) -> Ended {
    let mut signals = match Signals::catch() {
        Ok(signals) => signals,
        Err(error) => {
            tracing::error!(%error, "can't handle signals");
            return Ended::now(Exit::Internal, config);
        }
    };
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let life = live(config, stopped);
    tokio::pin!(life);
    tokio::select! {
        ended = &mut life => return ended,
        signal = signals.next() => tracing::info!(signal, "stopping; a second signal ends the process immediately"),
    }
    stop.send_replace(true);
    tokio::select! {
        // Asked to stop, it does not start again, whatever it was about to do.
        ended = life => Ended { restart: false, ..ended },
        signal = signals.next() => {
            tracing::warn!(signal, "exiting immediately");
            Ended { exit: Exit::Killed, by: Instant::now(), restart: false }
        }
    }
}

type Stop = tokio::sync::watch::Receiver<bool>;

async fn live(config: &Config, mut stop: Stop) -> Ended {
    match start(config, &mut stop).await {
        Ok(ended) => ended,
        Err(error) => {
            tracing::error!(%error, help = hint(error.help_code()), "this member can't start");
            Ended::now(error.exit(), config)
        }
    }
}

/// Steps 4 to 7, then the rest of the boot while calls are answered.
async fn start(config: &Config, stop: &mut Stop) -> Result<Ended, BootError> {
    if config.storage.wipe_memory {
        coffer_storage::wipe_freed_memory();
    }
    let access_settings = config.access_settings()?;
    let reloads = hangups().map_err(|error| BootError::Internal(error.to_string()))?;
    // Step 4.
    let ports = Ports::bind(config).await?;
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
    let origin = Origin::new(data_dir.path()).read()?.origin;
    let file = IdentityFile::new(data_dir.path());
    let known = file.check(&identity.cluster_id, identity.member_id)? || data_dir.log_dir().exists();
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
    let access = KeyAccess::new(&config.encryption, identity.member_id)?;
    access.open_files(&config.storage.keyring_dir(), config.health.key_store());
    let member = Member::new(identity, config.member_limits());
    member.requests().memory().set_process(machine_memory::process(other_parts));
    let keys = Keys::new(member.clone(), access);
    let rotator = Rotator::new(keys.clone());
    let options =
        MonitorOptions { slow: config.log.slow_operation.0, collects_shapes: config.metrics.query_shapes };
    let commands =
        Context::new(Access::new(keys.clone(), access_settings), config.set_names()).monitored(options);
    let backups = Backups::new(commands.clone(), (&config.backup).into(), origin);
    member
        .set_configured(config.cluster.members.iter().map(|peer| (peer.id, peer.address.clone())).collect());
    member.set_routes(config.cluster.routes.clone());
    if let (Some(listener), Some(handle)) = (ports.metrics, metrics::start()) {
        tokio::spawn(metrics::serve(keys.clone(), listener, handle));
    }
    // Before calls are answered and the keystore is touched, so that no event is missing.
    audit::begin(&keys.audit, &keys.access, data_dir.audit_dir()).await;
    tokio::spawn(inventory::watch(keys.clone(), config.storage.data_dir.clone(), config.health.interval.0));
    tokio::spawn(coffer_access::watch(commands.access.clone(), reloads));
    tokio::spawn(coffer_access::verify_peers(commands.access.clone()));
    let connections = possible_connections(config.listen.max_connections);
    let server =
        server::spawn(commands.clone(), rotator.clone(), backups.clone(), ports.services, connections)
            .map_err(BootError::Internal)?;
    // Steps 8 and 9.
    let opened = tokio::select! {
        opened = boot::open_keyring(&rotator, config, known) => opened,
        () = stopped(stop) => return Ok(stop_early(&keys, Early::Asked, server, config).await),
    };
    let Opened { keyring, unsealing, ordered } = match opened {
        Ok(opened) => opened,
        Err(error) => return Ok(stop_early(&keys, Early::Failed(error), server, config).await),
    };
    audit::listen(&keys.audit, &keyring).await;
    if !keyring.report().memory_locked {
        let text = "can't lock the keys into memory: they may be written to swap space";
        keys.alerts.raise(AlertKind::MemoryNotLocked, "", text);
    }
    let mut watched = pin!(watched(&rotator, unsealing, config));
    // Steps 10 to 17.
    let booted = tokio::select! {
        booted = boot::bring_up(&rotator, config, &data_dir, &file, known, keyring, ordered) => booted,
        reason = &mut watched => {
            return Ok(stop_early(&keys, Early::Revoked(reason), server, config).await);
        }
        () = stopped(stop) => return Ok(stop_early(&keys, Early::Asked, server, config).await),
    };
    Ok(match booted {
        Ok(running) => serve(config, &rotator, &backups, running, watched, server, stop).await,
        Err(error) => stop_early(&keys, Early::Failed(error), server, config).await,
    })
}

/// Ends when access to the customer's key was revoked, with the reason.
async fn watched(rotator: &Arc<Rotator>, unsealed: Option<Unsealing>, config: &Config) -> String {
    match unsealed {
        Some(unsealed) => tokio::select! {
            reason = cmk::watch(rotator.keys.clone(), unsealed, config.health.policy()) => reason,
            () = rotator.is_off() => std::future::pending().await,
        },
        None => std::future::pending().await,
    }
}

async fn stopped(stop: &mut Stop) {
    // The sender lives as long as this future.
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Why a member that serves stops.
enum End {
    Asked,
    /// Work on keys is done by the next start.
    Restart,
    /// Only the end of the process removes a locked tenant's key from its memory.
    KeyLingers(String),
    Revoked(String),
    Failed(String),
}

async fn serve(
    config: &Config,
    rotator: &Arc<Rotator>,
    backups: &Arc<Backups>,
    running: Running,
    watched: Pin<&mut impl Future<Output = String>>,
    mut server: Server,
    stop: &mut Stop,
) -> Ended {
    let Running { raft, engine, log, checkpointer } = running;
    let keys = &rotator.keys;
    let member = &rotator.member;
    let commands = &backups.commands;
    audit::serve(member, &keys.audit);
    tokio::spawn(settings::follow(keys.clone(), config.key_settings()));
    let end = tokio::select! {
        never = monitor_set(member, &raft, &config.cluster) => match never {},
        never = report_leadership(&raft) => match never {},
        never = capacity::watch(keys) => match never {},
        never = rotation::complete_rotations(rotator) => match never {},
        never = leader::lead(commands, rotator, backups, &config.storage, config.health.policy()) => match never {},
        never = monitor::work(&commands.monitor) => match never {},
        never = coffer_commands::tenants::end_work_of_locked(commands) => match never {},
        never = coffer_keys::tenants::keep_healthy(keys, config.storage.scrub_policy()) => match never {},
        never = coffer_backup::work(backups) => match never {},
        () = stopped(stop) => End::Asked,
        () = rotator.restart_asked() => End::Restart,
        reason = watched => End::Revoked(reason),
        reason = coffer_keys::tenants::supervise(keys, config.health.policy()) => End::KeyLingers(reason),
        reason = log_failed(log.failed()) => End::Failed(format!("the Raft log: {reason}")),
        reason = raft_failed(&raft) => End::Failed(format!("Raft: {reason}")),
        ended = &mut server => End::Failed(format!("the server ended: {ended:?}")),
    };
    let exit = match &end {
        End::Asked | End::Restart => Exit::Stopped,
        End::KeyLingers(reason) => {
            tracing::error!(%reason, help = hint(Some(HelpCode::TenantStuck)), "this member restarts");
            // At once, as after a kill: what holds the key, such as a disk that hangs, would hold up any closing too.
            let error = process::restart();
            tracing::error!(%error, "can't restart this program: restart it manually");
            Exit::Storage
        }
        End::Revoked(reason) => {
            tracing::error!(%reason, help = hint(Exit::Revoked.help_code()), "this member shuts down");
            inventory::report(keys);
            Exit::Revoked
        }
        End::Failed(reason) => {
            tracing::error!(%reason, help = hint(Exit::Storage.help_code()), "this member shuts down");
            Exit::Storage
        }
    };
    let restart = matches!(end, End::Restart);
    process::end_after(config.stop.longest(), exit, restart);
    let reason = match end {
        End::Failed(reason) | End::KeyLingers(reason) => {
            // Nothing is transferred, flushed or waited for: the next start continues with the content of the disk.
            keys.enter(MemberState::Stopping, reason);
            member.drain();
            drain(server, Instant::now() + FAILED_DRAIN).await;
            keys.audit.close(AUDIT_CLOSE).await;
            return Ended::now(exit, config);
        }
        End::Asked => "stopping on request".to_owned(),
        End::Restart => "restarting to rebuild the data".to_owned(),
        End::Revoked(reason) => reason,
    };
    // First transfer leadership, while this member still answers its peers. This is part of the drain time: calls
    // continue meanwhile, and the minute from revocation to shutdown has no time for both.
    let drained = Instant::now() + config.stop.drain_timeout.0;
    let mut handover = config.stop.handover_timeout.min(config.stop.drain_timeout).0;
    if exit == Exit::Revoked {
        handover = handover.min(REVOKED_HANDOVER);
    }
    // Others may be shutting down too: they get no leadership, and don't start elections.
    raft.runtime_config().elect(false);
    tell_stopping(member, &log).await;
    match hand_over(&raft, None, &Ineligible::known(&engine, &log), handover).await {
        Ok(leader) => tracing::info!(leader, "transferred leadership"),
        Err(HandOverError::NotLeader(_)) => {}
        Err(HandOverError::AllStopping) => {
            tracing::info!("all other members are stopping too, so leadership is not transferred");
            // What still waits for a majority waits in vain, and would keep this member until the time to drain is over.
            drop(timeout_at(drained, raft.shutdown()).await);
        }
        Err(error) => tracing::warn!(%error, "stopping without a leadership transfer"),
    }
    keys.enter(MemberState::Stopping, reason);
    member.drain();
    drain(server, drained).await;
    // For what closes here and for what the runtime then waits for.
    let closed = Instant::now() + config.stop.close_timeout.0;
    let close = async {
        checkpointer.stop().await;
        if exit == Exit::Stopped {
            // Half of the time: the rest is for closing. A member whose key was taken away has none for this.
            let until = (Instant::now() + config.stop.close_timeout.0 / 2).into_std();
            let engine = engine.clone();
            match tokio::task::spawn_blocking(move || engine.databases().last_checkpoint(until)).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => {
                    tracing::warn!(%error, "the last checkpoint failed; the next start replays the log")
                }
                Err(error) => tracing::warn!(%error, "the last checkpoint"),
            }
        }
        if let Err(error) = raft.shutdown().await {
            tracing::warn!(%error, "Raft did not stop cleanly");
        }
        drop(raft);
        let closed = tokio::task::spawn_blocking(move || {
            engine.databases().close();
            log.close()
        });
        match closed.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the log did not close cleanly"),
            Err(error) => tracing::warn!(%error, "closing"),
        }
    };
    if timeout_at(closed, close).await.is_err() {
        tracing::warn!("storage did not close in time; no data is lost, because the log contains all writes");
    }
    keys.audit.close(closed.saturating_duration_since(Instant::now()).max(AUDIT_CLOSE)).await;
    Ended { exit, by: closed, restart }
}

/// Why a member that does not serve yet stops.
enum Early {
    Asked,
    Revoked(String),
    Failed(BootError),
}

/// A member that isn't serving has no leadership and no data to close.
async fn stop_early(keys: &Arc<Keys>, why: Early, server: Server, config: &Config) -> Ended {
    let (exit, reason) = match why {
        Early::Asked => (Exit::Stopped, "stopping on request".to_owned()),
        Early::Revoked(reason) => {
            tracing::error!(%reason, help = hint(Exit::Revoked.help_code()), "this member shuts down");
            inventory::report(keys);
            (Exit::Revoked, reason)
        }
        Early::Failed(error) => {
            // Said before the calls that run are waited for.
            tracing::error!(%error, help = hint(error.help_code()), "this member can't start");
            (error.exit(), error.to_string())
        }
    };
    keys.enter(MemberState::Stopping, reason);
    keys.member.drain();
    drain(server, Instant::now() + config.stop.drain_timeout.0).await;
    keys.audit.close(AUDIT_CLOSE).await;
    Ended::now(exit, config)
}

async fn drain(mut server: Server, until: Instant) {
    if timeout_at(until, &mut server).await.is_err() {
        tracing::info!("cancelling unfinished calls");
        server.abort();
    }
}

async fn log_failed(mut failed: tokio::sync::watch::Receiver<Option<String>>) -> String {
    let reason = match failed.wait_for(Option::is_some).await {
        Ok(reason) => reason.clone(),
        Err(_) => None,
    };
    reason.unwrap_or_else(|| "its writer is gone".to_owned())
}

#[cfg(test)]
mod tests {
    use coffer_keyring::keystore::is_encrypted;
    use coffer_keyring::kms::local::LocalKmsAdmin;
    use coffer_keyring::kms::{KeyName, Region};
    use coffer_keyring::{ClusterId, Keyring};
    use coffer_keys::cmk::Provider;
    use coffer_replica::Span;
    use tokio::time::timeout;

    use crate::config::MemberAddress;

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
        let life = tokio::spawn(async move { live(&config, stopped).await });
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
