//! Builds a member's answer to `Members/ReportVitals`. Nothing here touches the disk, because a member with a hung disk must answer
//! too.

use coffer_keyring::TenantId;
use coffer_keys::Keys;
use coffer_proto::internal::v1::{Vitals, VitalsRequest};
use coffer_proto::v1::TenantState;
use coffer_replica::Serving;
use tokio::task::spawn_blocking;
use tonic::Status;

/// Answers a peer's `request`. The tenants that the request names are woken, and those that this member can't serve are counted.
pub(super) async fn answer(keys: &Keys, serving: &Serving, request: VitalsRequest) -> Result<Vitals, Status> {
    if request.tenant_ids.is_empty() {
        return Ok(own_vitals(keys, serving));
    }
    let engine = serving.engine.clone();
    let prepare = move |id| engine.tenants().prepare_to_serve(TenantId(id));
    let states = spawn_blocking(move || Vec::from_iter(request.tenant_ids.into_iter().map(prepare))).await;
    let states = states.map_err(|_| Status::unavailable("this member is stopping"))?;
    Ok(Vitals {
        unserved_tenants: states.iter().filter(|state| **state != TenantState::Open).count() as u32,
        waking_tenants: states.iter().filter(|state| **state == TenantState::Opening).count() as u32,
        ..own_vitals(keys, serving)
    })
}

/// The vitals of this member now.
pub fn own_vitals(keys: &Keys, serving: &Serving) -> Vitals {
    let member = &keys.member;
    let belief = member.time().belief();
    let silence = serving.with_view(|view| view.majority_silence());
    let is_admin_damaged = serving.engine.databases().damage_record().cause().is_some();
    let has_isolated = serving.engine.repairs().damaged().iter().any(|database| database.tenant.is_none());
    Vitals {
        machine_ms: member.time().machine_ms(),
        time_ms: belief.time_ms,
        time_trust: belief.trust.into(),
        last_trusted_ms: belief.last_trusted_ms,
        disk_delay_ms: serving.log.disk_delay().as_millis() as u64,
        data_dir: serving.engine.databases().data_dir().display().to_string(),
        priority: serving.priority,
        may_lead: !member.is_stopping() && !keys.access.denial_pending(),
        has_damage: is_admin_damaged || has_isolated,
        repairs_in_place: has_isolated && !is_admin_damaged,
        majority_silence_ms: silence.map(|silence| silence.as_millis() as u64),
        ..Vitals::default()
    }
}
