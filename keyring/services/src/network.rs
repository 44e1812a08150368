//! Connections to a service: one for each call, so that none is stale and no buffer keeps a key.

use std::error::Error;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use coffer_keyring::kms::{Cause, KmsError, Server, is_private};
use coffer_tls::{ClientTls, Stream};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Longest answer of a proxy to CONNECT.
const MAX_PROXY_HEAD: usize = 8 << 10;

/// How services are reached.
#[derive(Clone, Copy, Debug)]
pub struct Network {
    /// The time limit for connecting to one address.
    pub connect_timeout: Duration,
    /// The time limit of a request.
    pub timeout: Duration,
    /// Whether keys are sent only to private addresses, and through no proxy.
    pub is_private: bool,
}

/// Where requests go.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    pub(crate) server: Server,
    /// `None`: plain HTTP.
    tls: Option<ClientTls>,
    /// A stranger has named it, who must not reach into the members' own network.
    is_foreign: bool,
}

impl Endpoint {
    /// Reads a URL without a path. Keys travel over TLS, or within this machine.
    pub(crate) fn parse(url: &str) -> Result<Self, &'static str> {
        let endpoint = Self::metadata(url)?;
        match endpoint.tls.is_some() || endpoint.is_local() {
            true => Ok(endpoint),
            false => Err("use https://, since http:// is only for this machine"),
        }
    }

    /// The same for the metadata service of a cloud, which has no TLS.
    pub(crate) fn metadata(url: &str) -> Result<Self, &'static str> {
        const FORM: &str = "use https://HOST:PORT, without a path";
        let (tls, port, authority) = match url.trim_end_matches('/').split_once("://") {
            Some(("https", authority)) => (Some(ClientTls::default()), 443, authority),
            Some(("http", authority)) => (None, 80, authority),
            _ => return Err(FORM),
        };
        Ok(Self { server: Server::parse(authority, port).map_err(|_| FORM)?, tls, is_foreign: false })
    }

    /// The URL in an option, or else `default`.
    pub(crate) fn configured(option: &str, default: &str, tls: ClientTls) -> Result<Self, KmsError> {
        let url = if option.is_empty() { default } else { option };
        Ok(Self::parse(url).map_err(|why| Cause::LoginMisconfigured.error(why))?.with_tls(tls))
    }

    /// The same for a metadata service.
    pub(crate) fn configured_metadata(option: &str, default: &str) -> Result<Self, KmsError> {
        let url = if option.is_empty() { default } else { option };
        Self::metadata(url).map_err(|why| Cause::LoginMisconfigured.error(why))
    }

    pub(crate) fn secure(server: Server, tls: ClientTls) -> Self {
        Self { server, tls: Some(tls), is_foreign: false }
    }

    /// A server that the member's configuration doesn't name. It is reached only at public addresses.
    pub(crate) fn foreign(server: Server) -> Self {
        Self { is_foreign: true, ..Self::secure(server, ClientTls::default()) }
    }

    /// With these files, if it has TLS.
    pub(crate) fn with_tls(self, tls: ClientTls) -> Self {
        Self { tls: self.tls.map(|_| tls), ..self }
    }

    /// As in the header `Host`.
    pub(crate) fn authority(&self) -> String {
        self.server.authority(if self.tls.is_some() { 443 } else { 80 })
    }

    fn is_local(&self) -> bool {
        let host = self.server.host();
        host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }
}

impl Network {
    /// For the logins of Google and Azure, which have only public addresses and never see a key.
    pub(crate) fn public(self) -> Self {
        Self { is_private: false, ..self }
    }

    /// Limits the time of a whole exchange with `endpoint`.
    pub(crate) async fn limit<T>(
        self,
        endpoint: &Endpoint,
        exchange: impl Future<Output = Result<T, KmsError>>,
    ) -> Result<T, KmsError> {
        let late = |_| {
            Cause::ConnectionFailed.error(format!("{} did not answer in {:?}", endpoint.server, self.timeout))
        };
        timeout(self.timeout, exchange).await.map_err(late)?
    }

