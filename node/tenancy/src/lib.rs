//! The steps in a tenant's life that involve several parts of a member: its keys, its databases, its users and its backups.
//!
//! ```text
//! describe, export                      read
//! names                                 creates tenants, and frees the names of former ones
//! erasure ──► cleanup ──► receipt       drops and strips; destroys the copies of former keys; states what was done
//! ```
//!
//! Invariants:
//! - A tenant's record shows which step is next, and each step can be retried. So any leader can continue.
//! - A step is noted in the record only after it was done, and a receipt states only what the record has.

mod cleanup;
mod confirm_time;
mod describe;
mod erasure;
mod export;
mod names;
mod receipt;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use coffer_backup::Backups;
use coffer_keys::tenants::store;
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::{Boxed, ServiceError, Serving};
use coffer_storage::{Feature, TenantRecords};
use tokio::time::sleep;

pub use crate::confirm_time::confirm_time;
pub use crate::describe::{describe, details};
pub use crate::erasure::{cancel_erasure, erase};
pub use crate::export::{Export, Exports};
pub use crate::names::{create, release};
pub use crate::receipt::receipt;

/// How often the leader looks at the tenants' records for work.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The work of a leader, until it is dropped. The parts run side by side, so that a slow store delays no erasure on the members.
pub fn lead<'a>(backups: &'a Arc<Backups>, serving: &'a Serving) -> Boxed<'a, Infallible> {
    Box::pin(async move {
        tokio::select! {
            never = erasure::run(backups, serving) => never,
            never = cleanup::on_members(&backups.keys, serving) => never,
            never = cleanup::in_backups(backups, serving) => never,
            never = names::forget_unneeded(backups, serving) => never,
        }
    })
}

/// Pauses, and returns the records. Waits while there are none, or while a member runs a release that knows none of this work.
async fn next_round(serving: &Serving) -> Arc<TenantRecords> {
    loop {
        sleep(POLL_INTERVAL).await;
        if let Ok(records) = store::read(serving)
            && records.changed_at() != 0
            && serving.features().has(Feature::TenantLifecycle)
        {
            return records;
        }
    }
}

/// The next round retries a step that has failed.
fn note_failure<T>(tenant: &TenantRecord, step: Result<T, ServiceError>) {
    if let Err(error) = step {
        tracing::debug!(tenant = tenant.name, %error, "work for a tenant failed and will be retried");
    }
}
