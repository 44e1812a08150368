//! A member's data directory, opened with the customer key while no member runs in it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use coffer_archive::time_text;
use coffer_keyring::keystore::is_encrypted;
use coffer_keyring::{ClusterId, Keyring, MemberId, SealedKeystore};
use coffer_keys::cmk::KeyAccess;
use coffer_keys::rotation::Rotator;
use coffer_keys::{Keys, audit};
use coffer_replica::{Member, MemberIdentity, MemberState, has_cluster};
use coffer_storage::raft::{LogId, Payload};
use coffer_storage::{Engine, LogStore, StorageOptions};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use crate::boot::{self, BootError, DataDir, IdentityFile, Origin};
use crate::config::Config;
use crate::restore::RestoreError;

/// How long the key service may take to grant the key, which includes trying the other Regions.
const UNSEAL_TIMEOUT: Duration = Duration::from_secs(30);

/// How far back the log is searched for an entry with a time. Blank entries and memberships have none.
const DATED_WITHIN: u64 = 100;

/// How much of the log is in memory while it is searched.
const READ_BYTES: u64 = 8 << 20;

/// An open data directory. The directory stays locked until this is dropped.
pub(super) struct Directory {
    pub(super) keys: Arc<Keys>,
    pub(super) keyring: Keyring,
    pub(super) options: StorageOptions,
    pub(super) log: LogStore,
    _lock: DataDir,
}

/// How far a directory's log is.
pub(super) struct Position {
    pub(super) last: LogId,
    /// The time of the last entry that has one.
    time_ms: Option<i64>,
}

impl Directory {
    /// Unseals the data directory in `config` as a start would, for whichever member of the replica set owns that directory. Blocks.
    ///
    /// # Errors
    /// The directory is in use, empty or another replica set's; the key service denies the customer key or doesn't answer; the log doesn't open.
    pub(super) fn open(config: &Config) -> Result<Self, RestoreError> {
        let path = &config.storage.data_dir;
        let cluster_id = config.cluster.cluster_id().expect("the configuration was checked");
        let no_data = || RestoreError::Usage(format!("{} has no data of a member", path.display()));
        let identity_file = IdentityFile::new(path);
        let member_id = identity_file.member()?.ok_or_else(no_data)?;
        identity_file.check(&cluster_id, member_id)?;
        let lock = DataDir::open(path)?;
        Origin::new(path).check_restore_has_ended()?;
        check_configured_key(config, &cluster_id, member_id)?;

        let access = KeyAccess::new(&config.encryption, member_id).map_err(BootError::from)?;
        access.open_files(&config.storage.keyring_dir(), config.health.key_store());
        let identity =
            MemberIdentity { cluster_id, member_id, address: config.advertised_address().to_owned() };
        let keys = Keys::new(Member::new(identity, config.member_limits()), access);
        let keyring = Handle::current().block_on(async {
            audit::begin(&keys.audit, &keys.access, lock.audit_dir()).await;
            let keyring = unseal(&keys, config).await;
            match &keyring {
                Ok(keyring) => audit::listen(&keys.audit, keyring).await,
                Err(_) => close_audit_log(&keys).await,
            }
            keyring
        })?;
        let options = boot::storage_options(config, &lock);
        let log = LogStore::open(&options, &keyring)?;
        keys.member.set_log(log.clone());
        let directory = Self { keys, keyring, options, log, _lock: lock };
        if has_cluster(&directory.log) && directory.log.last_log_id().is_some() {
            Ok(directory)
        } else {
            Err(no_data())
        }
    }

    pub(super) fn member_id(&self) -> u64 {
        self.keys.member.identity().member_id.0
    }

    /// Opens the databases with all committed entries applied, runs `work`, and closes the databases. Blocks.
    pub(super) fn with_databases<T>(
        &self,
        work: impl FnOnce(&Engine) -> Result<T, RestoreError>,
    ) -> Result<T, RestoreError> {
        let engine = Engine::recover(&self.options, &self.keyring, &self.log)?;
        let result = work(&engine);
        engine.databases().close();
        result
    }

