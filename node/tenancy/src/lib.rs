//! The steps in a tenant's life that involve several parts of a member: its keys, its databases, its users and its backups.
//!
//! ```text
//! describe, export                      read
//! names                                 creates tenants, and frees the names of former ones
//! removal                               backs up a tenant's last state, and then drops its databases
//! erasure ──► cleanup ──► receipt       drops and strips; destroys the copies of former keys; states what was done
//! places                                lists and attests the places of the ledger, which a cleanup waits for
//! ```
//!
//! Invariants:
//! - A tenant's record shows which step is next, and each step can be retried. So any leader can continue.
//! - A step is noted in the record only after it was done, and a receipt calls a place done only if the record or an attestation says so.

mod cleanup;
mod confirm_time;
mod describe;
mod erasure;
mod export;
mod names;
mod places;
mod receipt;
mod removal;

use std::sync::Arc;
use std::time::Duration;

use coffer_backup::Backups;
use coffer_keys::tenants::store;
use coffer_replica::jobs::{Job, Jobs, Next};
use coffer_replica::{ServiceError, Serving};
use coffer_storage::TenantRecords;

pub use crate::cleanup::{PastTenant, first_unfinished_cleanup, inherit_cleanup, reopen_cleanup};
pub use crate::confirm_time::confirm_time;
pub use crate::describe::{describe, details};
pub use crate::erasure::{cancel_erasure, erase};
pub use crate::export::{Export, Exports};
pub use crate::names::{create, release};
pub use crate::places::{attest, list_places};
pub use crate::receipt::receipt;
pub use crate::removal::remove;

/// How often the leader looks at the tenants' records for work.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// When the next step of each of the leader's jobs is due.
const NEXT_ROUND: Next = Next::After(POLL_INTERVAL);

/// Starts the leader's jobs for tenants. The jobs are separate, so that a slow store delays no erasure on the members.
pub fn lead(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    let job = |name: &str| {
        Job::new(name)
            .first_after(POLL_INTERVAL)
            .retry_after(POLL_INTERVAL)
            .stuck_after(Duration::from_hours(1))
    };
    let state = || (backups.clone(), serving.clone());
    jobs.start(job("tenant_erasures"), state(), |(backups, serving)| {
        Box::pin(erasure::step(backups, serving))
    });
    jobs.start(job("cleanup_on_members"), state(), |(backups, serving)| {
        Box::pin(cleanup::on_members(backups, serving))
    });
    jobs.start(job("key_places"), state(), |(backups, serving)| {
        Box::pin(places::keep_ledger(backups, serving))
    });
    jobs.start(job("former_tenants"), state(), |(backups, serving)| {
        Box::pin(names::forget_unneeded(backups, serving))
    });
    jobs.start(
        job("cleanup_in_backups"),
        (state(), cleanup::Sweeps::default()),
        |((backups, serving), sweeps)| Box::pin(cleanup::in_backups(backups, serving, sweeps)),
    );
}

/// The tenants' records; `None` while the replica set has never had a tenant.
fn managed_records(serving: &Serving) -> Result<Option<Arc<TenantRecords>>, ServiceError> {
    let records = store::read(serving)?;
    Ok((records.changed_at() != 0).then_some(records))
}
