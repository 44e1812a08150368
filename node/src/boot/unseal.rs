//! Steps 8 and 9 of the boot: reads the keystore, confirms and probes its customer key, and has KMS unwrap the master
//! key, or wrap a new one at the first start. [`coffer_verdict::Rounds`] decides which Region to try and when; this
//! module does the I/O.
//!
//! Invariants:
//! - Nothing in the keystore is unwrapped before its customer key is confirmed as the right one (see `confirm`).
//! - No keys are created before a probe has shown that KMS both wraps and unwraps.
//! - No answer of KMS makes a sealed member exit. It retries indefinitely, with pauses that grow up to a limit.
//! - After a denial by the home Region, only that Region is used until it grants access again. So neither another
//!   Region, nor a network failure, nor a restart bypasses a revocation.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::health::{ProbeOutcome, Verdict, probe};
use coffer_keyring::kms::{KmsError, Region, help_codes};
use coffer_keyring::{ClusterId, Keyring, KeystoreParams, MemberId, SealedKeystore, UnsealError, WrapInfo};
use coffer_keys::Keys;
use coffer_keys::cmk::{KeyEvent, Notifier, Unsealing, show_alerts, show_sealed, verdict_name};
use coffer_proto::internal::v1::SettingsRecord;
use coffer_replica::MemberState;
use coffer_verdict::{KeyStoreRule, Observation, Policy, Rounds, Step, WatchedKey, sealed_help};
use prost::Message;
use tokio::time::{Instant, sleep_until, timeout};

use super::BootError;
use super::confirm::KeyConfirmation;

/// The time limit for unsealing or creating the keystore after a successful probe.
const UNWRAP_LIMIT: Duration = Duration::from_secs(10);

/// Unseals a member: obtains its keys from the keystore with the help of KMS.
pub(crate) struct Unseal {
    pub(crate) keys: Arc<Keys>,
    /// The `[health]` options, which set the pauses between attempts and how answers of KMS are judged.
    pub(crate) policy: Policy,
    /// The path of the keystore file.
    pub(crate) keystore: PathBuf,
}

/// The result of unsealing: the member's keys, in memory.
pub(crate) struct Unsealed {
    pub(crate) keyring: Keyring,
    /// Where and when KMS unwrapped this member's master key. Monitoring of the customer key starts from there.
    pub(crate) unsealing: Unsealing,
}

/// The result of trying one Region: the verdict on the customer key, and either the keys or the reason why the attempt
/// has failed, for the member's status.
type Attempt = (Observation, Result<Keyring, String>);

impl Unseal {
    /// Unseals the keystore, or creates it at the first start. Retries without a time limit until a Region grants
    /// access. `known` says that an earlier start has used the data directory, so a keystore must exist.
    ///
    /// # Errors
    /// The keystore is missing although the directory is `known`, can't be read or written, is corrupted, or belongs to
    /// another member. Also if no customer key is configured. Failures of KMS are retried, not returned.
    pub(crate) async fn until_unsealed(&self, known: bool) -> Result<Unsealed, BootError> {
        let (cluster, member) = self.ids();
        let sealed = SealedKeystore::open(&self.keystore, &cluster, member)?;
        let key = &self.keys.access;
        match &sealed {
            Some(sealed) => {
                // These settings are not authenticated yet, so use them only to reach KMS. Unsealing the keystore
                // verifies their MAC.
                adopt_cached(&self.keys, sealed.settings());
                key.rewrapped(sealed.wrap_info());
                // Put the denials from before this start into effect now. Peers and operators may request a change of
                // the Region before the home Region has answered, and that must not bypass a revocation.
                key.remember_denials(&sealed.wrap_info().cmk, &key.remembered_denials());
            }
            // A new keystore would have new keys, so all data in the directory would silently be lost.
            None if known => return Err(BootError::KeystoreGone { path: self.keystore.clone() }),
            None => {}
        }
        self.keys.enter(MemberState::Sealed, "requesting the customer key");
        if let Some(sealed) = &sealed {
            self.confirm().until_confirmed(sealed, &self.policy).await;
        }
        let watched = key.watched().ok_or(BootError::NoKey("no key is configured"))?;
        let choice = key.choice().map(|choice| choice.region);
        let mut denied = key.remembered_denials();
        // A running member treats a home Region that is unreachable for `health.max_unreachable` as a revocation. Apply
        // that rule here too, or a restart would let the member unseal in another Region.
        if self.policy.max_unreachable.is_some_and(|limit| key.stored_home_outage() >= limit) {
            denied.insert(watched.home().clone());
        }
        let rounds = Rounds::new(self.policy, watched, denied, choice);
        self.ask(rounds, sealed.as_ref()).await
    }