    /// Connects for HTTP, through the proxy in the environment if there is one.
    pub(crate) async fn connect_http(self, endpoint: &Endpoint) -> Result<Box<dyn Stream>, KmsError> {
        let may_use_proxy = endpoint.tls.is_some() && !endpoint.is_local() && !self.is_private;
        let url = format!("https://{}", endpoint.server).parse().ok().filter(|_| may_use_proxy);
        let stream = match url.and_then(|url| Matcher::from_env().intercept(&url)) {
            Some(proxy) => {
                if endpoint.is_foreign {
                    // Only the proxy may be able to look the name up.
                    public_only(&endpoint.server, &resolve(&endpoint.server).await.unwrap_or_default())?;
                }
                self.tunnel(&proxy, &endpoint.server).await?
            }
            None => self.dial(&endpoint.server, endpoint.is_foreign).await?,
        };
        secure(endpoint, stream, "http/1.1").await
    }

    /// Connects directly, for another protocol.
    pub(crate) async fn connect(self, endpoint: &Endpoint) -> Result<Box<dyn Stream>, KmsError> {
        secure(endpoint, self.dial(&endpoint.server, endpoint.is_foreign).await?, "").await
    }

    async fn dial(self, server: &Server, is_foreign: bool) -> Result<TcpStream, KmsError> {
        let found = resolve(server).await?;
        if is_foreign {
            // The very addresses that are used: a second lookup could have another answer.
            public_only(server, &found)?;
        }
        let mut failure = Cause::PublicAddress
            .error(format!("{server} has no private address, but a private network is required"));
        for address in found.into_iter().filter(|address| !self.is_private || is_private(address.ip())) {
            let connected = timeout(self.connect_timeout, TcpStream::connect(address)).await;
            match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(stream) => {
                    return stream.set_nodelay(true).map(|()| stream).map_err(|error| failed(server, &error));
                }
                Err(error) => failure = failed(server, &error),
            }
        }
        Err(failure)
    }

    async fn tunnel(self, proxy: &Intercept, server: &Server) -> Result<TcpStream, KmsError> {
        let uri = proxy.uri();
        let address = uri.host().filter(|_| uri.scheme_str() == Some("http"));
        let address = address.and_then(|host| Server::parse(host, uri.port_u16().unwrap_or(80)).ok());
        let address =
            address.ok_or_else(|| Cause::LoginMisconfigured.error("HTTPS_PROXY must be http://HOST:PORT"))?;
        let mut stream = self.dial(&address, false).await?;
        let login = proxy.basic_auth().and_then(|login| login.to_str().ok());
        let login = login.map(|login| format!("Proxy-Authorization: {login}\r\n")).unwrap_or_default();
        let request = format!("CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n{login}\r\n");
        let broken = |error: io::Error| failed(&address, &error);
        stream.write_all(request.as_bytes()).await.map_err(broken)?;
        // Byte by byte, since what follows belongs to TLS.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && head.len() < MAX_PROXY_HEAD {
            head.push(stream.read_u8().await.map_err(broken)?);
        }
        match head.get(8..12) {
            Some(b" 200") => Ok(stream),
            _ => {
                Err(Cause::ConnectionFailed
                    .error(format!("the proxy {address} refused a tunnel to {server}")))
            }
        }
    }
}

async fn resolve(server: &Server) -> Result<Vec<SocketAddr>, KmsError> {
    Ok(lookup_host((server.host(), server.port())).await.map_err(|error| failed(server, &error))?.collect())
}

fn public_only(server: &Server, addresses: &[SocketAddr]) -> Result<(), KmsError> {
    // A connection to 0.0.0.0 reaches this machine.
    if !addresses
        .iter()
        .map(|address| address.ip().to_canonical())
        .any(|ip| is_private(ip) || ip.is_unspecified())
    {
        return Ok(());
    }
    Err(Cause::LoginMisconfigured.error(format!(
        "{server} has a private address: the members' operator must add \"https://{server}\" to encryption.vault.servers"
    )))
}

