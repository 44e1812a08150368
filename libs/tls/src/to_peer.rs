//! Calls a peer, and checks it by the same rules as one that calls.

use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::member::PEER_NAME;
use crate::outgoing::Condition;
use crate::proof::{Binding, End, PROTOCOL};
use crate::{Dial, MemberTls, Presented, Stream, provider};

/// Connects to one member, and to no other.
#[derive(Clone)]
pub struct ToPeer {
    tls: Arc<MemberTls>,
    id: u64,
    condition: Condition,
}

impl ToPeer {
    pub(crate) fn new(tls: Arc<MemberTls>, id: u64) -> Self {
        Self { tls, id, condition: Arc::new(|_| Ok(())) }
    }

    /// Connects only if `condition` holds for the peer, and stays connected only while it does; see
    /// [`MemberTls::recheck_outgoing`].
    #[must_use]
    pub fn requiring(
        self,
        condition: impl Fn(&Presented) -> Result<(), &'static str> + Send + Sync + 'static,
    ) -> Self {
        Self { condition: Arc::new(condition), ..self }
    }
}

impl std::fmt::Debug for ToPeer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ToPeer").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Dial for ToPeer {
    async fn secure(&self, _host: &str, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self.clone()))
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(self.tls.peer_identity())));
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        let name = ServerName::try_from(PEER_NAME).map_err(io::Error::other)?;
        let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        let session = stream.get_ref().1;
        let chain = session.peer_certificates().unwrap_or_default();
        let mut peer = self.tls.identify_peer(chain).map_err(io::Error::other)?;
        if let Some(binding) = Binding::of(session, End::Caller)? {
            peer.keys = binding.exchange(&mut stream, &self.tls.keys()).await?;
        }
        (self.condition)(&peer).map_err(|reason| io::Error::other(format!("member {} {reason}", self.id)))?;
        Ok(Box::new(self.tls.outgoing.add(stream, peer, self.condition.clone())))
    }
}

impl ServerCertVerifier for ToPeer {
    fn verify_server_cert(
        &self,
        first: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.tls.peer_verifier().verify_client_cert(first, rest, now)?;
        let presented = self.tls.identify_peer(&[first.clone().into_owned()]).map_err(Error::General)?;
        if presented.member != Some(self.id) {
            return Err(Error::General(format!(
                "`{}` answered instead of member {}",
                presented.subject, self.id
            )));
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.tls.peer_verifier().verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.tls.peer_verifier().verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.tls.peer_verifier().supported_verify_schemes()
    }
}
