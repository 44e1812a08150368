//! The start of a member, in numbered steps:
//!
//! | step | what | where |
//! | --- | --- | --- |
//! | 1, 2 | arguments, configuration | `program` |
//! | 3 | logging, panic handling, process limits | `program` |
//! | 4 | ports bound | [`Ports`] |
//! | 5 | data directory created and locked | [`DataDir`] |
//! | 6 | identity checked | [`IdentityFile`] |
//! | 7 | calls answered: status, health, peers' questions | `server` |
//! | 8, 9 | keystore read and confirmed, the customer key verified, master key unwrapped or created | [`Unseal`] |
//! | | encryption enabled or disabled for all data, if ordered | `form` |
//! | 10 | the key monitored from here on; identity written, once | [`IdentityFile`] |
//! | 11 | log opened: from here on peers are answered | `LogStore` |
//! | 12 | peers asked what they remember of this member, and what they were restored from | [`Peers`], `origin` |
//! | 13 | incarnation increased; its key shown to peers, and theirs loaded | `Keyring`, `PeerTrust` |
//! | 14 | databases recovered | `Engine` |
//! | 15, 16 | Raft set up, services connected, Raft started | `raft` |
//! | 17 | a new replica set initialized | `raft` |
//!
//! Invariants:
//! - After a failed step, the next start can continue.
//! - While keys are in memory, the customer key is monitored: a revocation stops a starting member like a serving one.
//! - Before step 11 no data is readable; before step 16 this member neither votes nor acknowledges entries.

mod confirm;
mod data_dir;
mod election_clock;
mod error;
mod form;
mod identity_file;
mod origin;
mod peers;
mod ports;
mod raft;
mod rollback_check;
#[cfg(any(test, feature = "simulation"))]
pub(crate) mod rollback_simulation;
mod unseal;

use std::path::Path;
use std::sync::Arc;

use coffer_keyring::keystore::is_encrypted;
use coffer_keyring::{Keyring, KeystoreError, SealedKeystore};
use coffer_keys::Keys;
use coffer_keys::cmk::{KmsStatus, Unsealing, warn_of_local};
use coffer_keys::rotation::{Rotator, may_turn_off};
use coffer_replica::{Concern, MemberIdentity, MemberState, has_cluster};
use coffer_storage::raft::Raft;
use coffer_storage::{
    Checkpointer, CheckpointerHandle, Engine, LogStore, StorageOptions, remove_clear_copies,
};
use form::Ordered;
use peers::Peers;
use unseal::{Unseal, Unsealed, adopt_cached};

use crate::config::{Config, Size};

pub(crate) use data_dir::DataDir;
pub use error::BootError;
pub(crate) use identity_file::IdentityFile;
pub(crate) use origin::Origin;
pub(crate) use ports::Ports;
pub use rollback_check::RolledBack;

/// A member that runs.
pub(crate) struct Running {
    pub(crate) raft: Raft,
    pub(crate) engine: Arc<Engine>,
    pub(crate) log: LogStore,
    pub(crate) checkpointer: CheckpointerHandle,
}

