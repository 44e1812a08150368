//! Accepts a limited number of connections, and detects the protocol of each connection.
//!
//! Invariants:
//! - A connection that doesn't start a protocol in time is closed; otherwise silent connections could use up the limit.
//! - A connection from before a revocation of the customer key sends no byte after it. That ends all replies, cursors and streams that
//!   are under way, in both protocols. On later connections, the services refuse clients.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use coffer_access::Remote;
use coffer_replica::Member;
use coffer_tls::{MemberTls, Stream};
use coffer_wire::Protocol;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::transport::server::Connected;

/// The pause after accepting a connection has failed. The usual reason is a temporary lack of file descriptors.
const REST: Duration = Duration::from_millis(100);

/// The length of the preface that every HTTP/2 client sends first (RFC 9113, 3.4). hyper can't shut down a connection before the
/// preface has arrived.
const PREFACE_LEN: usize = 24;

/// The timeout from the first byte of a client's first message to the last byte. The message fits into a single packet; the timeout
/// allows for two retransmissions of a second packet.
pub const FIRST_MESSAGE_LIMIT: Duration = Duration::from_millis(700);

/// Idle time before TCP checks whether the other machine still exists, as in MongoDB's drivers.
const KEEPALIVE: Duration = Duration::from_secs(120);

/// A connection, with or without TLS.
pub struct Connection {
    stream: Box<dyn Stream>,
    /// Bytes that were read to detect the protocol, and are read again.
    first: BytesMut,
    /// The client or peer at the other end.
    pub remote: Arc<Remote>,
    /// The member whose revocation ends this connection; `None` if the connection was accepted after the revocation.
    member: Option<Arc<Member>>,
    /// The connection's permit, held until the connection closes. With TLS, the connection inside of `stream` holds the permit.
    _place: Option<OwnedSemaphorePermit>,
}

/// Accepts the next connection, and waits for a permit from `places`. Further connections wait in the system's queue meanwhile.
pub async fn accept(
    listener: &TcpListener,
    places: &Arc<Semaphore>,
    member: &Arc<Member>,
    register: impl FnOnce(SocketAddr) -> Arc<Remote>,
) -> Option<Connection> {
    let (stream, address) = loop {
        match listener.accept().await {
            Ok(accepted) => break accepted,
            Err(error) => {
                tracing::warn!(%error, "accepting a connection failed");
                tokio::time::sleep(REST).await;
            }
        }
    };
    let keepalive = SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE));
    if let Err(error) = keepalive.and(stream.set_nodelay(true)) {
        tracing::debug!(%error, "can't set the options of a socket");
    }
    let place = places.clone().acquire_owned().await.ok()?;
    let remote = register(address);
    if let Ok(own) = stream.local_addr() {
        remote.called.get_or_init(|| own.ip());
    }
    let member = member.check_not_revoked().ok().map(|()| member.clone());
    Some(Connection { stream: Box::new(stream), first: BytesMut::new(), remote, member, _place: Some(place) })
}

impl Connection {
    /// Waits for the first bytes, for at most `limit`.
    ///
    /// # Errors
    /// The client has disconnected, or is too slow.
    pub async fn detect(&mut self, limit: Duration) -> io::Result<Protocol> {
        let mut deadline = Instant::now() + limit;
        let mut first = BytesMut::new();
        loop {
            if timeout_at(deadline, self.read_buf(&mut first)).await?? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            match Protocol::detect(&first) {
                Some(Protocol::Http2) if first.len() < PREFACE_LEN => {}
                Some(protocol) => {
                    self.first = first;
                    return Ok(protocol);
                }
                None => deadline = deadline.min(Instant::now() + FIRST_MESSAGE_LIMIT),
            }
        }
    }

    /// Fails once the connection was displaced, or the connection's certificate or the customer key was revoked.
    fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        let is_revoked = self.member.as_ref().is_some_and(|member| member.check_not_revoked().is_err());
        if is_revoked || self.remote.is_dismissed(cx.waker()) {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(())
        }
    }

    /// Answers the TLS handshake within `limit`.
    ///
    /// # Errors
    /// The handshake has failed or timed out.
    pub async fn secure(self, tls: &MemberTls, limit: Duration) -> io::Result<Self> {
        let remote = self.remote.clone();
        let (stream, certificate) = timeout(limit, tls.accept(self)).await??;
        remote.set_tls(certificate);
        // The connection inside of `stream` watches for a revocation.
        Ok(Self { stream, first: BytesMut::new(), remote, member: None, _place: None })
    }
}

impl Connected for Connection {
    type ConnectInfo = Arc<Remote>;

    fn connect_info(&self) -> Arc<Remote> {
        self.remote.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(cx)?;
        if self.first.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        }
        let length = self.first.len().min(buf.remaining());
        buf.put_slice(&self.first[..length]);
        self.first.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(buf)])
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpStream;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);
    const SHORT: Duration = Duration::from_millis(50);

    async fn accept(listener: &TcpListener, places: &Arc<Semaphore>) -> Option<Connection> {
        let access = crate::server::tests::unprotected();
        super::accept(listener, places, &access.member, |address| access.connected(address, 1)).await
    }

    async fn connect(sent: &[u8]) -> (TcpStream, Connection) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(sent).await.unwrap();
        (client, accept(&listener, &Arc::new(Semaphore::new(1))).await.unwrap())
    }

    #[tokio::test]
    async fn a_connection_that_says_too_little_is_given_up() {
        for (sent, limit) in [(&b""[..], SHORT), (b"PRI * HTTP/2", SHORT), (b"\x32\0", 2 * LONG)] {
            let (_client, mut held) = connect(sent).await;
            let detected = timeout(LONG, held.detect(limit)).await.unwrap();
            assert_eq!(detected.unwrap_err().kind(), io::ErrorKind::TimedOut, "after {} bytes", sent.len());
        }
    }

    #[tokio::test]
    async fn a_revocation_ends_only_the_connections_from_before_it() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let access = crate::server::tests::unprotected();
        let places = Arc::new(Semaphore::new(2));
        let open = async || {
            let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let accepted =
                super::accept(&listener, &places, &access.member, |from| access.connected(from, 2));
            (client, accepted.await.unwrap())
        };
        let (_client, mut earlier) = open().await;
        earlier.write_all(b"the first half of a reply").await.unwrap();
        access.member.note_revocation("the key is disabled".to_owned());
        let refused = earlier.write_all(b"the second half").await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionAborted);
        let (_client, mut later) = open().await;
        later.write_all(b"a refusal").await.unwrap();
    }

    #[tokio::test]
    async fn the_first_bytes_are_read_again() {
        let preface = &b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..];
        for (sent, protocol) in [(preface, Protocol::Http2), (&[50; 300], Protocol::MongoDb)] {
            let (client, mut held) = connect(sent).await;
            assert_eq!(held.detect(LONG).await.unwrap(), protocol);
            drop(client);
            let mut received = Vec::new();
            held.read_to_end(&mut received).await.unwrap();
            assert_eq!(received, sent);
        }
    }

    #[tokio::test]
    async fn a_connection_too_many_waits_for_a_place() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let places = Arc::new(Semaphore::new(1));
        let _clients =
            (TcpStream::connect(address).await.unwrap(), TcpStream::connect(address).await.unwrap());
        let held = accept(&listener, &places).await.unwrap();
        let mut next = Box::pin(accept(&listener, &places));
        assert!(timeout(SHORT, &mut next).await.is_err());
        drop(held);
        assert!(timeout(LONG, next).await.unwrap().is_some());
    }
}
