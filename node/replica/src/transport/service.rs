//! The gRPC service that answers the Raft calls of other members.
//!
//! Terms:
//! - A *committed* vote is one that a majority has granted, so it names an elected leader.
//! - A follower's *lease* is the time after a message from its leader in which it refuses to vote for others.
//! - A member's *stamp* reports its progress: its count of starts, its stored vote, and the last log id that it has
//!   acknowledged. Peers record the highest stamp. In the *rollback check*, a starting member asks for these records,
//!   and exits if one is newer than its own state, because its data directory was then replaced by an older one.
//! - A member that needs entries which the leader has purged gets all databases instead. A *copy* sends them one by
//!   one, each as it is when its turn comes, followed by its later writes. Raft treats a copy as a *snapshot* at the
//!   entry where the copy ends.
//! - A shutdown first marks the member as *stopping*: it still serves, but refuses to become the leader. Later the
//!   member *drains*, which ends the long-lived streams.

use std::sync::Arc;

use coffer_proto::founding::Founding;
use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::raft_server::Raft as RaftRpc;
use coffer_proto::internal::v1::recall_response::Answer;
use coffer_storage::FEATURE;
use coffer_storage::raft::{TypeConfig, Vote};
use futures::stream::BoxStream;
use openraft::raft::VoteRequest;
use parking_lot::Mutex;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::receive_copy::{Destination, IncomingCopy};
use super::route::{Route, RouteError};
use super::{convert, receive_append, requested_copy, stored_votes};
use crate::condition::NotServing;
use crate::feature::too_old;
use crate::founding::Expulsion;
use crate::leadership::read_raft_state;
use crate::member::Member;
use crate::serving::Serving;

/// A member's implementation of the gRPC service `coffer.internal.v1.Raft`.
pub struct RaftService {
    member: Arc<Member>,
    snapshots: SnapshotSlot,
}

/// Ensures that only one copy is received at a time.
#[derive(Default)]
struct SnapshotSlot {
    current: Mutex<Transfer>,
    /// Held while a transfer runs. A new transfer cancels the previous one, and waits here until that has stopped
    /// writing.
    busy: Arc<tokio::sync::Mutex<()>>,
}

/// The most recent transfer of a copy.
#[derive(Default)]
struct Transfer {
    cancel: CancellationToken,
    /// Whether the copy has only one damaged database.
    is_repair: bool,
}

impl RaftService {
    /// Creates the service for `member`.
    pub fn new(member: Arc<Member>) -> Self {
        Self { member, snapshots: SnapshotSlot::default() }
    }

    /// Checks that the call is addressed to this member and comes from its founding, and returns the caller's member id. A serving member that
    /// belongs to no replica set joins the caller's founding.
    fn admit<T>(&self, request: &Request<T>) -> Result<u64, Status> {
        self.admit_joining(request, true)
    }

    /// Admits a candidate. A member that belongs to no replica set votes only in the first election, whose candidates have nothing in their logs
    /// but the first membership. In any later election its directory may have been emptied, and its vote could elect a member that lacks
    /// acknowledged writes.
    fn admit_candidate(&self, request: &Request<pb::VoteRequest>) -> Result<u64, Status> {
        self.admit_joining(request, request.get_ref().last_log_id.is_none_or(|id| id.index == 0))
    }

    /// Does the work of [`Self::admit`]. Unless it `may_join`, a member that belongs to no replica set refuses the call.
    fn admit_joining<T>(&self, request: &Request<T>, may_join: bool) -> Result<u64, Status> {
        let from = admit(&self.member, request)?;
        // Only a member that belongs to a replica set makes Raft's calls, and every supported release names its founding.
        let theirs = Founding::from_metadata(request.metadata())
            .ok_or_else(|| Status::failed_precondition(too_old(from)))?;
        let own = match self.member.founding() {
            Some(own) => own,
            None => {
                self.serving()?;
                // The rollback check misses an emptied directory if the peers that have answered were emptied too.
                if Route::is_remembered(request.metadata()) {
                    self.member.expel(Expulsion::Emptied { peer: from });
                    return Err(Status::unavailable("this member has lost its data directory"));
                }
                if !may_join {
                    return Err(Status::unavailable("this member has no data, and waits for a leader"));
                }
                self.member.join_founding(theirs).map_err(|error| stopped(&error))?
            }
        };
        if own == theirs { Ok(from) } else { Err(other_founding(own)) }
    }

