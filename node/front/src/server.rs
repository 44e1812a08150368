//! The port for MongoDB and gRPC clients, peers, health checks and reflection.
//!
//! Invariants:
//! - The port serves from the moment that the data directory is locked, in every state: services that need data return errors
//!   themselves.
//! - Errors of all services are short enough for every client.
//! - Health is SERVING while the member serves and has a leader that a majority confirms. One name is SERVING only on the leader.
//! - A shutdown lets running calls finish, until the shutdown's deadline. Health watches and change streams, which only end when the
//!   client leaves, don't delay a shutdown.

use std::sync::Arc;
use std::time::Duration;

use coffer_access::Access;
use coffer_backup::Backups;
use coffer_commands::Context;
use coffer_keys::rotation::Rotator;
use coffer_proto::v1::admin_server::AdminServer;
use coffer_proto::v1::backups_server::BackupsServer;
use coffer_proto::v1::change_streams_server::ChangeStreamsServer;
use coffer_proto::v1::documents_server::DocumentsServer;
use coffer_proto::v1::key_admin_server::KeyAdminServer;
use coffer_proto::v1::kms_access_server::KmsAccessServer;
use coffer_proto::v1::monitoring_server::MonitoringServer;
use coffer_proto::v1::tenant_lifecycle_server::TenantLifecycleServer;
use coffer_proto::v1::tenants_server::TenantsServer;
use coffer_proto::v1::transactions_server::TransactionsServer;
use coffer_wire::Protocol;
use futures::future::join_all;
use socket2::SockRef;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::server::NamedService;
use tonic::transport::Server;
use tonic_health::server::HealthReporter;
use tower::util::MapResponseLayer;

use crate::grpc::{
    AdminService, BackupsService, ChangeStreamsService, DocumentsService, KeyAdminService,
    TransactionsService,
};
use crate::incoming::{Connection, accept};
use crate::mongo::MongoService;
use crate::short_status::shorten;
use crate::{grpc, health_service, large_messages};

/// The most concurrent calls per connection; clients and peers use few. This bounds the messages that are too small to be counted.
const MAX_STREAMS: u32 = 128;

/// The most calls on a connection that are cancelled before being processed, for example because clients time out while this member is
/// busy. As a protection against floods, h2 closes a connection with more such calls; h2's default limit of 20 would also end the
/// other calls of such a client.
const MAX_GIVEN_UP: usize = 1024;

/// The keepalive interval, so that a vanished client doesn't keep connections for hours (as with TCP's own keepalive).
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// How long the answer to a keepalive ping may take.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for a new connection to start a protocol; keepalive applies only afterwards.
const PREFACE_LIMIT: Duration = Duration::from_secs(10);

/// The HTTP/2 window of a stream: how much of a message can be in transit before the sender must wait. The receiver sets the window,
/// here for batches of documents and for what a leader sends to followers. The window holds a Raft append of the target size, so that
/// latency doesn't slow appends down.
const STREAM_WINDOW: u32 = 8 << 20;
/// The HTTP/2 window for all streams of a connection together: enough for a few streams at full speed.
const CONNECTION_WINDOW: u32 = 32 << 20;
/// The largest HTTP/2 frame. With the default of 16 KiB, snapshots and large appends take a system call for each 16 KiB.
const MAX_FRAME: u32 = 256 << 10;

/// The most bytes of a call's headers; a client's metadata needs far less.
const MAX_HEADERS: u32 = 16 << 10;

/// Connections that wait to be accepted: after an election, all pools connect at once. The system may allow fewer.
const BACKLOG: i32 = 4096;

/// The sockets that a member answers on.
pub struct Listeners {
    /// The member's own port.
    pub main: TcpListener,
    /// A listener for each horizon, in the order of [`SetNames::horizons`](coffer_commands::SetNames::horizons).
    pub horizons: Vec<TcpListener>,
}

impl From<TcpListener> for Listeners {
    fn from(main: TcpListener) -> Self {
        Self { main, horizons: Vec::new() }
    }
}

