//! The gRPC service `BackupPeers`, by which members coordinate backups: its server, and the functions that call it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coffer_archive::ArchiveError;
use coffer_proto::internal::v1::backup_peers_client::BackupPeersClient;
use coffer_proto::internal::v1::backup_peers_server::{BackupPeers, BackupPeersServer};
use coffer_proto::internal::v1::{self as pb, ArchivedEntry, ReportBackupResponse, TryStoreResponse};
use coffer_proto::v1::ObjectLock;
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;
use coffer_replica::transport::admit;
use coffer_replica::{Member, PeerCallError, call_peer, call_sealed_peer};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::backups::{Backups, lock};
use crate::error::{Result, blocking};

/// The most bytes of log entries in a shipped segment. A larger entry gets a segment of its own.
pub(crate) const SEGMENT_BYTES: u64 = 8 << 20;

/// The timeout of a call that is answered from memory.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout of a call that reads a disk or a store.
const IO_TIMEOUT: Duration = Duration::from_secs(30);

/// Creates the gRPC server that answers the other members' calls about backups.
pub fn server(backups: Arc<Backups>) -> BackupPeersServer<BackupPeersService> {
    BackupPeersServer::new(BackupPeersService(backups))
}

/// Answers the other members' calls about backups.
pub struct BackupPeersService(Arc<Backups>);

impl BackupPeers for BackupPeersService {
    async fn try_store(
        &self,
        request: Request<pb::TryStoreRequest>,
    ) -> Result<Response<TryStoreResponse>, Status> {
        admit(&self.0.member, &request)?;
        // A sealed member can't distinguish its peers from a thief of their certificates, so it must not write to a store for them.
        self.0.member.serving().map_err(unavailable)?;
        Ok(Response::new(try_store_locally(self.0.clone(), request.into_inner()).await))
    }

    async fn report_backup(
        &self,
        request: Request<pb::ReportBackupRequest>,
    ) -> Result<Response<ReportBackupResponse>, Status> {
        admit(&self.0.member, &request)?;
        report_locally(&self.0, request.get_ref().shipped_index).map(Response::new).map_err(unavailable)
    }

    async fn read_log(
        &self,
        request: Request<pb::ReadLogRequest>,
    ) -> Result<Response<pb::ReadLogResponse>, Status> {
        admit(&self.0.member, &request)?;
        let engine = self.0.member.serving().map_err(unavailable)?.engine.clone();
        let from = request.get_ref().from_index;
        let entries = blocking(move || Ok(engine.log_archive().entries(from, SEGMENT_BYTES)?))
            .await
            .map_err(unavailable)?;
        Ok(Response::new(pb::ReadLogResponse { entries: entries.unwrap_or_default() }))
    }

    async fn name_origin(
        &self,
        request: Request<pb::NameOriginRequest>,
    ) -> Result<Response<pb::NameOriginResponse>, Status> {
        admit(&self.0.member, &request)?;
        let origin = &self.0.origin;
        Ok(Response::new(pb::NameOriginResponse { origin: origin.text.clone(), store: origin.store.clone() }))
    }
}

fn unavailable(error: impl ToString) -> Status {
    Status::unavailable(error.to_string())
}

fn client(channel: Channel) -> BackupPeersClient<Channel> {
    BackupPeersClient::new(channel).max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
}

fn is_this_member(backups: &Backups, member: u64) -> bool {
    backups.member.identity().member_id.0 == member
}

/// Asks the peer `to` which backup its data directory was restored from. The answer is empty if the directory was not restored.
///
/// # Errors
/// The peer did not answer in time, or refused the call.
pub async fn ask_origin(member: &Member, to: u64) -> Result<pb::NameOriginResponse, PeerCallError> {
    let send = async |channel, request| client(channel).name_origin(request).await;
    call_sealed_peer(member, to, MEMORY_TIMEOUT, pb::NameOriginRequest {}, send).await
}

