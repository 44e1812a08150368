//! The CA of a replica set, in a directory: it issues, renews and revokes certificates with P-256 keys.
//!
//! Invariant: a file appears whole or not at all, and only a renewal or a revocation replaces one.

use std::fs::{DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SanType,
};
use time::OffsetDateTime;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::sign::CertifiedKey;
use x509_cert::crl::CertificateList;
use x509_cert::der::Decode;
use zeroize::Zeroizing;

use crate::certificate::SCHEME;
use crate::pem::Pem;
use crate::{Certificate, TlsError, provider};

/// The CA's certificate, which members and clients need.
pub const CA_FILE: &str = "ca.pem";
/// The CA's revocation list.
pub const CRL_FILE: &str = "crl.pem";
/// The name of the first operator.
pub const OPERATOR: &str = "operator";
/// The name with which `coffer-admin` logs in at members.
pub const CONSOLE: &str = "coffer-admin";
/// The CA's key, which no member needs.
const KEY_FILE: &str = "ca.key";

const DAY: Duration = Duration::from_secs(24 * 3600);
const CA_DAYS: u32 = 3650;
const HOLDER_DAYS: u32 = 730;

/// Each member's certificate ends so many days before that of the previous one, so that they never fail together.
const STAGGER_DAYS: u32 = 14;
/// The largest replica set.
const STAGGER_STEPS: u64 = 15;

/// rcgen's default is P-384, with which each handshake takes milliseconds of processor time.
static ALGORITHM: &rcgen::SignatureAlgorithm = &rcgen::PKCS_ECDSA_P256_SHA256;

const PUBLIC: u32 = 0o644;
const PRIVATE: u32 = 0o600;

/// Whom a certificate is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holder {
    /// A member.
    Member {
        /// Its id.
        id: u64,
        /// The DNS names and IP addresses that clients reach it by.
        hosts: Vec<String>,
    },
    /// A person or a program, whose subject is `CN=` and this name.
    Client(String),
    /// The web server of `coffer-admin`, with the DNS names and IP addresses that browsers reach it by.
    Website(Vec<String>),
}

/// A CA with its key.
pub struct Authority {
    directory: PathBuf,
    cluster: String,
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates the CA of the replica set `cluster`.
    ///
    /// # Errors
    /// The directory already has one, or can't be written.
    pub fn create(directory: &Path, cluster: &str) -> Result<Self, TlsError> {
        let path = directory.join(CA_FILE);
        let key_path = directory.join(KEY_FILE);
        let failed = |error| TlsError::new(&path, error);
        if path.exists() {
            return Err(exists(&path));
        }
        let key = KeyPair::generate_for(ALGORITHM).map_err(failed)?;
        // A name of its own, so that an old and a new CA can be trusted side by side.
        let suffix: String = key.public_key_raw()[1..5].iter().map(|byte| format!("{byte:02x}")).collect();
        let mut params = ca_params(&format!("Coffer CA {suffix}"));
        params.subject_alt_names =
            vec![SanType::URI(format!("{SCHEME}{cluster}").try_into().map_err(failed)?)];
        let certificate = params.self_signed(&key).map_err(failed)?;
        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        created.map_err(|error| TlsError::new(directory, error))?;
        write(&key_path, &Zeroizing::new(key.serialize_pem()), PRIVATE, false)?;
        write(&path, &certificate.pem(), PUBLIC, false)?;
        let authority = Self::open(directory)?;
        authority.write_revocations(Vec::new())?;
        Ok(authority)
    }

    /// Opens a CA that [`Authority::create`] made.
    ///
    /// # Errors
    /// A file is missing, or belongs to another CA.
    pub fn open(directory: &Path) -> Result<Self, TlsError> {
        let path = directory.join(CA_FILE);
        let key_path = directory.join(KEY_FILE);
        let all = Pem::read(&path)?.certificates()?;
        let key = Pem::read(&key_path)?.key()?;
        let own = all
            .into_iter()
            .find(|der| CertifiedKey::from_der(vec![der.clone()], key.clone_key(), &provider()).is_ok());
        let certificate = own.and_then(|der| Certificate::parse(&der));
        let certificate =
            certificate.ok_or_else(|| TlsError::new(&key_path, format!("it is not the key of {CA_FILE}")))?;
        let cluster = certificate.uri.as_ref().and_then(|uri| uri.strip_prefix(SCHEME));
        let (Some(cluster), Some(name)) = (cluster, certificate.subject.strip_prefix("CN=")) else {
            return Err(TlsError::new(
                &path,
                "Coffer did not create this CA: issue certificates with its own tools",
            ));
        };
        let key = KeyPair::try_from(&key).map_err(|error| TlsError::new(&key_path, error))?;
        let issuer = Issuer::new(ca_params(name), key);
        Ok(Self { directory: directory.to_owned(), cluster: cluster.to_owned(), certificate, issuer })
    }