/// Answers on `listeners` until the member drains, and then until the calls that run are done.
pub fn spawn(
    context: Context,
    rotator: Arc<Rotator>,
    backups: Arc<Backups>,
    listeners: Listeners,
    max_connections: usize,
) -> Result<JoinHandle<Result<(), tonic::transport::Error>>, String> {
    let member = context.member.clone();
    let reporter = HealthReporter::new();
    let health = health_service::server(&reporter, member.draining().clone());
    let (reflection, reflection_v1alpha) = crate::reflection::servers()?;
    let key_admin = Arc::new(KeyAdminService::new(rotator.clone(), context.access.clone()));
    let tenants = Arc::new(grpc::TenantsService::new(backups.clone()));
    let room = large_messages::room(member.limits());
    let router = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .tcp_nodelay(true)
        .max_concurrent_streams(MAX_STREAMS)
        .http2_max_pending_accept_reset_streams(Some(MAX_GIVEN_UP))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME)
        .http2_max_header_list_size(MAX_HEADERS)
        .layer(MapResponseLayer::new(shorten::<tonic::body::Body>))
        .layer(grpc::guard(context.clone(), room.clone()))
        .add_service(health)
        .add_service(reflection)
        .add_service(reflection_v1alpha)
        .add_service(grpc::documents(context.clone(), room.clone()))
        .add_service(grpc::transactions(context.clone()))
        .add_service(grpc::change_streams(context.clone(), room.clone()))
        .add_service(grpc::admin(rotator.clone(), &context))
        .add_service(MonitoringServer::new(grpc::MonitoringService(context.clone())))
        .add_service(KeyAdminServer::from_arc(key_admin.clone()))
        .add_service(KmsAccessServer::from_arc(key_admin))
        .add_service(TenantsServer::from_arc(tenants.clone()))
        .add_service(TenantLifecycleServer::from_arc(tenants))
        .add_service(BackupsServer::new(BackupsService(backups.clone())))
        .add_service(coffer_backup::peers::server(backups))
        .add_service(coffer_replica::transport::server(member.clone()))
        .add_service(grpc::members(rotator, context.clone()));
    health_service::start_reports(&context, reporter, &HEALTH_NAMES);
    // The channel is bounded in effect, because each connection holds a permit from `places`.
    let (grpc, connections) = mpsc::unbounded_channel();
    let port = Arc::new(Port {
        places: Arc::new(Semaphore::new(max_connections.min(Semaphore::MAX_PERMITS))),
        max_connections,
        access: context.access.clone(),
        grpc,
        mongo: MongoService::new(context, max_connections, room),
        tasks: TaskTracker::new(),
        draining: member.draining().clone(),
    });
    Ok(tokio::spawn(async move {
        let connections = UnboundedReceiverStream::new(connections);
        let grpc = router.serve_with_incoming_shutdown(connections, port.draining.cancelled());
        let others = async {
            port.serve(listeners).await;
            Ok(())
        };
        tokio::try_join!(grpc, others).map(drop)
    }))
}

/// Passes each connection to the service for the connection's protocol.
struct Port {
    places: Arc<Semaphore>,
    max_connections: usize,
    access: Arc<Access>,
    grpc: mpsc::UnboundedSender<std::io::Result<Connection>>,
    mongo: MongoService,
    tasks: TaskTracker,
    draining: CancellationToken,
}

impl Port {
    async fn serve(self: &Arc<Self>, Listeners { main, horizons }: Listeners) {
        let horizons = horizons.into_iter().enumerate().map(|(horizon, listener)| (listener, Some(horizon)));
        let all = horizons.chain([(main, None)]).map(|(listener, horizon)| self.listen(listener, horizon));
        self.draining.run_until_cancelled(join_all(all)).await;
        self.tasks.close();
        self.tasks.wait().await;
    }

    async fn listen(self: &Arc<Self>, listener: TcpListener, horizon: Option<usize>) {
        if let Err(error) = SockRef::from(&listener).listen(BACKLOG) {
            tracing::debug!(%error, "can't set the backlog");
        }
        while let Some(connection) = accept(&listener, &self.places, &self.access.member, |address| {
            self.access.connected(address, self.max_connections)
        })
        .await
        {
            self.tasks.spawn(self.clone().route(connection, horizon));
        }
    }

    async fn route(self: Arc<Self>, connection: Connection, horizon: Option<usize>) {
        // Boxed: the handshake's kilobytes would stay with the connection.
        match Box::pin(self.draining.run_until_cancelled(self.open(connection))).await.flatten() {
            // Sending fails only during a shutdown.
            Some((Protocol::Http2, connection)) => drop(self.grpc.send(Ok(connection))),
            Some((Protocol::MongoDb, connection)) => self.mongo.serve(connection, horizon).await,
            Some((Protocol::Tls, _)) | None => {}
        }
    }

