//! The member.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use bson::{Bson, Document, doc};
use bytes::Bytes;
use coffer_client::Credentials;
use coffer_proto::founding::Founding;
use coffer_proto::v1::admin_server::{Admin, AdminServer};
use coffer_proto::v1::change_streams_server::ChangeStreamsServer;
use coffer_proto::v1::documents_server::{Documents, DocumentsServer};
use coffer_proto::v1::key_admin_server::KeyAdminServer;
use coffer_proto::v1::*;
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::{TcpListenerStream, UnboundedReceiverStream};
use tonic::transport::server::Connected;
use tonic::{Request, Response, Status};

use super::changes::FakeChanges;
use super::keys::FakeKeys;
use super::script::{Script, Step};

#[derive(Debug, Default)]
struct Inner {
    status: Mutex<StatusResponse>,
    founding: Mutex<Option<Founding>>,
    documents: Mutex<BTreeMap<Vec<u8>, Document>>,
    inserts: Mutex<Vec<InsertRequest>>,
    timeouts: Mutex<Vec<String>>,
    finds: Mutex<Vec<FindRequest>>,
    changes: Mutex<Vec<AddMemberRequest>>,
    commands: Mutex<Vec<RunCommandRequest>>,
    /// The answer to a command; `{ok: 1}` by default.
    reply: Mutex<Option<Document>>,
    insert: Script,
    find: Script,
    command: Script,
    change: Script,
    /// The result of a find, instead of the stored documents.
    stream: Mutex<Option<Vec<Result<FindResponse, Status>>>>,
    /// Whether a find stays open after its last document.
    stall: Mutex<bool>,
    keys: Mutex<FakeKeys>,
    hierarchy: Mutex<KeysResponse>,
}

/// A member with one collection in memory, whatever its name. It follows its script, and then behaves like a leader.
#[derive(Clone, Debug)]
pub struct FakeMember {
    pub address: String,
    pub watches: FakeChanges,
    inner: Arc<Inner>,
    /// The number of inserts that have arrived.
    arrived: Arc<watch::Sender<usize>>,
}

impl FakeMember {
    /// Starts member `id`, which reports itself as the leader.
    pub async fn start(id: u64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        Self::serve(id, address, TcpListenerStream::new(listener))
    }

    /// Starts a member without a socket, which a client reaches with the returned credentials.
    pub fn in_memory() -> (Self, Credentials) {
        let (connect, connections) = mpsc::unbounded_channel();
        let member = Self::serve(1, "memory:1".into(), UnboundedReceiverStream::new(connections).map(Ok));
        (member, Credentials::default().in_memory(connect))
    }

