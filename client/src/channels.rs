//! Connections to members, opened on first use.
//!
//! Calls share one connection per member. Cursors need more: each occupies an HTTP/2 stream while its caller reads, and
//! a member accepts 128 streams per connection. So every further [`CURSORS`] cursors get another connection.
//!
//! Invariant: an unread cursor blocks no other call. HTTP/2 has a flow control window per stream and one per
//! connection; the connection's is as large as all of its streams' together.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tonic::transport::Endpoint;

use crate::credentials::{Channel, Credentials};
use crate::{ClientOptions, Error, Result};

/// Most members with kept connections. A client sees more addresses only if the membership changes continually.
const MAX_MEMBERS: usize = 256;

/// Cursors per connection: half of the streams that a member accepts, leaving the rest for other calls.
const CURSORS: usize = 64;

/// Flow control window of a stream: two batches of a cursor.
const STREAM_WINDOW: u32 = 2 << 20;

/// Flow control window of a connection: 128 streams.
const CONNECTION_WINDOW: u32 = 128 * STREAM_WINDOW;

/// The connections by address; the first of each serves all calls.
#[derive(Debug, Default)]
pub(crate) struct Channels {
    open: Mutex<HashMap<String, Vec<Connection>>>,
    credentials: Credentials,
}

#[derive(Debug)]
struct Connection {
    channel: Channel,
    /// Each open cursor holds a clone.
    cursors: CursorPlace,
}

/// Counts a cursor of a connection while it exists.
pub(crate) type CursorPlace = Arc<()>;

impl Connection {
    fn open_cursors(&self) -> usize {
        Arc::strong_count(&self.cursors) - 1
    }
}

impl Channels {
    pub(crate) fn new(credentials: Credentials) -> Self {
        Self { open: Mutex::default(), credentials }
    }

    /// The connection to `address` (`host:port`). It is opened by its next use, and reopened after a failure. Needs a
    /// Tokio runtime.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the address is invalid in a URI.
    pub(crate) fn get(&self, address: &str, options: &ClientOptions) -> Result<Channel> {
        let mut open = self.open();
        Ok(connections(&mut open, address, options, &self.credentials)?[0].channel.clone())
    }

    /// The same for a cursor, with a slot on the connection.
    ///
    /// # Errors
    /// As [`Channels::get`].
    pub(crate) fn for_cursor(
        &self,
        address: &str,
        options: &ClientOptions,
    ) -> Result<(Channel, CursorPlace)> {
        let mut open = self.open();
        let connections = connections(&mut open, address, options, &self.credentials)?;
        let free = connections.iter().position(|connection| connection.open_cursors() < CURSORS);
        let place = match free {
            Some(place) => place,
            None => {
                connections.push(connect(address, options, &self.credentials)?);
                connections.len() - 1
            }
        };
        // Closes unused connections, starting from the last.
        while connections.len() > place + 1
            && connections.last().is_some_and(|connection| connection.open_cursors() == 0)
        {
            connections.pop();
        }
        let Connection { channel, cursors } = &connections[place];
        Ok((channel.clone(), cursors.clone()))
    }

    fn open(&self) -> MutexGuard<'_, HashMap<String, Vec<Connection>>> {
        self.open.lock()
    }
}

/// The connections to `address`, at least one.
fn connections<'a>(
    open: &'a mut HashMap<String, Vec<Connection>>,
    address: &str,
    options: &ClientOptions,
    credentials: &Credentials,
) -> Result<&'a mut Vec<Connection>> {
    if !open.contains_key(address) {
        let first = connect(address, options, credentials)?;
        if open.len() >= MAX_MEMBERS {
            open.clear();
        }
        open.insert(address.to_owned(), vec![first]);
    }
    Ok(open.entry(address.to_owned()).or_default())
}

fn connect(address: &str, options: &ClientOptions, credentials: &Credentials) -> Result<Connection> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| Error::Invalid(format!("invalid endpoint `{address}`: {error}")))?
        .connect_timeout(options.connect_timeout)
        .http2_keep_alive_interval(options.keep_alive)
        .keep_alive_timeout(options.keep_alive)
        // Late answers to cancelled calls count as errors, and the limit on errors would end the connection's other calls.
        .http2_max_local_error_reset_streams(None)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .tcp_nodelay(true);
    Ok(Connection { channel: credentials.channel(&endpoint), cursors: CursorPlace::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn cursors_beyond_those_of_a_connection_get_another() {
        let channels = Channels::default();
        let options = ClientOptions::new(["127.0.0.1:9"]);
        let count = || channels.open()["127.0.0.1:9"].len();
        assert!(channels.get("no address", &options).is_err());
        channels.get("127.0.0.1:9", &options).unwrap();
        let mut places: Vec<_> =
            (0..2 * CURSORS + 1).map(|_| channels.for_cursor("127.0.0.1:9", &options).unwrap().1).collect();
        assert_eq!(count(), 3);
        // The second has a free slot, so the third is closed.
        places.truncate(CURSORS + 1);
        places.push(channels.for_cursor("127.0.0.1:9", &options).unwrap().1);
        assert_eq!(count(), 2);
        drop(places);
        channels.for_cursor("127.0.0.1:9", &options).unwrap();
        assert_eq!(count(), 1);
    }
}