/// Steps 10 to 17, with the keys of steps 8 and 9. Runs until the member serves, however long its peers are silent;
/// dropping the future abandons the boot.
pub(crate) async fn bring_up(
    rotator: &Arc<Rotator>,
    config: &Config,
    options: StorageOptions,
    identity: &IdentityFile,
    known: bool,
    keyring: Keyring,
    ordered: Option<Ordered>,
) -> Result<Running, BootError> {
    let keys = &rotator.keys;
    let ids = keys.member.identity();
    let keyring = match ordered {
        Some(ordered) => {
            form::carry_out(rotator, &config.health.policy(), &options, keyring, ordered).await?
        }
        None => keyring,
    };
    // Step 10: only now, so that a directory gets its identity after its key was verified.
    if !known {
        identity.write(&ids.cluster_id, ids.member_id)?;
    }
    keys.enter(MemberState::Recovering, "opening the log");
    // Step 11.
    // Every start opens the log before it is counted, so a member that was counted has one. Opened without its files, the
    // log would be a new one, which forgot every vote.
    if keyring.incarnation().0 > 0 && !LogStore::exists(&options, &keyring)? {
        return Err(BootError::LogGone { path: options.raft_dir(keyring.raft_generation()) });
    }
    let log = {
        let options = options.clone();
        let keyring = keyring.clone();
        blocking(move || LogStore::open(&options, &keyring)).await??
    };
    keys.member.set_log(log.clone());
    check_address(keys, &log);
    // Step 12.
    let started = has_cluster(&log);
    let mut peers = Peers::new(
        keys.member.clone(),
        &log,
        &config.cluster,
        keyring.incarnation().0,
        config.raft.recall_timeout.0,
    );
    peers.ask_majority().await?;
    Origin::new(&options.data_dir).read()?.compare(&keys.member, &log).await?;
    let starts_set = !started && is_first(config) && peers.ask_to_start_set().await?;
    // Step 13: after the question, because the answers are compared with what was; before Raft, because a vote carries it.
    let incarnation = {
        let keyring = keyring.clone();
        blocking(move || keyring.next_incarnation()).await??
    };
    keys.member.set_incarnation(incarnation.0);
    {
        let trust = keys.member.trust().clone();
        let keyring = keyring.clone();
        let log = log.clone();
        blocking(move || trust.start(&keyring, &log)).await??;
    }
    // Step 14.
    keys.enter(MemberState::Recovering, "replaying the log");
    let engine = {
        let keyring = keyring.clone();
        let log = log.clone();
        blocking(move || Engine::recover(&options, &keyring, &log)).await??
    };
    coffer_backup::hold_log(&engine, &(&config.backup).into());
    // Steps 15 and 16.
    let raft = raft::build(&keys.member, &config.cluster, &config.raft, log.clone(), engine.clone()).await?;
    raft::run(&keys.member, &config.raft, &raft, engine.clone(), log.clone(), keyring);
    let checkpointer = Checkpointer::spawn(engine.clone(), log.clone(), raft.clone());
    // Step 17.
    if starts_set {
        raft::start_set(&raft, &config.cluster).await?;
    }
    Ok(Running { raft, engine, log, checkpointer })
}

/// What a member with encryption off says at its start and in its status.
const OFF: &str = "encryption is off: all data is written unencrypted";

/// Other members can't reach a member that moved until the replica set knows its new address.
fn check_address(keys: &Keys, log: &LogStore) {
    let identity = keys.member.identity();
    let stored = log.known_membership();
    let known = stored.as_ref().and_then(|stored| stored.membership().get_node(&identity.member_id.0));
    if let Some(node) = known.filter(|node| node.addr != identity.address) {
        keys.member.concern(
            Concern::Address,
            Some(format!(
                "the replica set knows this member's address as {}, but it is configured as {}",
                node.addr, identity.address
            )),
        );
    }
}

/// The member that starts the replica set: the configured one with the lowest id.
fn is_first(config: &Config) -> bool {
    config.cluster.members.iter().map(|member| member.id).min() == Some(config.cluster.member_id)
}

/// The keys of a member, after steps 8 and 9.
pub(crate) struct Opened {
    pub(crate) keyring: Keyring,
    /// When and in which Region the customer key was used: it is monitored from then on. `None` with encryption off.
    pub(crate) unsealing: Option<Unsealing>,
    /// A change of form that this start carries out.
    pub(crate) ordered: Option<Ordered>,
}

/// Steps 8 and 9. Runs until the customer key is available, however long the member is sealed.
///
/// The keystore determines whether a member's data is encrypted; the configuration determines it at the first start,
/// and whether an unencrypted keystore is accepted, since anyone who can write to the disk could create one.
pub(crate) async fn open_keyring(
    rotator: &Arc<Rotator>,
    config: &Config,
    known: bool,
) -> Result<Opened, BootError> {
    let keys = &rotator.keys;
    let path = config.storage.keystore();
    let stored = {
        let path = path.clone();
        blocking(move || is_encrypted(&path)).await??
    };
    if stored == Some(false) && !may_turn_off(&config.encryption) {
        return Err(KeystoreError::EncryptionIsOff { path }.into());
    }
    if stored == Some(true) {
        let path = path.clone();
        let ids = keys.member.identity().clone();
        let options = StorageOptions::new(&config.storage.data_dir);
        blocking(move || remove_readable(&path, &ids, &options)).await??;
    }
    let policy = config.health.policy();
    let (keyring, unsealing) = if stored.unwrap_or(config.encryption.enabled) {
        warn_of_form(keys, true);
        // Its file may still say off, from before the replica set was encrypted.
        keys.set_kms_status(|status| *status = KmsStatus::new(&keys.access, true));
        let unseal = Unseal { keys: keys.clone(), policy, keystore: path };
        let Unsealed { keyring, unsealing } = unseal.until_unsealed(known).await?;
        (keyring, Some(unsealing))
    } else {
        (open_plain(keys, config, known).await?, None)
    };
    show_form(keys, &keyring);
    Ok(match form::prepare(rotator, &policy, &keyring).await? {
        Some((ordered, sealing)) => {
            Opened { keyring, unsealing: unsealing.or(sealing), ordered: Some(ordered) }
        }
        None => Opened { keyring, unsealing, ordered: None },
    })
}

