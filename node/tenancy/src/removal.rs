//! Removes a tenant in such a way that a restore can bring the tenant back.
//!
//! Invariant: a tenant's record names a chain of backups only if that chain had the tenant's last state before the first database was dropped.

use coffer_backup::Backups;
use coffer_backup::tenant_restore::{SavedState, back_up_present_state, has_backups};
use coffer_keys::tenants::{self, begin_removal, find_listed, is_revoked, store};
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::v1::{RemoveTenantRequest, RemoveTenantResponse};
use coffer_replica::{Deadline, Refusal, ServiceError, Serving, refuse_unless_leader};

/// Removes a tenant. A retry completes a removal that was interrupted.
///
/// # Errors
/// This member doesn't lead; the tenant has databases that are not to be dropped; or backups exist, but can't take the tenant's last state.
pub async fn remove(
    backups: &Backups,
    serving: &Serving,
    request: RemoveTenantRequest,
    deadline: &Deadline,
) -> Result<RemoveTenantResponse, ServiceError> {
    let (tenant, _) = find_listed(serving, &request.name, deadline).await?;
    // `removed_index` is set before the first drop.
    let drops_last_state = request.drop_databases
        && tenant.removed_index == 0
        && tenant.erasure.is_none_or(|erasure| !erasure.has_begun())
        && !store::databases(serving, &tenant).is_empty();
    if drops_last_state && has_backups(serving)? {
        Box::pin(save_last_state(backups, serving, &tenant, deadline)).await?;
    }
    tenants::remove(&backups.keys, &*backups.commands.access, serving, request, deadline).await
}

/// Ends the requests of `tenant`, and ships its last writes. A tenant that has revoked its key has given up its data, so the removal of
/// such a tenant goes on even if the shipment fails.
async fn save_last_state(
    backups: &Backups,
    serving: &Serving,
    tenant: &TenantRecord,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    let is_required = !is_revoked(serving, tenant).await;
    // This first shipment refuses the removal while the tenant still serves.
    if is_required && !tenant.is_removed {
        ship(backups, serving, deadline).await?.map_err(|why| refusal(&why, "Nothing has changed"))?;
    }
    begin_removal(serving, tenant).await?;
    let saved = match ship(backups, serving, deadline).await? {
        Ok(saved) => saved,
        Err(why) if is_required => {
            return Err(refusal(&why, "Its requests are refused, but its databases are not dropped").into());
        }
        Err(_) => return Ok(()),
    };
    let note = |tenant: &mut TenantRecord| {
        if tenant.removed_index == 0 {
            tenant.removed_index = saved.index;
            tenant.removal_chain = saved.chain;
        }
        Ok(())
    };
    store::edit(serving, tenant, note).await.map(drop)
}

/// Ships the log. The inner error says what is wrong with the backups, and what to do about that.
async fn ship(
    backups: &Backups,
    serving: &Serving,
    deadline: &Deadline,
) -> Result<Result<SavedState, String>, ServiceError> {
    // The client must get the refusal before its deadline.
    let limit = Deadline::after(store::RAFT_LIMIT.min(deadline.left() / 3));
    let shipped = back_up_present_state(backups, serving, &limit).await;
    refuse_unless_leader(&serving.raft)?;
    Ok(match shipped {
        Ok(Some(saved)) => Ok(saved),
        Ok(None) => Err("backups are paused, or wait for a full backup. Run `coffer backup resume` if they are paused, and retry when \
                         `coffer backup show` has a new backup"
            .to_owned()),
        Err(error) => Err(format!("{error}. Retry when `coffer backup show` reports no problem")),
    })
}

fn refusal(why: &str, state: &str) -> Refusal {
    Refusal::not_now(format!(
        "the tenant's last writes could not be restored after its removal: {why}. {state}. To destroy the tenant's data for good, use \
         `coffer tenant erase`"
    ))
}
