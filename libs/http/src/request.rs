//! Sends one HTTP request.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use coffer_tls::{ClientTls, Stream};
use http::header::{HOST, USER_AGENT};
use http::{HeaderValue, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio_util::task::AbortOnDropHandle;
use url::{Position, Url};

use crate::{Connector, Error};

impl Connector<'_> {
    /// Sends `request` to `url`, which replaces the request's own path. `tls` is ignored for an `http://` URL.
    ///
    /// # Errors
    /// No response came. Every status counts as a response.
    pub async fn send(
        self,
        url: &Url,
        tls: &ClientTls,
        user_agent: &'static str,
        mut request: Request<Vec<u8>>,
    ) -> Result<Response<Incoming>, Error> {
        *request.uri_mut() =
            url[Position::BeforePath..Position::AfterQuery].parse().map_err(io::Error::other)?;
        let authority = url[Position::BeforeHost..Position::AfterPort].parse().map_err(io::Error::other)?;
        request.headers_mut().insert(HOST, authority);
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(user_agent));
        let port = url.port_or_known_default().unwrap_or_default();
        let tls = (url.scheme() != "http").then_some(tls);
        let stream = self.connect(host_of(url), port, tls, "http/1.1").await?;
        Ok(exchange(stream, request).await?)
    }
}

/// Sends `request` over a new connection. The connection ends when the head of the response is dropped, so keep the head
/// while you read the body.
///
/// # Errors
/// The connection broke, or the server doesn't speak HTTP.
pub async fn exchange(stream: Box<dyn Stream>, request: Request<Vec<u8>>) -> io::Result<Response<Incoming>> {
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(io::Error::other)?;
    let connection = Arc::new(AbortOnDropHandle::new(tokio::spawn(connection)));
    let request = request.map(|body| Full::new(Bytes::from(body)));
    let mut response = sender.send_request(request).await.map_err(io::Error::other)?;
    response.extensions_mut().insert(connection);
    Ok(response)
}

/// The host of a URL, without the brackets of an IPv6 address.
pub fn host_of(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}
