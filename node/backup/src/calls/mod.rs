//! The calls of the service `coffer.v1.Backups`, on the leader.

mod around;
mod delete;
mod keys;
mod restore;
mod retirement;
mod settings;
mod status;

use std::sync::Arc;

use coffer_replica::{Deadline, ServiceError, Serving, refuse_unless_leader};
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout_at;

pub use delete::delete;
pub use keys::{list_keys, rewrap, shred};
pub use restore::{accept_restore, start_restore};
pub use retirement::check_retirement;
pub use settings::{set, start_backup, start_test};
pub use status::{list, ship_log, show};

use crate::backups::Backups;
use crate::error::Result;

/// Returns this member's serving state, or fails if this member is not the leader.
pub(crate) fn leading(backups: &Backups) -> Result<Arc<Serving>> {
    let serving = backups.member.serving().map_err(ServiceError::from)?;
    refuse_unless_leader(&serving.raft)?;
    Ok(serving)
}

/// Acquires the leader's lock on the backup stores, waiting until `deadline` at most. The lock also keeps
/// concurrent calls from each occupying a blocking thread.
pub(crate) async fn take_turn(backups: &Backups, deadline: &Deadline) -> Result<OwnedMutexGuard<()>> {
    let turn = timeout_at(deadline.at(), backups.leading.turn.clone().lock_owned()).await;
    Ok(turn.map_err(|_| ServiceError::Deadline("other work on the backup store was done"))?)
}
