//! Carries out `coffer member confirm-time`. The command belongs to this crate because a confirmed jump of the clocks must
//! not shorten the waiting time of any erasure.

use std::time::Duration;

use coffer_keys::Keys;
use coffer_keys::tenants::store;
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::set_time::{MAX_CORRECTION_MS, is_trusted};
use coffer_replica::{Deadline, PeerCall, Refusal, ServiceError, Serving, Uncertainty};
use tokio::time::{sleep, timeout_at};

/// How long a peer may take to report whether it trusts the replica set's time.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause before the peers are asked again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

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
    // Erasures are postponed before the time is trusted. After a failure in between, a retry postpones some erasures
    // twice. That is safe, whereas an early erasure could not be undone.
    let lag_ms = time.possible_lag_ms();
    let postpone = |tenant: &mut TenantRecord| {
        let waiting = tenant.erasure.as_mut().filter(|erasure| !erasure.has_begun());
        waiting.into_iter().for_each(|erasure| erasure.due_ms = erasure.due_ms.saturating_add(lag_ms));
        Ok(())
    };
    for (tenant, _) in
        records.all().filter(|(tenant, _)| tenant.erasure.is_some_and(|erasure| !erasure.has_begun()))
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
    let majority_trusts = timeout_at(deadline.at(), until_majority_trusts(keys, serving));
    majority_trusts.await.map_err(|_| ServiceError::OutcomeUnknown(Uncertainty::Deadline))?;
    Ok((majority_ms, true))
}

/// Waits until a majority of the voters trusts the time, so that the confirmation outlives this leader.
async fn until_majority_trusts(keys: &Keys, serving: &Serving) {
    let own_id = keys.member.identity().member_id.0;
    loop {
        let voters: Vec<u64> = serving.with_view(|view| view.membership().voter_ids().collect());
        let mut trusting_voters = 1;
        for id in voters.iter().filter(|id| **id != own_id) {
            let Ok(mut call) = PeerCall::new(&keys.member, *id, PEER_TIMEOUT) else { continue };
            trusting_voters += usize::from(
                call.report_vitals(Vec::new()).await.is_ok_and(|vitals| is_trusted(vitals.time_trust())),
            );
        }
        if trusting_voters > voters.len() / 2 {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}