    /// Tries the Regions in the order and at the times that `rounds` decides, until one attempt yields the keys. Stores
    /// the denials and updates the member's status after each attempt. `sealed` is `None` if the keystore has yet to be
    /// created.
    async fn ask(&self, mut rounds: Rounds, sealed: Option<&SealedKeystore>) -> Result<Unsealed, BootError> {
        let key = &self.keys.access;
        // `rounds` measures all times from this moment.
        let origin = Instant::now();
        let mut changes = key.changes();
        let mut notifier = Notifier::new(self.keys.clone(), self.policy.interval);
        loop {
            match rounds.step(origin.elapsed()) {
                Step::Ask(region) => {
                    let asked = Instant::now();
                    let (seen, keyring) = self.attempt(sealed, rounds.key(), &region, asked - origin).await?;
                    let accessible = seen.verdict == Verdict::Accessible;
                    // The home Region has given a conclusive answer, so clear the stored duration of its outage.
                    if region == *rounds.key().home() && !seen.cut && seen.verdict != Verdict::NoVerdict {
                        key.remember_home_outage(rounds.key(), None);
                    }
                    rounds.answered(origin.elapsed(), seen);
                    key.remember_denials(&rounds.key().cmk, rounds.denied());
                    key.save_state_files();
                    show_sealed(&self.keys, &rounds, origin);
                    show_alerts(&self.keys, &rounds.alerts());
                    let keyring = match keyring {
                        Ok(keyring) if accessible => keyring,
                        Ok(_) => continue,
                        Err(reason) => {
                            self.report(&rounds, &region, &reason);
                            notifier.notify(rounds.key(), rounds.notify().as_slice());
                            continue;
                        }
                    };
                    key.use_region(&region);
                    key.event(&KeyEvent::Unsealed { region: region.clone() });
                    return Ok(Unsealed { keyring, unsealing: Unsealing { region, asked } });
                }
                Step::Wait(until) => tokio::select! {
                    () = sleep_until(origin + until) => {}
                    // A peer reports that a Region has denied it the key.
                    reported = key.inbox().next() => {
                        rounds.reported(&reported.region);
                        key.remember_denials(&rounds.key().cmk, rounds.denied());
                        key.save_state_files();
                    }
                    // The key settings, an operator's choice of Region or the trusted key have changed, so retry at
                    // once. `changed` can't fail, because `key` owns the sender.
                    Ok(()) = changes.changed() => {
                        if let Some(watched) = key.watched() {
                            let choice = key.choice().map(|choice| choice.region);
                            rounds.begin_again(origin.elapsed(), watched, choice);
                        }
                    }
                },
            }
        }
    }

