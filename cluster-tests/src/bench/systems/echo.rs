//! A service with Coffer's API that does nothing, in its own process: the lower bound for each call, with the same
//! driver and gRPC stack.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Child, Command};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use coffer_proto::v1::admin_server::{Admin, AdminServer};
use coffer_proto::v1::documents_server::{Documents, DocumentsServer};
use coffer_proto::v1::{
    AddMemberRequest, AddMemberResponse, AggregateRequest, CountRequest, CountResponse,
    CreateCollectionRequest, CreateCollectionResponse, DeleteRequest, DeleteResponse, DropCollectionRequest,
    DropCollectionResponse, DropDatabaseRequest, DropDatabaseResponse, FindRequest, FindResponse,
    InsertRequest, InsertResponse, KeysRequest, KeysResponse, ListCollectionsRequest,
    ListCollectionsResponse, ListDatabasesRequest, ListDatabasesResponse, MemberState, PromoteMemberRequest,
    PromoteMemberResponse, RaftRole, RemoveMemberRequest, RemoveMemberResponse, RunCommandRequest,
    RunCommandResponse, StateHashRequest, StateHashResponse, StatusRequest, StatusResponse,
    TransferLeaderRequest, TransferLeaderResponse, UpdateRequest, UpdateResponse,
};
use coffer_testkit::ports::reserve_address;
use futures::stream::{self, BoxStream, StreamExt as _};
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use super::super::target::Target;
use super::coffer::Driver;
use super::{CONNECTIONS, System};
use crate::wait::wait_for;

/// The service in its own process.
pub struct Echo {
    process: Child,
    address: String,
}

impl Echo {
    /// Starts it: this program again, which calls [`serve`].
    ///
    /// # Errors
    /// If it doesn't become ready.
    pub async fn start() -> anyhow::Result<Self> {
        let port = reserve_address()?.port();
        let address = format!("127.0.0.1:{port}");
        let process =
            Command::new(std::env::current_exe()?).args(["serve-echo", &port.to_string()]).spawn()?;
        let echo = Self { process, address };
        wait_for("the echo serves", Duration::from_secs(10), || async {
            tokio::net::TcpStream::connect(&echo.address).await.map_err(|error| error.to_string())
        })
        .await?;
        Ok(echo)
    }
}

#[async_trait]
impl System for Echo {
    fn name(&self) -> String {
        "gRPC echo".into()
    }

    async fn targets(&self, clients: usize, records: &str) -> anyhow::Result<Vec<Arc<dyn Target>>> {
        let mut targets: Vec<Arc<dyn Target>> = Vec::new();
        for _ in 0..clients.clamp(1, CONNECTIONS) {
            targets.push(Arc::new(Driver::new(vec![self.address.clone()], "bench", records)?));
        }
        Ok(targets)
    }

    async fn stop(self: Box<Self>) -> anyhow::Result<()> {
        Ok(())
    }
}

impl Drop for Echo {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Serves until the process is killed. Every find returns a document of 1 KiB.
///
/// # Errors
/// If the port can't be bound.
pub async fn serve(port: u16) -> anyhow::Result<()> {
    let document = bson::doc! { "_id": super::super::target::text(0), "v": bson::Binary {
        subtype: bson::spec::BinarySubtype::Generic, bytes: vec![7; 1024],
    } };
    let document = Bytes::from(document.to_vec()?);
    let service = DocumentsServer::new(Answers { document })
        .max_decoding_message_size(coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES);
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let status = AdminServer::new(Leader);
    Server::builder().tcp_nodelay(true).add_service(service).add_service(status).serve(address).await?;
    Ok(())
}

/// A driver asks for the leader before it writes.
struct Leader;

impl Admin for Leader {
    async fn status(&self, _: Request<StatusRequest>) -> Answer<StatusResponse> {
        Ok(Response::new(StatusResponse {
            cluster_id: "echo".to_owned(),
            member_id: 1,
            leader_id: 1,
            state: MemberState::Serving.into(),
            role: RaftRole::Leader.into(),
            ..StatusResponse::default()
        }))
    }

    async fn keys(&self, _: Request<KeysRequest>) -> Answer<KeysResponse> {
        not_here()
    }

    async fn set_member_tags(
        &self,
        _: Request<coffer_proto::v1::SetMemberTagsRequest>,
    ) -> Answer<coffer_proto::v1::SetMemberTagsResponse> {
        not_here()
    }

