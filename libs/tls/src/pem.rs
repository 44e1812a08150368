//! Reads PEM files, also as editors and PowerShell save them.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::CertifiedKey;
use zeroize::Zeroizing;

use crate::{TlsError, provider};

/// Enough for a revocation list with 200,000 entries.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// The content of a PEM file, read once so that all of its parts belong together.
pub struct Pem<'a> {
    path: &'a Path,
    text: Zeroizing<String>,
}

impl<'a> Pem<'a> {
    pub fn read(path: &'a Path) -> Result<Self, TlsError> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(16 << 10));
        let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
        if read.map_err(|error| TlsError::new(path, format!("can't read it: {error}")))? as u64
            > MAX_FILE_BYTES
        {
            return Err(TlsError::new(path, format!("it is larger than {MAX_FILE_BYTES} bytes")));
        }
        // A byte order mark selects UTF-8 or UTF-16.
        let decoded = Zeroizing::new(encoding_rs::UTF_8.decode(&bytes).0.into_owned());
        // The parser silently skips a part that is indented, or that follows the mark of a joined file. That part could be a revocation list.
        let mut text = Zeroizing::new(String::with_capacity(decoded.len() + 1));
        for line in decoded.split(['\r', '\n']) {
            text.extend([line.trim_start_matches('\u{feff}').trim(), "\n"]);
        }
        Ok(Self { path, text })
    }

    /// At least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        self.all(
            "no certificate in PEM format: convert DER with `openssl x509`, PKCS #12 with `openssl pkcs12`",
        )
    }

    /// At least one.
    pub fn revocations(&self) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
        self.all("no revocation list in PEM format: convert DER with `openssl crl`")
    }

    pub fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        let missing = "no unencrypted private key: append the key to the file, and remove a passphrase with `openssl pkey`";
        Ok(self.all(missing)?.swap_remove(0))
    }

    /// A certificate with its chain and its key.
    pub fn identity(&self) -> Result<CertifiedKey, TlsError> {
        CertifiedKey::from_der(self.certificates()?, self.key()?, &provider()).map_err(|error| {
            TlsError::new(self.path, format!("its key can't be used with its first certificate: {error}"))
        })
    }

    pub fn roots(&self) -> Result<RootCertStore, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates()? {
            roots.add(certificate).map_err(|error| TlsError::new(self.path, error))?;
        }
        Ok(roots)
    }

    fn all<T: PemObject>(&self, missing: &str) -> Result<Vec<T>, TlsError> {
        match T::pem_slice_iter(self.text.as_bytes()).collect::<Result<Vec<T>, _>>() {
            // The parser's message can quote the file.
            Err(_) => Err(TlsError::new(self.path, "it is truncated, encrypted or not valid PEM")),
            Ok(found) if found.is_empty() => Err(TlsError::new(self.path, format!("it contains {missing}"))),
            Ok(found) => Ok(found),
        }
    }
}
