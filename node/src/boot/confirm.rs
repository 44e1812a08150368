//! Step 8: whether the key in a keystore is the right one.
//!
//! A keystore that hasn't been unwrapped is unverified: an attacker who can write to the disk could replace it by one
//! with their own key, and this member would encrypt everything for them. So its key must be the configured one, or
//! - be confirmed by peers, so that together with this member's own keystore a majority of the known members has it:
//!   the replica set changed its key, and the configuration file is outdated;
//! - or be trusted by an operator (`coffer kms trust --cmk`), until the process ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::SealedKeystore;
use coffer_keyring::kms::{KeyName, help_codes};
use coffer_keys::Keys;
use coffer_replica::{MemberState, PeerCall};
use futures::future::join_all;
use tokio::time::sleep;

/// How long a peer may take to answer.
const LIMIT: Duration = Duration::from_secs(2);

/// Vouches for keystores.
pub(super) struct KeyConfirmation<'a> {
    pub(super) keys: &'a Arc<Keys>,
    pub(super) pause_min: Duration,
    pub(super) pause_max: Duration,
}

impl KeyConfirmation<'_> {
    /// Waits until the keystore's key is vouched for.
    pub(super) async fn until_confirmed(&self, sealed: &SealedKeystore) {
        let key = &self.keys.access;
        let mut changes = key.changes();
        let mut pause = self.pause_min;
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
                () = sleep(pause) => pause = (pause * 2).min(self.pause_max),
                // The sender lives as long as the key that is held here.
                Ok(()) = changes.changed() => {}
            }
        }
    }

    /// Vouches for the keystore's standby key by the same rules, without waiting: the customer key may answer again first.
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

    /// The keys that a majority of the known members names, this member's own keystore counted for whichever it is.
    pub(super) async fn named_by_peers(&self) -> Vec<KeyName> {
        let peers: Vec<u64> = self.keys.member.peers().into_keys().collect();
        let answers = join_all(peers.iter().map(|peer| async move {
            let answer = match PeerCall::new(&self.keys.member, *peer, LIMIT) {
                Ok(mut call) => call.name_key().await,
                Err(error) => Err(error),
            };
            answer.inspect_err(|error| tracing::debug!(peer, %error, "no response")).ok()
        }));
        let named = answers.await.into_iter().flatten().map(|answer| answer.cmk_arns).collect();
        agreed(named, peers.len())
    }
}

/// The keys that enough of `peers` peers name, each of which named those of one entry.
fn agreed(named: Vec<Vec<String>>, peers: usize) -> Vec<KeyName> {
    let mut voices: BTreeMap<String, (KeyName, usize)> = BTreeMap::new();
    for arns in named {
        // One member has one voice for a key, however many of its Regions it names.
        let mut keys: Vec<KeyName> = Vec::new();
        for arn in arns.iter().filter_map(|arn| KeyName::parse(arn).ok()) {
            if !keys.iter().any(|known| known.is_same_key(&arn)) {
                keys.push(arn);
            }
        }
        for key in keys {
            let name = if key.is_multi_region() { key.id().to_owned() } else { key.to_string() };
            voices.entry(name).or_insert((key, 0)).1 += 1;
        }
    }
    let enough = |voices: usize| voices > 0 && 2 * (voices + 1) > peers + 1;
    voices.into_values().filter(|(_, voices)| enough(*voices)).map(|(key, _)| key).collect()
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
        assert_eq!(count(&[], 0), 0, "a member that has no peers cannot vouch for itself");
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
