//! The tenants whose keys somebody needs, until whoever fetches keys has heard of them.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
};

use coffer_keyring::TenantId;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The tenants whose keys somebody needs.
#[derive(Default)]
pub struct Wants {
    tenants: Mutex<BTreeSet<TenantId>>,
    added: Notify,
    is_heard: AtomicBool,
}

impl Wants {
    pub fn add(&self, tenant: TenantId) {
        if self.tenants.lock().insert(tenant) {
            self.added.notify_one();
        }
    }

    /// Waits until there may be one to take.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    pub fn take(&self) -> BTreeSet<TenantId> {
        self.is_heard.store(true, Ordering::Relaxed);
        std::mem::take(&mut self.tenants.lock())
    }

    /// Whether anybody takes them, so that waiting for a key makes sense.
    pub fn is_heard(&self) -> bool {
        self.is_heard.load(Ordering::Relaxed)
    }
}
