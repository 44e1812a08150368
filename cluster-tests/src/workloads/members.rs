//! The list of members, for clients that query each separately.

use std::collections::BTreeMap;
use std::sync::Arc;

use coffer_client::{Client, ClientOptions};
use parking_lot::Mutex;

/// The current members, by id, with their addresses. Clones share one list, which is updated when the replica set
/// changes.
#[derive(Clone, Debug, Default)]
pub struct Members(Arc<Mutex<BTreeMap<u64, String>>>);

impl Members {
    /// Says who they are now.
    pub fn set(&self, members: BTreeMap<u64, String>) {
        *self.0.lock() = members;
    }

    /// Who they are now.
    pub fn now(&self) -> BTreeMap<u64, String> {
        self.0.lock().clone()
    }
}

impl From<Vec<(u64, String)>> for Members {
    fn from(members: Vec<(u64, String)>) -> Self {
        Self(Arc::new(Mutex::new(members.into_iter().collect())))
    }
}

/// A driver for each member alone.
#[derive(Clone, Debug)]
pub struct MemberClients {
    members: Members,
    options: ClientOptions,
    connected: Arc<Mutex<BTreeMap<String, Client>>>,
}

impl MemberClients {
    /// Drivers with these options; the endpoint is filled in.
    pub(super) fn new(members: Members, options: ClientOptions) -> Self {
        let options = ClientOptions { learn_members: false, ..options };
        Self { members, options, connected: Arc::default() }
    }

    /// The addresses of the current members, for connections without a driver.
    pub fn addresses(&self) -> BTreeMap<u64, String> {
        self.members.now()
    }

    /// The current members, each with its driver.
    pub fn now(&self) -> Vec<(u64, Client)> {
        let members = self.members.now();
        let mut connected = self.connected.lock();
        connected.retain(|address, _| members.values().any(|own| own == address));
        let mut clients = Vec::with_capacity(members.len());
        for (id, address) in members {
            if !connected.contains_key(&address) {
                let endpoints = vec![address.clone()];
                // Invalid options also fail for the driver of all members, which is created first.
                let Ok(client) = Client::connect(ClientOptions { endpoints, ..self.options.clone() }) else {
                    continue;
                };
                connected.insert(address.clone(), client);
            }
            clients.extend(connected.get(&address).map(|client| (id, client.clone())));
        }
        clients
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn clients_follow_the_members() {
        let address = |port: u16| format!("127.0.0.1:{port}");
        let members = Members::from(vec![(1, address(1)), (2, address(2))]);
        let clients = MemberClients::new(members.clone(), ClientOptions::default());
        let ids = || clients.now().into_iter().map(|(id, _)| id).collect::<Vec<_>>();
        assert_eq!(ids(), [1, 2]);
        // All initial members were replaced.
        members.set(BTreeMap::from([(4, address(4)), (5, address(5))]));
        assert_eq!(ids(), [4, 5]);
        assert_eq!(clients.connected.lock().len(), 2);
    }
}
