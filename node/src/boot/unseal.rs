//! Steps 8 and 9: reads and confirms the keystore, verifies the customer key, and unwraps or creates the master key:
//! the I/O for [`coffer_verdict::Rounds`], which decides on the Regions.
//!
//! Invariants:
//! - Nothing in the keystore is unwrapped before its key is confirmed.
//! - No keys are created before KMS was verified to wrap and unwrap.
//! - A sealed member never exits on its own: it retries indefinitely, with increasing pauses up to a limit.
//! - After a denial by the home Region, only that Region is used until it grants access again: neither another Region,
//!   nor a network failure, nor a restart bypasses a revocation.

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

/// How long unwrapping may take beyond what the provider allows for one call: it is one call, and some work on keys.
const UNWRAP_LIMIT: Duration = Duration::from_secs(10);

/// What unsealing needs.
pub(crate) struct Unseal {
    pub(crate) keys: Arc<Keys>,
    pub(crate) policy: Policy,
    pub(crate) keystore: PathBuf,
}

/// A member whose keys are in memory.
pub(crate) struct Unsealed {
    pub(crate) keyring: Keyring,
    /// Where and when the service gave them back: from then on the key is watched.
    pub(crate) unsealing: Unsealing,
}

/// What an attempt found: the keys, or why there are none.
type Attempt = (Observation, Result<Keyring, String>);

impl Unseal {
    /// Asks until a Region gives the key back. `known`: the directory was this member's before, so there is a keystore.
    pub(crate) async fn until_unsealed(&self, known: bool) -> Result<Unsealed, BootError> {
        let (cluster, member) = self.ids();
        let sealed = SealedKeystore::open(&self.keystore, &cluster, member)?;
        let key = &self.keys.access;
        match &sealed {
            Some(sealed) => {
                // Believed for asking; the MAC vouches for them once the keystore is unsealed.
                adopt_cached(&self.keys, sealed.settings());
                key.rewrapped(sealed.wrap_info());
                // Active from now on: peers and operators may request changes before the home Region has answered.
                key.remember_denials(&sealed.wrap_info().cmk, &key.remembered_denials());
            }
            // A new keystore would have new keys: all data in the directory would silently be lost.
            None if known => return Err(BootError::KeystoreGone { path: self.keystore.clone() }),
            None => {}
        }
        self.keys.enter(MemberState::Sealed, "requesting the customer key");
        if let Some(sealed) = &sealed {
            self.confirm().until_confirmed(sealed).await;
        }
        let watched = key.watched().ok_or(BootError::NoKey("no key is configured"))?;
        let choice = key.choice().map(|choice| choice.region);
        let mut denied = key.remembered_denials();
        // As for a member that runs: home was silent for as long as its owner allows.
        if self.policy.max_unreachable.is_some_and(|limit| key.remembered_silence() >= limit) {
            denied.insert(watched.home().clone());
        }
        let rounds = Rounds::new(self.policy, watched, denied, choice);
        self.ask(rounds, sealed.as_ref()).await
    }

    async fn ask(&self, mut rounds: Rounds, sealed: Option<&SealedKeystore>) -> Result<Unsealed, BootError> {
        let key = &self.keys.access;
        let origin = Instant::now();
        let mut changes = key.changes();
        let mut notifier = Notifier::new(self.keys.clone(), self.policy.interval);
        loop {
            match rounds.step(origin.elapsed()) {
                Step::Ask(region) => {
                    let asked = Instant::now();
                    let (seen, keyring) = self.attempt(sealed, rounds.key(), &region, asked - origin).await?;
                    let accessible = seen.verdict == Verdict::Accessible;
                    if region == *rounds.key().home() && !seen.cut && seen.verdict != Verdict::NoVerdict {
                        key.remember_silence(rounds.key(), None);
                    }
                    rounds.answered(origin.elapsed(), seen);
                    key.remember_denials(&rounds.key().cmk, rounds.denied());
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
                    reported = key.inbox().next() => {
                        rounds.reported(&reported.region);
                        key.remember_denials(&rounds.key().cmk, rounds.denied());
                    }
                    // The sender lives as long as the key that is held here.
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

    fn confirm(&self) -> KeyConfirmation<'_> {
        KeyConfirmation {
            keys: &self.keys,
            pause_min: self.policy.retry_min,
            pause_max: self.policy.retry_max,
        }
    }

    fn ids(&self) -> (ClusterId, MemberId) {
        let identity = self.keys.member.identity();
        (identity.cluster_id.clone(), identity.member_id)
    }

    /// Tries one Region: first with a probe, like a running member, so that a member doesn't start only to stop again.
    /// The outer error ends the member.
    async fn attempt(
        &self,
        sealed: Option<&SealedKeystore>,
        watched: &WatchedKey,
        region: &Region,
        asked: Duration,
    ) -> Result<Attempt, BootError> {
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
            self.keys.access.found_replicas(replicas);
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
            return Ok((seen, Err(said(&outcome))));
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

    /// What wraps the master key, or will. The stored wrap is left to the unsealing that follows the probe.
    fn wrap(&self, sealed: Option<&SealedKeystore>, watched: &WatchedKey, region: &Region) -> WrapInfo {
        let (cluster, member) = self.ids();
        match sealed {
            Some(sealed) => WrapInfo { ciphertext: None, ..sealed.wrap_info() },
            None => WrapInfo::planned(&watched.cmk, region, &cluster, member),
        }
    }

    async fn create(&self, watched: &WatchedKey, region: &Region) -> Result<Keyring, UnsealError> {
        let (cluster, member) = self.ids();
        let params = KeystoreParams { cluster, member, cmk: watched.cmk.clone(), region: region.clone() };
        let keyring = Keyring::create(&self.keystore, params, self.keys.access.kms().as_ref()).await?;
        if let Some(wrap) = keyring.wrap_info() {
            self.keys.access.rewrapped(wrap);
        }
        Ok(keyring)
    }

    /// Says why the member stays sealed: what home said is what counts.
    fn report(&self, rounds: &Rounds, region: &Region, reason: &str) {
        let Some(seen) = rounds.seen().get(region) else { return };
        tracing::warn!(%region, verdict = verdict_name(seen.verdict), help = seen.help, error = reason, "KMS did not unwrap the keys");
        let home = rounds.key().home();
        let denied = rounds.denied().contains(home);
        if region != home {
            return;
        }
        let help = sealed_help(seen.help);
        let said = match seen.verdict {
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
                 {said} ({reason}) [{help}]"
            )
        } else {
            format!("{said} ({reason}) [{help}]")
        };
        self.keys.enter(MemberState::Sealed, text);
    }
}

/// Takes the replica set's settings as this member cached them last.
pub(super) fn adopt_cached(keys: &Keys, cached: Option<&[u8]>) {
    let Some(bytes) = cached else { return };
    match SettingsRecord::decode(bytes) {
        Ok(settings) => {
            if let Err(error) = keys.access.adopt(settings) {
                tracing::error!(%error, "the cached settings");
            }
        }
        Err(error) => {
            tracing::error!(%error, "can't read the cached settings: using those in the configuration");
        }
    }
}

/// Why a probe did not give access.
fn said(outcome: &ProbeOutcome) -> String {
    match (&outcome.error, &outcome.key_state) {
        (Some(error), _) => error.to_string(),
        (None, Some(state)) => format!("the key is {state:?}"),
        (None, None) => "no error was returned".to_owned(),
    }
}

#[cfg(test)]
mod tests;