/// Removes unencrypted copies left by a change of encryption, even while the member is sealed.
fn remove_readable(path: &Path, ids: &MemberIdentity, options: &StorageOptions) -> Result<(), BootError> {
    let Some(sealed) = SealedKeystore::open(path, &ids.cluster_id, ids.member_id)? else { return Ok(()) };
    let (generation, log, ordered) = sealed.form();
    let turning_off = ordered.is_some_and(|order| !order.encryption);
    Ok(remove_clear_copies(options, generation, log, turning_off)?)
}

/// Makes the warnings those of encrypted data, or of unencrypted data.
fn warn_of_form(keys: &Keys, is_encrypted: bool) {
    if is_encrypted {
        keys.member.withdraw_warning(OFF)
    } else {
        keys.member.warn(OFF)
    }
    warn_of_local(keys, is_encrypted);
}

/// Has the status say which form the data have.
fn show_form(keys: &Keys, keyring: &Keyring) {
    warn_of_form(keys, keyring.encryption_enabled());
    let provider = keys.access.provider_name();
    let wrap = keyring.wrap_info();
    keys.set_kms_status(|status| {
        status.enabled = wrap.is_some();
        status.provider = if wrap.is_some() { provider } else { "none" };
        status.cmk_arn = wrap.as_ref().map(|wrap| wrap.cmk.to_string()).unwrap_or_default();
        if wrap.is_none() {
            status.region.clear();
            status.home_region.clear();
        }
    });
}

async fn open_plain(keys: &Arc<Keys>, config: &Config, known: bool) -> Result<Keyring, BootError> {
    tracing::warn!("{OFF}");
    let path = config.storage.keystore();
    let cluster = keys.member.identity().cluster_id.clone();
    let id = keys.member.identity().member_id;
    let keyring = blocking(move || match Keyring::open_plain(&path, &cluster, id)? {
        Some(keyring) => Ok(keyring),
        None if known => Err(BootError::KeystoreGone { path }),
        None => Ok(Keyring::create_plain(&path, cluster, id)?),
    })
    .await??;
    adopt_cached(keys, keyring.settings().as_deref());
    Ok(keyring)
}

pub(crate) fn storage_options(config: &Config, data_dir: &DataDir) -> StorageOptions {
    let storage = &config.storage;
    let mut options = StorageOptions::new(data_dir.path());
    let memory = config.memory();
    options.block_cache_bytes = Size(memory.block_cache).as_usize();
    options.own_caches = storage.wipe_memory;
    options.write_buffer_bytes = Size(memory.write_buffers).as_usize();
    options.max_open_databases = memory.open_databases();
    options.max_descriptors = crate::process::database_descriptors(config.listen.max_connections);
    options.reserve_bytes = storage.reserve_bytes(data_dir.disk_bytes());
    options.max_log_bytes = storage.max_log_size.0;
    options.max_replay_bytes = storage.max_replay_size.0;
    options.read_memory_bytes = storage.read_memory.as_usize();
    options.max_temporary_bytes = storage.max_temporary_size.0;
    options.background_threads = storage.background_threads;
    options
}

/// Runs blocking disk operations on their own thread.
async fn blocking<T: Send + 'static>(call: impl FnOnce() -> T + Send + 'static) -> Result<T, BootError> {
    tokio::task::spawn_blocking(call).await.map_err(|error| BootError::Internal(error.to_string()))
}
