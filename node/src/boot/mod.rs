//! The boot of a member: everything from the start of the process until the member serves. Comments elsewhere refer to
//! the steps by these numbers.
//!
//! | step | what happens | where |
//! | --- | --- | --- |
//! | 1, 2 | parse the arguments and load the configuration | `program` |
//! | 3 | set up logging, panic handling and process limits | `program` |
//! | 4 | bind the ports | [`Ports`] |
//! | 5 | create and lock the data directory | [`DataDir`] |
//! | 6 | check that the directory belongs to this member, or may be empty | [`IdentityFile`], `empty_directory` |
//! | 7 | start to answer the calls that need no data, such as status and health | `server` |
//! | 8, 9 | confirm and probe the keystore's customer key, then unwrap or create the master key | [`Unseal`] |
//! | | encrypt or decrypt all data, if the leader has ordered that | `form` |
//! | 10 | write the identity file, at the first start only | [`IdentityFile`] |
//! | 11 | open the Raft log, after which the rollback checks of peers are answered | `LogStore` |
//! | 12 | run the rollback check, and compare restore origins with the peers | [`Peers`], `origin` |
//! | 13 | increment the incarnation, and load the keys that authenticate members | `Keyring`, `PeerTrust` |
//! | 14 | replace all databases by a peer's copy if the admin database is damaged, and recover them | `repair`, `Engine` |
//! | 15, 16 | build Raft, start it, and give the services access to it | `raft` |
//! | 17 | initialize the replica set, if it is new | `raft` |
//!
//! Invariants:
//! - A failed step leaves the data directory in a state from which the next start can continue.
//! - The customer key is monitored from the end of step 9, when the keys are in memory. So a revocation stops a
//!   starting member just as it stops a serving one.
//! - Before step 11 no data can be read. Before step 16 this member neither votes nor acknowledges entries.

mod confirm;
mod data_dir;
mod election_clock;
mod empty_directory;
mod error;
mod form;
mod identity_file;
mod joining;
mod origin;
mod peers;
mod ports;
mod raft;
mod repair;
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
use coffer_replica::{MemberIdentity, MemberState, has_cluster};
use coffer_storage::raft::Raft;
use coffer_storage::{Engine, LogStore, StorageOptions, remove_clear_copies};
use form::Ordered;
use peers::Peers;
use unseal::{Unseal, Unsealed, adopt_cached};

use crate::config::{Config, Size};

pub(crate) use data_dir::DataDir;
pub(crate) use empty_directory::{check_may_be_empty, keep_marker};
pub use error::BootError;
pub(crate) use identity_file::IdentityFile;
pub(crate) use origin::{Origin, RecoveryStart};
pub(crate) use ports::Ports;
pub use rollback_check::RolledBack;

/// The running parts of a member that has completed its boot.
pub(crate) struct Running {
    pub(crate) raft: Raft,
    pub(crate) engine: Arc<Engine>,
    pub(crate) log: LogStore,
    /// Why damaged databases were not repaired at this start.
    pub(crate) repair_failure: Option<String>,
}

/// Runs steps 10 to 17 of the boot with the `keyring` from [`open_keyring`], after carrying out the change of
/// encryption in `ordered`, if any. `known` says that an earlier start has used the data directory.
///
/// Waits for the peers without a time limit. Dropping the future abandons the boot.
///
/// # Errors
/// The data directory was rolled back, has lost its log, or was restored from another origin than a peer's. Also if the
/// disk fails, or the log, the databases or Raft can't be opened.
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
    // Step 10. The identity is written only now, so that a first start with an unusable key doesn't claim the
    // directory. A directory with an identity but no keystore would be refused at the next start.
    if !known {
        identity.write(&ids.cluster_id, ids.member_id)?;
    }
    keys.enter(MemberState::Recovering, "opening the log");
    // Step 11. Every start opens the log before it increments the incarnation, so a member with an incarnation above 0
    // must have a log. If the files are missing, `LogStore::open` would create an empty log, and the member would
    // forget its votes.
    if keyring.incarnation().0 > 0 && !LogStore::exists(&options, &keyring)? {
        return Err(BootError::LogGone { path: options.raft_dir(keyring.raft_generation()) });
    }
    let log = {
        let options = options.clone();
        let keyring = keyring.clone();
        blocking(move || LogStore::open(&options, &keyring)).await??
    };
    if let Some(features) = config.cluster.held_features() {
        log.peer_memory().hold(features);
    }
    let started = has_cluster(&log);
    if !started {
        check_may_be_empty(config)?;
    }
    keys.member.set_log(log.clone());
    // Step 12.
    let mut peers = Peers::new(
        keys.member.clone(),
        &log,
        &config.cluster,
        keyring.incarnation().0,
        config.raft.recall_timeout.0,
    );
    peers.ask_majority().await?;
    Origin::new(&options.data_dir).compare(&keys.member, &log).await?;
    let starts_set = !started && is_first(config) && peers.ask_to_start_set().await?;
    // Step 13. This must follow the rollback check, which compares the peers' records with the previous incarnation. It
    // must precede Raft, whose messages carry the new incarnation to the peers.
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
    let (engine, repair_failure) = repair::recover_databases(keys, &options, &keyring, &log).await?;
    // This must precede the checkpointer, which could otherwise purge entries that backups have not shipped yet.
    coffer_backup::hold_log(&engine, &(&config.backup).into());
    // Steps 15 and 16.
    let raft = raft::build(&keys.member, &config.cluster, &config.raft, log.clone(), engine.clone()).await?;
    raft::run(&keys.member, &config.raft, &raft, engine.clone(), log.clone(), keyring);
    crate::storage_jobs::start(keys.member.runner().storage(), &engine, &log, &raft);
    // Step 17.
    if starts_set {
        raft::start_set(&keys.member, &raft, &config.cluster).await?;
    }
    Ok(Running { raft, engine, log, repair_failure })
}

