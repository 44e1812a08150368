//! Step 14 of the boot: recovers the databases. If an earlier run has found damage in the admin database, all databases are first
//! replaced by a peer's copy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::Keyring;
use coffer_keys::Keys;
use coffer_replica::transport::request_copy;
use coffer_replica::{MemberState, PeerCallError};
use coffer_storage::{DamageRecord, Engine, LogStore, Replacement, StorageOptions};
use tokio::time::{Instant, sleep};

use super::{BootError, blocking};

/// How long the member waits for a peer that can send a copy. The member then starts with its damaged admin database, if that opens at all, because
/// its vote may be what the replica set lacks.
const PATIENCE: Duration = Duration::from_secs(20);

/// An attempt that has lasted this long was copying data, so the patience begins anew after it.
const PROGRESS: Duration = Duration::from_secs(15);

/// The pause after each peer was asked once.
const PAUSE: Duration = Duration::from_millis(500);

/// Opens the databases and replays the log. Also returns why damaged databases were not repaired, if a repair was tried and has failed.
///
/// # Errors
/// [`BootError::NeedsRepair`] if the recovery has found damage that a peer may repair at the next start. [`BootError::Unrepaired`] if the
/// databases don't open, and no peer has supplied a copy. Otherwise the errors of the recovery.
pub(super) async fn recover_databases(
    keys: &Keys,
    options: &StorageOptions,
    keyring: &Keyring,
    log: &LogStore,
) -> Result<(Arc<Engine>, Option<String>), BootError> {
    let is_repairable =
        || !keys.member.peers().is_empty() && DamageRecord::read(options, keyring).cause().is_some();
    let repair = match is_repairable() {
        true => Some(replace_databases(keys, options, keyring, log).await),
        false => None,
    };
    keys.enter(MemberState::Recovering, "replaying the log");
    let recovered = {
        let options = options.clone();
        let keyring = keyring.clone();
        let log = log.clone();
        blocking(move || Engine::recover(&options, &keyring, &log)).await?
    };
    match (recovered, repair) {
        (Ok(engine), repair) => Ok((engine, repair.and_then(Result::err))),
        // The failure may have stopped the log, so the repair needs a new process.
        (Err(error), None) if is_repairable() => Err(BootError::NeedsRepair(error)),
        (Err(error), Some(Err(why))) => Err(BootError::Unrepaired { error, why }),
        (Err(error), _) => Err(error.into()),
    }
}

/// Asks the peers in turn for a copy, until one is installed. The error has each peer's last failure.
async fn replace_databases(
    keys: &Keys,
    options: &StorageOptions,
    keyring: &Keyring,
    log: &LogStore,
) -> Result<(), String> {
    let member = &keys.member;
    let replacement = Arc::new(Replacement::begin(options, keyring, log));
    let damaged_generation = keyring.generation();
    let mut peers: Vec<u64> = member.peers().into_keys().collect();
    let mut failures = BTreeMap::new();
    let mut gives_up = Instant::now() + PATIENCE;
    while !peers.is_empty() && Instant::now() < gives_up {
        for peer in peers.clone() {
            keys.enter(
                MemberState::Recovering,
                format!("the admin database is damaged: fetching a copy of all databases from member {peer}"),
            );
            let began = Instant::now();
            let copied = request_copy(member, peer, &replacement).await;
            // An installation can outlast the call, and its answer can be lost.
            until_unused(&replacement).await;
            if keyring.generation() != damaged_generation {
                tracing::info!(peer, took = ?began.elapsed(), "repaired the damaged databases from a peer");
                return Ok(());
            }
            let Err(error) = copied else { continue };
            tracing::warn!(peer, %error, "a peer has supplied no copy of the databases");
            if matches!(error, PeerCallError::Refused(_)) && began.elapsed() < PROGRESS {
                peers.retain(|other| *other != peer);
            }
            failures.insert(peer, format!("member {peer}: {error}"));
            if began.elapsed() >= PROGRESS {
                gives_up = Instant::now() + PATIENCE;
            }
        }
        sleep(PAUSE).await;
    }
    Err(Vec::from_iter(failures.into_values()).join("; "))
}

/// Waits until the task that receives a copy has ended, so that nothing else writes to the data directory.
async fn until_unused(replacement: &Arc<Replacement>) {
    while Arc::strong_count(replacement) > 1 {
        sleep(Duration::from_millis(10)).await;
    }
}
