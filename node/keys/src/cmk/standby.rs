//! Keeps the master key wrapped by the standby key.
//!
//! The probe of the standby key does the wrapping, not a rotation. So an outage of the standby key's service delays
//! nothing, and is retried and reported like an outage of a fallback Region.

use std::sync::Arc;

use coffer_keyring::health::{ProbeOutcome, probe};
use coffer_keyring::kms::{KeyName, Region};
use coffer_keyring::{Keyring, UnsealError, WrapInfo};
use tokio::sync::Mutex;

use super::runtimes::run_on;
use crate::Keys;

/// Probes the standby key. First wraps the master key with the standby key, if `wrap` has no standby wrap yet. `rewrap_turn`
/// keeps the replacements of a stale wrap from overlapping.
pub(super) async fn probe_standby(
    keys: Arc<Keys>,
    mut wrap: WrapInfo,
    rewrap_turn: Arc<Mutex<()>>,
) -> ProbeOutcome {
    let access = &keys.access;
    let place = Region::standby();
    let wanted =
        access.standby().filter(|wanted| wrap.standby_key().is_none_or(|own| own.is_same_key(wanted)));
    if let Some(standby) = wanted.as_ref().filter(|_| wrap.standby.is_none()) {
        let wrapped = run_on(&access.member_runtime(), wrap_master(keys.clone(), standby.clone())).await;
        if let Some(Err(error)) = wrapped {
            return ProbeOutcome::failed(&place, error);
        }
        wrap = access.wrap().unwrap_or(wrap);
    }
    let outcome = probe(access.kms().as_ref(), &wrap, &place).await;
    // The stored wrap works until the owner retires the old version, so a failure only waits for the next probe. The probe doesn't wait
    // for the new wrap, because a hung disk would then hide a revocation of the standby key.
    if let Some(standby) = wanted.filter(|_| outcome.stale_wrap == Some(true) && outcome.error.is_none())
        && let Ok(turn) = rewrap_turn.try_lock_owned()
    {
        let rewrap = wrap_master(keys.clone(), standby);
        access.member_runtime().spawn(async move {
            if let Err(error) = rewrap.await {
                tracing::warn!(%error, "can't wrap the master key with the newest version of the standby key");
            }
            drop(turn);
        });
    }
    outcome
}

/// Wraps the master key with `standby`, and replaces the keystore. Waits for the disk, so this runs on the member's runtime.
async fn wrap_master(keys: Arc<Keys>, standby: KeyName) -> Result<(), UnsealError> {
    let keyring = keyring(&keys).await;
    // While a revocation may be under way, no further key may become able to decrypt this member's data.
    if keys.access.denial_pending() {
        return Ok(());
    }
    keyring.wrap_for_standby(keys.access.kms().as_ref(), &standby).await?;
    if let Some(wrap) = keyring.wrap_info() {
        keys.access.rewrapped(wrap);
    }
    Ok(())
}

/// Returns the keyring once the member serves. Before that, a change of encryption may still replace the keyring.
async fn keyring(keys: &Keys) -> Keyring {
    let mut condition = keys.member.watch();
    loop {
        if let Ok(serving) = keys.member.serving() {
            return serving.keyring.clone();
        }
        // `changed` can't fail: the member owns the sender, and `keys` holds the member.
        let _ = condition.changed().await;
    }
}
