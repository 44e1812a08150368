//! Notifies the other members when this member shuts down. They must know before a
//! leadership transfer: members are often stopped together, and one that is shutting down can't be the successor.

use std::sync::Arc;
use std::time::Duration;

use coffer_replica::{Member, PeerCall, PeerCallError};
use coffer_storage::LogStore;
use futures::future::join_all;
use tokio::time::timeout;

/// How long a peer may take to answer: it answers from memory. A stop waits for no longer.
const LIMIT: Duration = Duration::from_millis(300);

/// From now on this member takes over no leadership, and its peers know. Those that are stopping themselves, or are gone already, are noted
/// in what `log` remembers of peers.
pub(crate) async fn announce_stopping(member: &Arc<Member>, log: &LogStore) {
    member.begin_stopping();
    let incarnation = member.incarnation();
    let calls = member.peers().into_keys().map(|peer| async move {
        let ask = async {
            let mut call = PeerCall::new(member, peer, 2 * LIMIT)?;
            match call.tell_stopping(incarnation).await {
                Err(PeerCallError::Silent(_)) => call.tell_stopping(incarnation).await,
                answer => answer,
            }
        };
        match timeout(LIMIT, ask).await {
            Ok(Ok(answer)) if answer.stopping => log.peer_memory().note_stopping(peer, answer.incarnation),
            // Nobody listens there, and it was not only a connection of before: it has ended.
            Ok(Err(PeerCallError::Silent(reason))) => {
                tracing::debug!(peer, reason, "can't notify a peer that this member is stopping");
                let heard = log.peer_memory().stamp_of(peer).map_or(0, |stamp| stamp.incarnation);
                log.peer_memory().note_stopping(peer, heard);
            }
            // It keeps running, is slow, or has a version that doesn't support the call.
            Ok(Ok(_) | Err(_)) | Err(_) => {}
        }
    });
    join_all(calls).await;
}
