//! Whether this member's copy of a database is damaged. The admin database has a [`DamageRecord`](super::DamageRecord) instead.
//!
//! Any thread that meets damage records it here. From that moment the database's instance refuses every read and write, and
//! the member goes on with all other databases.

use std::sync::{
    Arc, OnceLock, Weak,
    atomic::{AtomicBool, Ordering},
};

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::{DatabaseId, TenantId};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::StorageError;

/// The damage of one database, shared by the database's slot, its instance and its images.
pub struct Damage {
    database: DatabaseId,
    /// Whether there is a report. Every read asks for that.
    is_found: AtomicBool,
    report: Mutex<Option<DamageReport>>,
    /// Whether the database was dropped or replaced by a snapshot, so that nothing is left to repair.
    is_obsolete: AtomicBool,
    list: Arc<DamageList>,
    /// Set if the database is a tenant's.
    owner: OnceLock<Owner>,
}

/// The tenant of a database.
struct Owner {
    tenant: TenantId,
    /// Tells the tenant's tasks and waiting requests that the report has changed.
    announce: Box<dyn Fn() + Send + Sync>,
}

/// What is wrong with a database, and how far its repair is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamageReport {
    /// The error that has revealed the damage.
    pub cause: String,
    /// Whether a file is known to be corrupted, missing or outdated. Otherwise the cause may pass, like a full disk.
    pub is_corruption: bool,
    /// How far the repair is.
    pub stage: RepairStage,
}

/// How far the repair of a damaged database is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairStage {
    /// The database's instance may still be open, and only the log has the newest writes.
    Found,
    /// The instance is closed, and the backlog has every write that the files lack.
    Isolated,
    /// As `Isolated`, and no peer had a healthy copy when this member last asked. The database can be dropped, and no longer
    /// holds up a copy of all databases.
    Failed,
}

/// A database that this member can't serve because of its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedDatabase {
    /// The database.
    pub id: DatabaseId,
    /// The database's tenant, if it has one.
    pub tenant: Option<TenantId>,
    /// What is wrong.
    pub report: DamageReport,
}

/// The damaged databases of one engine. No holder of the list's lock waits for the disk.
#[derive(Default)]
pub struct DamageList {
    found: Mutex<Vec<Weak<Damage>>>,
    changed: Notify,
}

impl DamageList {
    /// The damaged databases, sorted by id.
    pub fn all(&self) -> Vec<DamagedDatabase> {
        let mut all = Vec::new();
        self.found.lock().retain(|damage| {
            let damaged = damage.upgrade().and_then(|damage| damage.describe());
            damaged.map(|damaged| all.push(damaged)).is_some()
        });
        all.sort_by_key(|damaged| damaged.id);
        all
    }

    /// Waits until [`Self::all`] may have changed. Only one task may wait.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    fn add(&self, damage: &Arc<Damage>) {
        let damage = Arc::downgrade(damage);
        let mut found = self.found.lock();
        if !found.iter().any(|listed| listed.ptr_eq(&damage)) {
            found.push(damage);
        }
    }
}

impl Damage {
    /// The state of a healthy `database`, which joins `list` when it is found damaged.
    pub fn new(database: DatabaseId, list: &Arc<DamageList>) -> Arc<Self> {
        Arc::new(Self {
            database,
            is_found: AtomicBool::new(false),
            report: Mutex::default(),
            is_obsolete: AtomicBool::new(false),
            list: list.clone(),
            owner: OnceLock::new(),
        })
    }

    /// Notes that the database belongs to `tenant`, and calls `announce` after each later change of the report.
    pub fn set_tenant(&self, tenant: TenantId, announce: impl Fn() + Send + Sync + 'static) {
        self.owner.get_or_init(|| Owner { tenant, announce: Box::new(announce) });
    }

    pub fn is_found(&self) -> bool {
        self.is_found.load(Ordering::Acquire)
    }

    pub fn report(&self) -> Option<DamageReport> {
        self.is_found().then(|| self.report.lock().clone())?
    }

    pub fn stage(&self) -> Option<RepairStage> {
        self.is_found().then(|| self.report.lock().as_ref().map(|report| report.stage))?
    }

