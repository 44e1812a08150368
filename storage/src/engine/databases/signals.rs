//! The signals by which the engine notifies the member's tasks of changes to tenants, so that no task has to poll.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
};

use coffer_keyring::TenantId;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

/// The notifications about tenants. All tenants of an engine share one instance.
#[derive(Default)]
pub struct Signals {
    /// The tenants whose keys are needed and must be fetched.
    pub wanted: TenantQueue,
    /// The tenants whose state or backlog may have changed, for the member's tenant supervisor to review.
    pub changed: TenantQueue,
    /// Changes with any tenant's key, and when a tenant's database is locked, unlocked, found damaged or repaired.
    pub any_change: watch::Sender<()>,
}

/// A set of tenants that wait to be handled by a single consumer task. A tenant is in the set at most once.
#[derive(Default)]
pub struct TenantQueue {
    tenants: Mutex<BTreeSet<TenantId>>,
    added: Notify,
    /// Whether `take` was ever called.
    has_consumer: AtomicBool,
}

impl TenantQueue {
    /// Adds a tenant and wakes the consumer, unless the tenant is already waiting.
    pub fn add(&self, tenant: TenantId) {
        if self.tenants.lock().insert(tenant) {
            self.added.notify_one();
        }
    }

    /// Waits until a tenant is added. The queue can still be empty afterwards, if that tenant was already taken.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    /// Whether no tenant is waiting.
    pub fn is_empty(&self) -> bool {
        self.tenants.lock().is_empty()
    }

    /// Removes and returns all waiting tenants, and notes that the queue has a consumer.
    pub fn take(&self) -> BTreeSet<TenantId> {
        self.has_consumer.store(true, Ordering::Relaxed);
        std::mem::take(&mut self.tenants.lock())
    }

    /// Whether a task has ever taken tenants from this queue. An engine without such a task, as in a restore, must not
    /// wait for a queued tenant to be handled.
    pub(super) fn has_consumer(&self) -> bool {
        self.has_consumer.load(Ordering::Relaxed)
    }
}