    /// Detects the protocol, inside of TLS if the client starts that. The services refuse what lacks TLS, with a reason.
    async fn open(&self, mut connection: Connection) -> Option<(Protocol, Connection)> {
        let protocol = connection.detect(PREFACE_LIMIT).await.ok()?;
        if protocol != Protocol::Tls {
            return Some((protocol, connection));
        }
        let remote = connection.remote.clone();
        let secured = match &self.access.settings.tls {
            Some(tls) => connection.secure(tls, PREFACE_LIMIT).await,
            None => Err(std::io::Error::other("tls.mode is off")),
        };
        let mut connection =
            secured.inspect_err(|error| self.access.handshake_failed(&remote, error)).ok()?;
        Some((connection.detect(PREFACE_LIMIT).await.ok()?, connection))
    }
}

/// The names whose health is that of the member. The empty name stands for the whole server.
const HEALTH_NAMES: [&str; 11] = [
    "",
    <DocumentsServer<DocumentsService> as NamedService>::NAME,
    <TransactionsServer<TransactionsService> as NamedService>::NAME,
    <ChangeStreamsServer<ChangeStreamsService> as NamedService>::NAME,
    <AdminServer<AdminService> as NamedService>::NAME,
    <MonitoringServer<grpc::MonitoringService> as NamedService>::NAME,
    <KeyAdminServer<KeyAdminService> as NamedService>::NAME,
    <KmsAccessServer<KeyAdminService> as NamedService>::NAME,
    <TenantsServer<grpc::TenantsService> as NamedService>::NAME,
    <TenantLifecycleServer<grpc::TenantsService> as NamedService>::NAME,
    <BackupsServer<BackupsService> as NamedService>::NAME,
];

#[cfg(test)]
pub(crate) mod tests {
    use coffer_access::AccessSettings;
    use coffer_commands::SetNames;
    use coffer_keyring::{ClusterId, MemberId};
    use coffer_keys::Keys;
    use coffer_keys::cmk::KeyAccess;
    use coffer_replica::{Limits, Member, MemberIdentity, MemberState};
    use tokio::net::TcpStream;
    use tokio::time::timeout;
    use tonic::transport::Endpoint;
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;

    use super::*;

    /// A member that is starting, without TLS or logins.
    pub fn unprotected() -> Arc<Access> {
        let identity = MemberIdentity {
            cluster_id: ClusterId::generate(),
            member_id: MemberId(1),
            address: "127.0.0.1:1".to_owned(),
        };
        Access::new(
            Keys::new(Member::new(identity, Limits::default()), KeyAccess::off()),
            AccessSettings::default(),
        )
    }

    #[tokio::test]
    async fn clients_that_only_listen_do_not_hold_up_a_stop() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let access = unprotected();
        let member = access.member.clone();
        let rotator = Rotator::new(access.keys.clone());
        let context = Context::new(access, SetNames::default());
        let backups = Backups::new(
            context.clone(),
            coffer_backup::BackupLimits::default(),
            coffer_backup::RestoreOrigin::default(),
        );
        let server = spawn(context, rotator, backups, listener.into(), 8).unwrap();
        // One idle connection, one with a finished call, one with a watch.
        let _silent = TcpStream::connect(address).await.unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        let request = || HealthCheckRequest { service: String::new() };
        let mut asked = HealthClient::new(endpoint.connect().await.unwrap());
        asked.check(request()).await.unwrap();
        let mut watching = HealthClient::new(endpoint.connect().await.unwrap());
        let mut states = watching.watch(request()).await.unwrap().into_inner();
        states.message().await.unwrap().unwrap();
        member.enter(MemberState::Stopping, "it was asked to stop");
        member.drain();
        // The timeout is shorter than the time after which a silent connection is closed anyway.
        timeout(PREFACE_LIMIT / 2, server).await.unwrap().unwrap().unwrap();
        let mut last = None;
        while let Some(state) = states.message().await.unwrap() {
            last = Some(state.status());
        }
        assert_eq!(last, Some(tonic_health::pb::health_check_response::ServingStatus::NotServing));
    }
}
