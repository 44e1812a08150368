//! Backups in a member. `coffer-archive` has their format.
//!
//! ```text
//! calls ──► record ◄── leader    schedules jobs, ships the log, deletes what has expired, watches keys and stores
//!             │
//!           worker               on every member: holds its log, keeps the chains' keys, runs its job
//!
//! ledger ──► former_keys         every place that has held tenants' keys; destroys former keys in the stores
//!
//! replay ──► a new data directory, or a scratch one ──► staging ──► the running replica set
//! ```
//!
//! Invariants:
//! - The replicated record and the store contain the whole state, so that the next leader can continue.
//! - Only applied entries are shipped, and no member purges an entry before that, up to its limit.
//! - A chain is in the record before anything is written to it, and until its head is gone from the store. A customer
//!   key that the record doesn't name is therefore not needed.
//! - A deletion is in the record before any object goes. From then on, no call or job sees its backups.
//! - Work that holds the lock on the stores retries a call only briefly. Backups and restores, which wait out outages, hold no such lock.
//! - No failure of the store or of KMS delays a write.

mod backups;
pub mod calls;
mod changes;
mod checks;
mod error;
mod extract;
pub mod former_keys;
mod history;
mod leader;
pub mod ledger;
mod outages;
pub mod peers;
mod policy;
mod record;
mod replay;
mod scratch;
mod shipped_log;
mod staging;
pub mod tenant_restore;
mod worker;

use std::sync::Arc;

use coffer_replica::Serving;
use coffer_replica::jobs::Jobs;

pub use backups::{BackupLimits, Backups, RestoreOrigin};
pub use error::BackupError;
pub use extract::{Extract, Extracted};
pub use history::{HistoricId, History, Recovery};
pub use leader::lead;
pub use leader::{BACKUP_LAG, BACKUP_TIME};
pub use replay::{Replayed, replay};
pub use scratch::{Scratch, ScratchHost};
pub use shipped_log::{NamedBackups, ShippedEnd, ShippedLog};
pub use worker::hold_log;

/// Starts the background jobs for backups that every serving member has.
pub fn start_jobs(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    worker::follow(jobs, backups, serving);
    worker::keep_keys(jobs, backups, serving);
    scratch::cancel_for_erasures(jobs, backups, serving);
}
