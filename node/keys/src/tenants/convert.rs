//! On the leader: converts the databases that are older than their tenant, and notes when that is complete on all members.

use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{ConvertDatabase, TenantRecord};
use coffer_proto::v1::TenantState;
use coffer_replica::system_records::Expect;
use coffer_replica::{ServiceError, Serving, now_ms, propose_system};

use super::report::list;
use super::store;
use crate::Keys;

/// Takes the next step of each conversion. What fails is tried again.
pub(super) async fn advance_all(keys: &Keys, serving: &Serving) {
    let Ok(records) = store::read(serving) else { return };
    for (tenant, revision) in records.all() {
        if tenant.is_converting
            && !tenant.is_removed
            && let Err(error) = advance(keys, serving, tenant, *revision).await
        {
            tracing::debug!(tenant = tenant.name, %error, "a conversion will be continued");
        }
    }
}

async fn advance(
    keys: &Keys,
    serving: &Serving,
    tenant: &TenantRecord,
    revision: u64,
) -> Result<(), ServiceError> {
    let members = list(keys, serving, &tenant.name).await?.pop().unwrap_or_default().members;
    let all_are = |states: &[TenantState]| {
        !members.is_empty() && members.iter().all(|member| states.contains(&member.state()))
    };
    if all_are(&[TenantState::Open]) {
        let done = TenantRecord { is_converting: false, converted_ms: now_ms(), ..tenant.clone() };
        store::put(serving, &done, Expect::Revision(revision)).await?;
        store::audit(keys, &tenant.name, "no member can read its earlier databases without its key any more");
    } else if all_are(&[TenantState::Open, TenantState::Converting]) {
        // There is no way back, so a key that some member can't use takes no database out of service.
        for (name, id) in serving.engine.tenants().unconverted(tenant) {
            let conversion = ConvertDatabase { name, database_id: id.0, tenant_id: tenant.id, time_ms: 0 };
            coffer_replica::check(
                propose_system(serving, Action::ConvertDatabase(conversion), store::RAFT_LIMIT).await?,
            )?;
        }
    }
    Ok(())
}