    /// Whether the database is damaged, and its backlog still lacks writes that only the log has.
    pub fn awaits_isolation(&self) -> bool {
        self.stage() == Some(RepairStage::Found)
    }

    /// Takes the database out of service, unless it already is.
    pub fn record(self: &Arc<Self>, error: &StorageError) {
        self.record_at(RepairStage::Found, error);
    }

    /// Takes a database out of service whose files have arrived damaged in a copy or a backup. The database was never open and
    /// has no unflushed writes, so it counts as isolated at once.
    pub fn record_on_arrival(self: &Arc<Self>, error: &StorageError) {
        self.record_at(RepairStage::Isolated, error);
    }

    fn record_at(self: &Arc<Self>, stage: RepairStage, error: &StorageError) {
        let (cause, is_corruption) = match error {
            // The full message advises replacing the member, which one outdated database doesn't call for.
            StorageError::RolledBack { what } => (what.clone(), true),
            _ => (error.to_string(), error.is_corruption()),
        };
        self.edit(|report| _ = report.get_or_insert(DamageReport { cause, is_corruption, stage }));
        self.list.add(self);
        self.announce();
    }

    /// Records `error` if it shows that a file is corrupted or unreadable. Returns whether the database is damaged, so that the
    /// error must stop nothing else.
    pub fn absorbs(self: &Arc<Self>, error: &StorageError) -> bool {
        if error.is_corruption() || error.is_bad_sector() {
            self.record(error);
        }
        self.is_found()
    }

    pub fn set_stage(&self, stage: RepairStage) {
        self.edit(|report| report.iter_mut().for_each(|report| report.stage = stage));
        self.announce();
    }

    /// Ends the damage. The database must be isolated, and its former instance gone.
    pub fn clear(&self) {
        self.edit(|report| *report = None);
        self.announce();
    }

    /// Takes the database off the list for good, because the database is closed permanently.
    pub fn retire(&self) {
        self.is_obsolete.store(true, Ordering::Release);
    }

    /// Checks that the database may be used.
    ///
    /// # Errors
    /// The [refusal](Self::refusal) of a damaged database.
    pub fn check(&self) -> Result<(), StorageError> {
        if self.is_found() { Err(self.refusal()) } else { Ok(()) }
    }

    /// The `Locked` error for a request that has found the database damaged.
    pub fn refusal(&self) -> StorageError {
        const REPAIRING: &str = "this member's copy of the database is damaged, and is being repaired from another member: try again";
        const UNREPAIRED: &str =
            "this member's copy of the database is damaged, and no other member has supplied a healthy one";
        let has_failed = self.stage() == Some(RepairStage::Failed);
        StorageError::Locked(match (self.owner.get(), has_failed) {
            (Some(_), false) => DocumentError::new(ErrorCode::TenantKeyUnavailable, REPAIRING),
            (Some(_), true) => DocumentError::new(
                ErrorCode::TenantKeyUnavailable,
                format!("{UNREPAIRED}: the operator finds the reason with `coffer tenant show`"),
            ),
            // A leader with such damage hands over, and drivers retry this code on the next leader.
            (None, false) => {
                DocumentError::new(ErrorCode::NotPrimaryOrSecondary, format!("{REPAIRING} [CK0104]"))
            }
            (None, true) => DocumentError::new(
                ErrorCode::DatabaseDamaged,
                format!("{UNREPAIRED}: the operator finds what to do with `coffer explain CK0104`"),
            ),
        })
    }

    fn describe(&self) -> Option<DamagedDatabase> {
        let report = self.report().filter(|_| !self.is_obsolete.load(Ordering::Acquire))?;
        Some(DamagedDatabase {
            id: self.database,
            tenant: self.owner.get().map(|owner| owner.tenant),
            report,
        })
    }

    fn edit(&self, edit: impl FnOnce(&mut Option<DamageReport>)) {
        let mut report = self.report.lock();
        edit(&mut report);
        self.is_found.store(report.is_some(), Ordering::Release);
    }

    fn announce(&self) {
        self.list.changed.notify_one();
        self.owner.get().iter().for_each(|owner| (owner.announce)());
    }
}