    fn serve<C>(
        id: u64,
        address: String,
        connections: impl Stream<Item = io::Result<C>> + Send + 'static,
    ) -> Self
    where
        C: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    {
        let member = Self {
            address: address.clone(),
            watches: FakeChanges::default(),
            inner: Arc::default(),
            arrived: Arc::new(watch::Sender::new(0)),
        };
        member.set_status(|status| {
            *status = StatusResponse {
                cluster_id: "test".into(),
                member_id: id,
                state: MemberState::Serving.into(),
                role: RaftRole::Leader.into(),
                leader_id: id,
                leader_address: address,
                term: 1,
                ..StatusResponse::default()
            };
        });
        let documents = DocumentsServer::new(member.clone())
            .max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_CLIENT_MESSAGE_BYTES);
        let server = tonic::transport::Server::builder()
            // As `cofferd` has it.
            .max_concurrent_streams(128)
            .add_service(documents)
            .add_service(ChangeStreamsServer::new(member.watches.clone()))
            .add_service(AdminServer::new(member.clone()))
            .add_service(KeyAdminServer::new(member.clone()))
            .serve_with_incoming(connections);
        tokio::spawn(server);
        member
    }

    /// Makes the member report a replica set that was founded at this time, in milliseconds since 1970.
    pub fn set_founded(&self, founded_ms: i64) {
        *self.inner.founding.lock() = Some(Founding { founded_ms, ..Founding::default() });
    }

    pub fn set_status(&self, change: impl FnOnce(&mut StatusResponse)) {
        change(&mut self.inner.status.lock());
    }

    /// Makes it report `leader` as the leader, and reject writes accordingly.
    pub fn follow(&self, leader: &FakeMember, term: u64) {
        let id = leader.inner.status.lock().member_id;
        let address = leader.address.clone();
        self.set_status(|status| {
            status.role = RaftRole::Follower.into();
            status.leader_id = id;
            status.leader_address = address;
            status.term = term;
        });
    }

    /// Makes it report that it waits for its key, and that there is no leader.
    pub fn seal(&self, reason: &str) {
        self.set_status(|status| {
            status.state = MemberState::Sealed.into();
            status.role = RaftRole::Unspecified.into();
            status.leader_id = 0;
            status.leader_address.clear();
            status.state_reason = reason.into();
        });
    }

    /// Rejects calls that need the leader, and names it.
    pub(super) fn leads(&self) -> Result<(), Status> {
        let status = self.inner.status.lock();
        match (status.state(), status.role()) {
            (MemberState::Serving, RaftRole::Leader) => Ok(()),
            (MemberState::Sealed, _) => Err(super::failure(tonic::Code::Unavailable, "SEALED", &[])),
            _ => Err(super::not_leader(Some((status.leader_id, &status.leader_address)))),
        }
    }

    /// Answers commands like this after these steps.
    pub fn answer_commands(&self, steps: impl IntoIterator<Item = Step>, reply: Document) {
        self.inner.command.push(steps);
        *self.inner.reply.lock() = Some(reply);
    }

    /// The received commands, each with its token.
    pub fn commands(&self) -> Vec<(Document, Option<RetryToken>)> {
        let commands = self.inner.commands.lock();
        let decoded = |sent: &RunCommandRequest| Document::from_reader(&sent.command[..]).unwrap();
        commands.iter().map(|sent| (decoded(sent), sent.retry_token.clone())).collect()
    }

    pub(super) fn keys(&self) -> &Mutex<FakeKeys> {
        &self.inner.keys
    }

    /// Sets the key hierarchy that it reports.
    pub fn set_hierarchy(&self, keys: KeysResponse) {
        *self.inner.hierarchy.lock() = keys;
    }

    pub fn on_insert(&self, steps: impl IntoIterator<Item = Step>) {
        self.inner.insert.push(steps);
    }

    pub fn on_find(&self, steps: impl IntoIterator<Item = Step>) {
        self.inner.find.push(steps);
    }

    pub fn on_change(&self, steps: impl IntoIterator<Item = Step>) {
        self.inner.change.push(steps);
    }

    pub fn stream(&self, answers: Vec<Result<FindResponse, Status>>, stall: bool) {
        *self.inner.stream.lock() = Some(answers);
        *self.inner.stall.lock() = stall;
    }

    pub fn inserts(&self) -> Vec<InsertRequest> {
        self.inner.inserts.lock().clone()
    }

    pub fn tokens(&self) -> Vec<RetryToken> {
        self.inserts().into_iter().map(|request| request.retry_token.unwrap()).collect()
    }

    pub fn finds(&self) -> usize {
        self.inner.finds.lock().len()
    }

    pub fn changes(&self) -> usize {
        self.inner.changes.lock().len()
    }

    pub fn timeouts(&self) -> Vec<String> {
        self.inner.timeouts.lock().clone()
    }

    pub fn stored(&self) -> Vec<Document> {
        self.inner.documents.lock().values().cloned().collect()
    }

    /// Waits until this many inserts have arrived.
    pub async fn wait_for_inserts(&self, count: usize) {
        self.arrived.subscribe().wait_for(|arrived| *arrived >= count).await.unwrap();
    }

    fn insert_now(&self, request: &InsertRequest) -> Result<InsertResponse, Status> {
        let mut stored = self.inner.documents.lock();
        let mut answer = InsertResponse { applied_index: 7, ..InsertResponse::default() };
        let documents = request.documents.iter().map(|bytes| Document::from_reader(bytes.as_ref()).unwrap());
        let documents: Vec<Document> = documents.collect();
        if !request.unordered && documents.iter().any(|document| document.get_array("_id").is_ok()) {
            let code = [("code", "53"), ("code_name", "InvalidIdField")];
            return Err(super::failure(tonic::Code::InvalidArgument, "REFUSED", &code));
        }
        for (index, document) in documents.into_iter().enumerate() {
            if document.get_array("_id").is_ok() {
                answer.ids.push(doc! {}.to_vec().unwrap().into());
                answer.errors.push(WriteError {
                    index: index as u32,
                    code: 53,
                    code_name: "InvalidIdField".into(),
                    message: "the _id is an array".into(),
                });
                continue;
            }
            let id = doc! { "_id": document.get("_id").unwrap() }.to_vec().unwrap();
            answer.ids.push(id.clone().into());
            if let Entry::Vacant(free) = stored.entry(id) {
                free.insert(document);
                answer.inserted += 1;
                continue;
            }
            answer.errors.push(WriteError {
                index: index as u32,
                code: 11000,
                code_name: "DuplicateKey".into(),
                message: "the _id is taken".into(),
            });
            if !request.unordered {
                break;
            }
        }
        Ok(answer)
    }

    fn find_now(&self, request: &FindRequest) -> Vec<Result<FindResponse, Status>> {
        if let Some(answers) = self.inner.stream.lock().clone() {
            return answers;
        }
        let filter = Document::from_reader(request.filter.as_ref()).unwrap();
        let wanted = filter.get_document("_id").ok().and_then(|id| id.get_array("$in").ok()).cloned();
        let documents: Vec<Bytes> = self
            .stored()
            .into_iter()
            .filter(|document| match (&wanted, filter.is_empty()) {
                (Some(wanted), _) => wanted.contains(document.get("_id").unwrap_or(&Bson::Null)),
                (None, true) => true,
                (None, false) => filter.iter().all(|(field, value)| document.get(field) == Some(value)),
            })
            .map(|document| document.to_vec().unwrap().into())
            .collect();
        // One batch per document, to test cursors.
        let mut batches: Vec<_> = documents
            .into_iter()
            .map(|document| Ok(FindResponse { documents: vec![document], applied_index: 7 }))
            .collect();
        if batches.is_empty() {
            batches.push(Ok(FindResponse { documents: vec![], applied_index: 7 }));
        }
        batches
    }
}

