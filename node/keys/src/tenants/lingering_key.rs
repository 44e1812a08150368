//! Notices a lock that fails to remove a tenant's key from memory, for example because the disk hangs. Only the end of the process
//! removes such a key.

use std::time::Duration;

use coffer_replica::Serving;
use tokio::time::sleep;

use super::registry::AwakeTenant;
use crate::Keys;

/// The pause between two checks of a lock that has begun.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How many checks may find the key in memory: ten seconds, of which a paused process loses none.
const ALLOWED_CHECKS: u32 = 40;

/// Returns when this member must restart to remove a tenant's key from its memory, with the reason.
pub async fn until_key_lingers(keys: &Keys) -> String {
    let mut lingering = keys.tenants.lingering_key.subscribe();
    let reason = lingering.wait_for(Option::is_some).await.expect("the registry owns the sender");
    reason.clone().unwrap_or_default()
}

/// Follows each lock of `tenant` to its end. Waits for no disk, and never returns.
pub(super) async fn watch_locks(keys: &Keys, serving: &Serving, tenant: &AwakeTenant) {
    let tenants = serving.engine.tenants();
    loop {
        tenant.is_locking.notified().await;
        let mut checks = 0_u32;
        while tenants.is_locking(tenant.id) {
            checks = checks.saturating_add(1);
            if checks > ALLOWED_CHECKS {
                tenant.status.lock().is_key_lingering = true;
                // Without the replica set's key a restarted member would stay sealed, and an outage must stop no member.
                if !keys.access.alerts().iter().any(|alert| alert.kind.is_critical()) {
                    keys.tenants.lingering_key.send_replace(Some(describe(tenant)));
                }
            }
            sleep(CHECK_INTERVAL).await;
        }
        if std::mem::take(&mut tenant.status.lock().is_key_lingering) {
            tenants.changed().add(tenant.id);
        }
    }
}

/// The problem of a tenant whose key lingers, for the log and the alert.
pub(super) fn describe(tenant: &AwakeTenant) -> String {
    format!("the key of {} is still in memory", tenant.name())
}