async fn secure(endpoint: &Endpoint, stream: TcpStream, protocol: &str) -> Result<Box<dyn Stream>, KmsError> {
    let Some(tls) = &endpoint.tls else { return Ok(Box::new(stream)) };
    let server = &endpoint.server;
    tls.connect(server.host(), stream, protocol).await.map_err(|error| match error.kind() {
        // What rustls refuses, and files that can't be used.
        io::ErrorKind::InvalidData | io::ErrorKind::Other => Cause::TlsFailed.error(format!(
            "TLS with {server}: {error}; check the options ca and certificate of this service"
        )),
        _ => failed(server, &error),
    })
}

/// A broken connection, with the causes that hyper's errors don't show by themselves.
pub(crate) fn failed(server: &impl fmt::Display, error: &dyn Error) -> KmsError {
    let causes = std::iter::successors(Some(error), |&error| error.source()).map(ToString::to_string);
    Cause::ConnectionFailed.error(format!("{server}: {}", causes.collect::<Vec<_>>().join(": ")))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    const NETWORK: Network = Network {
        connect_timeout: Duration::from_secs(30),
        timeout: Duration::from_secs(30),
        is_private: false,
    };

    #[test]
    fn keys_leave_this_machine_only_over_tls() {
        for url in [
            "https://vault",
            "https://vault:8200/",
            "http://127.0.0.1:8200",
            "http://[::1]",
            "http://localhost",
        ] {
            assert!(Endpoint::parse(url).is_ok(), "{url}");
        }
        for url in [
            "vault:8200",
            "http://vault",
            "http://localhost.example.com",
            "http://localhost@vault",
            "https://",
        ] {
            assert!(Endpoint::parse(url).is_err(), "{url}");
        }
    }

    #[tokio::test]
    async fn a_foreign_server_is_not_reached_at_a_private_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        for host in ["127.0.0.1", "localhost"] {
            let endpoint = Endpoint::foreign(Server::parse(host, port).unwrap());
            let refused = NETWORK.connect_http(&endpoint).await.err().unwrap();
            assert!(refused.message.contains("encryption.vault.servers"), "{refused}");
        }
        let server = Server::parse("vault.test", 8200).unwrap();
        for (address, is_allowed) in
            [("0.0.0.0:1", false), ("[::ffff:10.0.0.1]:1", false), ("192.0.2.1:1", true)]
        {
            assert_eq!(public_only(&server, &[address.parse().unwrap()]).is_ok(), is_allowed, "{address}");
        }
    }

    #[tokio::test]
    async fn a_proxy_gets_its_login_and_what_follows_its_answer_is_kept() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://me:hunter2@{}", listener.local_addr().unwrap());
        let proxy =
            Matcher::builder().https(url).build().intercept(&"https://vault.test".parse().unwrap()).unwrap();
        let server = Server::parse("vault.test", 8200).unwrap();
        let answer = async |answer: &str| {
            let (mut stream, mut head) = (listener.accept().await.unwrap().0, Vec::new());
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(answer.as_bytes()).await.unwrap();
            String::from_utf8(head).unwrap()
        };
        let (stream, head) =
            tokio::join!(NETWORK.tunnel(&proxy, &server), answer("HTTP/1.1 200 OK\r\n\r\nx"));
        assert!(
            head.starts_with("CONNECT vault.test:8200 ") && head.contains("Basic bWU6aHVudGVyMg=="),
            "{head}"
        );
        assert_eq!(stream.unwrap().read_u8().await.unwrap(), b'x');

        let (refused, _) =
            tokio::join!(NETWORK.tunnel(&proxy, &server), answer("HTTP/1.1 403 Forbidden\r\n\r\n"));
        let refused = refused.unwrap_err();
        assert!(refused.cause() == Some(Cause::ConnectionFailed) && !refused.message.contains("hunter2"));
    }
}
