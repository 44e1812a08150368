//! A gRPC server that plays a peer, and answers appends as a test prescribes.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::{ClusterId, MemberId};
use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::raft_server::{Raft, RaftServer};
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use crate::channels::lazy_channel;
use crate::limits::Limits;
use crate::member::{Member, MemberIdentity};
use crate::transport::Peer;

type Answer = pb::append_response::Result;

/// Decides how a fake peer reacts to an append, given the append's position in its stream (from 0) and its message.
pub type Behaviour = fn(usize, pb::AppendRequest) -> Does;

/// A fake peer's reaction to one append: it answers, ends the stream, or never answers.
pub enum Does {
    Answer(Answer),
    Ends,
    IsSilent,
}

struct FakePeer(Behaviour);

/// Starts a fake peer on a local port, and returns a client for it. The client's own member has no log.
pub async fn fake_peer(behaviour: Behaviour) -> Peer {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = Server::builder().add_service(RaftServer::new(FakePeer(behaviour)));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    Peer::new(member(), 2, lazy_channel(None, &address))
}

/// A client for an address without a listener.
pub fn absent_peer() -> Peer {
    let address = coffer_testkit::ports::reserve_address().unwrap().to_string();
    Peer::new(member(), 2, lazy_channel(None, &address))
}

fn member() -> Arc<Member> {
    let identity = MemberIdentity {
        cluster_id: ClusterId::generate(),
        member_id: MemberId(1),
        address: "127.0.0.1:1".to_owned(),
    };
    let limits = Limits {
        max_concurrent_writes: 1,
        max_queued_writes: 1,
        max_concurrent_reads: 1,
        max_queued_reads: 1,
        max_open_cursors: 1,
        max_client_cursors: 1,
        cursor_timeout: Duration::from_secs(600),
        default_deadline: Duration::from_secs(1),
        max_deadline: Duration::from_secs(1),
        ..Limits::default()
    };
    Member::new(identity, limits)
}

impl Raft for FakePeer {
    type AppendStream = BoxStream<'static, Result<pb::AppendResponse, Status>>;
    type CopyStream = BoxStream<'static, Result<pb::CopyAnswer, Status>>;
    type StoredVoteStream = BoxStream<'static, Result<pb::StoredVoteResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let behaviour = self.0;
        let answers = request.into_inner().enumerate().then(move |(number, message)| async move {
            match behaviour(number, message?) {
                Does::Answer(result) => {
                    Ok(Some(pb::AppendResponse { result: Some(result), ..Default::default() }))
                }
                Does::Ends => Ok(None),
                Does::IsSilent => std::future::pending().await,
            }
        });
        let answers = answers.take_while(|answer| {
            let goes_on = !matches!(answer, Ok(None));
            async move { goes_on }
        });
        Ok(Response::new(answers.filter_map(|answer| async move { answer.transpose() }).boxed()))
    }

    async fn vote(&self, _: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        Ok(Response::new(pb::VoteResponse::default()))
    }

    async fn pre_vote(&self, _: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        std::future::pending().await
    }

    async fn stored_vote(
        &self,
        _: Request<Streaming<pb::StoredVoteRequest>>,
    ) -> Result<Response<Self::StoredVoteStream>, Status> {
        std::future::pending().await
    }

    async fn copy(&self, _: Request<Streaming<pb::CopyStep>>) -> Result<Response<Self::CopyStream>, Status> {
        std::future::pending().await
    }

    async fn read_export(
        &self,
        _: Request<pb::ReadExportRequest>,
    ) -> Result<Response<pb::ReadExportResponse>, Status> {
        Err(Status::unimplemented("the fake peer has no databases"))
    }

    async fn transfer_leader(
        &self,
        _: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        Ok(Response::new(pb::TransferLeaderResponse { accepted: false }))
    }

    async fn request_copy(
        &self,
        _: Request<pb::RequestCopyRequest>,
    ) -> Result<Response<pb::RequestCopyResponse>, Status> {
        Err(Status::unimplemented("the fake peer has no databases"))
    }

    async fn recall(&self, _: Request<pb::RecallRequest>) -> Result<Response<pb::RecallResponse>, Status> {
        Ok(Response::new(pb::RecallResponse::default()))
    }
}
