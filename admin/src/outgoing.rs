//! One HTTP request to another server. Redirects are not followed.

use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use coffer_tls::{ClientTls, Stream};
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpStream, lookup_host};
use url::{Position, Url};

pub async fn resolve(url: &Url) -> io::Result<Vec<SocketAddr>> {
    Ok(lookup_host((host(url), url.port_or_known_default().unwrap_or_default())).await?.collect())
}

/// Sends `request` to `url` at one of `addresses`. The connection ends when the response is dropped.
pub async fn send(
    url: &Url,
    addresses: &[SocketAddr],
    tls: &ClientTls,
    mut request: Request<Vec<u8>>,
) -> io::Result<Response<Incoming>> {
    *request.uri_mut() = url[Position::BeforePath..Position::AfterQuery].parse().map_err(io::Error::other)?;
    for (name, value) in
        [("host", &url[Position::BeforeHost..Position::AfterPort]), ("user-agent", "coffer-admin")]
    {
        request.headers_mut().insert(name, value.parse().map_err(io::Error::other)?);
    }
    let stream = TcpStream::connect(addresses).await?;
    let stream: Box<dyn Stream> = if url.scheme() == "http" {
        Box::new(stream)
    } else {
        tls.connect(host(url), stream, "http/1.1").await?
    };
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let connection = std::sync::Arc::new(tokio_util::task::AbortOnDropHandle::new(tokio::spawn(connection)));
    let mut response = sender
        .send_request(request.map(|body| Full::new(Bytes::from(body))))
        .await
        .map_err(io::Error::other)?;
    response.extensions_mut().insert(connection);
    Ok(response)
}

/// Without the brackets of an IPv6 address.
pub fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}
