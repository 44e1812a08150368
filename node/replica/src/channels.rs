//! gRPC connections to peers, which are opened on first use and then cached.

use std::collections::BTreeMap;
use std::time::Duration;

use coffer_tls::ToPeer;
use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint};

/// The timeout for connecting. It can be short, because a peer is a few milliseconds away, while a dead host never
/// answers.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval of HTTP/2 keepalive pings. Together with [`PING_TIMEOUT`], it determines how soon a peer that has lost
/// power or its network is detected.
const PING_INTERVAL: Duration = Duration::from_secs(2);

/// The timeout for the answer to a ping, after which the connection is closed.
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// The ping timeout on connections for snapshots. It is longer, because pings wait behind data on a slow link.
const SNAPSHOT_PING_TIMEOUT: Duration = Duration::from_secs(20);

/// The size of the HTTP/2 flow control windows for the peers' responses; the server sets the windows for requests.
/// Responses are short, but the window must be large: h2 counts each queued short frame as a few hundred bytes, and
/// closes the connection if they exceed half of the window (`too_many_data_frames`).
const ANSWERS_WINDOW: u32 = 8 << 20;

/// The cache of Raft's connections, one for each peer and [`Purpose`], each with the address that it was made for.
/// Entries are never removed, so there are at most two for each member that was ever known.
#[derive(Default)]
pub struct Channels(BTreeMap<(u64, Purpose), (String, Result<Channel, String>)>);

impl Channels {
    /// Returns the connection to `target` for `purpose`, and creates a new one if there is none for `address`. It
    /// connects when its first call is made. A connection for snapshots is not cached, so that its buffers, which have seen
    /// the tenants' managed keys, are freed after the snapshot.
    ///
    /// # Errors
    /// The address is invalid. The error is text for the caller to report later, because openraft allows no error when
    /// it creates a client.
    pub fn get(
        &mut self,
        tls: Option<ToPeer>,
        target: u64,
        address: &str,
        purpose: Purpose,
    ) -> Result<Channel, String> {
        let known = self.0.get(&(target, purpose)).filter(|(known, _)| known == address);
        if let Some((_, channel)) = known {
            return channel.clone();
        }
        let ping_timeout = if purpose == Purpose::Snapshot { SNAPSHOT_PING_TIMEOUT } else { PING_TIMEOUT };
        let channel = channel_with(tls, address, ping_timeout);
        if purpose != Purpose::Snapshot {
            self.0.insert((target, purpose), (address.to_owned(), channel.clone()));
        }
        channel
    }
}

/// Creates an uncached connection to `address` (`host:port`), which connects when its first call is made. It uses TLS
/// if `tls` is given.
///
/// # Errors
/// The address is invalid.
pub fn lazy_channel(tls: Option<ToPeer>, address: &str) -> Result<Channel, String> {
    channel_with(tls, address, PING_TIMEOUT)
}

/// Like [`lazy_channel`], with a given timeout for keepalive pings.
fn channel_with(tls: Option<ToPeer>, address: &str, ping_timeout: Duration) -> Result<Channel, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| format!("invalid address `{address}`: expected host:port ({error})"))?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(ping_timeout)
        .keep_alive_while_idle(true)
        // Late answers to cancelled calls count as errors, and the limit on errors would end the connection's other calls.
        .http2_max_local_error_reset_streams(None)
        .initial_stream_window_size(ANSWERS_WINDOW)
        .initial_connection_window_size(ANSWERS_WINDOW);
    Ok(match tls {
        Some(tls) => coffer_tls::channel(&endpoint, tls),
        None => endpoint.connect_lazy(),
    })
}

/// The purpose of a connection to a peer. Heartbeats and snapshots have their own connections: a heartbeat must not
/// wait behind megabytes of entries, nor entries behind a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Votes and the transfer of leadership. Each stream of log entries opens a connection of its own.
    Log,
    /// Heartbeats.
    Heartbeat,
    /// Snapshots.
    Snapshot,
}

/// The cache of connections for calls outside of log replication, one for each peer. They are separate from Raft's
/// connections, because a call about keys can take seconds and must not delay heartbeats.
#[derive(Default)]
pub struct PeerChannels(Mutex<BTreeMap<u64, (String, Channel)>>);

impl PeerChannels {
    /// Returns the connection to `peer`, and creates a new one if there is none for `address` (`host:port`). It
    /// connects when its first call is made.
    ///
    /// # Errors
    /// The address is invalid.
    pub fn get(&self, tls: Option<ToPeer>, peer: u64, address: &str) -> Result<Channel, String> {
        let mut channels = self.0.lock();
        if let Some((_, channel)) = channels.get(&peer).filter(|(known, _)| known == address) {
            return Ok(channel.clone());
        }
        let channel = lazy_channel(tls, address)?;
        channels.insert(peer, (address.to_owned(), channel.clone()));
        Ok(channel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_that_cannot_be_one_is_told_and_does_not_stay() {
        let mut channels = Channels::default();
        assert!(channels.get(None, 2, "not an address", Purpose::Log).is_err());
        assert!(channels.get(None, 2, "127.0.0.1:9", Purpose::Log).is_ok());
        assert!(channels.get(None, 2, "127.0.0.1:9", Purpose::Heartbeat).is_ok());
        assert_eq!(channels.0.len(), 2);
    }

    #[tokio::test]
    async fn a_peer_that_moved_gets_another_connection() {
        let channels = PeerChannels::default();
        channels.get(None, 2, "127.0.0.1:9").unwrap();
        channels.get(None, 2, "127.0.0.1:10").unwrap();
        assert_eq!(channels.0.lock()[&2].0, "127.0.0.1:10");
        assert!(channels.get(None, 3, "not an address").is_err());
    }
}