    /// Writes a certificate and its key to `member-ID.pem` or `NAME.pem`, and returns that path. It is valid `until`
    /// then, by default for about two years, and never longer than the CA.
    ///
    /// # Errors
    /// A name is invalid, or the file exists.
    pub fn issue(&self, holder: &Holder, until: Option<SystemTime>) -> Result<PathBuf, TlsError> {
        let path = self.directory.join(format!("{}.pem", holder.name()));
        self.issue_to(&path, holder, until).map(|()| path)
    }

    /// As [`Authority::issue`], to any file.
    ///
    /// # Errors
    /// A name is invalid, or the file exists.
    pub fn issue_to(&self, path: &Path, holder: &Holder, until: Option<SystemTime>) -> Result<(), TlsError> {
        write(path, &self.sign(path, holder, until)?, PRIVATE, false)
    }

    /// Replaces a file by a new certificate and key with the same names, also one that an earlier CA issued.
    ///
    /// # Errors
    /// It is not the certificate of a member of this replica set, or of a client.
    pub fn renew(&self, path: &Path, until: Option<SystemTime>) -> Result<(), TlsError> {
        let old = Certificate::read(path)?.swap_remove(0);
        let holder = match (old.member_of(&self.cluster), old.subject.strip_prefix("CN=")) {
            (Some(id), _) => Holder::Member { id, hosts: old.hosts },
            (None, Some(name)) if old.uri.is_none() && old.issuer.starts_with("CN=Coffer CA ") => {
                if old.hosts.is_empty() {
                    Holder::Client(name.to_owned())
                } else {
                    Holder::Website(old.hosts)
                }
            }
            _ => {
                return Err(TlsError::new(
                    path,
                    "Coffer did not issue it for a member or a client of this replica set",
                ));
            }
        };
        write(path, &self.sign(path, &holder, until)?, PRIVATE, true)
    }

    /// Adds a certificate to the revocation list.
    ///
    /// # Errors
    /// Another CA issued it, or the list can't be read.
    pub fn revoke(&self, path: &Path) -> Result<(), TlsError> {
        let certificate = Certificate::read(path)?.swap_remove(0);
        if certificate.issuer != self.certificate.subject || certificate == self.certificate {
            return Err(TlsError::new(path, "it is not a member's or a client's certificate from this CA"));
        }
        let list = self.directory.join(CRL_FILE);
        let mut revoked = Vec::new();
        for der in Pem::read(&list)?.revocations()? {
            let known: CertificateList =
                CertificateList::from_der(&der).map_err(|error| TlsError::new(&list, error))?;
            if known.tbs_cert_list.issuer.to_string() != self.certificate.subject {
                return Err(TlsError::new(
                    &list,
                    "it contains the list of another CA: combine lists in a separate file",
                ));
            }
            let entries = known.tbs_cert_list.revoked_certificates.into_iter().flatten();
            revoked.extend(entries.map(|entry| {
                (
                    entry.serial_number.as_bytes().to_vec(),
                    UNIX_EPOCH + entry.revocation_date.to_unix_duration(),
                )
            }));
        }
        if revoked.iter().all(|(serial, _)| *serial != certificate.serial) {
            revoked.push((certificate.serial, SystemTime::now()));
        }
        self.write_revocations(revoked)
    }

    fn write_revocations(&self, revoked: Vec<(Vec<u8>, SystemTime)>) -> Result<(), TlsError> {
        let path = self.directory.join(CRL_FILE);
        let entry = |(serial, time): (Vec<u8>, SystemTime)| RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: time.into(),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: OffsetDateTime::now_utc(),
            next_update: self.certificate.not_after.into(),
            crl_number: (revoked.len() as u64 + 1).into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.into_iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let text = list.signed_by(&self.issuer).and_then(|list| list.pem());
        write(&path, &text.map_err(|error| TlsError::new(&path, error))?, PUBLIC, true)
    }

