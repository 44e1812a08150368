//! A client's side of TLS.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::pem::Pem;
use crate::{Dial, Stream, provider};

/// How long the system's CAs are cached. Loading them parses more than a hundred certificates.
const SYSTEM_ROOTS_LIFETIME: Duration = Duration::from_secs(60);

/// The files of a client. They are read for each connection, so a renewal needs no restart.
#[derive(Clone, Debug, Default)]
pub struct ClientTls {
    /// The CAs of the members; `None` for those of the system.
    pub ca: Option<PathBuf>,
    /// The client's certificate with its key.
    pub certificate: Option<PathBuf>,
}

impl ClientTls {
    /// Checks the files.
    ///
    /// # Errors
    /// The file that can't be used, and why.
    pub fn check(&self) -> io::Result<()> {
        self.config().map(drop)
    }

    /// Makes the handshake with `host`, for a `protocol` as ALPN names it; empty for one without such a name.
    ///
    /// # Errors
    /// Why it failed.
    pub async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
        protocol: &str,
    ) -> io::Result<Box<dyn Stream>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let config = self.load(protocol).await?;
        Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
    }

    /// Reads the files into the settings of one connection, for a `protocol` as in [`Self::connect`].
    ///
    /// # Errors
    /// The file that can't be used, and why.
    #[doc(hidden)]
    pub async fn load(&self, protocol: &str) -> io::Result<ClientConfig> {
        let files = self.clone();
        let mut config = tokio::task::spawn_blocking(move || files.config()).await??;
        config.alpn_protocols.extend((!protocol.is_empty()).then(|| protocol.into()));
        Ok(config)
    }

    fn config(&self) -> io::Result<ClientConfig> {
        let roots = match &self.ca {
            Some(path) => Arc::new(Pem::read(path).and_then(|pem| pem.roots()).map_err(io::Error::other)?),
            None => system_roots(),
        };
        let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let builder = builder.map_err(io::Error::other)?.with_root_certificates(roots);
        let Some(path) = &self.certificate else { return Ok(builder.with_no_client_auth()) };
        let identity = Pem::read(path).and_then(|pem| pem.identity()).map_err(io::Error::other)?;
        Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
    }
}

fn system_roots() -> Arc<RootCertStore> {
    static CACHE: Mutex<Option<(Instant, Arc<RootCertStore>)>> = Mutex::new(None);
    let mut cache = CACHE.lock();
    cache.take_if(|(loaded, roots)| roots.is_empty() || loaded.elapsed() > SYSTEM_ROOTS_LIFETIME);
    let (_, roots) = cache.get_or_insert_with(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        (Instant::now(), Arc::new(roots))
    });
    roots.clone()
}

impl Dial for ClientTls {
    async fn secure(&self, host: &str, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        match self.connect(host, stream, "h2").await {
            Err(error)
                if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) =>
            {
                Err(io::Error::other(
                    "the member closed the connection during the TLS handshake: check its tls.mode",
                ))
            }
            other => other,
        }
    }
}
