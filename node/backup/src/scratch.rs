//! A *scratch directory*: a temporary place into which backups are restored.
//!
//! Invariants:
//! - The files are encrypted under a key that is only in memory. So they are unreadable once the work has ended, even by a crash.
//! - On a member, each database is registered before it is loaded. An erasure then cancels the work, and waits until the directory is gone.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use coffer_archive::store::Retries;
use coffer_archive::{ArchiveError, Chain, RestorePlan};
use coffer_disk::{BatchingDisk, Disk};
use coffer_keyring::kms::{
    EncryptionContext, KeyDescription, KeyName, Kms, KmsError, Region, Unwrapped, Wrapped,
};
use coffer_keyring::{ClusterId, DatabaseId, Keyring, KeystoreParams, MemberId, TenantId};
use coffer_keys::Keys;
use coffer_keys::tenants::ScratchContents;
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, Jobs, Next};
use coffer_storage::{Engine, Restoration, StorageError, StorageOptions, remove_tree};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

use crate::backups::{Backups, lock};
use crate::error::Result;
use crate::history::{HistoricId, History, Recovery};
use crate::ledger;
use crate::outages::restore_retries;
use crate::replay::{Replayed, replay};

/// Disk space that stays free for the member's log.
const KEPT_FREE: u64 = 1 << 30;

/// The name of the customer key that [`MemoryKms`] stands in for.
const NO_KEY: &str = "arn:aws:kms:us-east-1:000000000000:key/00000000-0000-0000-0000-000000000000";

/// A scratch directory, which is deleted when this is dropped.
///
/// The fields are dropped in their order: the databases are closed, their folder is removed, and only then does the registration end.
pub struct Scratch {
    /// The restored databases.
    pub restoration: Restoration,
    folder: Folder,
    registration: Option<(ScratchHost, Arc<ScratchContents>)>,
}

/// The running member on which a scratch directory is used.
#[derive(Clone)]
pub struct ScratchHost {
    /// The member's own databases, and the keys of its tenants.
    pub(crate) engine: Arc<Engine>,
    keys: Arc<Keys>,
    cancel: CancellationToken,
    /// The recoveries of the member's replica set, which may have abandoned the restored state.
    recoveries: Vec<Recovery>,
}

/// The result of [`Scratch::load`].
pub(crate) struct Loaded {
    pub(crate) state: Replayed,
    /// The wanted databases that were left out, because the erasure of their tenant was ordered.
    pub(crate) erased: BTreeSet<DatabaseId>,
}

impl ScratchHost {
    /// Creates the host for work that must end when `cancel` is cancelled. The erasure of a tenant whose data
    /// is in the scratch directory cancels that token.
    pub(crate) fn new(backups: &Backups, serving: &Serving, cancel: CancellationToken) -> Result<Self> {
        let ledger = ledger::read(backups, serving)?;
        let recoveries = ledger.recoveries_of(ledger.replica_set());
        Ok(Self { engine: serving.engine.clone(), keys: backups.keys.clone(), cancel, recoveries })
    }

    /// The policy with which the work waits out an outage of the store, until the work is cancelled.
    pub(crate) fn retries(&self) -> Retries {
        restore_retries(self.cancel.clone())
    }

    /// Fails if the work was cancelled.
    pub(crate) fn proceed(&self) -> Result<()> {
        if self.cancel.is_cancelled() { Err(ArchiveError::Cancelled.into()) } else { Ok(()) }
    }
}

/// Starts the job that cancels the work of each scratch directory that has data of a tenant, as soon as the erasure of that tenant is ordered.
pub(crate) fn cancel_for_erasures(jobs: &Jobs, backups: &Backups, serving: &Serving) {
    let job = Job::new("scratch_erasures").wake_on(serving.engine.system().changes());
    jobs.start(job, (backups.keys.clone(), serving.engine.clone()), |(keys, engine)| {
        Box::pin(async {
            keys.scratch.cancel_for_erasures(&*engine.system().tenants()?);
            Ok(Next::OnWake)
        })
    });
}

struct Folder {
    path: PathBuf,
    disk: Arc<dyn Disk>,
}

impl Drop for Folder {
    fn drop(&mut self) {
        // A chaos build tracks files in the disk that wrote them, so that disk must delete them. One sync of the parent covers all files.
        let removed = remove_tree(&BatchingDisk::for_scratch_files(self.disk.clone()), &self.path);
        if let Err(error) = removed {
            tracing::warn!(%error, path = %self.path.display(), "failed to delete a scratch directory");
        } else if let Some(parent) = self.path.parent() {
            // If the sync fails, a crash can bring back only files that nobody can read.
            drop(self.disk.sync_dir(parent));
        }
    }
}

