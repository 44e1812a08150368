//! Lets a member serve until there is a reason to end, and then shuts the member down in order.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use coffer_keys::audit;
use coffer_replica::help::hint;
use coffer_replica::{Expulsion, HandOverError, MemberState, hand_over_to_best, raft_failed};
use futures::future::OptionFuture;
use tokio::time::{Instant, timeout_at};

use super::start::StartedMember;
use super::{AUDIT_CLOSE, Ended, StopRequest, drain, jobs, stop_requested};
use crate::announce::announce_stopping;
use crate::boot::Running;
use crate::exit::Exit;
use crate::vitals::{self, ClockFile, NeedsRepair};

/// How long a member whose access was revoked looks for a successor. An available one takes over within milliseconds;
/// but usually the others are denied too, and the shutdown must not be delayed.
const REVOKED_HANDOVER: Duration = Duration::from_secs(1);

/// How long calls may continue after a storage failure: long enough to return an error.
const FAILED_DRAIN: Duration = Duration::from_millis(200);

/// Why a serving member stops.
enum End {
    /// The operator has asked for the stop.
    Asked,
    /// Encryption is being turned on or off, which only the next start can carry out.
    Restart,
    /// The admin database is damaged, which only the next start can repair.
    Repair,
    /// A peer has shown that this member must not take part in the replica set.
    Expelled(Expulsion),
    /// A locked tenant's key is still in memory, and only the end of the process removes the key.
    KeyLingers(String),
    /// Access to the customer key was revoked.
    Revoked(String),
    /// The log, a database, Raft or the server has failed.
    Failed(String),
}

