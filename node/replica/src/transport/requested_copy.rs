//! The `RequestCopy` call, by which a member has a peer send it a copy: of one damaged database while the member serves, or of all
//! databases while the member starts with a damaged admin database.
//!
//! Any serving peer can send that copy, because only applied entries are sent. The copy begins with a vote that is not marked as committed,
//! which tells it from the copy of a leader.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::RequestCopyRequest;
use coffer_proto::internal::v1::raft_client::RaftClient;
use coffer_storage::raft::{Node, Vote};
use coffer_storage::{Engine, Replacement};
use openraft::network::RaftNetworkFactory;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Status;

use super::copy_exchange::CopyExchange;
use super::network::Network;
use super::receive_copy::Destination;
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

/// How long a peer may take to begin the copy of one database, including [`APPLY_TIMEOUT`].
const BEGIN_TIMEOUT: Duration = Duration::from_secs(15);

/// The copy of one damaged database that this member has requested.
pub(crate) struct RequestedRepair {
    pub(super) engine: Arc<Engine>,
    pub(super) database: DatabaseId,
    /// The member that was asked for the copy.
    pub(super) peer: u64,
    pub(super) progress: watch::Sender<Progress>,
}

/// How far the receiver of a [`RequestedRepair`] is.
pub(super) enum Progress {
    Requested,
    Receiving,
    /// The receiver has given up, for this reason.
    Failed(String),
}

impl RequestedRepair {
    /// Returns why the repair has failed on this side. A peer whose disk hangs would never end the call.
    async fn failure(&self) -> String {
        let mut progress = self.progress.subscribe();
        let begun = progress.wait_for(|progress| !matches!(progress, Progress::Requested));
        if timeout(BEGIN_TIMEOUT, begun).await.is_err() {
            return "the peer has not begun to send the database".to_owned();
        }
        loop {
            if let Progress::Failed(why) = &*progress.borrow_and_update() {
                return why.clone();
            }
            progress.changed().await.expect("`self` has the sender");
        }
    }
}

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
    let request = RequestCopyRequest { min_index: replacement.min_index(), database_id: None };
    call_for_copy(member, peer, request, Destination::Replacement(replacement.clone())).await
}

/// Has `peer` send its copy of the damaged `database`, and returns when that copy has replaced this member's files. Only one repair may
/// run at a time.
///
/// # Errors
/// Why the database was not repaired, as text for an operator.
pub async fn request_repair(
    member: &Member,
    peer: u64,
    engine: &Arc<Engine>,
    database: DatabaseId,
) -> Result<(), String> {
    // This member's log has the later entries, but maybe not the earlier ones.
    let min_index = engine.databases().published_index();
    let request = RequestCopyRequest { min_index, database_id: Some(database.0) };
    let progress = watch::Sender::new(Progress::Requested);
    let repair = Arc::new(RequestedRepair { engine: engine.clone(), database, peer, progress });
    tokio::select! {
        biased;
        copied = call_for_copy(member, peer, request, Destination::Repair(repair.clone())) => {
            copied.map_err(|error| error.to_string())
        }
        why = repair.failure() => Err(why),
    }
}

/// Makes the call, and meanwhile lets `destination` take the copy.
async fn call_for_copy(
    member: &Member,
    peer: u64,
    request: RequestCopyRequest,
    destination: Destination,
) -> Result<(), PeerCallError> {
    /// Ends the acceptance of copies, also if the request is cancelled.
    struct Accepting<'a>(&'a Member);

    impl Drop for Accepting<'_> {
        fn drop(&mut self) {
            self.0.set_requested_copy(None);
        }
    }

    member.set_requested_copy(Some(destination));
    let _accepting = Accepting(member);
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
    request: RequestCopyRequest,
) -> Result<(), Status> {
    let engine = &serving.engine;
    let behind = || Status::unavailable("it has not applied all that the caller has");
    wait_applied(engine, request.min_index, &Deadline::after(APPLY_TIMEOUT)).await.map_err(|_| behind())?;
    let (Some(vote), Some(offered)) = (serving.log.vote(), engine.databases().applied()) else {
        return Err(behind());
    };
    let address =
        member.peers().remove(&to).ok_or_else(|| Status::unavailable("it does not know the caller"))?;
    let peer = Network::new(member.clone()).new_snapshot_client(to, &Node::new(address)).await;
    let only = request.database_id.map(DatabaseId);
    let attempt = Attempt { engine: engine.clone(), vote: Vote { committed: false, ..vote }, offered, only };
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
