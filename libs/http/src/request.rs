//! Sends one HTTP request, directly or through the proxy that the environment names.

use std::error::Error as _;
use std::io;
use std::iter::successors;

use coffer_tls::ClientTls;
use http::{Request, Response};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use reqwest::{Body, Client, ClientBuilder, Proxy, redirect, retry};
use url::{Position, Url};

use crate::{Connector, Error, is_loopback};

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
        request: Request<Vec<u8>>,
    ) -> Result<Response<Body>, Error> {
        let proxy = if self.uses_proxy { proxy_for(url) } else { None };
        let client = self.route(url, proxy).await?.user_agent(user_agent);
        exchange(client, url, tls, request).await
    }

    /// Prepares a client that reaches the host of `url` only through `proxy`, or only at the addresses that the guard allows.
    async fn route(self, url: &Url, proxy: Option<Intercept>) -> Result<ClientBuilder, Error> {
        let host = host_of(url);
        let port = url.port_or_known_default().unwrap_or_default();
        let client = Client::builder().no_proxy();
        // reqwest has one time limit for all addresses and the TLS handshake.
        let time_limit = |addresses: usize| self.connect_timeout.mul_f64(addresses as f64 + 1.0);
        let Some(proxy) = proxy else {
            let addresses = self.allowed_addresses(host, port).await?;
            return Ok(client
                .resolve_to_addrs(host, &addresses)
                .connect_timeout(time_limit(addresses.len())));
        };
        self.check_all_addresses(host, port).await?;
        if proxy.uri().scheme_str() != Some("http") {
            return Err(Error::UnsupportedProxy);
        }
        let mut tunnel = Proxy::all(proxy.uri().to_string()).map_err(|_| Error::UnsupportedProxy)?;
        if let Some(login) = proxy.basic_auth() {
            tunnel = tunnel.custom_http_auth(login.clone());
        }
        Ok(client.proxy(tunnel).connect_timeout(time_limit(2)))
    }
}

/// The proxy for a server with TLS, by `HTTPS_PROXY` and `NO_PROXY`. This machine is always reached directly.
fn proxy_for(url: &Url) -> Option<Intercept> {
    if url.scheme() == "http" || is_loopback(host_of(url)) {
        return None;
    }
    let server = format!("https://{}", &url[Position::BeforeHost..Position::AfterPort]);
    Matcher::from_env().intercept(&server.parse().ok()?)
}

/// Sends `request` over a connection of its own.
async fn exchange(
    client: ClientBuilder,
    url: &Url,
    tls: &ClientTls,
    request: Request<Vec<u8>>,
) -> Result<Response<Body>, Error> {
    let tls = if url.scheme() == "http" { &ClientTls::default() } else { tls };
    let client = client
        .tls_backend_preconfigured(tls.load("http/1.1").await.map_err(Error::Tls)?)
        .pool_max_idle_per_host(0)
        .redirect(redirect::Policy::none())
        .retry(retry::never())
        .build()?;
    let (head, body) = request.into_parts();
    let mut request = reqwest::Request::new(head.method, url.clone());
    *request.headers_mut() = head.headers;
    *request.body_mut() = Some(body.into());
    Ok(client.execute(request).await?.into())
}

impl From<reqwest::Error> for Error {
    /// Keeps the causes, which say what has failed, and drops the error's own text, which has the URL.
    fn from(error: reqwest::Error) -> Self {
        let causes = || successors(error.source(), |&cause| cause.source());
        // tokio-rustls reports a refused handshake as invalid data. Without a proxy, hyper-rustls wraps that error in another.
        let refusal = causes()
            .filter_map(|cause| cause.downcast_ref::<io::Error>())
            .map(|cause| cause.get_ref().and_then(|inner| inner.downcast_ref::<io::Error>()).unwrap_or(cause))
            .find(|cause| error.is_connect() && cause.kind() == io::ErrorKind::InvalidData);
        if let Some(refusal) = refusal {
            return Self::Tls(io::Error::new(refusal.kind(), refusal.to_string()));
        }
        let texts: Vec<_> = causes().map(ToString::to_string).collect();
        Self::Connection(io::Error::other(texts.join(": ")))
    }
}

/// The host of a URL, without the brackets of an IPv6 address.
pub fn host_of(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::is_public;

    /// Returns a new listener, the listener's port, and the listener's address as a proxy with a login.
    async fn listen() -> (TcpListener, u16, Intercept) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let proxies =
            Matcher::builder().https(format!("http://me:hunter2@{address}")).build_strict().unwrap();
        (listener, address.port(), proxies.intercept(&"https://vault.test".parse().unwrap()).unwrap())
    }

    /// Answers one request with `response`, and returns the request's head.
    async fn answer(listener: &TcpListener, response: &str) -> String {
        let mut stream = listener.accept().await.unwrap().0;
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(response.as_bytes()).await.unwrap();
        String::from_utf8(head).unwrap()
    }

    async fn get(connector: Connector<'_>, url: &str, proxy: Option<&Intercept>) -> Result<u16, Error> {
        let url = url.parse().unwrap();
        let client = connector.route(&url, proxy.cloned()).await?;
        Ok(exchange(client, &url, &ClientTls::default(), Request::default()).await?.status().as_u16())
    }

    #[tokio::test]
    async fn a_name_is_checked_by_the_address_that_it_has() {
        let (_listener, port, proxy) = listen().await;
        let guarded = Connector { guard: Some(&is_public), ..Connector::default() };
        for host in ["localhost", "127.0.0.1", "0x7f.1"] {
            for proxy in [None, Some(&proxy)] {
                let refused = get(guarded, &format!("https://{host}:{port}"), proxy).await;
                assert_matches!(refused, Err(Error::AddressRefused), "{host}");
            }
        }
        let refused = guarded.connect("localhost", port, &ClientTls::default()).await;
        assert_matches!(refused.err(), Some(Error::AddressRefused));
    }

    #[tokio::test]
    async fn a_proxy_gets_its_login_and_no_error_has_a_secret() {
        let (listener, _, proxy) = listen().await;
        let request = get(Connector::default(), "https://vault.test:8200/token", Some(&proxy));
        let (refused, head) = tokio::join!(request, answer(&listener, "HTTP/1.1 403 Forbidden\r\n\r\n"));
        assert!(
            head.starts_with("CONNECT vault.test:8200 ") && head.contains("Basic bWU6aHVudGVyMg=="),
            "{head}"
        );
        let refused = refused.unwrap_err().to_string();
        assert!(
            refused.contains("tunnel") && !refused.contains("hunter2") && !refused.contains("token"),
            "{refused}"
        );
    }

    #[tokio::test]
    async fn a_redirect_is_not_followed() {
        let (listener, port, _) = listen().await;
        let url = format!("http://localhost:{port}/old");
        let moved = answer(&listener, "HTTP/1.1 302 Found\r\nlocation: /new\r\ncontent-length: 0\r\n\r\n");
        let (status, head) = tokio::join!(get(Connector::default(), &url, None), moved);
        assert!(head.starts_with("GET /old HTTP/1.1"), "{head}");
        assert_eq!(status.unwrap(), 302);
    }

    #[tokio::test]
    async fn a_refused_handshake_is_a_failure_of_tls() {
        let (listener, port, _) = listen().await;
        let url = format!("https://127.0.0.1:{port}");
        let without_tls = async {
            let mut stream = listener.accept().await.unwrap().0;
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
            stream
        };
        let (refused, _stream) = tokio::join!(get(Connector::default(), &url, None), without_tls);
        assert_matches!(refused, Err(Error::Tls(_)));
    }
}
