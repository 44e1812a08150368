//! The factory from which openraft gets its clients for other members.

use std::sync::Arc;

use coffer_storage::raft::TypeConfig;
use openraft::{BasicNode, RaftNetworkFactory};

use super::peer::Peer;
use crate::channels::{Channels, Purpose};
use crate::member::Member;
use crate::trust::Showing;

/// Creates openraft's client for each peer and purpose (log, heartbeats or snapshots). Creating a client opens no
/// connection: the client's first call does.
pub struct Network {
    member: Arc<Member>,
    /// One connection for each peer and purpose, reused when openraft asks for another client.
    channels: Channels,
}

impl Network {
    /// Creates the factory for the Raft instance of `member`.
    pub fn new(member: Arc<Member>) -> Self {
        Self { member, channels: Channels::default() }
    }

    /// Creates a client of member `target`, whose address in the membership is in `node`. Raft's messages carry data,
    /// so with TLS the connection is made only if `PeerTrust` admits the peer.
    fn peer(&mut self, target: u64, node: &BasicNode, purpose: Purpose) -> Peer {
        let channel = self.channels.get(
            self.member.trust().dial(target, Showing::VerifiedKey),
            target,
            self.member.dialled(target, &node.addr),
            purpose,
        );
        Peer::new(self.member.clone(), target, channel)
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        let address = self.member.dialled(target, &node.addr).to_owned();
        self.peer(target, node, Purpose::Log).redialling(address)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        self.peer(target, node, Purpose::Heartbeat).for_heartbeats()
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        self.peer(target, node, Purpose::Snapshot)
    }
}
