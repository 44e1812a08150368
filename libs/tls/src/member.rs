//! A member's side of TLS: towards clients, and in both directions with its peers.
//!
//! Peers ask for the server name [`PEER_NAME`]. They get the member certificate, and must show their own. Only such a
//! connection can be a member's, so the clients' CA can never issue a member.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::RwLock;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{Acceptor, NoServerSessionStorage};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{Error, RootCertStore, ServerConfig};

use crate::outgoing::Outgoing;
use crate::pem::Pem;
use crate::proof::{self, Binding, End, PROTOCOL};
use crate::revocation::Revocations;
use crate::{Certificate, PublicKey, Signer, Stream, TlsError, ToPeer, provider};

/// In a domain that nobody can own (RFC 6761).
pub(crate) const PEER_NAME: &str = "member.coffer.invalid";

/// Who a member is, and its files.
#[derive(Clone, Debug)]
pub struct MemberFiles {
    /// The id of its replica set.
    pub cluster: String,
    /// Its own id.
    pub member: u64,
    /// The certificate and key that clients see.
    pub certificate: PathBuf,
    /// The certificate and key that peers see.
    pub member_certificate: PathBuf,
    /// The CAs of members.
    pub ca: PathBuf,
    /// The CAs of clients.
    pub client_ca: PathBuf,
    /// Revocation lists.
    pub crl: Option<PathBuf>,
    /// The subjects of members whose certificates have no URI.
    pub subjects: BTreeMap<u64, String>,
}

/// The verified certificate of the other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Presented {
    /// As RFC 4514 writes it.
    pub subject: String,
    /// The member's id, on a connection between members.
    pub member: Option<u64>,
    /// The keys that a member has proven on this connection.
    pub keys: Vec<PublicKey>,
    chain: Vec<CertificateDer<'static>>,
}

/// The TLS configuration of a member, which can be replaced while it runs.
#[derive(Debug)]
pub struct MemberTls {
    files: MemberFiles,
    loaded: RwLock<Arc<Loaded>>,
    keys: RwLock<Vec<Arc<dyn Signer>>>,
    pub(crate) outgoing: Outgoing,
}

#[derive(Debug)]
struct Loaded {
    clients: Side,
    peers: Side,
    /// When the first certificate of each file expires.
    ends: BTreeMap<PathBuf, SystemTime>,
}

/// How connections of clients, or of peers, are accepted.
#[derive(Debug)]
struct Side {
    identity: Arc<CertifiedKey>,
    roots: Arc<RootCertStore>,
    verifier: Arc<dyn ClientCertVerifier>,
    server: Arc<ServerConfig>,
}

impl MemberTls {
    /// Reads the files. Blocks.
    ///
    /// # Errors
    /// A file can't be used, or the member's peers would refuse its certificate.
    pub fn load(files: MemberFiles) -> Result<Arc<Self>, TlsError> {
        let loaded = RwLock::new(Arc::new(files.load(&files.revocations()?)?));
        Ok(Arc::new(Self { files, loaded, keys: RwLock::default(), outgoing: Outgoing::default() }))
    }

    /// Reads the files again, for new connections. Blocks.
    ///
    /// # Errors
    /// As [`MemberTls::load`]. The earlier files stay in use, but usable revocation lists take effect anyway.
    pub fn reload(&self) -> Result<(), TlsError> {
        let revocations = self.files.revocations()?;
        let (loaded, result) = match self.files.load(&revocations) {
            Ok(loaded) => (loaded, Ok(())),
            Err(error) => (self.files.renew_revocations(&self.loaded(), &revocations)?, Err(error)),
        };
        *self.loaded.write() = Arc::new(loaded);
        result
    }

    /// Proves `key` to peers from now on, and the last few keys before it, which a peer that was away may know instead.
    pub fn show_key(&self, key: Arc<dyn Signer>) {
        let mut keys = self.keys.write();
        keys.insert(0, key);
        keys.truncate(proof::MAX_KEYS);
    }

    /// Signs `message` with these keys; see [`signers`](crate::signers).
    pub fn prove(&self, message: &[u8]) -> Vec<u8> {
        proof::prove(&self.keys(), message)
    }

    /// For each file in use, when the first of its certificates expires.
    pub fn ends(&self) -> BTreeMap<PathBuf, SystemTime> {
        self.loaded().ends.clone()
    }

    /// Answers a handshake. Clients need no certificate, but one that they show must be valid.
    ///
    /// # Errors
    /// Why the handshake failed.
    pub async fn accept(
        &self,
        stream: impl Stream + 'static,
    ) -> io::Result<(Box<dyn Stream>, Option<Presented>)> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let is_peer = start.client_hello().server_name() == Some(PEER_NAME);
        let mut stream = start.into_stream(self.loaded().side(is_peer).server.clone()).await?;
        let session = stream.get_ref().1;
        let presented = session.peer_certificates().map(|chain| self.files.identify(chain, is_peer));
        let mut presented = presented.transpose().map_err(io::Error::other)?;
        if let (Some(peer), Some(binding)) = (&mut presented, Binding::of(session, End::Callee)?) {
            peer.keys = binding.exchange(&mut stream, &self.keys()).await?;
        }
        Ok((Box::new(stream), presented))
    }

    /// Whether the certificate of an open connection would still be accepted.
    pub fn still_accepts(&self, presented: &Presented) -> bool {
        self.loaded().side(presented.member.is_some()).verify(&presented.chain).is_ok()
    }

    /// Connects to the member `id`, and to no other.
    pub fn to_peer(self: &Arc<Self>, id: u64) -> ToPeer {
        ToPeer::new(self.clone(), id)
    }

    /// Closes the connections to peers that would be refused now. Returns each one's subject, and the reason.
    pub fn recheck_outgoing(&self) -> Vec<(String, &'static str)> {
        let closed = self.outgoing.open().into_iter().filter_map(|link| {
            let reason = match self.still_accepts(&link.peer) {
                true => (link.condition)(&link.peer).err()?,
                false => "has expired or was revoked",
            };
            link.close();
            Some((link.peer.subject.clone(), reason))
        });
        closed.collect()
    }

    pub(crate) fn keys(&self) -> Vec<Arc<dyn Signer>> {
        self.keys.read().clone()
    }

    pub(crate) fn peer_identity(&self) -> Arc<CertifiedKey> {
        self.loaded().peers.identity.clone()
    }

    pub(crate) fn peer_verifier(&self) -> Arc<dyn ClientCertVerifier> {
        self.loaded().peers.verifier.clone()
    }

    pub(crate) fn identify_peer(&self, chain: &[CertificateDer<'static>]) -> Result<Presented, String> {
        self.files.identify(chain, true)
    }

    fn loaded(&self) -> Arc<Loaded> {
        self.loaded.read().clone()
    }
}

