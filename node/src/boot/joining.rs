//! Lets a new member start encrypted if its replica set was encrypted after the configuration was written.
//!
//! A new member's configuration is a copy of an old one, which may say `encryption.enabled = false` and name no key. Such a
//! member would write the log, with the tenants' managed keys, to its disk unencrypted, and could not take a copy of a
//! tenant's database.

use std::time::Duration;

use coffer_keys::Keys;
use coffer_proto::internal::v1::SettingsRecord;
use coffer_replica::PeerCall;
use futures::future::join_all;

use crate::config::Config;

/// The timeout for asking a peer for its key settings.
const LIMIT: Duration = Duration::from_secs(5);

/// Adopts the key settings with which a majority of the configured members encrypts, and returns whether there are any.
/// Makes one attempt, because the members of an unencrypted replica set need not be running yet.
///
/// The peers' answers can only turn encryption on, so trusting them weakens nothing that the configuration asks for.
pub(super) async fn adopt_encryption_of_peers(keys: &Keys, config: &Config) -> bool {
    // A founding member's configuration is as old as the replica set.
    if config.cluster.own_address().is_some() {
        return false;
    }
    let peers = keys.member.peers();
    let ask = async |peer: &u64| {
        PeerCall::new(&keys.member, *peer, LIMIT).ok()?.name_key().await.ok()?.encrypting_settings
    };
    let answers = Vec::from_iter(join_all(peers.keys().map(ask)).await.into_iter().flatten());
    let Some(settings) = of_majority(&answers, peers.len()) else { return false };
    tracing::info!(
        "the replica set is encrypted, so this member encrypts its data despite encryption.enabled = false"
    );
    if let Err(error) = keys.access.adopt(settings.clone()) {
        tracing::error!(%error, "failed to apply the key settings of the replica set");
    }
    true
}

/// The settings that more than half of all `peers` have answered with.
fn of_majority(answers: &[SettingsRecord], peers: usize) -> Option<&SettingsRecord> {
    answers.iter().find(|settings| 2 * answers.iter().filter(|other| other == settings).count() > peers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minority_of_the_peers_does_not_choose_the_key() {
        let answers =
            ["a", "b", "b"].map(|key| SettingsRecord { cmk_arn: key.to_owned(), ..Default::default() });
        assert_eq!(of_majority(&answers, 3), Some(&answers[1]));
        assert_eq!(of_majority(&answers, 4), None);
        assert_eq!(of_majority(&answers[..1], 3), None);
    }
}
