//! Decides which tenants get their monitors next.
//!
//! After a crash or a copy, all tenants can need their keys at once. Thousands of first probes would delay the probes that find a revocation,
//! and take the processor from Raft.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::TenantId;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// The limit on concurrent first probes.
const MAX_FIRST_PROBES: usize = 32;

/// After this time a first probe releases its permit, so that a key service that hangs hardly delays other tenants.
pub(super) const PERMIT_TIMEOUT: Duration = Duration::from_millis(250);

pub(super) struct WakeQueue {
    /// The waiting tenants as a stack. A request pushes its tenant again, and so overtakes the thousands that nobody
    /// waits for.
    waiting: Vec<TenantId>,
    permits: Arc<Semaphore>,
    released: Arc<Notify>,
}

/// The permission for one first probe.
pub(super) struct WakePermit {
    permit: Option<OwnedSemaphorePermit>,
    released: Arc<Notify>,
}

impl Drop for WakePermit {
    fn drop(&mut self) {
        drop(self.permit.take());
        self.released.notify_one();
    }
}

impl WakeQueue {
    /// Creates a queue that notifies `released` whenever a permit becomes free.
    pub(super) fn new(released: Arc<Notify>) -> Self {
        Self { waiting: Vec::new(), permits: Arc::new(Semaphore::new(MAX_FIRST_PROBES)), released }
    }

    pub(super) fn add(&mut self, id: TenantId) {
        self.waiting.push(id);
    }

    /// Returns the next tenant with a permit for its first probe; `None` if no tenant waits or no permit is free. A
    /// tenant that was added twice is returned twice.
    pub(super) fn next(&mut self) -> Option<(TenantId, WakePermit)> {
        let permit = self.permits.clone().try_acquire_owned().ok()?;
        Some((self.waiting.pop()?, WakePermit { permit: Some(permit), released: self.released.clone() }))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn few_tenants_start_at_once_and_one_that_is_wanted_again_is_next() {
        let released = Arc::new(Notify::new());
        let mut queue = WakeQueue::new(released.clone());
        assert!(queue.next().is_none());
        (1..=10_000).for_each(|id| queue.add(TenantId(id)));
        let mut started = Vec::from_iter(std::iter::from_fn(|| queue.next()));
        assert_eq!(started.len(), MAX_FIRST_PROBES);
        queue.add(TenantId(7));
        assert!(released.notified().now_or_never().is_none());
        started.pop();
        assert!(released.notified().now_or_never().is_some());
        assert_eq!(queue.next().map(|(id, _)| id), Some(TenantId(7)));
    }
}
