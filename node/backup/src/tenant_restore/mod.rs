//! Restores all databases of a tenant to one moment, in place or beside the present ones.
//!
//! Orders wait in a replicated queue, and the leader carries out one at a time. The leader fills hidden collections, and then one log
//! entry, the *switch*, gives all of them their names.
//!
//! Invariants:
//! - Before the switch the tenant's data is unchanged, so the next leader starts over. The switch records that it was applied, so no
//!   leader repeats it.
//! - A switch replaces only data that the backups have, so a restore in place can be undone.
//! - A restore reverts only the removal that was there when the restore was ordered.

mod beside;
mod queue;
mod read;
mod saved_state;
mod work;

use std::collections::HashMap;
use std::sync::Arc;

use coffer_document::validate_database_name;
use coffer_keys::tenants::{require_encryption, store};
use coffer_proto::internal::v1::{TenantRecord, TenantRestoreJob};
use coffer_proto::message;
use coffer_proto::v1::restore_target::Target as Chosen;
use coffer_proto::v1::{RestoreTarget, RestoreTenantRequest, TenantRestore};
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};

pub(crate) use self::saved_state::check_reaches_present;
pub use self::saved_state::{SavedState, back_up_present_state, has_backups, restorable_until_ms};
pub(crate) use self::work::start;
use crate::backups::{Backups, lock};
use crate::calls::leading;
use crate::error::{Result, refuse};
use crate::record::{self, require_store};

/// Queues the restore of a tenant. If an identical request is already queued or running, returns that restore
/// instead.
///
/// # Errors
/// This member doesn't lead, backups are not set up, the request is invalid, or the tenant can't be restored in its state.
pub async fn order(
    backups: &Arc<Backups>,
    request: RestoreTenantRequest,
    deadline: &Deadline,
) -> Result<TenantRestore> {
    let serving = leading(backups)?;
    let (tenant, _) = store::find(&serving, &request.name, deadline).await?;
    require_encryption(&serving)?;
    require_store(&record::read(&serving.engine)?)?;
    check_state(&tenant, serving.now_ms())?;
    let target = target(&tenant, &request).map_err(ServiceError::from)?;
    let restore = message!(TenantRestore { request: Some(request), ordered_ms: serving.now_ms() });
    let job = TenantRestoreJob {
        restore: Some(restore),
        tenant_id: tenant.id,
        target,
        ordered_index: serving.engine.databases().published_index(),
        removed_ms: tenant.removed_ms,
    };
    let (restore, is_new) = queue::edit(&serving, |jobs| queue::enter(jobs, job.clone())).await?;
    if is_new {
        store::audit(&backups.keys, &tenant.name, format!("its restore {} was ordered", restore.id));
    }
    Ok(restore)
}

/// The last restore of each tenant that the queue remembers, by the tenants' ids.
///
/// # Errors
/// The queue is unreadable.
pub fn latest(backups: &Backups, serving: &Serving) -> Result<HashMap<u64, TenantRestore>> {
    let running = lock(&backups.leading.tenant_restore).clone();
    let with_progress = |job: TenantRestoreJob| {
        let stored = job.restore?;
        let running = running.clone().filter(|running| running.id == stored.id && stored.finished_ms == 0);
        Some((job.tenant_id, running.unwrap_or(stored)))
    };
    Ok(queue::read(serving)?.0.into_iter().filter_map(with_progress).collect())
}

/// Refuses a tenant that can't be restored now.
fn check_state(tenant: &TenantRecord, now_ms: i64) -> Result<()> {
    let why = match tenant.erasure {
        Some(erasure) if !erasure.has_begun() => "is going to be erased: cancel that first",
        Some(_) => "was erased",
        None if tenant.released_ms != 0 => "was removed, and its names were released",
        None if tenant.key_version == 0 => "has no key, and so no data",
        None if tenant.wrapped_key.is_empty() => {
            "was removed before the replica set was restored, and its key is gone"
        }
        None if tenant.is_removed && tenant.removed_ms == 0 => {
            "is being removed: repeat `coffer tenant remove` first"
        }
        None if tenant.is_removed && tenant.kept_until_ms > now_ms => {
            "was removed while it was locked, and its writes can still be retried: wait until `coffer tenant list` no longer shows it"
        }
        None if tenant.is_converting => "is being converted: retry when that is complete",
        None => return Ok(()),
    };
    Err(refuse(format!("the tenant {} {why}", tenant.name)))
}

/// The moment that `request` asks for; `None` for the latest state.
fn target(tenant: &TenantRecord, request: &RestoreTenantRequest) -> Result<Option<RestoreTarget>, Refusal> {
    let given = request.target.filter(|target| target.target.is_some());
    let is_removed = tenant.is_removed || tenant.is_returning;
    if request.suffix.is_empty() {
        let before_removal =
            is_removed.then_some(RestoreTarget { target: Some(Chosen::LogIndex(tenant.removed_index)) });
        return given
            .or(before_removal)
            .map(Some)
            .ok_or_else(|| Refusal::argument("name the moment to go back to, with --at"));
    } else if is_removed {
        return Err(Refusal::not_now(
            "the tenant was removed, so there is nothing to restore beside: restore it in place",
        ));
    }
    validate_database_name(&format!("a{}", request.suffix)).map_err(|error| {
        Refusal::from(error).within(format_args!("the suffix doesn't fit the name of a database"))
    })?;
    Ok(given)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_removed_tenant_is_restored_in_place_without_a_moment() {
        let present = TenantRecord::default();
        let removed = TenantRecord { is_removed: true, removed_index: 7, ..TenantRecord::default() };
        let with_suffix = |suffix: &str| message!(RestoreTenantRequest { suffix: suffix.to_owned() });
        assert_eq!(target(&removed, &with_suffix("")).unwrap().unwrap().target, Some(Chosen::LogIndex(7)));
        assert_eq!(target(&present, &with_suffix("_old")).unwrap(), None);
        for (tenant, suffix) in [(&present, ""), (&removed, "_old"), (&present, ".old")] {
            assert!(target(tenant, &with_suffix(suffix)).is_err(), "{suffix}");
        }
    }
}
