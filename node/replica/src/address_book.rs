//! The addresses at which this member calls its peers.
//!
//! A peer's *stored* address is the one in the membership. A *route* in the configuration overrides it. A member that was down while its peers
//! moved has outdated stored addresses, and gets the new ones only with the log. Until then it calls a peer at the *configured* address, the
//! one in `cluster.members`, if the peer has answered only there.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use coffer_storage::LogStore;
use coffer_storage::raft::LogId;
use parking_lot::Mutex;

use crate::member::Member;
use crate::transport::{PeerAnswer, PeerRecordError, ask_peer_record};

/// What a member knows of its peers' addresses besides the membership. All maps are by member id.
#[derive(Default)]
pub(crate) struct AddressBook {
    configured: OnceLock<BTreeMap<u64, String>>,
    routes: OnceLock<BTreeMap<u64, String>>,
    outdated: Mutex<BTreeMap<u64, Outdated>>,
}

/// A stored address at which a peer was silent, while the peer answered at its configured address.
#[derive(Clone)]
struct Outdated {
    address: String,
    /// The applied membership at that time. A later membership is believed again, because the peer may have moved back.
    membership: Option<LogId>,
}

impl Member {
    /// The addresses of all other members, including learners, by id. They come from the last applied membership, or
    /// from the configuration while the log is not open or has no membership.
    pub fn peers(&self) -> BTreeMap<u64, String> {
        let mut peers: BTreeMap<u64, String> = match self.log().and_then(LogStore::known_membership) {
            Some(stored) => stored.membership().nodes().map(|(id, node)| (*id, node.addr.clone())).collect(),
            None => self.addresses().configured.get().cloned().unwrap_or_default(),
        };
        peers.remove(&self.identity().member_id.0);
        peers
    }

    /// Stores the addresses in `cluster.members`. Only the first call has an effect.
    pub fn set_configured(&self, members: BTreeMap<u64, String>) {
        self.addresses().configured.get_or_init(|| members);
    }

    /// Stores the configured routes: addresses, by peer id, to dial instead of those in the membership. Only the first call has an effect.
    pub fn set_routes(&self, routes: BTreeMap<u64, String>) {
        self.addresses().routes.get_or_init(|| routes);
    }

    /// The address to dial for `peer`, which the replica set knows at `address`. Use this for every connection to a peer.
    pub fn dialled<'a>(&'a self, peer: u64, address: &'a str) -> &'a str {
        let outdated = self.addresses().outdated.lock().get(&peer).cloned();
        let has_moved = outdated.is_some_and(|outdated| {
            outdated.address == address && outdated.membership == self.membership_id()
        });
        self.route_to(peer)
            .or_else(|| self.other_address(peer, address).filter(|_| has_moved))
            .unwrap_or(address)
    }

    /// The addresses at which [`Member::find_peer`] looks for `peer`, whose stored address is `address`, in the order of the attempts.
    pub fn addresses_to_try<'a>(&'a self, peer: u64, address: &'a str) -> Vec<&'a str> {
        if let Some(route) = self.route_to(peer) {
            return vec![route];
        }
        let mut addresses = Vec::from_iter([address].into_iter().chain(self.other_address(peer, address)));
        if self.dialled(peer, address) != address {
            addresses.reverse();
        }
        addresses
    }

    /// Makes the `Recall` call to `peer` at its stored `address` or at its configured one, and has [`Member::dialled`] return the address at
    /// which the peer has answered. `limit` is the timeout for each address.
    ///
    /// # Errors
    /// The peer answers at no address. The error is that of the last attempt.
    pub async fn find_peer(
        &self,
        peer: u64,
        address: &str,
        limit: Duration,
    ) -> Result<PeerAnswer, PeerRecordError> {
        let mut result = Err(PeerRecordError::Silent(limit));
        for tried in self.addresses_to_try(peer, address) {
            result = ask_peer_record(self, peer, tried, limit).await;
            let Ok(answer) = &result else { continue };
            if answer.other_founding.is_some() || tried == self.dialled(peer, address) {
                break;
            }
            if tried == address {
                self.addresses().outdated.lock().remove(&peer);
            } else {
                tracing::info!(
                    peer,
                    stored = address,
                    configured = tried,
                    "a peer answers only at its configured address"
                );
                let outdated = Outdated { address: address.to_owned(), membership: self.membership_id() };
                self.addresses().outdated.lock().insert(peer, outdated);
            }
            break;
        }
        result
    }

    fn route_to(&self, peer: u64) -> Option<&str> {
        self.addresses().routes.get()?.get(&peer).map(String::as_str)
    }

    /// The configured address of `peer`, if that differs from the `stored` one.
    fn other_address(&self, peer: u64, stored: &str) -> Option<&str> {
        self.addresses()
            .configured
            .get()?
            .get(&peer)
            .map(String::as_str)
            .filter(|configured| *configured != stored)
    }

    fn membership_id(&self) -> Option<LogId> {
        *self.log()?.known_membership()?.log_id()
    }
}
