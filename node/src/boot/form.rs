//! Between steps 9 and 10: enables or disables encryption for a member with data, if its leader has ordered it.
//!
//! Invariants:
//! - The order stays in the keystore until it is executed, and one replacement of the keystore completes both: after an
//!   interruption, the next start begins again.
//! - Encryption is only disabled if this member's own configuration allows it.
//! - Encryption is only enabled with the configured key, or one that a majority of the members confirms: anyone who can
//!   write to the disk could have created an unencrypted keystore.
//! - The keys of the new form are only used after the keystore is replaced, and the customer key is monitored from then
//!   on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use coffer_keyring::kms::{KeyName, KmsErrorClass, Region, help_codes};
use coffer_keyring::{FormChange, FormOrder, Keyring, KeystoreError, KeystoreParams, UnsealError};
use coffer_keys::cmk::Unsealing;
use coffer_keys::rotation::{Rotator, may_turn_off};
use coffer_replica::{Concern, MemberState};
use coffer_storage::{StorageError, StorageOptions, rebuild_form};
use coffer_verdict::Policy;
use tokio::time::{Instant, sleep};

use super::confirm::KeyConfirmation;
use super::{BootError, blocking};

/// How often a change is prepared, where databases came and went with the recovery: the second time they do not.
const TRIES: u32 = 3;

/// An order that this start carries out.
pub(crate) struct Ordered {
    change: FormChange,
    order: FormOrder,
}

/// Prepares the ordered change: to enable encryption, it waits until the customer key has wrapped a new master key, and
/// returns where and when. `None` if nothing is ordered, or the configuration doesn't allow it.
pub(crate) async fn prepare(
    rotator: &Arc<Rotator>,
    policy: &Policy,
    keyring: &Keyring,
) -> Result<Option<(Ordered, Option<Unsealing>)>, BootError> {
    let Some(order) = keyring.pending_form_change() else { return Ok(None) };
    if order.encryption {
        rotator.rebuilds(keyring);
        let (change, unsealing) = seal(rotator, policy, keyring, order).await?;
        return Ok(Some((Ordered { change, order }, Some(unsealing))));
    }
    if !may_turn_off(rotator.keys.access.config()) {
        tracing::error!(
            "encryption stays enabled: this member's configuration no longer allows disabling it \
             (encryption.allow_off)"
        );
        let keyring = keyring.clone();
        blocking(move || keyring.order_form_change(true, 0)).await??;
        return Ok(None);
    }
    rotator.rebuilds(keyring);
    let change = FormChange::to_plain(keyring, order.round)?;
    Ok(Some((Ordered { change, order }, None)))
}

/// Stops a rebuild that is no longer needed.
struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

/// Rebuilds everything in the form that was ordered, and switches.
pub(crate) async fn carry_out(
    rotator: &Arc<Rotator>,
    policy: &Policy,
    options: &StorageOptions,
    keyring: Keyring,
    ordered: Ordered,
) -> Result<Keyring, BootError> {
    let mut next = Some(ordered);
    let mut tries = TRIES;
    while let Some(Ordered { change, order }) = next.take() {
        let form = if order.encryption { "encrypting" } else { "decrypting" };
        rotator
            .keys
            .enter(MemberState::Recovering, format!("{form} its data, as ordered for the replica set"));
        let started = Instant::now();
        let options = options.clone();
        let old = keyring.clone();
        let stopped = Arc::new(AtomicBool::new(false));
        // A boot that is abandoned, because the customer's key was taken away, takes the rebuild with it.
        let _guard = StopOnDrop(stopped.clone());
        match blocking(move || rebuild_form(&options, old, change, &stopped)).await? {
            Ok(_) => {
                let took = started.elapsed();
                tracing::warn!(
                    encryption = order.encryption,
                    round = order.round,
                    ?took,
                    "the data has been rebuilt"
                );
            }
            // Recovery has created or dropped databases according to the log; apply that here too.
            Err(StorageError::Keystore(KeystoreError::FormStale)) if tries > 1 => {
                tries -= 1;
                next = prepare(rotator, policy, &keyring).await?.map(|(ordered, _)| ordered);
            }
            Err(error) => return Err(error.into()),
        }
    }
    match keyring.wrap_info() {
        Some(wrap) => rotator.keys.access.rewrapped(wrap),
        None => {
            // There is no key left to lose.
            rotator.turned_off();
            rotator.member.concern(Concern::Key, None);
        }
    }
    super::show_form(&rotator.keys, &keyring);
    rotator.rebuilt();
    Ok(keyring)
}

