//! A web server's side of TLS.

use std::io;
use std::path::Path;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::sign::SingleCertAndKey;

use crate::pem::Pem;
use crate::{Stream, TlsError, provider};

/// Serves HTTP/1.1 with one certificate, and asks for none.
#[derive(Clone, Debug)]
pub struct WebsiteTls(Arc<ServerConfig>);

impl WebsiteTls {
    /// Reads a certificate with its chain and key. Blocks.
    ///
    /// # Errors
    /// The file can't be used.
    pub fn load(path: &Path) -> Result<Self, TlsError> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::new(path, error))?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Pem::read(path)?.identity()?)));
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self(Arc::new(config)))
    }

    /// Answers a handshake.
    ///
    /// # Errors
    /// Why it failed.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(TlsAcceptor::from(self.0.clone()).accept(stream).await?))
    }
}
