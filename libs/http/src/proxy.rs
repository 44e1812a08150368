//! Tunnels through the HTTP proxy that the environment names.

use std::io;

use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::{Error, is_loopback};

/// Longest response of a proxy to CONNECT.
const MAX_RESPONSE_BYTES: usize = 8 << 10;

/// The proxy for a server with TLS, by `HTTPS_PROXY` and `NO_PROXY`. This machine is always reached directly.
pub(crate) fn from_environment(host: &str, port: u16) -> Option<Intercept> {
    if is_loopback(host) {
        return None;
    }
    Matcher::from_env().intercept(&format!("https://{}", authority(host, port)).parse().ok()?)
}

/// The proxy's own host and port.
pub(crate) fn address(proxy: &Intercept) -> Result<(&str, u16), Error> {
    let uri = proxy.uri();
    let host = uri.host().filter(|_| uri.scheme_str() == Some("http")).ok_or(Error::UnsupportedProxy)?;
    Ok((host.trim_matches(['[', ']']), uri.port_u16().unwrap_or(80)))
}

/// Asks the proxy at the other end of `stream` to pass the connection on to a server.
pub(crate) async fn open_tunnel(
    stream: &mut TcpStream,
    proxy: &Intercept,
    host: &str,
    port: u16,
) -> io::Result<()> {
    let server = authority(host, port);
    let login = proxy.basic_auth().and_then(|login| login.to_str().ok());
    let login = login.map(|login| format!("Proxy-Authorization: {login}\r\n")).unwrap_or_default();
    stream
        .write_all(format!("CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n{login}\r\n").as_bytes())
        .await?;
    // Byte by byte, because what follows the response belongs to TLS.
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") && response.len() < MAX_RESPONSE_BYTES {
        response.push(stream.read_u8().await?);
    }
    match response.get(8..12) {
        Some(b" 200") => Ok(()),
        _ => Err(io::Error::other(format!("it refused a tunnel to {server}"))),
    }
}

fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
