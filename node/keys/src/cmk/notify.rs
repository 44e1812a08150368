//! Notifies the peers of denials that concern the key itself, and not just this member's access.

use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1 as pb;
use coffer_replica::PeerCall;
use coffer_verdict::{DeniedFact, WatchedKey};
use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::Keys;

/// How long a peer may take to answer a notification.
const LIMIT: Duration = Duration::from_secs(2);

/// How long a member that shuts down waits for its last notifications. Reachable peers answer within milliseconds, and
/// unreachable peers must not delay the shutdown.
const SHUTDOWN_LIMIT: Duration = Duration::from_millis(500);

/// Notifies the peers of new denials at once, and of unchanged ones periodically, because a peer may have been down.
pub struct Notifier {
    keys: Arc<Keys>,
    every: Duration,
    last: Option<(Instant, Vec<DeniedFact>)>,
    /// The notifications that are being sent.
    in_flight: JoinSet<()>,
}

impl Notifier {
    /// Creates a notifier for the peers of the member with these `keys`. Unchanged denials are sent again after `every`.
    pub fn new(keys: Arc<Keys>, every: Duration) -> Self {
        Self { keys, every, last: None, in_flight: JoinSet::new() }
    }

    /// Notifies all peers of `facts`, unless the same facts were sent recently. Doesn't wait for the peers.
    pub fn notify(&mut self, key: &WatchedKey, facts: &[DeniedFact]) {
        while self.in_flight.try_join_next().is_some() {}
        if facts.is_empty() {
            self.last = None;
            return;
        }
        let is_recent_duplicate =
            |(at, sent): &(Instant, Vec<DeniedFact>)| sent == facts && at.elapsed() < self.every;
        if self.last.as_ref().is_some_and(is_recent_duplicate) {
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
            // The connections to peers belong to the member's runtime.
            self.in_flight
                .spawn_on(notify_peers(self.keys.clone(), message), &self.keys.access.member_runtime());
        }
    }

    /// Waits until the peers have received the last notifications of a member that shuts down, for half a second at most.
    pub async fn finish(&mut self) {
        let all_sent = async { while self.in_flight.join_next().await.is_some() {} };
        if timeout(SHUTDOWN_LIMIT, all_sent).await.is_err() {
            tracing::info!("timed out while notifying peers that access to the customer key is denied");
        }
    }
}

async fn notify_peers(keys: Arc<Keys>, message: pb::DeniedFact) {
    join_all(keys.member.peers().into_keys().map(|peer| notify_one_peer(&keys, peer, message.clone()))).await;
}

async fn notify_one_peer(keys: &Keys, peer: u64, message: pb::DeniedFact) {
    let result = match PeerCall::new(&keys.member, peer, LIMIT) {
        Ok(mut call) => call.tell_denied(message).await,
        Err(error) => Err(error),
    };
    if let Err(error) = result {
        tracing::info!(peer, %error, "can't notify a peer that access to the customer key is denied");
    }
}