    async fn describe_members(
        &self,
        _: Request<coffer_proto::v1::DescribeMembersRequest>,
    ) -> Answer<coffer_proto::v1::DescribeMembersResponse> {
        not_here()
    }

    async fn switch_over(
        &self,
        _: Request<coffer_proto::v1::SwitchOverRequest>,
    ) -> Answer<coffer_proto::v1::SwitchOverResponse> {
        not_here()
    }

    async fn rehearse_takeover(
        &self,
        _: Request<coffer_proto::v1::RehearseTakeoverRequest>,
    ) -> Answer<coffer_proto::v1::RehearseTakeoverResponse> {
        not_here()
    }

    async fn confirm_time(
        &self,
        _: Request<coffer_proto::v1::ConfirmTimeRequest>,
    ) -> Answer<coffer_proto::v1::ConfirmTimeResponse> {
        not_here()
    }

    async fn set_member_addresses(
        &self,
        _: Request<coffer_proto::v1::SetMemberAddressesRequest>,
    ) -> Answer<coffer_proto::v1::SetMemberAddressesResponse> {
        not_here()
    }

    async fn list_jobs(
        &self,
        _: Request<coffer_proto::v1::ListJobsRequest>,
    ) -> Answer<coffer_proto::v1::ListJobsResponse> {
        not_here()
    }

    async fn finish_upgrade(
        &self,
        _: Request<coffer_proto::v1::FinishUpgradeRequest>,
    ) -> Answer<coffer_proto::v1::FinishUpgradeResponse> {
        not_here()
    }

    async fn transfer_leader(&self, _: Request<TransferLeaderRequest>) -> Answer<TransferLeaderResponse> {
        not_here()
    }

    async fn add_member(&self, _: Request<AddMemberRequest>) -> Answer<AddMemberResponse> {
        not_here()
    }

    async fn promote_member(&self, _: Request<PromoteMemberRequest>) -> Answer<PromoteMemberResponse> {
        not_here()
    }

    async fn remove_member(&self, _: Request<RemoveMemberRequest>) -> Answer<RemoveMemberResponse> {
        not_here()
    }

    async fn state_hash(&self, _: Request<StateHashRequest>) -> Answer<StateHashResponse> {
        not_here()
    }
}

struct Answers {
    document: Bytes,
}

type Answer<T> = Result<Response<T>, Status>;

fn not_here<T>() -> Answer<T> {
    Err(Status::unimplemented("the echo service does not support this call"))
}

impl Documents for Answers {
    type FindStream = BoxStream<'static, Result<FindResponse, Status>>;
    type AggregateStream = Self::FindStream;

    async fn insert(&self, request: Request<InsertRequest>) -> Answer<InsertResponse> {
        let inserted = request.into_inner().documents.len() as u64;
        Ok(Response::new(InsertResponse { inserted, ..InsertResponse::default() }))
    }

    async fn find(&self, _: Request<FindRequest>) -> Answer<Self::FindStream> {
        let found = FindResponse { documents: vec![self.document.clone()], applied_index: 1 };
        Ok(Response::new(stream::iter([Ok(found)]).boxed()))
    }

    async fn update(&self, _: Request<UpdateRequest>) -> Answer<UpdateResponse> {
        Ok(Response::new(UpdateResponse { matched: 1, modified: 1, ..UpdateResponse::default() }))
    }

    async fn delete(&self, _: Request<DeleteRequest>) -> Answer<DeleteResponse> {
        not_here()
    }

    async fn count(&self, _: Request<CountRequest>) -> Answer<CountResponse> {
        not_here()
    }

    async fn aggregate(&self, _: Request<AggregateRequest>) -> Answer<Self::AggregateStream> {
        not_here()
    }

    async fn run_command(&self, _: Request<RunCommandRequest>) -> Answer<RunCommandResponse> {
        not_here()
    }

    async fn list_databases(&self, _: Request<ListDatabasesRequest>) -> Answer<ListDatabasesResponse> {
        not_here()
    }

    async fn list_collections(&self, _: Request<ListCollectionsRequest>) -> Answer<ListCollectionsResponse> {
        not_here()
    }

    async fn create_collection(
        &self,
        _: Request<CreateCollectionRequest>,
    ) -> Answer<CreateCollectionResponse> {
        not_here()
    }

    async fn drop_collection(&self, _: Request<DropCollectionRequest>) -> Answer<DropCollectionResponse> {
        not_here()
    }

    async fn drop_database(&self, _: Request<DropDatabaseRequest>) -> Answer<DropDatabaseResponse> {
        not_here()
    }
}
