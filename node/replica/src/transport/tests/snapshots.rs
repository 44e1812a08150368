//! Tests of sending a snapshot to a peer that never answers or is unreachable.

use std::assert_matches;
use std::time::Duration;

use coffer_keyring::{ClusterId, Keyring, MemberId};
use coffer_proto::internal::v1 as pb;
use coffer_storage::raft::wire::vote_from_pb;
use coffer_storage::raft::{Snapshot, Vote};
use coffer_storage::{Engine, LogStore, StateMachine, StorageOptions};
use openraft::RaftSnapshotBuilder;
use openraft::errors::{ReplicationClosed, StreamingError};
use openraft::network::{NetSnapshot, RPCOption};
use openraft::storage::RaftStateMachine;
use tempfile::TempDir;

use super::fake_peer::{Does, absent_peer, fake_peer};
use crate::transport::copy_exchange::CopyExchange;

async fn snapshot(folder: &TempDir) -> (Snapshot, std::sync::Arc<Engine>) {
    let path = folder.path().join("keystore.json");
    let keyring = Keyring::create_plain(&path, ClusterId::generate(), MemberId(1)).unwrap();
    let options = StorageOptions::new(folder.path());
    let log = LogStore::open(&options, &keyring).unwrap();
    let engine = Engine::recover(&options, &keyring, &log).unwrap();
    let mut machine = StateMachine::new(engine.clone());
    let mut builder = machine.try_create_snapshot_builder(true).await.unwrap();
    (builder.build_snapshot().await.unwrap(), engine)
}

fn leaders_vote() -> Vote {
    vote_from_pb(&pb::RecordVote { term: 1, member_id: 1, committed: true })
}

#[tokio::test]
async fn a_cancelled_snapshot_ends_at_once_and_a_member_that_does_not_serve_sends_none() {
    let folder = TempDir::new().unwrap();
    let (snapshot, engine) = snapshot(&folder).await;
    let option = RPCOption::new(Duration::from_secs(1));
    let mut peer = fake_peer(|_, _| Does::Ends).await;

    let cancel = async { ReplicationClosed::new("not needed any more") };
    let ended = peer.full_snapshot(leaders_vote(), snapshot.clone(), cancel, option.clone()).await;
    assert_matches!(ended, Err(StreamingError::Closed(_)));

    let ended = peer.full_snapshot(leaders_vote(), snapshot, std::future::pending(), option).await;
    assert_matches!(ended, Err(StreamingError::Unreachable(_)));
    engine.databases().close();
}

#[tokio::test]
async fn a_silent_or_absent_receiver_of_a_copy_is_unreachable() {
    for peer in [fake_peer(|_, _| Does::Ends).await, absent_peer()] {
        let limit = Duration::from_millis(200);
        let opened = CopyExchange::open(peer.stub().unwrap(), &peer.route, &leaders_vote(), limit).await;
        assert_matches!(opened.map(drop).map_err(StreamingError::from), Err(StreamingError::Unreachable(_)));
    }
}