    fn sign(
        &self,
        path: &Path,
        holder: &Holder,
        until: Option<SystemTime>,
    ) -> Result<Zeroizing<String>, TlsError> {
        let failed = |error| TlsError::new(path, error);
        holder.check().map_err(|reason| TlsError::new(path, reason))?;
        if self.certificate.not_after <= SystemTime::now() {
            let reason = "the CA has expired, and so would this certificate: create a new CA with `coffer certs --dir new create-ca CLUSTER_ID`";
            return Err(TlsError::new(path, reason));
        }
        let until = until.unwrap_or_else(|| SystemTime::now() + DAY * holder.days());
        let mut params = params(&holder.name(), until.min(self.certificate.not_after));
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        if !matches!(holder, Holder::Website(_)) {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        }
        if let Holder::Member { hosts, .. } | Holder::Website(hosts) = holder {
            let mut hosts = hosts.clone();
            let is_local =
                |host: &String| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
            if hosts.iter().any(is_local) {
                hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
            }
            hosts.sort();
            hosts.dedup();
            params.subject_alt_names = CertificateParams::new(hosts).map_err(failed)?.subject_alt_names;
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        if let Holder::Member { id, .. } = holder {
            let uri = format!("{SCHEME}{}/member/{id}", self.cluster);
            params.subject_alt_names.push(SanType::URI(uri.try_into().map_err(failed)?));
        }
        let key = KeyPair::generate_for(ALGORITHM).map_err(failed)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?;
        Ok(Zeroizing::new(certificate.pem() + &Zeroizing::new(key.serialize_pem())))
    }
}

impl Holder {
    /// Checks its names.
    ///
    /// # Errors
    /// What is wrong, for a person.
    pub fn check(&self) -> Result<(), String> {
        match self {
            Self::Member { hosts, .. } | Self::Website(hosts) => {
                match hosts.iter().find(|host| ServerName::try_from(host.as_str()).is_err()) {
                    Some(host) => {
                        Err(format!("`{host}` is neither a DNS name nor an IP address; leave out the port"))
                    }
                    None => Ok(()),
                }
            }
            Self::Client(name) => {
                let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@".contains(c));
                if is_plain && (1..=64).contains(&name.len()) && !name.starts_with("member-") {
                    return Ok(());
                }
                Err("a client's name has 1 to 64 letters, digits or `-_.@`, and doesn't start with `member-`"
                    .to_owned())
            }
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Member { id, .. } => format!("member-{id}"),
            Self::Client(name) => name.clone(),
            Self::Website(_) => "website".to_owned(),
        }
    }

    fn days(&self) -> u32 {
        match self {
            Self::Member { id, .. } => {
                HOLDER_DAYS - STAGGER_DAYS * (id.saturating_sub(1) % STAGGER_STEPS) as u32
            }
            Self::Client(_) | Self::Website(_) => HOLDER_DAYS,
        }
    }
}

fn params(name: &str, until: SystemTime) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    // A day earlier, for machines whose clocks are behind.
    params.not_before = (SystemTime::now() - DAY).into();
    params.not_after = until.into();
    params
}

fn ca_params(name: &str) -> CertificateParams {
    let mut params = params(name, SystemTime::now() + DAY * CA_DAYS);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// A replaced file keeps its owner and its mode, so that its member can still read it, and links to it stay links.
fn write(path: &Path, text: &str, mode: u32, replace: bool) -> Result<(), TlsError> {
    let attempt = || {
        let target = path.canonicalize().or_else(|_| std::path::absolute(path))?;
        let directory = target.parent().unwrap_or(&target);
        let mut file = tempfile::NamedTempFile::new_in(directory)?;
        let old = target.metadata().ok().filter(|_| replace);
        if let Some(old) = &old {
            fchown(file.as_file(), Some(old.uid()), Some(old.gid()))?;
        }
        file.as_file().set_permissions(old.map_or(Permissions::from_mode(mode), |old| old.permissions()))?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        if replace { file.persist(&target) } else { file.persist_noclobber(&target) }?;
        File::open(directory)?.sync_all()
    };
    attempt().map_err(|error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => exists(path),
        _ => TlsError::new(path, format!("can't write it: {error}")),
    })
}

fn exists(path: &Path) -> TlsError {
    TlsError::new(path, "it already exists: renew it, move it away, or choose another directory")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_ca_renews_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let mut authority = Authority::create(folder.path(), "cluster").unwrap();
        let path = authority.issue(&Holder::Client("ada".to_owned()), None).unwrap();
        let before = std::fs::read(&path).unwrap();
        authority.certificate.not_after = SystemTime::now() - DAY;
        assert!(authority.renew(&path, None).unwrap_err().to_string().contains("the CA has expired"));
        assert_eq!(std::fs::read(&path).unwrap(), before);
    }
}
