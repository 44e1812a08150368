//! Connections to peers, opened on first use and kept.

use std::collections::BTreeMap;
use std::time::Duration;

use coffer_tls::ToPeer;
use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint};

/// The connect timeout. A peer of the same replica set is a few milliseconds away; a dead host never answers.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The keepalive interval: together with [`PING_TIMEOUT`] the time until a vanished peer (power, network) is detected.
const PING_INTERVAL: Duration = Duration::from_secs(2);

/// The timeout for the answer to a ping, after which the connection is closed.
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// The same for snapshots, whose pings wait behind data on a slow link.
const SNAPSHOT_PING_TIMEOUT: Duration = Duration::from_secs(20);

/// HTTP/2 windows for peers' answers; the server has its own. Answers are short, but h2 closes a connection if more
/// short frames are queued than half of this allows for, at a few hundred bytes each (`too_many_data_frames`).
const ANSWERS_WINDOW: u32 = 8 << 20;

/// The connections to all peers: one for each purpose and peer, at most three times as many as members were ever known.
#[derive(Default)]
pub struct Channels(BTreeMap<(u64, Purpose), (String, Result<Channel, String>)>);

impl Channels {
    /// The connection to `target` at `address`, opened by its first call. An invalid address is returned as text, since
    /// openraft has no error for it here.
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
        self.0.insert((target, purpose), (address.to_owned(), channel.clone()));
        channel
    }
}

/// A connection to `address` (`host:port`) that the first call makes.
///
/// # Errors
/// The address cannot be one.
pub fn lazy_channel(tls: Option<ToPeer>, address: &str) -> Result<Channel, String> {
    channel_with(tls, address, PING_TIMEOUT)
}

fn channel_with(tls: Option<ToPeer>, address: &str, ping_timeout: Duration) -> Result<Channel, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| format!("invalid address `{address}`: expected host:port ({error})"))?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(ping_timeout)
        .keep_alive_while_idle(true)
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
    /// Entries, votes and the transfer of leadership.
    Log,
    /// Heartbeats.
    Heartbeat,
    /// Snapshots.
    Snapshot,
}

/// One connection per peer, opened by its first call. Separate from Raft's: a call about keys can take seconds, and
/// must not delay heartbeats.
#[derive(Default)]
pub struct PeerChannels(Mutex<BTreeMap<u64, (String, Channel)>>);

impl PeerChannels {
    /// The connection to `peer` at `address` (`host:port`).
    ///
    /// # Errors
    /// The address cannot be one.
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
