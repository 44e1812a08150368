//! Answers the other members.

use std::sync::Arc;

use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::raft_server::Raft as RaftRpc;
use coffer_storage::raft::{TypeConfig, Vote};
use futures::stream::BoxStream;
use openraft::raft::VoteRequest;
use parking_lot::Mutex;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::receive_copy::IncomingCopy;
use super::route::{Route, RouteError};
use super::{convert, receive_append, receive_snapshot, stored_votes};
use crate::condition::NotServing;
use crate::leadership::read_raft_state;
use crate::member::{Member, Serving};

/// The service `coffer.internal.v1.Raft` of a member.
pub struct RaftService {
    member: Arc<Member>,
    snapshots: SnapshotSlot,
}

/// The slot for the single snapshot that can be received at a time.
#[derive(Default)]
struct SnapshotSlot {
    current: Mutex<CancellationToken>,
    busy: Arc<tokio::sync::Mutex<()>>,
}

impl RaftService {
    /// The service of `member`.
    pub fn new(member: Arc<Member>) -> Self {
        Self { member, snapshots: SnapshotSlot::default() }
    }

    fn admit<T>(&self, request: &Request<T>) -> Result<u64, Status> {
        admit(&self.member, request)
    }

    fn serving(&self) -> Result<Arc<Serving>, Status> {
        self.member.serving().map_err(|NotServing { state, reason }| {
            Status::unavailable(format!("this member is {state}: {reason}"))
        })
    }

    /// Cancels the snapshot that is being received, and returns what cancels the next one. A leader that sends again has abandoned
    /// its last attempt, and a new leader has a newer snapshot.
    fn replace_snapshot(&self) -> CancellationToken {
        let cancel = self.member.draining().child_token();
        std::mem::replace(&mut *self.snapshots.current.lock(), cancel.clone()).cancel();
        cancel
    }

    /// The vote request in a message, if the caller requests a vote for itself.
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

/// Who calls, if the call is for this member: the first thing that every call between members does.
pub fn admit<T>(member: &Member, request: &Request<T>) -> Result<u64, Status> {
    Route::check(member.identity(), request.metadata()).map_err(|error| {
        tracing::warn!(%error, "a call between members was refused");
        refuse(&error)
    })
}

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

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let from = self.admit(&request)?;
        let serving = self.serving()?;
        let answers = receive_append::answers(self.member.clone(), &serving.raft, from, request.into_inner());
        Ok(Response::new(answers))
    }

    async fn vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        let from = self.admit(&request)?;
        let serving = self.serving()?;
        let own_vote = match request.get_ref().leadership_transfer {
            true => read_raft_state(&self.member, &serving.raft, |state| *state.vote_ref()).await,
            false => None,
        };
        let request = self.vote_request(from, request.get_ref(), own_vote)?;
        let response = serving.raft.vote(request).await.map_err(|error| stopped(&error))?;
        Ok(Response::new(convert::vote_response_to_pb(&response, self.member.stamp())))
    }

    async fn pre_vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        let from = self.admit(&request)?;
        let serving = self.serving()?;
        let request = self.vote_request(from, request.get_ref(), None)?;
        let response = serving.raft.pre_vote(request).await.map_err(|error| stopped(&error))?;
        Ok(Response::new(convert::vote_response_to_pb(&response, self.member.stamp())))
    }

    async fn stored_vote(
        &self,
        request: Request<Streaming<pb::StoredVoteRequest>>,
    ) -> Result<Response<Self::StoredVoteStream>, Status> {
        self.admit(&request)?;
        // Before that, the recall has not shown that the vote is this member's latest.
        self.serving()?;
        Ok(Response::new(stored_votes::answers(self.member.clone(), request.into_inner())))
    }

    async fn copy(
        &self,
        request: Request<Streaming<pb::CopyStep>>,
    ) -> Result<Response<Self::CopyStream>, Status> {
        let from = self.admit(&request)?;
        let copy = IncomingCopy::accept(self.serving()?, from, request.into_inner()).await?;
        Ok(Response::new(copy.spawn(self.snapshots.busy.clone(), self.replace_snapshot())))
    }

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

    async fn snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotMessage>>,
    ) -> Result<Response<pb::SnapshotResponse>, Status> {
        let from = self.admit(&request)?;
        let serving = self.serving()?;
        let cancel = self.replace_snapshot();
        let place = Arc::new(self.snapshots.busy.clone().lock_owned().await);
        let response = receive_snapshot::receive(
            serving.engine.clone(),
            &serving.raft,
            from,
            request.into_inner(),
            &cancel,
            place,
        )
        .await?;
        Ok(Response::new(response))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        let from = self.admit(&request)?;
        let serving = self.serving()?;
        let request = convert::transfer_from_pb(request.get_ref())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let leader = request.from_leader();
        if !leader.committed || leader.leader_id.voted_for != from {
            return Err(Status::failed_precondition("only an elected leader can transfer leadership"));
        }
        // It would be gone before it had led. What is meant for another member is passed on: it ends the leader's lease here.
        if self.member.is_stopping() && *request.to_node_id() == self.member.identity().member_id.0 {
            return Ok(Response::new(pb::TransferLeaderResponse { accepted: false }));
        }
        let result = serving.raft.handle_transfer_leader(request).await.map_err(|error| stopped(&error))?;
        Ok(Response::new(pb::TransferLeaderResponse { accepted: result.is_ok() }))
    }

    async fn recall(
        &self,
        request: Request<pb::RecallRequest>,
    ) -> Result<Response<pb::RecallResponse>, Status> {
        let from = self.admit(&request)?;
        let about = request.get_ref().member_id;
        if about != from {
            return Err(Status::failed_precondition("a member asks what is remembered of itself"));
        }
        Ok(Response::new(self.member.peer_record(about).into()))
    }
}

pub(super) fn stopped(error: &dyn std::error::Error) -> Status {
    Status::unavailable(format!("Raft has stopped: {error}"))
}
