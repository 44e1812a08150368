//! Step 8 of the boot: confirms that the customer key named in the keystore is the right one, before that key is used.
//!
//! A sealed keystore is not authenticated. An attacker who can write to the disk could replace it with a keystore under
//! the attacker's own key, and this member would then encrypt all data for the attacker. So the keystore's customer key
//! must meet one of these conditions:
//! - It is the configured key.
//! - A majority of the known members names it, counting this member's keystore. This covers a replica set that has
//!   changed its key while the configuration file still has the old one.
//! - An operator has trusted it (`coffer kms trust --cmk`), which lasts until the process ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use coffer_keyring::SealedKeystore;
use coffer_keyring::kms::{KeyName, help_codes};
use coffer_keys::Keys;
use coffer_replica::{MemberState, PeerCall};
use coffer_verdict::Policy;
use futures::future::join_all;
use tokio::time::sleep;

/// The timeout for asking a peer which customer keys it uses.
const LIMIT: Duration = Duration::from_secs(2);

/// The growing pauses between the attempts of a sealed member.
pub(super) fn retry_pauses(policy: &Policy) -> impl Iterator<Item = Duration> {
    ExponentialBuilder::new()
        .with_min_delay(policy.retry_min)
        .with_max_delay(policy.retry_max)
        .without_max_times()
        .build()
}

/// Confirms the customer keys that a keystore names, by the configuration, an operator's trust or the peers.
pub(super) struct KeyConfirmation<'a> {
    pub(super) keys: &'a Arc<Keys>,
}

impl KeyConfirmation<'_> {
    /// Waits without a time limit until the customer key of `sealed` is confirmed. Meanwhile the member's status
    /// explains how an operator can trust the key.
    pub(super) async fn until_confirmed(&self, sealed: &SealedKeystore, policy: &Policy) {
        let key = &self.keys.access;
        let mut changes = key.changes();
        let mut pauses = retry_pauses(policy);
        loop {
            let own: Vec<_> = key.config().cmk().into_iter().chain(key.trusted()).collect();
            let Err(refused) = sealed.confirm(&own) else { return };
            let named = self.named_by_peers().await;
            if sealed.confirm(&named).is_ok() {
                tracing::info!(
                    cmk = %sealed.wrap_info().cmk,
                    "the keystore is encrypted under another key than the configured one; the members \
                     confirm it as the replica set's"
                );
                return;
            }
            let reason = format!(
                "{refused}, and too few members confirm it as the replica set's; retrying. If it is the \
                 right key, confirm it: `coffer kms trust --cmk {}` [{}]",
                sealed.wrap_info().cmk,
                help_codes::OTHER_KEY
            );
            self.keys.enter(MemberState::Sealed, reason);
            tokio::select! {
                () = sleep(pauses.next().unwrap_or(policy.retry_max)) => {}
                // Retry at once after a change, such as an operator trusting a key. `changed` can't fail, because `key`
                // owns the sender.
                Ok(()) = changes.changed() => {}
            }
        }
    }

    /// Confirms the standby key of `sealed`: it must be the configured standby key, be trusted by an operator, or be
    /// named by a majority of the members. This makes only one attempt, so that the caller can go on trying the
    /// customer key, which may become reachable first.
    ///
    /// # Errors
    /// The standby key is not confirmed. The text says how an operator can trust it.
    pub(super) async fn standby(&self, sealed: &SealedKeystore) -> Result<(), String> {
        let key = &self.keys.access;
        let own: Vec<_> = key.config().standby().into_iter().chain(key.trusted()).collect();
        if sealed.confirm_standby(&own).is_ok()
            || sealed.confirm_standby(&self.named_by_peers().await).is_ok()
        {
            return Ok(());
        }
        let name = sealed.wrap_info().standby_key().map(ToString::to_string).unwrap_or_default();
        Err(format!(
            "the keystore's standby key is not in encryption.standby_key, and too few members confirm it. If it \
             is the right key, confirm it: `coffer kms trust --cmk {name} --member {}`",
            self.keys.member.identity().member_id
        ))
    }

    /// Asks all peers which customer keys they use, and returns the keys that a majority of the known members names.
    /// This member counts as one vote for each key, because callers only look up a key that its own keystore names.
    pub(super) async fn named_by_peers(&self) -> Vec<KeyName> {
        let peers: Vec<u64> = self.keys.member.peers().into_keys().collect();
        let answers = join_all(peers.iter().map(|peer| async move {
            let answer = match PeerCall::new(&self.keys.member, *peer, LIMIT) {
                Ok(mut call) => call.name_key().await,
                Err(error) => Err(error),
            };
            answer
                .inspect_err(|error| tracing::debug!(peer, %error, "a peer did not name its customer keys"))
                .ok()
        }));
        let named = answers.await.into_iter().flatten().map(|answer| answer.cmk_arns).collect();
        agreed(named, peers.len())
    }
}

/// Returns the keys that have a majority among `peers` peers and this member, which counts as one vote for each key. At
/// least one peer must name a key, so that no member confirms its own keystore. `named` has one list of key names for
/// each peer that has answered.
fn agreed(named: Vec<Vec<String>>, peers: usize) -> Vec<KeyName> {
    let mut votes: BTreeMap<String, (KeyName, usize)> = BTreeMap::new();
    for arns in named {
        // A peer has one vote for a multi-Region key, however many of the key's replicas it names.
        let mut keys: Vec<KeyName> = Vec::new();
        for arn in arns.iter().filter_map(|arn| KeyName::parse(arn).ok()) {
            if !keys.iter().any(|known| known.is_same_key(&arn)) {
                keys.push(arn);
            }
        }
        for key in keys {
            let name = if key.is_multi_region() { key.id().to_owned() } else { key.to_string() };
            votes.entry(name).or_insert((key, 0)).1 += 1;
        }
    }
    let enough = |votes: usize| votes > 0 && 2 * (votes + 1) > peers + 1;
    votes.into_values().filter(|(_, votes)| enough(*votes)).map(|(key, _)| key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MULTI: &str = "arn:aws:kms:eu-central-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef";

    fn count(named: &[&[&str]], peers: usize) -> usize {
        let named = named.iter().map(|arns| arns.iter().map(|arn| (*arn).to_owned()).collect()).collect();
        agreed(named, peers).len()
    }

    #[test]
    fn a_majority_of_the_known_members_is_needed_and_never_none() {
        assert_eq!(count(&[], 0), 0, "a member that has no peers cannot confirm its own key");
        assert_eq!(count(&[&[MULTI]], 1), 1);
        assert_eq!(count(&[&[MULTI]], 2), 1, "two of three");
        assert_eq!(count(&[&[MULTI]], 3), 0, "two of four");
        assert_eq!(count(&[&[MULTI], &[MULTI]], 4), 1, "three of five");
        assert_eq!(count(&[&[]], 2), 0);
    }

    #[test]
    fn one_member_has_one_voice_for_a_key() {
        let west = MULTI.replace("eu-central-1", "eu-west-1");
        assert_eq!(count(&[&[MULTI, &west, MULTI]], 3), 0);
        assert_eq!(count(&[&[MULTI], &[&west]], 3), 1, "a multi-Region key is one key");
        assert_eq!(count(&[&["nonsense"]], 1), 0);
    }
}