impl Scratch {
    /// Creates a scratch directory below `parent`, in a process without a serving member. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn new(parent: &Path) -> Result<Self> {
        Self::on_host(parent, None)
    }

    /// Creates a scratch directory below `parent`. With a `host`, registers the directory there, so that an
    /// erasure can cancel the work. Blocks.
    pub(crate) fn on_host(parent: &Path, host: Option<&ScratchHost>) -> Result<Self> {
        let path = parent.join(format!("restore-{:016x}", rand::random::<u64>()));
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        created.map_err(|error| StorageError::io(format!("create {}", path.display()), error))?;
        let mut options = StorageOptions::new(&path);
        let folder = Folder { path, disk: options.disk.clone() };
        let cmk = KeyName::parse(NO_KEY).expect("the constant is an ARN");
        let params = KeystoreParams {
            cluster: ClusterId::generate(),
            member: MemberId(1),
            region: cmk.region().clone(),
            cmk,
        };
        options.disk = Arc::new(BatchingDisk::for_scratch_files(options.disk));
        let keyring = futures::executor::block_on(Keyring::create_on(
            &folder.path.join("keystore.json"),
            params,
            &MemoryKms::default(),
            options.disk.clone(),
        ));
        let keyring = keyring.map_err(|error| ArchiveError::System(error.to_string()))?;
        let registration = host.map(|host| {
            let cancel = host.cancel.clone();
            (host.clone(), host.keys.scratch.register(move || cancel.cancel()))
        });
        Ok(Self { restoration: Restoration::begin(&options, &keyring)?, folder, registration })
    }

    /// Restores the admin database, and the databases that `is_wanted` selects by their identity, name and [owner](Self::owner). Blocks.
    pub(crate) fn load(
        &self,
        plan: &RestorePlan<'_>,
        chain: &Chain,
        is_wanted: impl Fn(HistoricId, &str, Option<TenantId>) -> bool,
    ) -> Result<Loaded> {
        let mut erased = BTreeSet::new();
        // The first decision about a database stands, because loading only some of its entries would give a state that never existed.
        let mut decisions = BTreeMap::new();
        let decide = RefCell::new(|id: DatabaseId, name: &str| -> Result<bool> {
            if let Some(is_loaded) = decisions.get(&id) {
                return Ok(*is_loaded);
            }
            let owner = self.owner(id, name)?;
            let mut is_loaded = is_wanted(self.identify(id), name, owner);
            if is_loaded && !self.admit(self.identify(id), owner)? {
                is_loaded = false;
                erased.insert(id);
            }
            decisions.insert(id, is_loaded);
            Ok(is_loaded)
        });
        let failure = RefCell::new(None);
        let wanted = |engine: &Engine, id: DatabaseId, _: u64| {
            let decision =
                engine.databases().name(id).map_or(Ok(false), |name| (decide.borrow_mut())(id, &name));
            decision.unwrap_or_else(|error| {
                failure.replace(Some(error));
                false
            })
        };
        let proceed = || failure.take().map_or_else(|| self.proceed(), Err);
        let chain = self.host().map_or_else(|| chain.clone(), |host| chain.until(host.cancel.clone()));
        let state = replay(plan, &chain, &self.restoration, wanted, |_| proceed())?;
        proceed()?;
        Ok(Loaded { state, erased })
    }

    /// The identity of a database in the state that is restored so far.
    pub(crate) fn identify(&self, database: DatabaseId) -> HistoricId {
        let recoveries = self.host().map_or(&[][..], |host| &host.recoveries);
        History::of_term(self.restoration.term(), recoveries).identify(database.0)
    }

    /// The tenant of a database in the state that is restored so far. For a database that is not loaded, the patterns of that time decide.
    pub(crate) fn owner(&self, database: DatabaseId, name: &str) -> Result<Option<TenantId>> {
        let restored = self.restoration.engine();
        let records = restored.system().tenants()?;
        let by_name =
            || records.owner(name).filter(|tenant| tenant.removed_ms == 0).map(|tenant| TenantId(tenant.id));
        Ok(restored.databases().tenant_of(database).or_else(by_name))
    }

    /// Registers a database of the tenant `owner` before it is loaded. Returns false if the database must not be loaded, because the erasure
    /// of its tenant was ordered.
    pub(crate) fn admit(&self, database: HistoricId, owner: Option<TenantId>) -> Result<bool> {
        let Some((host, contents)) = &self.registration else { return Ok(true) };
        Ok(contents.admit(database.live(), owner, || host.engine.system().tenants())?)
    }

    fn host(&self) -> Option<&ScratchHost> {
        self.registration.as_ref().map(|(host, _)| host)
    }

    /// Fails if the work was cancelled, or if the disk is about to fill up or to reach the member's reserve.
    pub(crate) fn proceed(&self) -> Result<()> {
        self.host().map_or(Ok(()), ScratchHost::proceed)?;
        let reserve = self.host().map_or(0, |host| host.engine.databases().space().reserve());
        let free =
            rustix::fs::statvfs(&self.folder.path).map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        if free.is_ok_and(|free| free < KEPT_FREE.saturating_add(reserve)) {
            let why = format!(
                "less than 1 GiB beyond the reserve is free in {}, where the data is restored first",
                self.folder.path.display()
            );
            return Err(ArchiveError::System(why).into());
        }
        Ok(())
    }
}

/// Stands in for a key service while a keystore is created. It keeps the master key in memory until the keystore has checked the wrap, and
/// the wrap in the keystore's file contains nothing of the key.
#[derive(Default)]
struct MemoryKms(Mutex<Zeroizing<Vec<u8>>>);

#[async_trait]
impl Kms for MemoryKms {
    async fn encrypt(
        &self,
        _: &Region,
        key: &KeyName,
        plaintext: &[u8],
        _: &EncryptionContext,
    ) -> Result<Wrapped, KmsError> {
        *lock(&self.0) = Zeroizing::new(plaintext.to_vec());
        Ok(Wrapped { ciphertext: vec![0], key_id: key.to_string(), key_material_id: None, request_id: None })
    }

    async fn decrypt(
        &self,
        _: &Region,
        _: &KeyName,
        _: &[u8],
        _: &EncryptionContext,
    ) -> Result<Unwrapped, KmsError> {
        Ok(Unwrapped {
            plaintext: std::mem::take(&mut lock(&self.0)),
            key_material_id: None,
            request_id: None,
        })
    }

    async fn describe(&self, _: &Region, _: &KeyName) -> Result<KeyDescription, KmsError> {
        Err(KmsError::from_code("NotFoundException", "a temporary restore has no customer key"))
    }
}
