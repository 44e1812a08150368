//! What the monitors of tenants share with the code that reports on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use coffer_aws::SharedAws;
use coffer_keyring::TenantId;
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::v1::TenantState;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::alerts::TenantAlerts;
use super::peer_news::{PeerNews, SharedProbes};
use crate::monitor::ProbePace;

/// The tenants that this member monitors.
#[derive(Default)]
pub(crate) struct Registry {
    /// All tenants but the idle ones.
    pub(super) awake: Mutex<BTreeMap<TenantId, Arc<AwakeTenant>>>,
    /// A tenant that is not awake is idle, unless its record is newer than this revision.
    pub(super) known_revision: AtomicU64,
    /// The awake tenants that were neither open nor opening, or had a problem, at their last review. Peers ask for these every two seconds.
    pub(super) unwell: Mutex<BTreeSet<TenantId>>,
    /// This member's recent successful probes, on which peers can rely.
    pub(super) shared_probes: SharedProbes,
    /// The queue for the routine probes of all tenants.
    pub(super) pace: Arc<ProbePace>,
    /// The alerts of all tenants, including the idle ones.
    pub(super) alerts: Mutex<TenantAlerts>,
    /// Held by the leader from checking that no other tenant has a key until the record with that key is stored.
    pub(super) claim_turn: tokio::sync::Mutex<()>,
    /// When this member started, which is also when the member began to count what tenants use.
    pub(super) started_ms: OnceLock<i64>,
    /// Set when a lock has failed to remove a tenant's key from memory, so that the member must restart. The text names the tenant.
    pub(super) lingering_key: watch::Sender<Option<String>>,
    /// What the tenants' clients of AWS have in common, while public addresses are allowed.
    aws: SharedAws,
    /// What the tenants' clients of AWS have in common, while a private network is required.
    private_aws: SharedAws,
}

impl Registry {
    /// The connections and credentials that the tenants' clients of AWS share.
    pub(super) fn shared_aws(&self, is_private: bool) -> &SharedAws {
        if is_private { &self.private_aws } else { &self.aws }
    }

    /// The awake tenants, sorted by id.
    pub(super) fn all(&self) -> Vec<Arc<AwakeTenant>> {
        self.awake.lock().values().cloned().collect()
    }

    pub(super) fn get(&self, id: TenantId) -> Option<Arc<AwakeTenant>> {
        self.awake.lock().get(&id).cloned()
    }
}

/// A tenant that has a monitor on this member.
pub(crate) struct AwakeTenant {
    pub(super) id: TenantId,
    /// The record and its revision.
    pub(super) record: Mutex<(TenantRecord, u64)>,
    pub(super) status: Mutex<KeyStatus>,
    /// Signals that `status` has the result of an attempt to get the key.
    pub(super) has_status: Notify,
    pub(super) peer_news: Mutex<PeerNews>,
    /// Asks the monitor to read `peer_news`.
    pub(super) has_peer_news: Notify,
    /// Asks the monitor to read `record` again, and to probe the key now.
    pub(super) probe: Notify,
    /// Asks the monitor to unlock the tenant's databases.
    pub(super) unlock: Notify,
    /// Signals that a lock has begun, which must remove the key from memory in time.
    pub(super) is_locking: Notify,
    /// Asks the monitor to evict the key from memory, and to end.
    pub(super) evict: Notify,
}

/// What the probes of a tenant's key have found. The tenant's state is the engine's.
#[derive(Clone, Default)]
pub(super) struct KeyStatus {
    /// When the key was last probed, by this member or by a peer on which this member relies. 0 before the first probe.
    pub(super) probed_ms: i64,
    /// Why the last probe failed; empty if the probe succeeded.
    pub(super) problem: String,
    /// The denial that this member reports to its peers.
    pub(super) denial: Option<OwnDenial>,
    /// Whether the key is still in memory although a lock should have removed it by now.
    pub(super) is_key_lingering: bool,
    /// The state that was last shown, and since when.
    pub(super) shown: Option<(TenantState, i64)>,
}

/// A denial that this member's own probes have met.
#[derive(Clone, Copy)]
pub(super) struct OwnDenial {
    /// The version of the tenant key whose wrap was probed.
    pub(super) key_version: u32,
    /// Whether the member was denied often enough to confirm a revocation.
    pub(super) is_confirmed: bool,
    /// When the last denied probe ended.
    pub(super) denied_at: Instant,
}

impl AwakeTenant {
    pub(super) fn new(record: TenantRecord, revision: u64) -> Arc<Self> {
        Arc::new(Self {
            id: TenantId(record.id),
            record: Mutex::new((record, revision)),
            status: Mutex::default(),
            has_status: Notify::new(),
            peer_news: Mutex::default(),
            has_peer_news: Notify::new(),
            probe: Notify::new(),
            unlock: Notify::new(),
            is_locking: Notify::new(),
            evict: Notify::new(),
        })
    }

    pub(super) fn name(&self) -> String {
        self.record.lock().0.name.clone()
    }
}
