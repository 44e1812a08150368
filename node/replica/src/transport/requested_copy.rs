//! The `RequestCopy` call, by which a starting member with damaged databases has a peer send it a copy of all databases.
//!
//! Any serving peer can send that copy, because only applied entries are sent. The copy begins with a vote that is not marked as committed,
//! which tells it from the copy of a leader.

use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::RequestCopyRequest;
use coffer_proto::internal::v1::raft_client::RaftClient;
use coffer_storage::Replacement;
use coffer_storage::raft::{Node, Vote};
use openraft::network::RaftNetworkFactory;
use tonic::Status;

use super::copy_exchange::CopyExchange;
use super::network::Network;
use super::send_copy::{Attempt, CopyError};
use crate::leadership::wait_applied;
use crate::member::Member;
use crate::peer_calls::{PeerCallError, call_peer};
use crate::serving::Serving;
use crate::time::Deadline;

/// The limit on a whole copy. A peer that dies or falls silent ends the call much sooner.
const COPY_TIMEOUT: Duration = Duration::from_hours(7 * 24);

/// How long the sender waits to apply the entry that the copy must include.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the receiver may be silent during a copy.
const SILENCE_TIMEOUT: Duration = Duration::from_mins(1);

/// Has `peer` send its copy of all databases into `replacement`, and returns when the copy is installed. A copy that was interrupted continues
/// where it was saved.
///
/// # Errors
/// `Silent` if another attempt may succeed. `Refused` if the peer rejects the call.
pub async fn request_copy(
    member: &Member,
    peer: u64,
    replacement: &Arc<Replacement>,
) -> Result<(), PeerCallError> {
    /// Ends the acceptance of copies, also if the request is cancelled.
    struct Accepting<'a>(&'a Member);

    impl Drop for Accepting<'_> {
        fn drop(&mut self) {
            self.0.set_replacement(None);
        }
    }

    member.set_replacement(Some(replacement.clone()));
    let _accepting = Accepting(member);
    let request = RequestCopyRequest { min_index: replacement.min_index() };
    let call = |channel, request| async move { RaftClient::new(channel).request_copy(request).await };
    call_peer(member, peer, COPY_TIMEOUT, request, call).await.map(drop)
}

/// Sends the copy that member `to` has requested, and returns when that member has installed it.
///
/// # Errors
/// `UNAVAILABLE` if the copy is incomplete, as when one of this member's databases is damaged too. Another peer can then continue it.
pub(super) async fn send(
    member: &Arc<Member>,
    serving: &Serving,
    to: u64,
    min_index: u64,
) -> Result<(), Status> {
    let engine = &serving.engine;
    let behind = || Status::unavailable("it has not applied all that the caller has");
    wait_applied(engine, min_index, &Deadline::after(APPLY_TIMEOUT)).await.map_err(|_| behind())?;
    let (Some(vote), Some(offered)) = (serving.log.vote(), engine.databases().applied()) else {
        return Err(behind());
    };
    let address =
        member.peers().remove(&to).ok_or_else(|| Status::unavailable("it does not know the caller"))?;
    let peer = Network::new(member.clone()).new_snapshot_client(to, &Node::new(address)).await;
    let attempt = Attempt { engine: engine.clone(), vote: Vote { committed: false, ..vote }, offered };
    let _keeps_source_snapshots = engine.copies().begin_requested();
    let sent = async {
        let (exchange, first) =
            CopyExchange::open(peer.stub()?, &peer.route, &attempt.vote, SILENCE_TIMEOUT).await?;
        let copy = attempt.send_databases(member, to, exchange, first.state.unwrap_or_default()).await?;
        attempt.finish(member, copy).await
    };
    let sent: Option<Result<Vote, CopyError>> = member.draining().run_until_cancelled(sent).await;
    let sent = sent.ok_or_else(|| Status::unavailable("it is stopping"))?;
    sent.map(drop).map_err(|error| Status::unavailable(error.to_string()))
}
