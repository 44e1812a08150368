//! Chooses the addresses of a server that may be dialed, and opens connections for protocols other than HTTP.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use coffer_tls::{ClientTls, Stream};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::Error;

/// Says whether an address may be connected to.
pub type Guard<'a> = &'a (dyn Fn(IpAddr) -> bool + Sync);

/// How servers are reached. The caller limits the time of the whole request.
#[derive(Clone, Copy)]
pub struct Connector<'a> {
    /// The time limit for connecting to one address.
    pub connect_timeout: Duration,
    /// Whether requests over HTTPS follow `HTTPS_PROXY` and `NO_PROXY`.
    pub uses_proxy: bool,
    /// Which of the server's addresses are allowed; `None`: all.
    pub guard: Option<Guard<'a>>,
}

impl Default for Connector<'_> {
    fn default() -> Self {
        Self { connect_timeout: Duration::from_secs(10), uses_proxy: true, guard: None }
    }
}

impl Connector<'_> {
    /// Opens a TLS connection to a server, without a proxy.
    ///
    /// # Errors
    /// The server is not allowed, can't be reached, or fails the TLS handshake.
    pub async fn connect(self, host: &str, port: u16, tls: &ClientTls) -> Result<Box<dyn Stream>, Error> {
        let stream = self.dial(host, port).await?;
        tls.connect(host, stream, "").await.map_err(|error| match error.kind() {
            // What rustls refuses, and files that can't be used.
            io::ErrorKind::InvalidData | io::ErrorKind::Other => Error::Tls(error),
            _ => Error::Connection(error),
        })
    }

    async fn dial(self, host: &str, port: u16) -> Result<TcpStream, Error> {
        let mut failure = Error::AddressRefused;
        for address in self.allowed_addresses(host, port).await? {
            let connected = timeout(self.connect_timeout, TcpStream::connect(address)).await;
            match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(stream) => {
                    stream.set_nodelay(true)?;
                    return Ok(stream);
                }
                Err(error) => failure = error.into(),
            }
        }
        Err(failure)
    }

    /// Resolves `host`, which may be an address itself, and returns the addresses that the guard allows: at least one.
    pub(crate) async fn allowed_addresses(self, host: &str, port: u16) -> Result<Vec<SocketAddr>, Error> {
        let resolved = lookup_host((host, port)).await?;
        let allowed: Vec<_> = resolved.filter(|address| self.allows(address)).collect();
        if allowed.is_empty() { Err(Error::AddressRefused) } else { Ok(allowed) }
    }

    /// Checks a server that is reached through a proxy. The proxy chooses the address, so all must be allowed. A failed
    /// lookup is no refusal, because only the proxy may be able to resolve public names.
    pub(crate) async fn check_all_addresses(self, host: &str, port: u16) -> Result<(), Error> {
        if self.guard.is_some()
            && let Ok(mut resolved) = lookup_host((host, port)).await
            && !resolved.all(|address| self.allows(&address))
        {
            return Err(Error::AddressRefused);
        }
        Ok(())
    }

    fn allows(self, address: &SocketAddr) -> bool {
        self.guard.is_none_or(|allows| allows(address.ip()))
    }
}