/// Serves until there is a reason to end, and then transfers leadership, finishes running calls and closes the storage.
///
/// `revocation` returns when access to the customer key was revoked.
pub(super) async fn serve(
    started: StartedMember<'_>,
    running: Running,
    revocation: Pin<&mut impl Future<Output = String>>,
    stop: &mut StopRequest,
) -> Ended {
    // The rest of `started`, with the lock of the data directory, lives until this function returns.
    let StartedMember { config, ref host, ref rotator, ref backups, ref kill_switch, mut server, .. } =
        started;
    let Running { raft, engine, log, repair_failure } = running;
    let has_tried_repair = repair_failure.is_some();
    let keys = &rotator.keys;
    let member = &rotator.member;
    let runner = member.runner();
    audit::serve(member, &keys.audit);
    let needs_repair = member.serving().ok().map(|serving| {
        jobs::start_serving(rotator, backups, &serving, config);
        vitals::start(keys.clone(), serving, ClockFile::in_dir(&config.storage.data_dir), repair_failure)
    });
    let end = tokio::select! {
        () = stop_requested(stop) => End::Asked,
        () = rotator.restart_asked() => End::Restart,
        Some(NeedsRepair) = OptionFuture::from(needs_repair) => End::Repair,
        expulsion = member.expelled() => End::Expelled(expulsion),
        reason = revocation => End::Revoked(reason),
        reason = kill_switch.watch_tenant_locks(keys.clone()) => End::KeyLingers(reason),
        reason = log_failed(log.failed()) => End::Failed(format!("the Raft log: {reason}")),
        reason = raft_failed(&raft) => End::Failed(format!("Raft: {reason}")),
        ended = &mut server => End::Failed(format!("the server ended: {ended:?}")),
    };
    runner.serving().stop();
    let exit = match &end {
        End::Asked | End::Restart => Exit::Stopped,
        End::Repair => Exit::Storage,
        End::Expelled(removal @ Expulsion::Removed { .. }) => {
            tracing::warn!(reason = %removal, help = hint(Some(removal.help_code())), "this member shuts down");
            Exit::of_expulsion(removal)
        }
        End::Expelled(expulsion) => {
            tracing::error!(reason = %expulsion, help = hint(Some(expulsion.help_code())), "this member shuts down");
            Exit::of_expulsion(expulsion)
        }
        // The kill switch has logged these two reasons.
        End::KeyLingers(_) => Exit::Storage,
        End::Revoked(_) => Exit::Revoked,
        End::Failed(reason) => {
            tracing::error!(%reason, help = hint(Exit::Storage.help_code()), "this member shuts down");
            Exit::Storage
        }
    };
    let restart = match end {
        End::Restart | End::Repair => true,
        // Damage that has stopped the log needs no supervisor either, unless a repair has just failed.
        End::Failed(_) => {
            let record = engine.databases().damage_record();
            !has_tried_repair && !member.peers().is_empty() && record.cause().is_some() && record.is_saved()
        }
        End::Asked | End::Expelled(_) | End::KeyLingers(_) | End::Revoked(_) => false,
    };
    // An expelled member hands over nothing and closes nothing, so a hung disk must not keep its process for the timeouts of these steps.
    let limit = if matches!(end, End::Expelled(_)) { Duration::ZERO } else { config.stop.longest() };
    host.process.end_after(limit, exit, restart);
    let is_abrupt = matches!(end, End::Failed(_) | End::KeyLingers(_) | End::Expelled(_));
    let reason = match end {
        End::Asked => "stopping on request".to_owned(),
        End::Restart => "restarting to rebuild the data".to_owned(),
        End::Repair => "restarting to repair the admin database".to_owned(),
        End::Expelled(expulsion) => expulsion.to_string(),
        End::Failed(reason) | End::KeyLingers(reason) | End::Revoked(reason) => reason,
    };
    if is_abrupt {
        // Nothing is transferred, flushed or waited for: the next start continues with the content of the disk.
        keys.enter(MemberState::Stopping, reason);
        member.drain();
        runner.storage().stop();
        drain(server, Instant::now() + FAILED_DRAIN).await;
        keys.audit.close(AUDIT_CLOSE).await;
        return Ended { restart, ..Ended::now(exit, config) };
    }
    // First transfer leadership, while this member still answers its peers. This is part of the drain time: calls
    // continue meanwhile, and the minute from revocation to shutdown has no time for both.
    let drained = Instant::now() + config.stop.drain_timeout.0;
    let mut handover = config.stop.handover_timeout.min(config.stop.drain_timeout).0;
    if exit == Exit::Revoked {
        handover = handover.min(REVOKED_HANDOVER);
    }
    // Other members may be shutting down too. A stopping member starts no election, and is not chosen as the successor.
    raft.runtime_config().elect(false);
    announce_stopping(member, &log).await;
    match hand_over_to_best(member, &raft, &engine, &log, handover).await {
        Ok(leader) => tracing::info!(leader, "transferred leadership"),
        Err(HandOverError::NotLeader(_)) => {}
        Err(HandOverError::AllStopping) => {
            tracing::info!("all other members are stopping too, so leadership is not transferred");
            // Calls that wait for a majority can't succeed any more. Stopping Raft fails them now, instead of at the drain's deadline.
            drop(timeout_at(drained, raft.shutdown()).await);
        }
        Err(error) => tracing::warn!(%error, "stopping without a leadership transfer"),
    }
    keys.enter(MemberState::Stopping, reason);
    member.drain();
    drain(server, drained).await;
    // This deadline covers the closing below, and the blocking tasks that the runtime waits for afterwards.
    let closed = Instant::now() + config.stop.close_timeout.0;
    let close = async {
        // Jobs use the databases and the log, so all jobs must end before the storage closes.
        runner.storage().stop();
        tokio::join!(runner.process().ended(), runner.serving().ended(), runner.storage().ended());
        if exit == Exit::Stopped {
            // The last checkpoint gets half of the time, and closing the rest. A member whose key was revoked skips the checkpoint.
            let until = (Instant::now() + config.stop.close_timeout.0 / 2).into_std();
            let engine = engine.clone();
            match tokio::task::spawn_blocking(move || engine.databases().last_checkpoint(until)).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => {
                    tracing::warn!(%error, "the last checkpoint failed; the next start replays the log")
                }
                Err(error) => tracing::warn!(%error, "the task of the last checkpoint failed"),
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
            Err(error) => tracing::warn!(%error, "the task that closes the storage failed"),
        }
    };
    if timeout_at(closed, close).await.is_err() {
        tracing::warn!("storage did not close in time; no data is lost, because the log contains all writes");
    }
    keys.audit.close(closed.saturating_duration_since(Instant::now()).max(AUDIT_CLOSE)).await;
    Ended { exit, by: closed, restart }
}

/// Returns the reason when the Raft log has failed.
async fn log_failed(mut failed: tokio::sync::watch::Receiver<Option<String>>) -> String {
    let reason = match failed.wait_for(Option::is_some).await {
        Ok(reason) => reason.clone(),
        Err(_) => None,
    };
    reason.unwrap_or_else(|| "its writer is gone".to_owned())
}