/// Has the customer's key wrap a new master key. Asks until it does.
async fn seal(
    rotator: &Arc<Rotator>,
    policy: &Policy,
    keyring: &Keyring,
    order: FormOrder,
) -> Result<(FormChange, Unsealing), BootError> {
    let mut pause = policy.retry_min;
    loop {
        let (cmk, regions) = key(rotator)?;
        let reason = match confirmed(rotator, policy, &cmk).await {
            false => format!(
                "the data must be encrypted under {cmk}, which is not the configured key, and too few \
                 members confirm it as the replica set's; retrying [{}]",
                help_codes::OTHER_KEY
            ),
            true => match ask(rotator, keyring, order, &cmk, &regions).await? {
                Ok(sealed) => return Ok(sealed),
                Err(reason) => reason,
            },
        };
        rotator.keys.enter(MemberState::Sealed, reason);
        sleep(pause).await;
        pause = (pause * 2).min(policy.retry_max);
    }
}

fn key(rotator: &Rotator) -> Result<(KeyName, Vec<Region>), BootError> {
    let key = &rotator.keys.access;
    let cmk = key.cmk().ok_or(BootError::NoKey("the replica set's settings contain no key"))?;
    Ok((cmk, key.regions()))
}

async fn confirmed(rotator: &Arc<Rotator>, policy: &Policy, cmk: &KeyName) -> bool {
    let key = &rotator.keys.access;
    if key.config().cmk().into_iter().chain(key.trusted()).any(|own| own.is_same_key(cmk)) {
        return true;
    }
    let confirm =
        KeyConfirmation { keys: &rotator.keys, pause_min: policy.retry_min, pause_max: policy.retry_max };
    confirm.named_by_peers().await.iter().any(|named| named.is_same_key(cmk))
}

/// Tries each Region, home Region first; the next one only if the previous one is unreachable. The inner error is a
/// reason for display.
async fn ask(
    rotator: &Rotator,
    keyring: &Keyring,
    order: FormOrder,
    cmk: &KeyName,
    regions: &[Region],
) -> Result<Result<(FormChange, Unsealing), String>, BootError> {
    let identity = rotator.member.identity();
    let mut first = None;
    for region in regions {
        let asked = Instant::now();
        let params = KeystoreParams {
            cluster: identity.cluster_id.clone(),
            member: identity.member_id,
            cmk: cmk.clone(),
            region: region.clone(),
        };
        let kms = rotator.keys.access.kms();
        let error = match FormChange::to_sealed(keyring, params, kms.as_ref(), order.round).await {
            Ok(change) => {
                rotator.keys.access.use_region(region);
                // The key is monitored from here on, also during the rebuild; the monitor needs a wrapped key.
                if let Some(wrap) = change.wrap_info() {
                    rotator.keys.access.rewrapped(wrap);
                }
                return Ok(Ok((change, Unsealing { region: region.clone(), asked })));
            }
            Err(UnsealError::Keystore(error)) => return Err(error.into()),
            Err(error) => error,
        };
        tracing::warn!(%region, %error, "can't encrypt this member's data with the customer key");
        let next = error.class() == Some(KmsErrorClass::Unreachable);
        first.get_or_insert_with(|| error.to_string());
        if !next {
            break;
        }
    }
    let said = first.unwrap_or_else(|| "no Region is configured".to_owned());
    Ok(Err(format!("can't use the customer key to encrypt the data yet; retrying ({said})")))
}