impl MemberFiles {
    fn revocations(&self) -> Result<Revocations, TlsError> {
        let Some(path) = &self.crl else { return Ok(Revocations::default()) };
        Ok(Revocations::new(Pem::read(path)?.revocations()?))
    }

    /// The certificates and CAs of `earlier`, with other revocations.
    fn renew_revocations(&self, earlier: &Loaded, revocations: &Revocations) -> Result<Loaded, TlsError> {
        let side = |is_peer| {
            let Side { identity, roots, .. } = earlier.side(is_peer);
            self.side(identity.clone(), roots.clone(), revocations, is_peer)
        };
        Ok(Loaded { clients: side(false)?, peers: side(true)?, ends: earlier.ends.clone() })
    }

    fn load(&self, revocations: &Revocations) -> Result<Loaded, TlsError> {
        let mut ends = BTreeMap::new();
        let clients = self.load_side(revocations, false, &mut ends)?;
        let peers = self.load_side(revocations, true, &mut ends)?;
        let refuse = |reason: String| TlsError::new(&self.member_certificate, reason);
        peers.verify(&peers.identity.cert).map_err(|error| {
            refuse(format!("peers would refuse it ({error}): it must come from a CA in tls.ca, and allow client authentication"))
        })?;
        if self.identify(&peers.identity.cert, true).map_err(refuse)?.member != Some(self.member) {
            return Err(refuse(format!("it belongs to another member than {}", self.member)));
        }
        Ok(Loaded { clients, peers, ends })
    }

    /// The certificate and the CAs for peers, or for clients.
    fn paths(&self, is_peer: bool) -> (&Path, &Path) {
        if is_peer { (&self.member_certificate, &self.ca) } else { (&self.certificate, &self.client_ca) }
    }

    fn load_side(
        &self,
        revocations: &Revocations,
        is_peer: bool,
        ends: &mut BTreeMap<PathBuf, SystemTime>,
    ) -> Result<Side, TlsError> {
        let (certificate, ca) = self.paths(is_peer);
        let own = Pem::read(certificate)?;
        let authorities = Pem::read(ca)?;
        let chain = Certificate::all_of(certificate, &own)?;
        if !(chain[0].not_before..chain[0].not_after).contains(&SystemTime::now()) {
            return Err(TlsError::new(
                certificate,
                "it has expired or is not valid yet: renew it, or check the clock",
            ));
        }
        for (path, all) in [(certificate, chain), (ca, Certificate::all_of(ca, &authorities)?)] {
            ends.extend(all.iter().map(|one| one.not_after).min().map(|end| (path.to_owned(), end)));
        }
        self.side(Arc::new(own.identity()?), Arc::new(authorities.roots()?), revocations, is_peer)
    }

    fn side(
        &self,
        identity: Arc<CertifiedKey>,
        roots: Arc<RootCertStore>,
        revocations: &Revocations,
        is_peer: bool,
    ) -> Result<Side, TlsError> {
        let (certificate, ca) = self.paths(is_peer);
        let verifier = revocations.verifier(&roots, !is_peer);
        let verifier = verifier.map_err(|error| TlsError::new(self.crl.as_deref().unwrap_or(ca), error))?;
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::new(certificate, error))?
            .with_client_cert_verifier(verifier.clone())
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity.clone())));
        // gRPC clients insist on it; MongoDB's drivers offer none.
        server.alpn_protocols = vec![b"h2".to_vec()];
        if is_peer {
            server.alpn_protocols.insert(0, PROTOCOL.to_vec());
        }
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok(Side { identity, roots, verifier, server: Arc::new(server) })
    }

    /// Whose a verified chain is.
    fn identify(&self, chain: &[CertificateDer<'static>], is_peer: bool) -> Result<Presented, String> {
        let first = chain
            .first()
            .and_then(|der| Certificate::parse(der))
            .ok_or("the certificate is not valid X.509")?;
        let listed = self.subjects.iter().find(|(_, subject)| **subject == first.subject).map(|(id, _)| *id);
        let member = first.member_of(&self.cluster).or(listed).filter(|_| is_peer);
        if is_peer && member.is_none() {
            return Err(format!(
                "`{}` is not a member: it has no URI coffer://{}/member/ID, and is not in tls.subjects",
                first.subject, self.cluster
            ));
        }
        Ok(Presented { subject: first.subject, member, keys: Vec::new(), chain: chain.to_vec() })
    }
}

impl Loaded {
    fn side(&self, is_peer: bool) -> &Side {
        if is_peer { &self.peers } else { &self.clients }
    }
}

impl Side {
    fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (first, rest) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verifier.verify_client_cert(first, rest, UnixTime::now()).map(drop)
    }
}