    /// Returns the running Raft and engine, or `UNAVAILABLE` with the reason if this member is not serving.
    fn serving(&self) -> Result<Arc<Serving>, Status> {
        self.member.serving().map_err(|NotServing { state, reason }| {
            Status::unavailable(format!("this member is {state}: {reason}"))
        })
    }

    /// Cancels the copy that is being received, if any, and returns the cancellation token for the new
    /// transfer. The token is also cancelled when this member drains.
    ///
    /// The earlier transfer is obsolete: a leader that sends again has abandoned its last attempt, and a new leader has
    /// newer data.
    ///
    /// # Errors
    /// The new transfer `is_repair`, and a copy of all databases is running, which repairs that database too.
    fn replace_snapshot(&self, is_repair: bool) -> Result<CancellationToken, Status> {
        let mut current = self.snapshots.current.lock();
        if is_repair && !current.is_repair && self.snapshots.busy.try_lock().is_err() {
            return Err(Status::unavailable("this member is receiving a copy of all databases"));
        }
        let cancel = self.member.draining().child_token();
        std::mem::replace(&mut *current, Transfer { cancel: cancel.clone(), is_repair }).cancel.cancel();
        Ok(cancel)
    }

    /// Converts a vote or pre-vote request of member `from` for Raft, and records the candidate's stamp for the
    /// rollback check. The stamp is kept in memory, and stored with the log later.
    ///
    /// `own_vote` is this member's current vote, which only a leadership transfer needs. If that vote is for the leader
    /// of the term just before the requested one, that leader has ordered the transfer, and the result lets Raft grant
    /// the vote despite the lease.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the message has no vote. `FAILED_PRECONDITION` if the vote is already committed, or is for
    /// a member other than the caller.
    fn vote_request(
        &self,
        from: u64,
        message: &pb::VoteRequest,
        own_vote: Option<Vote>,
    ) -> Result<VoteRequest<TypeConfig>, Status> {
        let request = convert::vote_request_from_pb(message, own_vote)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        if request.vote.committed || request.vote.leader_id.voted_for != from {
            return Err(Status::failed_precondition("a candidate must request a vote for itself"));
        }
        if let Some(stamp) = &message.stamp {
            self.member.note(from, stamp);
        }
        Ok(request)
    }
}

/// Checks that a call is addressed to `member` in its replica set, and returns the caller's member id. Every handler of
/// a call between members does this first.
///
/// The id comes from the call's metadata, and is not authenticated here. On a TLS connection, the gRPC guard in
/// `node/front` has already compared it with the caller's certificate. Without TLS, it is believed.
///
/// # Errors
/// `PERMISSION_DENIED` if the metadata is missing or names another replica set. `FAILED_PRECONDITION` if the call is
/// for another member, the caller has this member's id, or the caller belongs to another founding.
pub fn admit<T>(member: &Member, request: &Request<T>) -> Result<u64, Status> {
    let from = check_route(member, request)?;
    match member.founding().zip(Founding::from_metadata(request.metadata())) {
        Some((own, theirs)) if own != theirs => Err(other_founding(own)),
        _ => Ok(from),
    }
}

/// The refusal of a caller that doesn't belong to this member's founding, `own`.
fn other_founding(own: Founding) -> Status {
    Status::failed_precondition(format!("this member belongs to another replica set with the same id, {own}"))
}

/// Does the checks of [`admit`], apart from that of the founding.
fn check_route<T>(member: &Member, request: &Request<T>) -> Result<u64, Status> {
    Route::check(member.identity(), request.metadata()).map_err(|error| {
        tracing::warn!(%error, "a call between members was refused");
        refuse(&error)
    })
}

/// Converts an error in a call's metadata into the gRPC status for the caller.
fn refuse(error: &RouteError) -> Status {
    match error {
        RouteError::Missing(_) | RouteError::OtherCluster { .. } => {
            Status::permission_denied(error.to_string())
        }
        RouteError::OtherMember { .. } | RouteError::SameMember(_) => {
            Status::failed_precondition(error.to_string())
        }
    }
}