    /// Creates the check that the keystore names the right customer key.
    fn confirm(&self) -> KeyConfirmation<'_> {
        KeyConfirmation { keys: &self.keys }
    }

    fn ids(&self) -> (ClusterId, MemberId) {
        let identity = self.keys.member.identity();
        (identity.cluster_id.clone(), identity.member_id)
    }

    /// Tries to obtain the keys in `region`. The customer key is first probed as a running member would probe it, so
    /// that a member doesn't start only to be stopped by its first probe. `asked` is the start of this attempt, on the
    /// clock of `Rounds`.
    ///
    /// # Errors
    /// Only for a problem with the keystore itself, which ends the boot. A failure that is worth retrying is returned
    /// inside the `Attempt`.
    async fn attempt(
        &self,
        sealed: Option<&SealedKeystore>,
        watched: &WatchedKey,
        region: &Region,
        asked: Duration,
    ) -> Result<Attempt, BootError> {
        // The name of the standby key comes from the unauthenticated keystore, so it needs its own confirmation.
        if let Some(sealed) = sealed.filter(|_| region.is_standby())
            && let Err(reason) = self.confirm().standby(sealed).await
        {
            let seen = Observation {
                code: "NotVouched".to_owned(),
                help: help_codes::OTHER_KEY,
                ..Observation::bare(region, Verdict::Misconfigured, asked)
            };
            return Ok((seen, Err(reason)));
        }
        let kms = self.keys.access.kms();
        let outcome = probe(kms.as_ref(), &self.wrap(sealed, watched, region), region).await;
        if let Some(replicas) = &outcome.multi_region {
            self.keys.access.set_replicas(replicas);
        }
        if self.policy.key_store == KeyStoreRule::Refuse && outcome.custom_key_store == Some(true) {
            let seen = Observation {
                code: "CustomKeyStore".to_owned(),
                help: help_codes::CUSTOM_KEY_STORE,
                ..Observation::bare(region, Verdict::Misconfigured, asked)
            };
            let reason = "the key is in a custom or external key store: set health.key_store_unavailable to define \
                 what an unavailable store means";
            return Ok((seen, Err(reason.to_owned())));
        }
        let seen = Observation::new(&outcome, self.policy.key_store, asked);
        if seen.verdict != Verdict::Accessible {
            return Ok((seen, Err(describe_failure(&outcome))));
        }
        let answer = timeout(UNWRAP_LIMIT, async {
            match sealed {
                Some(sealed) => sealed.unseal(kms.as_ref(), region).await,
                None => self.create(watched, region).await,
            }
        });
        let error = match answer.await {
            Ok(Ok(keyring)) => return Ok((seen, Ok(keyring))),
            Ok(Err(UnsealError::Keystore(error))) => return Err(error.into()),
            Ok(Err(error)) => error,
            Err(_) => KmsError::from_code("TimeoutError", "unwrapping the keys timed out").into(),
        };
        let text = error.to_string();
        let outcome = ProbeOutcome::failed(region, error);
        Ok((Observation::new(&outcome, self.policy.key_store, asked), Err(text)))
    }

    /// Describes the wrap of the master key for a probe: the keystore's wrap, or the planned one at the first start.
    /// The ciphertext is left out, so that the probe doesn't decrypt it; the unsealing that follows does.
    fn wrap(&self, sealed: Option<&SealedKeystore>, watched: &WatchedKey, region: &Region) -> WrapInfo {
        let (cluster, member) = self.ids();
        match sealed {
            Some(sealed) => WrapInfo { ciphertext: None, ..sealed.wrap_info() },
            None => WrapInfo::planned(&watched.cmk, region, &cluster, member),
        }
    }

    /// Creates the keystore of a new member, with a new master key that the customer key wraps in `region`.
    async fn create(&self, watched: &WatchedKey, region: &Region) -> Result<Keyring, UnsealError> {
        let (cluster, member) = self.ids();
        let params = KeystoreParams { cluster, member, cmk: watched.cmk.clone(), region: region.clone() };
        let keyring = Keyring::create(&self.keystore, params, self.keys.access.kms().as_ref()).await?;
        if let Some(wrap) = keyring.wrap_info() {
            self.keys.access.rewrapped(wrap);
        }
        Ok(keyring)
    }

    /// Logs a failed attempt in `region`. If that is the home Region, also shows the failure in the member's status as
    /// the reason why it is sealed. Other Regions are only fallbacks, so their failures don't replace that reason.
    fn report(&self, rounds: &Rounds, region: &Region, reason: &str) {
        let Some(seen) = rounds.seen().get(region) else { return };
        tracing::warn!(%region, verdict = verdict_name(seen.verdict), help = seen.help, error = reason, "KMS did not unwrap the keys");
        let home = rounds.key().home();
        let denied = rounds.denied().contains(home);
        if region != home {
            return;
        }
        let help = sealed_help(seen.help);
        let summary = match seen.verdict {
            Verdict::Denied => {
                "access to the customer key is denied; this member serves again when access is restored"
            }
            Verdict::Unreachable => "KMS is unreachable; retrying",
            Verdict::NoVerdict => "KMS throttles requests; retrying",
            Verdict::Misconfigured | Verdict::Accessible => {
                "the customer key can't be used as configured; check the configuration"
            }
        };
        let text = if denied && seen.verdict != Verdict::Denied {
            format!(
                "access to the customer key was denied in {home}, and must be granted there again; now \
                 {summary} ({reason}) [{help}]"
            )
        } else {
            format!("{summary} ({reason}) [{help}]")
        };
        self.keys.enter(MemberState::Sealed, text);
    }
}

/// Applies the replica set's key settings from the copy that is `cached` in the keystore, if there is one. A starting
/// member needs them to reach KMS before it can read the replicated record. Failures are only logged.
pub(super) fn adopt_cached(keys: &Keys, cached: Option<&[u8]>) {
    let Some(bytes) = cached else { return };
    match SettingsRecord::decode(bytes) {
        Ok(settings) => {
            if let Err(error) = keys.access.adopt(settings) {
                tracing::error!(%error, "failed to apply the key settings cached in the keystore");
            }
        }
        Err(error) => {
            tracing::error!(%error, "can't decode the key settings cached in the keystore: using the configuration");
        }
    }
}

/// Describes why a probe did not grant access: the error of KMS, or else the state of the key.
fn describe_failure(outcome: &ProbeOutcome) -> String {
    match (&outcome.error, &outcome.key_state) {
        (Some(error), _) => error.to_string(),
        (None, Some(state)) => format!("the key is {state:?}"),
        (None, None) => "no error was returned".to_owned(),
    }
}

#[cfg(test)]
mod tests;
