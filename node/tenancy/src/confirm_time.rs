//! Carries out `coffer member confirm-time`. This module is here because a confirmed jump must not shorten the waiting time of any erasure.

use coffer_keys::Keys;
use coffer_keys::tenants::store;
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::set_time::{MAX_CORRECTION_MS, is_trusted};
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};

/// Makes the replica set trust the time that the clocks of a majority show. `operator_ms` is the time by the operator's own clock.
/// Returns the time, and whether the time was in doubt before.
///
/// # Errors
/// This member doesn't lead, no majority of the clocks agrees, or the operator's clock contradicts them.
pub async fn confirm_time(
    keys: &Keys,
    serving: &Serving,
    operator_ms: i64,
    deadline: &Deadline,
) -> Result<(i64, bool), ServiceError> {
    let records = store::latest(serving, deadline).await?;
    let time = keys.member.time();
    let agreed_ms = || match time.majority_ms() {
        None => {
            Err(Refusal::not_now("the clocks of the members disagree: set them right on a majority first"))
        }
        Some(majority_ms) if majority_ms.abs_diff(operator_ms) > MAX_CORRECTION_MS.unsigned_abs() => {
            Err(Refusal::not_now(format!(
                "the clocks of the members differ from the clock of your machine by {} s: set right whichever is wrong",
                majority_ms.abs_diff(operator_ms) / 1000
            )))
        }
        Some(majority_ms) => Ok(majority_ms),
    };
    let majority_ms = agreed_ms()?;
    if is_trusted(time.belief().trust) {
        return Ok((majority_ms, false));
    }
    // Erasures are postponed before the time is trusted. After a failure in between, a retry postpones some of them twice, which is the
    // harmless direction.
    let lag_ms = time.possible_lag_ms();
    let postpone = |tenant: &mut TenantRecord| {
        let waiting = tenant.erasure.as_mut().filter(|erasure| erasure.begun_ms == 0);
        waiting.into_iter().for_each(|erasure| erasure.due_ms = erasure.due_ms.saturating_add(lag_ms));
        Ok(())
    };
    for (tenant, _) in
        records.all().filter(|(tenant, _)| tenant.erasure.is_some_and(|erasure| erasure.begun_ms == 0))
    {
        if store::edit(serving, tenant, postpone).await?.1 {
            let what =
                format!("its erasure was postponed by {} s, because the clocks had jumped", lag_ms / 1000);
            store::audit(keys, &tenant.name, what);
        }
    }
    let majority_ms = agreed_ms()?;
    time.confirm(majority_ms);
    tracing::info!(time_ms = majority_ms, "an operator has confirmed the time");
    Ok((majority_ms, true))
}
