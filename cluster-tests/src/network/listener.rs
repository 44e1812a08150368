//! The address at which one member reaches another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::connection::{Ways, serve};

/// Concurrent connections from one member to another. A member uses four; during a cut, abandoned ones still wait to be
/// closed. Further ones wait in the kernel.
const MAX_CONNECTIONS: usize = 128;

/// The members' real addresses.
pub(super) type Addresses = Arc<RwLock<BTreeMap<u64, String>>>;

/// Serves all connections to member `to`. Ends, with all of them, when its task is dropped.
pub(super) async fn listen(listener: TcpListener, to: u64, ways: Ways, addresses: Addresses) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => {
                let Ok((dialler, _)) = accepted else {
                    // Out of file descriptors, or the dialler disconnected: avoid a busy loop.
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    continue;
                };
                let address = addresses.read().get(&to).cloned();
                connections.spawn(serve(dialler, ways.clone(), address));
            }
            Some(_) = connections.join_next() => {}
        }
    }
}