    /// Every membership in the log, as the addresses of its members by id, by the index of its entry. Blocks.
    pub(super) fn memberships(&self) -> Result<BTreeMap<u64, BTreeMap<u64, String>>, RestoreError> {
        let mut memberships = BTreeMap::new();
        let mut next = self.log.purged().map_or(0, |id| id.index + 1);
        let end = self.log.last_log_id().map_or(0, |id| id.index + 1);
        while next < end {
            for entry in self.log.read_entries(next, end, READ_BYTES)? {
                if let Payload::Membership(membership) = entry.payload {
                    memberships.insert(
                        next,
                        membership.nodes().map(|(id, node)| (*id, node.addr.clone())).collect(),
                    );
                }
                next += 1;
            }
        }
        Ok(memberships)
    }

    /// Reads the end of the log. Blocks.
    pub(super) fn position(&self) -> Result<Position, RestoreError> {
        let last = self.log.last_log_id().expect("an open directory has a log");
        let first =
            self.log.purged().map_or(0, |id| id.index + 1).max(last.index.saturating_sub(DATED_WITHIN));
        for index in (first..=last.index).rev() {
            if let Some(Payload::Normal(proposal)) =
                self.log.read_entries(index, index + 1, 0)?.pop().map(|entry| entry.payload)
                && let Some(time_ms) =
                    proposal.decode().ok().map(|command| command.now_ms).filter(|ms| *ms > 0)
            {
                return Ok(Position { last, time_ms: Some(time_ms) });
            }
        }
        Ok(Position { last, time_ms: None })
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        Handle::current().block_on(close_audit_log(&self.keys));
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "term {}, log index {}", *self.last.leader_id, self.last.index)?;
        self.time_ms.map_or(Ok(()), |time_ms| write!(f, ", last write at {}", time_text(time_ms)))
    }
}

/// Refuses a keystore under another customer key than the configured one. A start would ask the other members about that key, but a survivor
/// has none left.
fn check_configured_key(config: &Config, cluster: &ClusterId, member: MemberId) -> Result<(), RestoreError> {
    let path = config.storage.keystore();
    if is_encrypted(&path).map_err(BootError::from)? != Some(true) {
        return Ok(());
    }
    match SealedKeystore::open(&path, cluster, member).map_err(BootError::from)? {
        Some(sealed) if sealed.confirm(config.encryption.cmk().as_slice()).is_err() => {
            Err(RestoreError::Usage(format!(
                "{} is under the customer key {}, which is not the configured key. If that key is yours, set encryption.cmk_arn to it, \
                 even if the replica set has changed its key since",
                config.storage.data_dir.display(),
                sealed.wrap_info().cmk
            )))
        }
        _ => Ok(()),
    }
}

/// Unseals the keystore by the rules of a start, including the denials that the member remembers. Unlike a start, this gives up.
async fn unseal(keys: &Arc<Keys>, config: &Config) -> Result<Keyring, RestoreError> {
    let is_denied = || keys.kms_status().verdict == "denied";
    let gives_up = Instant::now() + UNSEAL_TIMEOUT;
    let refusal = async {
        while !is_denied() && Instant::now() < gives_up {
            sleep(Duration::from_millis(100)).await;
        }
    };
    let rotator = Rotator::new(keys.clone());
    tokio::select! {
        opened = boot::open_keyring(&rotator, config, true) => Ok(opened?.keyring),
        () = refusal => {
            // While the home Region is silent, its earlier denial or the denial of a replica is why the keystore stays sealed.
            let is_denied = is_denied()
                || keys.access.denial_pending()
                || keys.kms_status().regions.iter().any(|region| region.verdict == "denied");
            Err(RestoreError::Sealed { reason: keys.member.condition().reason, is_denied })
        }
    }
}

async fn close_audit_log(keys: &Keys) {
    keys.enter(MemberState::Stopping, "`cofferd recover` has ended");
    keys.audit.close(Duration::from_secs(5)).await;
}