type Batches = Pin<Box<dyn Stream<Item = Result<FindResponse, Status>> + Send>>;

impl Documents for FakeMember {
    type FindStream = Batches;

    async fn insert(&self, request: Request<InsertRequest>) -> Result<Response<InsertResponse>, Status> {
        let timeout = request.metadata().get("grpc-timeout").map(|value| value.to_str().unwrap().to_owned());
        self.inner.timeouts.lock().extend(timeout);
        let request = request.into_inner();
        self.inner.inserts.lock().push(request.clone());
        self.arrived.send_modify(|arrived| *arrived += 1);
        self.inner.insert.play(async { self.insert_now(&request) }).await
    }

    async fn find(&self, request: Request<FindRequest>) -> Result<Response<Batches>, Status> {
        if request.metadata().contains_key("grpc-timeout") {
            return Err(Status::invalid_argument("a query is not over at a time that is known before"));
        }
        let request = request.into_inner();
        self.inner.finds.lock().push(request.clone());
        let batches = self.find_now(&request);
        let stall = *self.inner.stall.lock();
        self.inner
            .find
            .play(async {
                let batches = futures::stream::iter(batches);
                Ok(if stall {
                    Box::pin(futures::StreamExt::chain(batches, futures::stream::pending())) as Batches
                } else {
                    Box::pin(batches)
                })
            })
            .await
    }

    type AggregateStream = Batches;

    async fn aggregate(&self, request: Request<AggregateRequest>) -> Result<Response<Batches>, Status> {
        let AggregateRequest { database, collection, .. } = request.into_inner();
        self.find(Request::new(FindRequest { database, collection, ..FindRequest::default() })).await
    }

    async fn run_command(
        &self,
        request: Request<RunCommandRequest>,
    ) -> Result<Response<RunCommandResponse>, Status> {
        self.inner.commands.lock().push(request.into_inner());
        let reply = self.inner.reply.lock().clone().unwrap_or_else(|| doc! { "ok": 1.0 });
        let reply = reply.to_vec().unwrap().into();
        self.inner.command.play(async { Ok(RunCommandResponse { reply, applied_index: 12 }) }).await
    }

    async fn update(&self, _: Request<UpdateRequest>) -> Result<Response<UpdateResponse>, Status> {
        Ok(Response::new(UpdateResponse {
            matched: 2,
            modified: 1,
            applied_index: 8,
            ..UpdateResponse::default()
        }))
    }

    async fn delete(&self, _: Request<DeleteRequest>) -> Result<Response<DeleteResponse>, Status> {
        let deleted = std::mem::take(&mut *self.inner.documents.lock()).len() as u64;
        Ok(Response::new(DeleteResponse { deleted, applied_index: 9 }))
    }

    async fn count(&self, _: Request<CountRequest>) -> Result<Response<CountResponse>, Status> {
        Ok(Response::new(CountResponse { count: self.stored().len() as u64, applied_index: 7 }))
    }

    async fn list_databases(
        &self,
        _: Request<ListDatabasesRequest>,
    ) -> Result<Response<ListDatabasesResponse>, Status> {
        let database = DatabaseInfo {
            name: "iso".into(),
            id: 3,
            collections: 1,
            documents: 7910,
            size_on_disk: 2048,
            locked: false,
        };
        Ok(Response::new(ListDatabasesResponse { databases: vec![database], applied_index: 7 }))
    }

    async fn list_collections(
        &self,
        _: Request<ListCollectionsRequest>,
    ) -> Result<Response<ListCollectionsResponse>, Status> {
        Ok(Response::new(ListCollectionsResponse::default()))
    }

    async fn create_collection(
        &self,
        _: Request<CreateCollectionRequest>,
    ) -> Result<Response<CreateCollectionResponse>, Status> {
        Err(super::failure(
            tonic::Code::AlreadyExists,
            "REFUSED",
            &[("code", "48"), ("code_name", "NamespaceExists")],
        ))
    }