/// The warning that a member with encryption off logs at its start and shows in its status.
const OFF: &str = "encryption is off: all data is written unencrypted";

/// Whether this member is the one that initializes a new replica set: the configured member with the lowest id.
fn is_first(config: &Config) -> bool {
    config.cluster.members.iter().map(|member| member.id).min() == Some(config.cluster.member_id)
}

/// The result of steps 8 and 9: the member's keys, ready for use.
pub(crate) struct Opened {
    pub(crate) keyring: Keyring,
    /// When and in which Region the customer key was used, which is the starting point for monitoring that key. `None`
    /// if encryption is off and stays off.
    pub(crate) unsealing: Option<Unsealing>,
    /// The prepared change that turns encryption on or off during this start, if the leader has ordered one.
    pub(crate) ordered: Option<Ordered>,
}

/// Runs steps 8 and 9 of the boot: opens the keystore, or creates it at the first start, and prepares any ordered
/// change of encryption. `known` says that an earlier start has used the data directory, so a keystore must exist.
/// While the customer key is unavailable, the member stays sealed and this function waits without a time limit.
///
/// An existing keystore determines whether the member's data is encrypted; `encryption.enabled` decides that only for a
/// new keystore, and only if the replica set that the member joins is not encrypted. But an unencrypted keystore is accepted only if the configuration allows it, because anyone who can
/// write to the disk could have created one.
///
/// # Errors
/// The keystore is missing although the directory is `known`, can't be read or written, is corrupted, belongs to
/// another member, or is unencrypted against the configuration. Also if encryption needs a key and none is named.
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
    let encrypts = match stored {
        Some(is_encrypted) => is_encrypted,
        None => {
            config.encryption.enabled || (!known && joining::adopt_encryption_of_peers(keys, config).await)
        }
    };
    let (keyring, unsealing) = if encrypts {
        warn_of_form(keys, true);
        // The status starts from the configuration, which may still say that encryption is off if the replica set was
        // encrypted later.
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

/// Deletes any unencrypted copy of the data that an interrupted change of encryption has left behind. `path` is that of
/// the encrypted keystore. This needs no key and runs before unsealing, because the customer key may never be available
/// again.
fn remove_readable(path: &Path, ids: &MemberIdentity, options: &StorageOptions) -> Result<(), BootError> {
    let Some(sealed) = SealedKeystore::open(path, &ids.cluster_id, ids.member_id)? else { return Ok(()) };
    let (generation, log, ordered) = sealed.form();
    let turning_off = ordered.is_some_and(|order| !order.encryption);
    Ok(remove_clear_copies(options, generation, log, turning_off)?)
}

/// Sets or withdraws the warnings in the member's status that depend on whether its data is encrypted: that encryption
/// is off, and that the customer key is only a local file.
fn warn_of_form(keys: &Keys, is_encrypted: bool) {
    if is_encrypted {
        keys.member.withdraw_warning(OFF)
    } else {
        keys.member.warn(OFF)
    }
    warn_of_local(keys, is_encrypted);
}

/// Updates the member's warnings and KMS status to show whether `keyring` encrypts the data, and under which customer
/// key.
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

/// Opens the keystore of a member with encryption off and applies the key settings cached in it. Creates the keystore
/// if it is missing, unless the directory is `known` from an earlier start.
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

/// Derives the options of the storage layer from the configuration, the memory budget and the size of the disk.
pub(crate) fn storage_options(config: &Config, data_dir: &DataDir) -> StorageOptions {
    let storage = &config.storage;
    let mut options = StorageOptions::new(data_dir.path());
    let memory = config.memory();
    options.block_cache_bytes = Size(memory.block_cache).as_usize();
    options.own_caches = storage.wipe_memory;
    options.write_buffer_bytes = Size(memory.write_buffers).as_usize();
    options.compactions_read_ahead = memory.has_room_to_read_ahead();
    options.max_open_databases = memory.open_databases();
    options.max_descriptors = crate::process::database_descriptors(config.listen.max_connections);
    options.reserve_bytes = storage.reserve_bytes(data_dir.disk_bytes());
    options.max_log_bytes = storage.max_log_size.0;
    options.max_replay_bytes = storage.max_replay_size.0;
    options.read_memory_bytes = storage.read_memory.as_usize();
    options.max_temporary_bytes = storage.max_temporary_size.0;
    options.background_threads = storage.background_threads;
    if cfg!(feature = "chaos") && std::env::var_os("COFFER_CHAOS_MANY_DATABASES").is_some() {
        options.thresholds = options.thresholds.as_with_many_databases();
    }
    options
}

/// Runs `call` on a thread for blocking work, so that disk operations don't stall the async runtime. Fails if `call`
/// panics or the runtime shuts down first.
async fn blocking<T: Send + 'static>(call: impl FnOnce() -> T + Send + 'static) -> Result<T, BootError> {
    tokio::task::spawn_blocking(call).await.map_err(|error| BootError::Internal(error.to_string()))
}
