//! Where a key service is, which of its addresses a member may use, and what a failed connection means.

use std::error::Error;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use coffer_keyring::kms::{Cause, KmsError, Server, is_private};
use coffer_outgoing::{Body, Connector, Error as ConnectError, Guard, is_loopback, is_public};
use coffer_tls::{ClientTls, Stream};
use http::{Request, Response};
use tokio::time::timeout;
use url::Url;

const USER_AGENT: &str = concat!("coffer/", env!("CARGO_PKG_VERSION"));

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

/// A server, and how to connect to that server.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    pub(crate) server: Server,
    /// The settings of TLS, or `None` for plain HTTP.
    tls: Option<ClientTls>,
    /// Whether a tenant has named the server. A tenant must not reach into the members' own network.
    is_foreign: bool,
}

impl Endpoint {
    /// Reads a URL without a path. Keys travel over TLS, or within this machine.
    pub(crate) fn parse(url: &str) -> Result<Self, &'static str> {
        let endpoint = Self::metadata(url)?;
        match endpoint.tls.is_some() || is_loopback(endpoint.server.host()) {
            true => Ok(endpoint),
            false => Err("use https://, since http:// is only for this machine"),
        }
    }

    /// Reads the URL of a cloud's metadata service, which may use plain HTTP.
    pub(crate) fn metadata(url: &str) -> Result<Self, &'static str> {
        const FORM: &str = "use https://HOST:PORT, without a path";
        let (tls, port, authority) = match url.trim_end_matches('/').split_once("://") {
            Some(("https", authority)) => (Some(ClientTls::default()), 443, authority),
            Some(("http", authority)) => (None, 80, authority),
            _ => return Err(FORM),
        };
        Ok(Self { server: Server::parse(authority, port).map_err(|_| FORM)?, tls, is_foreign: false })
    }

    /// The endpoint at the URL in an option, or at `default` if the option is empty.
    pub(crate) fn configured(option: &str, default: &str, tls: ClientTls) -> Result<Self, KmsError> {
        let url = if option.is_empty() { default } else { option };
        Ok(Self::parse(url).map_err(|why| Cause::LoginMisconfigured.error(why))?.with_tls(tls))
    }

    /// The metadata service at the URL in an option, or at `default` if the option is empty.
    pub(crate) fn configured_metadata(option: &str, default: &str) -> Result<Self, KmsError> {
        let url = if option.is_empty() { default } else { option };
        Self::metadata(url).map_err(|why| Cause::LoginMisconfigured.error(why))
    }

    pub(crate) fn secure(server: Server, tls: ClientTls) -> Self {
        Self { server, tls: Some(tls), is_foreign: false }
    }

    /// A server that the member's configuration doesn't name. Only the server's public addresses are dialed.
    pub(crate) fn foreign(server: Server) -> Self {
        Self { is_foreign: true, ..Self::secure(server, ClientTls::default()) }
    }

    /// Replaces the settings of TLS, unless the endpoint uses plain HTTP.
    pub(crate) fn with_tls(self, tls: ClientTls) -> Self {
        Self { tls: self.tls.map(|_| tls), ..self }
    }

    fn url(&self, path: &str) -> Result<Url, KmsError> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        Url::parse(&format!("{scheme}://{}{path}", self.server)).map_err(|error| failed(&self.server, &error))
    }

    /// Classifies a failed connection to this endpoint, and adds advice.
    fn explain(&self, error: ConnectError) -> KmsError {
        let server = &self.server;
        match error {
            ConnectError::AddressRefused if self.is_foreign => Cause::LoginMisconfigured.error(format!(
                "members reach {server} in a private network only if their operator adds \"https://{server}\" to \
                 encryption.vault.servers"
            )),
            ConnectError::AddressRefused => {
                Cause::PublicAddress.error(format!("{server} has no private address, but a private network is required"))
            }
            ConnectError::UnsupportedProxy => Cause::LoginMisconfigured.error(error.to_string()),
            ConnectError::Tls(error) => tls_failed(server, &error.to_string()),
            ConnectError::Connection(error) => failed(server, &error),
        }
    }
}

impl Network {
    /// Allows public addresses. The login services of Google and Azure have no others, and never see a key.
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

    /// Sends an HTTP request, through the proxy in the environment if there is one. `path` may have a query.
    pub(crate) async fn send(
        self,
        endpoint: &Endpoint,
        path: &str,
        request: Request<Vec<u8>>,
    ) -> Result<Response<Body>, KmsError> {
        let url = endpoint.url(path)?;
        let tls = endpoint.tls.clone().unwrap_or_default();
        let response = self.connector(endpoint).send(&url, &tls, USER_AGENT, request).await;
        response.map_err(|error| endpoint.explain(error))
    }

    /// Connects with TLS and without a proxy, for another protocol than HTTP.
    pub(crate) async fn connect(self, endpoint: &Endpoint) -> Result<Box<dyn Stream>, KmsError> {
        let server = &endpoint.server;
        let tls = endpoint.tls.clone().unwrap_or_default();
        let connected = self.connector(endpoint).connect(server.host(), server.port(), &tls).await;
        connected.map_err(|error| endpoint.explain(error))
    }

    fn connector(self, endpoint: &Endpoint) -> Connector<'static> {
        let guard: Option<Guard<'_>> = match (endpoint.is_foreign, self.is_private) {
            (false, false) => None,
            (false, true) => Some(&is_private),
            (true, false) => Some(&is_public),
            (true, true) => Some(&|_: IpAddr| false),
        };
        Connector { connect_timeout: self.connect_timeout, uses_proxy: !self.is_private, guard }
    }
}

fn tls_failed(server: &Server, why: &str) -> KmsError {
    let advice = match ["HandshakeFailure", "InsufficientSecurity", "ProtocolVersion"]
        .iter()
        .any(|alert| why.contains(alert))
    {
        true => {
            "the server may share no cipher suite with Coffer, or require a client certificate. Enable TLS 1.3 on the server, or \
             ECDHE with AES-GCM; pykmip-server needs an ECDSA certificate for that"
        }
        false => "check the options ca and certificate of this service",
    };
    Cause::TlsFailed.error(format!("TLS with {server}: {why}; {advice}"))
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
            let refused = NETWORK.send(&endpoint, "/", Request::default()).await.err().unwrap();
            assert!(refused.message.contains("encryption.vault.servers"), "{refused}");
        }
    }
}
