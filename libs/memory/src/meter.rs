//! Counts what the requests of each tenant have cost.
//!
//! Each request of a client has a [`Bill`]. The storage engine adds a tenant to the bill when it admits the request to one of the
//! tenant's databases. So a request that is refused before that costs no tenant anything.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::budget::Budget;
use crate::scope;

/// What one tenant's requests have cost since this process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TenantCost {
    /// The number of requests.
    pub operations: u64,
    /// The time of the threads that have worked for them. A request adds its time when it ends, and a stream after each piece.
    pub processor_time: Duration,
}

/// The costs of all tenants.
#[derive(Debug, Default)]
pub struct Meter(Mutex<HashMap<u64, TenantCost>>);

impl Meter {
    /// The costs by the ids of tenants. A tenant that has sent no request is missing.
    pub fn costs(&self) -> HashMap<u64, TenantCost> {
        self.0.lock().clone()
    }

    /// Forgets the costs of a tenant that can never return.
    pub fn forget(&self, tenant: u64) {
        self.0.lock().remove(&tenant);
    }
}

/// The tenants whose databases one request has used, and the request's processor time. All accounts of a request share its bill.
///
/// Each of these tenants pays one operation. When the last clone is dropped, they share the processor time equally.
#[derive(Clone, Debug)]
pub struct Bill(Arc<OpenBill>);

#[derive(Debug)]
struct OpenBill {
    budget: Budget,
    items: Mutex<Items>,
}

#[derive(Debug, Default)]
struct Items {
    /// Sorted.
    tenants: Vec<u64>,
    processor_time: Duration,
}

impl Bill {
    /// An empty bill, which is paid to the [meter](Budget::meter) of `budget`.
    pub fn new(budget: &Budget) -> Self {
        Self(Arc::new(OpenBill { budget: budget.clone(), items: Mutex::default() }))
    }

    /// The bill of the request that this thread works for; `None` during the member's own work.
    pub fn current() -> Option<Self> {
        scope::current_bill()
    }

    /// Adds `tenant` to the bill of the request that this thread works for, unless the bill has that tenant. Does nothing
    /// during the member's own work.
    pub fn add_to_current(tenant: u64) {
        let Some(bill) = Self::current() else { return };
        let mut items = bill.0.items.lock();
        if let Err(place) = items.tenants.binary_search(&tenant) {
            items.tenants.insert(place, tenant);
            bill.0.budget.meter().0.lock().entry(tenant).or_default().operations += 1;
        }
        scope::start_billed_time();
    }

    /// Adds the processor time so far to the costs of the bill's tenants, without waiting for the end of the request.
    pub fn pay_time(&self) {
        self.0.items.lock().pay_time(self.0.budget.meter());
    }

    pub(crate) fn has_tenants(&self) -> bool {
        !self.0.items.lock().tenants.is_empty()
    }

    pub(crate) fn add_time(&self, time: Duration) {
        self.0.items.lock().processor_time += time;
    }
}

impl Drop for OpenBill {
    fn drop(&mut self) {
        self.items.get_mut().pay_time(self.budget.meter());
    }
}

impl Items {
    fn pay_time(&mut self, meter: &Meter) {
        let Self { tenants, processor_time } = self;
        let count = u32::try_from(tenants.len()).unwrap_or(u32::MAX);
        let Some(share) = processor_time.checked_div(count) else { return };
        *processor_time = Duration::ZERO;
        let mut costs = meter.0.lock();
        for tenant in tenants {
            costs.entry(*tenant).and_modify(|cost| cost.processor_time += share);
        }
    }
}
