//! Makes sure that the backups have a tenant's present state, before a restore or a removal destroys that state.

use coffer_archive::Target;
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::{Deadline, Serving};
use coffer_storage::Engine;

use super::check_state;
use crate::backups::Backups;
use crate::error::{Result, refuse};
use crate::record::{self, open_chains, policy};

/// A state that the backups can restore.
pub struct SavedState {
    /// The log index of the state.
    pub index: u64,
    /// The id of a chain that has the state.
    pub chain: u64,
}

/// Whether this replica set has ever completed a backup.
///
/// # Errors
/// The record of backups is unreadable.
pub fn has_backups(serving: &Serving) -> Result<bool> {
    let record = record::read(&serving.engine)?;
    Ok(!record.stores.is_empty() && record.newest.is_some())
}

/// Returns the ids of the open chains that have a backup, oldest first. Only these chains can restore the present state.
pub(super) fn current_chains(engine: &Engine) -> Result<Vec<u64>> {
    let record = record::read(engine)?;
    // The leader closes the chains a moment after a pause.
    let current = open_chains(&record).filter(|(_, open)| open.backups > 0 && !policy(&record).paused);
    Ok(current.map(|(chain, _)| chain.id).collect())
}

/// Refuses a restore to the latest moment while the backups get no writes, because the result would silently lack the later writes.
/// `last_index` is the log index at which the backups end.
pub(crate) fn check_reaches_present(engine: &Engine, target: Target, last_index: u64) -> Result<()> {
    if !matches!(target, Target::Latest) || !current_chains(engine)?.is_empty() {
        return Ok(());
    }
    Err(refuse(format!(
        "backups are paused, or wait for a full backup, so they lack the writes after log index {last_index}: to restore that state, add \
         --at {last_index}"
    )))
}

/// Ships all acknowledged writes. Returns `None` if backups are paused, or wait for a full backup.
///
/// # Errors
/// The log is not shipped by `deadline`.
pub async fn back_up_present_state(
    backups: &Backups,
    serving: &Serving,
    deadline: &Deadline,
) -> Result<Option<SavedState>> {
    let before = current_chains(&serving.engine)?;
    if before.is_empty() {
        return Ok(None);
    }
    let shipped = backups.ship_now(deadline).await;
    // A closed chain never reopens, so a chain that is open before and after the shipment has received the shipment.
    let Some(chain) = current_chains(&serving.engine)?.into_iter().rfind(|chain| before.contains(chain))
    else {
        return Ok(None);
    };
    Ok(Some(SavedState { index: shipped?.index, chain }))
}

/// Until when the backups keep the last state of a removed tenant; 0 if they are not known to have that state, or can't restore the tenant.
///
/// # Errors
/// The record of backups is unreadable.
pub fn restorable_until_ms(serving: &Serving, tenant: &TenantRecord) -> Result<i64> {
    // A refusal that ends by itself doesn't count.
    if tenant.removed_ms == 0 || tenant.removal_chain == 0 || check_state(tenant, i64::MAX).is_err() {
        return Ok(0);
    }
    let record = record::read(&serving.engine)?;
    let until_ms = tenant.removed_ms.saturating_add(policy(&record).window_ms);
    let is_kept =
        record.chains.iter().any(|chain| chain.id == tenant.removal_chain) && serving.now_ms() < until_ms;
    Ok(if is_kept { until_ms } else { 0 })
}
