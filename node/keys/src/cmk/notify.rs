//! Tells the peers of denials that are facts of the key.

use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1 as pb;
use coffer_replica::PeerCall;
use coffer_verdict::{DeniedFact, WatchedKey};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::Keys;

/// How long a peer may take to hear of it.
const LIMIT: Duration = Duration::from_secs(2);

/// How long a member that shuts down waits to tell its peers the reason: reachable peers answer within milliseconds,
/// and unreachable ones must not keep it alive.
const LAST_WORD: Duration = Duration::from_millis(500);

/// Tells what is new at once, and what is not once in a while: a peer may have been away.
pub struct Notifier {
    keys: Arc<Keys>,
    every: Duration,
    last: Option<(Instant, Vec<DeniedFact>)>,
    /// What is on its way.
    telling: JoinSet<()>,
}

impl Notifier {
    /// Tells the peers of the member with these keys, again after `every`.
    pub fn new(keys: Arc<Keys>, every: Duration) -> Self {
        Self { keys, every, last: None, telling: JoinSet::new() }
    }

    /// Tells all peers, without waiting for them.
    pub fn notify(&mut self, key: &WatchedKey, facts: &[DeniedFact]) {
        while self.telling.try_join_next().is_some() {}
        if facts.is_empty() {
            self.last = None;
            return;
        }
        let reported =
            |(at, reported): &(Instant, Vec<DeniedFact>)| reported == facts && at.elapsed() < self.every;
        if self.last.as_ref().is_some_and(reported) {
            return;
        }
        self.last = Some((Instant::now(), facts.to_vec()));
        for fact in facts {
            let Some(cmk) = key.key_in(&fact.region) else { continue };
            let message = pb::DeniedFact {
                member_id: self.keys.member.identity().member_id.0,
                region: fact.region.to_string(),
                cmk_arn: cmk.to_string(),
                key_state: fact.key_state.as_ref().map(|state| format!("{state:?}")).unwrap_or_default(),
                confirmed: fact.confirmed,
            };
            for peer in self.keys.member.peers().into_keys() {
                self.telling.spawn(notify_one_peer(self.keys.clone(), peer, message.clone()));
            }
        }
    }

    /// Waits until the peers have heard the last word of a member that shuts down, for half a second at most.
    pub async fn finish(mut self) {
        let reported = async { while self.telling.join_next().await.is_some() {} };
        if timeout(LAST_WORD, reported).await.is_err() {
            tracing::info!("timed out while telling peers that access to the customer key is denied");
        }
    }
}

async fn notify_one_peer(keys: Arc<Keys>, peer: u64, message: pb::DeniedFact) {
    let reported = match PeerCall::new(&keys.member, peer, LIMIT) {
        Ok(mut call) => call.tell_denied(message).await,
        Err(error) => Err(error),
    };
    if let Err(error) = reported {
        tracing::info!(peer, %error, "can't tell a peer that access to the customer key is denied");
    }
}
