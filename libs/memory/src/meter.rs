//! Counts what the requests of each tenant have cost.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;

use crate::consumer::Consumer;

/// What one tenant's requests have cost since this process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TenantCost {
    /// The number of requests.
    pub operations: u64,
    /// The time of the threads that have worked for them. A request adds its time when it ends.
    pub processor_time: Duration,
}

/// The costs of all tenants.
#[derive(Debug, Default)]
pub struct Meter(Mutex<HashMap<u64, TenantCost>>);

impl Meter {
    /// Counts a request, if it is a tenant's.
    pub fn count_operation(&self, consumer: Consumer) {
        if consumer.tenant != 0 {
            self.0.lock().entry(consumer.tenant).or_default().operations += 1;
        }
    }

    pub(crate) fn add_time(&self, consumer: Consumer, time: Duration) {
        self.0.lock().entry(consumer.tenant).or_default().processor_time += time;
    }

    /// The costs by the ids of tenants. One that has sent no request is missing.
    pub fn costs(&self) -> HashMap<u64, TenantCost> {
        self.0.lock().clone()
    }

    /// Forgets a tenant that was removed.
    pub fn forget(&self, tenant: u64) {
        self.0.lock().remove(&tenant);
    }
}
