//! What a member holds of the customer's key.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_proto::help::{HelpCode, find};
use coffer_replica::{Member, MemberState};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::alerts::Alerts;
use crate::audit::Audit;
use crate::cmk::{KMS_PROBES, KeyAccess, KmsStatus};
use crate::inventory::Inventory;
use crate::tenants::{Registry, ScratchDirectories};

/// A member with what it holds of the customer's key: shared by the boot, the services and the watch of the key.
pub struct Keys {
    /// The member.
    pub member: Arc<Member>,
    /// The customer key, as used by this member.
    pub access: Arc<KeyAccess>,
    /// What a person should know of.
    pub alerts: Arc<Alerts>,
    /// Where events of the keys are written.
    pub audit: Audit,
    /// Every key that can decrypt anything of the replica set.
    pub inventory: Inventory,
    /// The directories into which this member is restoring backups.
    pub scratch: ScratchDirectories,
    /// What this member knows of each tenant's key.
    pub(crate) tenants: Registry,
    /// The version of the replicated settings that is in force and in the keystore.
    pub(crate) stored_settings: watch::Sender<u64>,
    status: RwLock<KmsStatus>,
    probes: [AtomicU64; 2],
}

impl Keys {
    /// What `member` holds that uses the customer's key by `access`.
    pub fn new(member: Arc<Member>, access: Arc<KeyAccess>) -> Arc<Self> {
        let alerts = Arc::new(Alerts::new(member.identity().member_id.0, member.clock()));
        Arc::new(Self {
            audit: Audit::new(alerts.clone()),
            status: RwLock::new(KmsStatus::new(&access, access.config().enabled)),
            inventory: Inventory::default(),
            scratch: ScratchDirectories::default(),
            tenants: Registry::default(),
            stored_settings: watch::Sender::new(0),
            probes: Default::default(),
            member,
            access,
            alerts,
        })
    }

    /// What is known of the customer's key.
    pub fn kms_status(&self) -> KmsStatus {
        self.status.read().clone()
    }

    /// The probes of the customer key since the start: all, and the failed ones.
    pub fn probes(&self) -> [u64; 2] {
        self.probes.each_ref().map(|count| count.load(Ordering::Relaxed))
    }

    pub(crate) fn count_probe(&self, verdict: &'static str) {
        metrics::counter!(KMS_PROBES, "verdict" => verdict).increment(1);
        self.probes[0].fetch_add(1, Ordering::Relaxed);
        self.probes[1].fetch_add((verdict != "accessible").into(), Ordering::Relaxed);
    }

    /// Changes what is known of the customer's key.
    pub fn set_kms_status(&self, change: impl FnOnce(&mut KmsStatus)) {
        let mut status = self.status.write();
        let before = status.regions.clone();
        change(&mut status);
        self.inventory.probed(&before, &status, self.member.now_ms());
    }

    /// The page that explains why the member is in the state that it is in; `None` in health.
    pub fn help_code(&self) -> Option<HelpCode> {
        match self.member.state() {
            MemberState::Sealed => find(self.kms_status().help_code).or(Some(HelpCode::Sealed)),
            MemberState::Serving => {
                let alerts = self.access.alerts();
                let of_key =
                    alerts.iter().find(|alert| alert.kind.degrades()).and_then(|alert| find(alert.help));
                of_key.or_else(|| self.member.concern_help())
            }
            MemberState::Starting | MemberState::Recovering | MemberState::Stopping => None,
        }
    }

    /// Has the member go to a state that has no data to answer from, and notes in the audit log that it is sealed, or stops.
    pub fn enter(&self, state: MemberState, reason: impl Into<String>) {
        let before = self.member.state();
        let reason = reason.into();
        if !self.member.enter(state, reason.clone()) {
            return;
        }
        match state {
            MemberState::Sealed if before != state => {
                self.audit.record(AuditEvent::new(AuditAction::Sealed { reason }));
            }
            MemberState::Stopping => self.audit.record(AuditEvent::new(AuditAction::Stopped { reason })),
            _ => {}
        }
    }
}
