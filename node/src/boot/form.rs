//! Between steps 9 and 10 of the boot: changes the *form* of a member's data from unencrypted to encrypted or back, if
//! the leader has ordered that. The member stores the order in its keystore and restarts. This module then rebuilds the
//! log and all databases as a copy in the new form, and switches to the copy.
//!
//! Invariants:
//! - One atomic replacement of the keystore both switches to the copy and removes the order. After an interruption the
//!   order is therefore still there, and the next start begins again.
//! - Encryption is turned off only if this member's own configuration allows that.
//! - Encryption is turned on only with a customer key that is configured, trusted by an operator, or confirmed by a
//!   majority of the members. The key's name comes from an unencrypted keystore, which anyone who can write to the disk
//!   could have forged.
//! - The customer key is monitored during the rebuild, and a revocation stops the rebuild.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use coffer_keyring::kms::{KeyName, KmsErrorClass, Region, help_codes};
use coffer_keyring::{
    EncryptionChange, EncryptionOrder, Keyring, KeystoreError, KeystoreParams, UnsealError,
};
use coffer_keys::cmk::Unsealing;
use coffer_keys::rotation::{Rotator, may_turn_off};
use coffer_replica::{Concern, MemberState};
use coffer_storage::{StorageError, StorageOptions, rebuild_form};
use coffer_verdict::Policy;
use tokio::time::{Instant, sleep};

use super::confirm::{KeyConfirmation, retry_pauses};
use super::{BootError, blocking};

/// The maximum number of attempts at a rebuild. An attempt fails if its recovery of the log creates or drops databases,
/// because the prepared keys then don't match. A second attempt should find nothing left to recover.
const TRIES: u32 = 3;

/// An ordered change of encryption that is prepared, and ready for [`carry_out`].
pub(crate) struct Ordered {
    /// The keys of the new form, which are not in the keystore yet.
    change: EncryptionChange,
    /// The leader's order, as stored in the keystore.
    order: EncryptionOrder,
}

/// Prepares the change of encryption that is ordered in the keystore. To turn encryption on, waits without a time limit
/// until the customer key has wrapped a new master key, and also returns where and when that happened.
///
/// Returns `None` if nothing is ordered. An order to turn encryption off that the configuration doesn't allow is
/// cancelled, and also gives `None`.
///
/// # Errors
/// The keystore can't be changed, or encryption is ordered but no customer key is named.
pub(crate) async fn prepare(
    rotator: &Arc<Rotator>,
    policy: &Policy,
    keyring: &Keyring,
) -> Result<Option<(Ordered, Option<Unsealing>)>, BootError> {
    let Some(order) = keyring.pending_form_change() else { return Ok(None) };
    if order.encryption {
        rotator.rebuilds(keyring);
        let (change, unsealing) = wrap_new_master_key(rotator, policy, keyring, order).await?;
        return Ok(Some((Ordered { change, order }, Some(unsealing))));
    }
    if !may_turn_off(rotator.keys.access.config()) {
        tracing::error!(
            "encryption stays enabled: this member's configuration no longer allows disabling it \
             (encryption.allow_off)"
        );
        let keyring = keyring.clone();
        // Ordering the form that the data already has cancels the pending order.
        blocking(move || keyring.order_form_change(true, 0)).await??;
        return Ok(None);
    }
    rotator.rebuilds(keyring);
    let change = EncryptionChange::to_plain(keyring, order.round)?;
    Ok(Some((Ordered { change, order }, None)))
}

/// Sets its flag when it is dropped. That stops a rebuild on a blocking thread, which dropping a future can't cancel.
struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

