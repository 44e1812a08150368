//! Logs the failed steps of the leader's work for tenants, which each round retries.

use std::time::{Duration, Instant};

use coffer_replica::ServiceError;
use parking_lot::Mutex;

/// The least time between two warnings. Rounds are much more frequent, and one cause can fail the steps of thousands of tenants.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

static LAST_WARNING: Mutex<Option<Instant>> = Mutex::new(None);

/// Logs that a step for `tenant` has failed. `*` stands for all tenants. A lost election is no failure, because the next leader continues.
pub(crate) fn note(tenant: &str, error: &ServiceError) {
    let mut last_warning = LAST_WARNING.lock();
    let is_due = last_warning.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
    if is_due && !matches!(error, ServiceError::NotLeader(_)) {
        *last_warning = Some(Instant::now());
        tracing::warn!(tenant, %error, "work for a tenant failed and will be retried");
    } else {
        tracing::debug!(tenant, %error, "work for a tenant failed and will be retried");
    }
}
