//! Verifies certificates against all revocation lists of a file.
//!
//! rustls consults only the first list of a CA, but people append newer ones. So the lists are spread over layers with
//! one list per CA each, and a certificate must pass every layer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};
use x509_cert::crl::CertificateList;
use x509_cert::der::Decode;
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::ext::pkix::AuthorityKeyIdentifier;

use crate::provider;

type Der = CertificateRevocationListDer<'static>;

/// The extension that limits which certificates a list is about (RFC 5280, 5.2.5).
const ISSUING_DISTRIBUTION_POINT: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.28");

/// The revocation lists of a file.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    layers: Vec<Vec<Der>>,
    /// Two CAs have the same name, so that each one's certificates meet a list that it didn't sign.
    has_namesakes: bool,
}

/// What a list says.
#[derive(Default)]
struct List {
    issuer: String,
    key_id: Vec<u8>,
    scope: Vec<u8>,
    serials: BTreeSet<Vec<u8>>,
}

impl List {
    fn parse(der: &[u8]) -> Option<Self> {
        let list: CertificateList = CertificateList::from_der(der).ok()?;
        let list = list.tbs_cert_list;
        let extension = |id| {
            let found = list.crl_extensions.iter().flatten().find(|extension| extension.extn_id == id);
            found.map(|extension| extension.extn_value.as_bytes().to_vec()).unwrap_or_default()
        };
        let entries = list.revoked_certificates.iter().flatten();
        Some(Self {
            issuer: list.issuer.to_string(),
            key_id: extension(AuthorityKeyIdentifier::OID),
            scope: extension(ISSUING_DISTRIBUTION_POINT),
            serials: entries.map(|entry| entry.serial_number.as_bytes().to_vec()).collect(),
        })
    }

    fn covers(&self, other: &Self) -> bool {
        (&self.key_id, &self.scope) == (&other.key_id, &other.scope)
            && self.serials.is_superset(&other.serials)
    }
}

impl Revocations {
    /// Leaves out lists that another one covers, since each layer costs every handshake a verification.
    pub(crate) fn new(lists: Vec<Der>) -> Self {
        let mut all = Self::default();
        if lists.len() == 1 {
            all.layers.push(lists);
            return all;
        }
        let mut by_issuer = BTreeMap::<String, Vec<(List, Der)>>::new();
        let mut unparsed = Vec::new();
        for der in lists {
            let Some(list) = List::parse(&der) else {
                // rustls accepts or refuses it.
                unparsed.push(vec![der]);
                continue;
            };
            let kept = by_issuer.entry(list.issuer.clone()).or_default();
            all.has_namesakes |= kept.iter().any(|(other, _)| other.key_id != list.key_id);
            kept.retain(|(other, _)| !list.covers(other));
            if !kept.iter().any(|(other, _)| other.covers(&list)) {
                kept.push((list, der));
            }
        }
        for (layer, (_, der)) in by_issuer.into_values().flat_map(|kept| kept.into_iter().enumerate()) {
            all.layers.resize_with(all.layers.len().max(layer + 1), Vec::new);
            all.layers[layer].push(der);
        }
        all.layers.extend(unparsed);
        all
    }

    /// A verifier of certificates from `roots`, which may also admit connections without one.
    pub(crate) fn verifier(
        &self,
        roots: &Arc<RootCertStore>,
        is_optional: bool,
    ) -> Result<Arc<dyn ClientCertVerifier>, VerifierBuilderError> {
        let build = |lists: &[Der]| {
            let builder = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
                .with_crls(lists.iter().cloned())
                // Not every CA needs a list.
                .allow_unknown_revocation_status();
            if is_optional { builder.allow_unauthenticated() } else { builder }.build()
        };
        let mut layers = self.layers.iter().map(|lists| build(lists)).collect::<Result<Vec<_>, _>>()?;
        let first = if self.has_namesakes || layers.is_empty() { build(&[])? } else { layers.remove(0) };
        Ok(Arc::new(Layered { first, others: layers, has_namesakes: self.has_namesakes }))
    }
}

#[derive(Debug)]
struct Layered {
    first: Arc<dyn ClientCertVerifier>,
    others: Vec<Arc<dyn ClientCertVerifier>>,
    has_namesakes: bool,
}

impl ClientCertVerifier for Layered {
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.first.verify_client_cert(certificate, rest, now)?;
        let counts = |error: &Error| !self.has_namesakes || *error == CertificateError::Revoked.into();
        let mut errors =
            self.others.iter().filter_map(|layer| layer.verify_client_cert(certificate, rest, now).err());
        errors.find(counts).map_or(Ok(verified), Err)
    }

    fn client_auth_mandatory(&self) -> bool {
        self.first.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.first.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.first.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.first.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.first.supported_verify_schemes()
    }
}