impl RaftRpc for RaftService {
    type AppendStream = BoxStream<'static, Result<pb::AppendResponse, Status>>;
    type CopyStream = ReceiverStream<Result<pb::CopyAnswer, Status>>;
    type StoredVoteStream = BoxStream<'static, Result<pb::StoredVoteResponse, Status>>;

    /// Opens the stream on which a leader sends log entries and heartbeats. `Ok` means only that the stream is open:
    /// the returned answers have the outcomes.
    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let from = self.admit(&request)?;
        let serving = self.serving()?;
        let answers = receive_append::answers(self.member.clone(), &serving.raft, from, request.into_inner());
        Ok(Response::new(answers))
    }

    /// Answers a candidate's request for this member's vote, and adds this member's stamp. A refused vote is `Ok` too,
    /// with `granted: false`.
    async fn vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        let from = self.admit_candidate(&request)?;
        let serving = self.serving()?;
        // A transfer overrides the lease only if this member follows the leader that ordered it, which the own vote
        // shows. The read gives `None` if this member is stopping or Raft has stopped, and the request then counts as
        // an ordinary one.
        let own_vote = match request.get_ref().leadership_transfer {
            true => read_raft_state(&self.member, &serving.raft, |state| *state.vote_ref()).await,
            false => None,
        };
        let request = self.vote_request(from, request.get_ref(), own_vote)?;
        let response = serving.raft.vote(request).await.map_err(|error| stopped(&error))?;
        Ok(Response::new(convert::vote_response_to_pb(&response, self.member.stamp())))
    }

    /// Answers whether this member would vote for the caller, without changing its term or vote. A member asks this
    /// before it starts an election, so that one that can't win doesn't depose the leader.
    async fn pre_vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        let from = self.admit_candidate(&request)?;
        let serving = self.serving()?;
        let request = self.vote_request(from, request.get_ref(), None)?;
        let response = serving.raft.pre_vote(request).await.map_err(|error| stopped(&error))?;
        Ok(Response::new(convert::vote_response_to_pb(&response, self.member.stamp())))
    }

    /// Opens a stream that answers each question with the vote on this member's disk. A leader asks before linearizable
    /// reads: if a majority still has its vote, no later leader was elected. The stream stays open, so that a read
    /// needs no new call.
    async fn stored_vote(
        &self,
        request: Request<Streaming<pb::StoredVoteRequest>>,
    ) -> Result<Response<Self::StoredVoteStream>, Status> {
        self.admit(&request)?;
        // Answer only while serving. Before that, the rollback check has not confirmed that the stored vote is this
        // member's latest.
        self.serving()?;
        Ok(Response::new(stored_votes::answers(self.member.clone(), request.into_inner())))
    }

    /// Starts to receive a copy of the databases, and cancels any earlier transfer. The leader's steps carry its vote,
    /// chunks of databases, their later writes, and finally the order to install the copy. `Ok` means only that the
    /// copy was accepted: the returned stream has the answers to the steps.
    async fn copy(
        &self,
        request: Request<Streaming<pb::CopyStep>>,
    ) -> Result<Response<Self::CopyStream>, Status> {
        let from = self.admit(&request)?;
        // Validate the leader's vote before cancelling the current transfer, so that a deposed leader can't interrupt
        // its successor's copy.
        let mut destinations = Vec::from_iter(self.member.requested_copy());
        if !matches!(destinations[..], [Destination::Replacement(_)]) {
            destinations.push(Destination::Raft(self.serving()?));
        }
        let copy = IncomingCopy::accept(destinations, from, request.into_inner()).await?;
        let cancel = self.replace_snapshot(copy.is_repair())?;
        Ok(Response::new(copy.spawn(self.snapshots.busy.clone(), cancel)))
    }

    /// Sends a copy of one database or of all to a member whose own are damaged, and returns when that member has installed the copy.
    async fn request_copy(
        &self,
        request: Request<pb::RequestCopyRequest>,
    ) -> Result<Response<pb::RequestCopyResponse>, Status> {
        let from = self.admit(&request)?;
        requested_copy::send(&self.member, &*self.serving()?, from, request.into_inner()).await?;
        Ok(Response::new(pb::RequestCopyResponse {}))
    }

    /// Returns the next chunks of a *source snapshot* (an "export" in the protocol): the frozen state of one database,
    /// which this member made for a copy while it was the leader. The new leader needs that same state to finish
    /// sending a half-copied database, because its own database has changed since.
    ///
    /// The last chunk of the database has an empty `next`. A source snapshot that is missing or unreadable is no error:
    /// the answer has no chunks, and the leader starts that database over from its own data.
    ///
    /// # Errors
    /// `UNAVAILABLE` if this member is not serving, has closed its databases during the read, or the reading task has
    /// panicked.
    async fn read_export(
        &self,
        request: Request<pb::ReadExportRequest>,
    ) -> Result<Response<pb::ReadExportResponse>, Status> {
        self.admit(&request)?;
        let engine = self.serving()?.engine.clone();
        match tokio::task::spawn_blocking(move || coffer_storage::read_export(&engine, request.get_ref()))
            .await
        {
            Ok(Ok(chunks)) => Ok(Response::new(pb::ReadExportResponse { chunks })),
            Ok(Err(_)) | Err(_) => Err(Status::unavailable("this member is stopping")),
        }
    }

    /// Handles the leader's announcement that it hands its leadership to a successor, which may be this member or
    /// another. `accepted: true` means that Raft has taken the request, not that the successor was elected.
    ///
    /// Only the successor answers `accepted: false`: if it is stopping, has seen a newer vote, or has not stored the
    /// leader's vote and last entry in time.
    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        let from = self.admit(&request)?;
        let serving = self.serving()?;
        let is_by_operator = request.get_ref().is_by_operator;
        let request = convert::transfer_from_pb(request.get_ref())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let leader = request.from_leader();
        if !leader.committed || leader.leader_id.voted_for != from {
            return Err(Status::failed_precondition("only an elected leader can transfer leadership"));
        }
        // A stopping member refuses to become the leader, because it would exit right after the election. A transfer to
        // another member still goes to Raft: it ends the old leader's lease here, so that this member can vote for the
        // successor.
        let is_successor = *request.to_node_id() == self.member.identity().member_id.0;
        if is_successor && self.member.is_stopping() {
            return Ok(Response::new(pb::TransferLeaderResponse { accepted: false }));
        }
        if is_successor && is_by_operator {
            serving.note_operators_choice(leader.leader_id.term.saturating_add(1));
        }
        let result = serving.raft.handle_transfer_leader(request).await.map_err(|error| stopped(&error))?;
        Ok(Response::new(pb::TransferLeaderResponse { accepted: result.is_ok() }))
    }

    /// Returns what this member has recorded about the caller, for the caller's rollback check. Unlike the other calls,
    /// this one is answered before this member serves, so that a cold start doesn't deadlock.
    ///
    /// The answer is the caller's highest stamp, or `NeverSeen` if none is recorded, or `StillSealed` while this
    /// member's log, which has the records, is not open. The records say nothing about a caller of another founding, who gets
    /// `OtherFounding`. The response's metadata names this member's founding. The caller's standing tells a removed member of its removal.
    async fn recall(
        &self,
        request: Request<pb::RecallRequest>,
    ) -> Result<Response<pb::RecallResponse>, Status> {
        let from = check_route(&self.member, &request)?;
        let about = request.get_ref().member_id;
        if about != from {
            return Err(Status::failed_precondition("a member may ask only for the record about itself"));
        }
        // The record is read before the founding, which is known no later than the record.
        let record = self.member.peer_record(about);
        let own = self.member.founding();
        let answer = match own.zip(Founding::from_metadata(request.metadata())) {
            Some((own, theirs)) if own != theirs => {
                self.member.hear_founding(from, theirs);
                Answer::OtherFounding(pb::OtherFounding {})
            }
            _ => record.into(),
        };
        let standing = self.member.standing_of(from).filter(|_| !matches!(answer, Answer::OtherFounding(_)));
        let feature = self.member.offered_features().version();
        let mut response = Response::new(pb::RecallResponse {
            answer: Some(answer),
            feature,
            program_feature: FEATURE,
            standing,
        });
        own.iter().for_each(|own| own.add_to(response.metadata_mut()));
        Ok(response)
    }
}

/// Converts a fatal error of Raft into the `UNAVAILABLE` status for the caller.
pub(super) fn stopped(error: &dyn std::error::Error) -> Status {
    Status::unavailable(format!("Raft has stopped: {error}"))
}
