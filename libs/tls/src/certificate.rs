//! What a certificate says. Nothing here verifies it.

use std::net::IpAddr;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use x509_cert::der::Decode;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

use crate::TlsError;
use crate::pem::Pem;

/// The start of `coffer://CLUSTER` in a CA's certificate, and of `coffer://CLUSTER/member/ID` in a member's.
pub(crate) const SCHEME: &str = "coffer://";

/// The facts of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// As RFC 4514 writes it, such as `CN=ada,O=Example`.
    pub subject: String,
    /// The subject of its CA.
    pub issuer: String,
    /// Its serial number, big-endian.
    pub serial: Vec<u8>,
    /// DNS names and IP addresses.
    pub hosts: Vec<String>,
    /// Its first URI that starts with `coffer://`.
    pub uri: Option<String>,
    /// The start of its validity.
    pub not_before: SystemTime,
    /// The end of its validity.
    pub not_after: SystemTime,
}

impl Certificate {
    /// All certificates of a PEM file, at least one.
    ///
    /// # Errors
    /// The file can't be read, or contains none.
    pub fn read(path: &Path) -> Result<Vec<Self>, TlsError> {
        Self::all_of(path, &Pem::read(path)?)
    }

    pub(crate) fn all_of(path: &Path, pem: &Pem<'_>) -> Result<Vec<Self>, TlsError> {
        let parsed: Option<_> = pem.certificates()?.iter().map(|der| Self::parse(der)).collect();
        parsed.ok_or_else(|| TlsError::new(path, "a certificate is not valid X.509"))
    }

    pub(crate) fn parse(der: &[u8]) -> Option<Self> {
        let certificate = x509_cert::Certificate::from_der(der).ok()?;
        let fields = certificate.tbs_certificate();
        let names =
            fields.get_extension::<SubjectAltName>().ok()?.map(|(_, names)| names.0).unwrap_or_default();
        let hosts = names.iter().filter_map(|name| match name {
            GeneralName::DnsName(name) => Some(name.to_string()),
            GeneralName::IpAddress(address) => {
                let v4 = <[u8; 4]>::try_from(address.as_bytes()).map(IpAddr::from);
                let address = v4.or_else(|_| <[u8; 16]>::try_from(address.as_bytes()).map(IpAddr::from));
                Some(address.ok()?.to_string())
            }
            _ => None,
        });
        let uri = names.iter().find_map(|name| match name {
            GeneralName::UniformResourceIdentifier(uri) => {
                Some(uri.to_string()).filter(|uri| uri.starts_with(SCHEME))
            }
            _ => None,
        });
        Some(Self {
            subject: fields.subject().to_string(),
            issuer: fields.issuer().to_string(),
            serial: fields.serial_number().as_bytes().to_vec(),
            hosts: hosts.collect(),
            uri,
            not_before: UNIX_EPOCH + fields.validity().not_before.to_unix_duration(),
            not_after: UNIX_EPOCH + fields.validity().not_after.to_unix_duration(),
        })
    }

    /// The member of `cluster` that its URI names.
    pub(crate) fn member_of(&self, cluster: &str) -> Option<u64> {
        self.uri.as_ref()?.strip_prefix(SCHEME)?.strip_prefix(cluster)?.strip_prefix("/member/")?.parse().ok()
    }
}