    async fn drop_collection(
        &self,
        _: Request<DropCollectionRequest>,
    ) -> Result<Response<DropCollectionResponse>, Status> {
        Ok(Response::new(DropCollectionResponse { documents: 5, applied_index: 10 }))
    }

    async fn drop_database(
        &self,
        _: Request<DropDatabaseRequest>,
    ) -> Result<Response<DropDatabaseResponse>, Status> {
        Ok(Response::new(DropDatabaseResponse { dropped: true, applied_index: 11 }))
    }
}

impl Admin for FakeMember {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let mut response = Response::new(self.inner.status.lock().clone());
        if let Some(founding) = *self.inner.founding.lock() {
            founding.add_to(response.metadata_mut());
        }
        Ok(response)
    }

    async fn keys(&self, _: Request<KeysRequest>) -> Result<Response<KeysResponse>, Status> {
        let status = self.inner.status.lock().clone();
        if status.state() == MemberState::Sealed {
            return Err(super::failure(tonic::Code::Unavailable, "SEALED", &[]));
        }
        let hierarchy = self.inner.hierarchy.lock().clone();
        Ok(Response::new(KeysResponse { member_id: status.member_id, ..hierarchy }))
    }

    async fn set_member_tags(
        &self,
        _: Request<coffer_proto::v1::SetMemberTagsRequest>,
    ) -> Result<Response<coffer_proto::v1::SetMemberTagsResponse>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn describe_members(
        &self,
        _: Request<coffer_proto::v1::DescribeMembersRequest>,
    ) -> Result<Response<coffer_proto::v1::DescribeMembersResponse>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn switch_over(
        &self,
        _: Request<coffer_proto::v1::SwitchOverRequest>,
    ) -> Result<Response<coffer_proto::v1::SwitchOverResponse>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn rehearse_takeover(
        &self,
        _: Request<coffer_proto::v1::RehearseTakeoverRequest>,
    ) -> Result<Response<coffer_proto::v1::RehearseTakeoverResponse>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn confirm_time(
        &self,
        request: Request<coffer_proto::v1::ConfirmTimeRequest>,
    ) -> Result<Response<coffer_proto::v1::ConfirmTimeResponse>, Status> {
        let time_ms = request.into_inner().time_ms;
        Ok(Response::new(coffer_proto::message!(coffer_proto::v1::ConfirmTimeResponse { time_ms })))
    }

    async fn set_member_addresses(
        &self,
        request: Request<SetMemberAddressesRequest>,
    ) -> Result<Response<SetMemberAddressesResponse>, Status> {
        let addresses = request.into_inner().addresses.into_iter();
        let members = addresses.map(|(id, address)| Member { id, address, voter: true }).collect();
        Ok(Response::new(coffer_proto::message!(SetMemberAddressesResponse { members })))
    }

    async fn list_jobs(
        &self,
        _: Request<coffer_proto::v1::ListJobsRequest>,
    ) -> Result<Response<coffer_proto::v1::ListJobsResponse>, Status> {
        Err(Status::unimplemented("as a member of release 0.4.0"))
    }

    async fn finish_upgrade(
        &self,
        _: Request<FinishUpgradeRequest>,
    ) -> Result<Response<FinishUpgradeResponse>, Status> {
        let release_in_force = "9.9.9".to_owned();
        Ok(Response::new(coffer_proto::message!(FinishUpgradeResponse { release_in_force, was_held: true })))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        Ok(Response::new(TransferLeaderResponse { leader_id: request.into_inner().to }))
    }

    async fn add_member(
        &self,
        request: Request<AddMemberRequest>,
    ) -> Result<Response<AddMemberResponse>, Status> {
        self.inner.changes.lock().push(request.into_inner());
        self.inner.change.play(async { Ok(AddMemberResponse::default()) }).await
    }

    async fn promote_member(
        &self,
        _: Request<PromoteMemberRequest>,
    ) -> Result<Response<PromoteMemberResponse>, Status> {
        Err(super::failure(tonic::Code::FailedPrecondition, "MEMBERSHIP", &[]))
    }

    async fn remove_member(
        &self,
        _: Request<RemoveMemberRequest>,
    ) -> Result<Response<RemoveMemberResponse>, Status> {
        Ok(Response::new(RemoveMemberResponse::default()))
    }

    async fn state_hash(&self, _: Request<StateHashRequest>) -> Result<Response<StateHashResponse>, Status> {
        let documents = self.stored();
        let hash = vec![documents.len() as u8; 32].into();
        let collection = CollectionHash { collection: "c".into(), documents: documents.len() as u64, hash };
        Ok(Response::new(StateHashResponse {
            database_index: 7,
            applied_index: 7,
            collections: vec![collection],
        }))
    }
}