/// Rebuilds the log and all databases in the ordered form, switches to the copy, and updates the member's status.
/// Returns `keyring`, which has the keys of the new form from then on. Dropping the future stops the rebuild.
///
/// # Errors
/// The rebuild fails, for example because the disk has no room for the copy, or preparing it again fails.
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
        // If the boot is abandoned, for example because the customer key was revoked, the rebuild must stop too.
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
            // The rebuild first recovers the log, which has created or dropped databases. Prepare the change again, so
            // that it has a key for each current database.
            Err(StorageError::Keystore(KeystoreError::EncryptionChangeStale)) if tries > 1 => {
                tries -= 1;
                next = prepare(rotator, policy, &keyring).await?.map(|(ordered, _)| ordered);
            }
            Err(error) => return Err(error.into()),
        }
    }
    match keyring.wrap_info() {
        Some(wrap) => rotator.keys.access.rewrapped(wrap),
        None => {
            // Encryption is now off, so stop monitoring the customer key and clear any concern about it.
            rotator.turned_off();
            rotator.member.concern(Concern::Key, None);
        }
    }
    super::show_form(&rotator.keys, &keyring);
    rotator.rebuilt();
    Ok(keyring)
}

/// Prepares the change that turns encryption on: confirms the customer key, and has KMS wrap a new master key with it.
/// Retries with growing pauses until both succeed, and shows the member as sealed meanwhile. Returns the change, and
/// where and when KMS was used.
async fn wrap_new_master_key(
    rotator: &Arc<Rotator>,
    policy: &Policy,
    keyring: &Keyring,
    order: EncryptionOrder,
) -> Result<(EncryptionChange, Unsealing), BootError> {
    let mut pauses = retry_pauses(policy);
    loop {
        let (cmk, regions) = key_and_regions(rotator)?;
        let reason = match is_confirmed(rotator, &cmk).await {
            false => format!(
                "the data must be encrypted under {cmk}, which is not the configured key, and too few \
                 members confirm it as the replica set's; retrying [{}]",
                help_codes::OTHER_KEY
            ),
            true => match try_regions(rotator, keyring, order, &cmk, &regions).await? {
                Ok(prepared) => return Ok(prepared),
                Err(reason) => reason,
            },
        };
        rotator.keys.enter(MemberState::Sealed, reason);
        sleep(pauses.next().unwrap_or(policy.retry_max)).await;
    }
}

/// Returns the customer key and its Regions according to the current key settings. Fails if no key is named.
fn key_and_regions(rotator: &Rotator) -> Result<(KeyName, Vec<Region>), BootError> {
    let key = &rotator.keys.access;
    let cmk = key.cmk().ok_or(BootError::NoKey("the replica set's settings contain no key"))?;
    Ok((cmk, key.regions()))
}

/// Whether the data may be encrypted under `cmk`: it is the configured key, an operator has trusted it, or a majority
/// of the members names it.
async fn is_confirmed(rotator: &Arc<Rotator>, cmk: &KeyName) -> bool {
    let key = &rotator.keys.access;
    if key.config().cmk().into_iter().chain(key.trusted()).any(|own| own.is_same_key(cmk)) {
        return true;
    }
    let confirm = KeyConfirmation { keys: &rotator.keys };
    confirm.named_by_peers().await.iter().any(|named| named.is_same_key(cmk))
}

/// Tries once to have `cmk` wrap a new master key. Starts with the home Region, and goes on to the next of `regions`
/// only if the previous one is unreachable, so that no Region bypasses a denial.
///
/// The inner error describes the first failure for the member's status, and the caller retries. The outer error is a
/// failure of the keystore, which ends the boot.
async fn try_regions(
    rotator: &Rotator,
    keyring: &Keyring,
    order: EncryptionOrder,
    cmk: &KeyName,
    regions: &[Region],
) -> Result<Result<(EncryptionChange, Unsealing), String>, BootError> {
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
        let error = match EncryptionChange::to_encrypted(keyring, params, kms.as_ref(), order.round).await {
            Ok(change) => {
                rotator.keys.access.use_region(region);
                // The monitor of the customer key also runs during the rebuild, and needs the new wrap for its probes.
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
    let reason = first.unwrap_or_else(|| "no Region is configured".to_owned());
    Ok(Err(format!("can't use the customer key to encrypt the data yet; retrying ({reason})")))
}
