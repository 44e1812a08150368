//! MongoDB's wire protocol: a thin layer over [`coffer_commands::run`].
//!
//! `socket` reads and writes messages within limits, `conversation` answers the requests of a connection in their order,
//! `execute` runs a command across changes of leadership, `forward` passes `$out` and `$merge` on to the leader, and
//! `errors` contains the only mapping to MongoDB's errors.

mod conversation;
mod errors;
mod execute;
#[cfg(feature = "chaos")]
mod fail_point;
mod forward;
mod socket;

use std::sync::atomic::Ordering::Relaxed;

use coffer_commands::{Caller, Context, DriverConnection};
use coffer_memory::Pool;
use coffer_replica::queue_refused;
use metrics::gauge;

use self::conversation::Conversation;
pub(crate) use self::forward::answer_forwarded;
use self::socket::Socket;
use crate::incoming::Connection;

/// Open connections of MongoDB clients.
pub const CONNECTIONS: &str = "coffer_mongodb_connections";

/// One in so many connections is reserved for gRPC, so that drivers' pools can't lock out peers and operators.
const RESERVED_SHARE: usize = 16;

/// Answers MongoDB clients.
pub(crate) struct MongoService {
    context: Context,
    /// Bytes for the large messages of all connections.
    memory: Pool,
}

impl MongoService {
    /// The service on a port with `max_connections` and `memory` for the large messages of all protocols.
    pub fn new(context: Context, max_connections: usize, memory: Pool) -> Self {
        context.activity.traffic.limit.store(max_connections - max_connections / RESERVED_SHARE, Relaxed);
        Self { context, memory }
    }

    /// Answers a connection until it ends or the member drains.
    pub async fn serve(&self, connection: Connection, horizon: Option<usize>) {
        let traffic = &self.context.activity.traffic;
        if traffic.open.fetch_add(1, Relaxed) < traffic.limit.load(Relaxed) {
            gauge!(CONNECTIONS).increment(1.0);
            let id = (traffic.created.fetch_add(1, Relaxed) % i32::MAX as u64) as i32 + 1;
            let driver = Some(DriverConnection { id, horizon });
            let caller = Caller { identity: connection.remote.identity(), driver };
            let socket = Socket::new(connection, &self.memory, traffic);
            if let Err(error) = Conversation::new(&self.context, caller, socket).run().await {
                tracing::debug!(connection = id, %error, "a MongoDB connection ended");
            }
            gauge!(CONNECTIONS).decrement(1.0);
        } else {
            queue_refused("connections");
        }
        traffic.open.fetch_sub(1, Relaxed);
    }
}