/// Notifies the member `to`, which can be this member, how far the log is shipped. Returns the progress of that member's backup
/// job, or `None` if the member doesn't answer.
pub(crate) async fn report(backups: &Backups, to: u64, shipped_index: u64) -> Option<ReportBackupResponse> {
    if is_this_member(backups, to) {
        return report_locally(backups, shipped_index).ok();
    }
    let send = |channel, request| async move { client(channel).report_backup(request).await };
    call_peer(&backups.member, to, MEMORY_TIMEOUT, pb::ReportBackupRequest { shipped_index }, send).await.ok()
}

fn report_locally(
    backups: &Backups,
    shipped_index: u64,
) -> Result<ReportBackupResponse, coffer_replica::NotServing> {
    let applied_index = backups.member.serving()?.engine.databases().published_index();
    backups
        .shipped_index
        .send_if_modified(|known| std::mem::replace(known, shipped_index.max(*known)) < shipped_index);
    Ok(ReportBackupResponse { applied_index, ..lock(&backups.report).clone() })
}

/// Fetches committed entries from the first peer whose log still has the entry `from_index`; `None` if no such peer answers.
pub(crate) async fn read_log(member: &Member, from_index: u64) -> Option<Vec<ArchivedEntry>> {
    for peer in member.peers().into_keys() {
        let send = |channel, request| async move { client(channel).read_log(request).await };
        match call_peer(member, peer, IO_TIMEOUT, pb::ReadLogRequest { from_index }, send).await {
            Ok(answer) if !answer.entries.is_empty() => return Some(answer.entries),
            Ok(_) | Err(_) => {}
        }
    }
    None
}

/// Has the member `to`, which can be this member, test its access to a store.
pub(crate) async fn try_store(
    backups: &Arc<Backups>,
    to: u64,
    request: pb::TryStoreRequest,
) -> Result<TryStoreResponse, PeerCallError> {
    if is_this_member(backups, to) {
        return Ok(try_store_locally(backups.clone(), request).await);
    }
    let send = |channel, request| async move { client(channel).try_store(request).await };
    call_peer(&backups.member, to, IO_TIMEOUT, request, send).await
}

/// Tests that this member can read the leader's probe object in a store, and can write, list and delete objects there.
async fn try_store_locally(backups: Arc<Backups>, request: pb::TryStoreRequest) -> TryStoreResponse {
    let tried = blocking(move || {
        let location = request.store.unwrap_or_default();
        let store = backups.new_store(&location)?;
        let identity = backups.member.identity();
        let folder = format!("{}/probes/", identity.cluster_id);
        if !request.probe.bytes().all(|c| c.is_ascii_hexdigit())
            || store.get(&format!("{folder}{}", request.probe))?.is_none()
        {
            let why = "it doesn't see what the leader has written there: all members need the same store";
            return Err(ArchiveError::Refused(why.to_owned()).into());
        }
        let own = format!("{folder}{}-{}", request.probe, identity.member_id);
        // If the store is to lock objects, this asks for a lock of a minute, which fails if the bucket has no Object Lock.
        store.put(&own, Bytes::from_static(b"\n"), Some(0))?;
        store.list(&folder)?;
        store.put(&format!("{own}-deleted"), Bytes::from_static(b"\n"), None)?;
        // A bucket's default retention locks this object too. That doesn't hinder a store with locks, whose backups have their own
        // dates instead of the default.
        let is_expected = |error: &ArchiveError| {
            location.lock() != ObjectLock::None && matches!(error, ArchiveError::Store { locked: true, .. })
        };
        Ok(store.delete(&format!("{own}-deleted")).err().filter(|error| !is_expected(error)))
    });
    match tried.await {
        Ok(undeleted) => TryStoreResponse {
            delete_problem: undeleted.map(|error| error.to_string()).unwrap_or_default(),
            ..Default::default()
        },
        Err(error) => TryStoreResponse { problem: error.to_string(), ..Default::default() },
    }
}
