//! gRPC channels that connect through us, so that each connection uses the current certificates.

use std::io;

use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedSender;
use tonic::transport::{Channel, Endpoint, Uri};

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Prepares new connections.
pub trait Dial: Clone + Send + Sync + 'static {
    /// Makes a connection to `host` ready for calls, for example by a TLS handshake.
    fn secure(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> impl Future<Output = io::Result<Box<dyn Stream>>> + Send;
}

/// A channel that connects with its first call, and again after a failure.
pub fn channel(endpoint: &Endpoint, dial: impl Dial) -> Channel {
    endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| {
        let dial = dial.clone();
        async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(80))).await?;
            stream.set_nodelay(true)?;
            dial.secure(host, stream).await.map(TokioIo::new)
        }
    }))
}

/// A channel whose connections stay in memory: the other end of each is sent to `server`.
pub fn channel_in_memory(endpoint: &Endpoint, server: UnboundedSender<DuplexStream>) -> Channel {
    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
        let (near, far) = tokio::io::duplex(1 << 16);
        let sent = server.send(far).map_err(|_| io::Error::from(io::ErrorKind::ConnectionRefused));
        std::future::ready(sent.map(|()| TokioIo::new(near)))
    }))
}
