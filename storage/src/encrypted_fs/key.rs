//! A file encryption key: one version of a database's (or the Raft log's) key.

use std::sync::Arc;
use std::{fmt, io};

use coffer_keyring::DataKey;
use coffer_keyring::secret::{SecretArena, SecretKey};
use zeroize::Zeroizing;

/// One version of the key of one instance. It only derives file keys and never encrypts data. It is in locked memory
/// that is excluded from core dumps, wiped when dropped, and never printed or serialized.
pub struct EncryptionKey {
    version: u32,
    secret: Secret,
}

enum Secret {
    /// The keyring's own copy; there is no second one.
    OfKeyring(Arc<DataKey>),
    Own(SecretKey),
    /// Derived from the keyring's key and a tenant's.
    OfTenant(SecretKey),
}

impl EncryptionKey {
    /// A key of the keyring, with its version.
    #[must_use]
    pub fn of(key: Arc<DataKey>) -> Self {
        Self { version: key.version().0, secret: Secret::OfKeyring(key) }
    }

    /// Creates a key from its version, as written in headers, and 32 secret bytes.
    ///
    /// # Errors
    /// The system has no memory for it.
    pub fn new(version: u32, mut secret: Zeroizing<[u8; 32]>) -> io::Result<Self> {
        Ok(Self { version, secret: Secret::Own(SecretArena::new().adopt(&mut secret)?) })
    }

    /// A key that was derived for a tenant's database, with its version as written in headers.
    #[must_use]
    pub fn derived(version: u32, secret: SecretKey) -> Self {
        Self { version, secret: Secret::OfTenant(secret) }
    }

    /// Whether members may have to check its files without having the key.
    pub(super) fn is_of_tenant(&self) -> bool {
        matches!(self.secret, Secret::OfTenant(_))
    }

    /// The version in the headers of its files.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.version
    }

    /// The secret, for key derivation only.
    pub(super) fn secret(&self) -> &[u8; 32] {
        match &self.secret {
            Secret::OfKeyring(key) => key.bytes(),
            Secret::Own(key) | Secret::OfTenant(key) => key.bytes(),
        }
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncryptionKey(version {}, redacted)", self.version)
    }
}

/// The keys of one instance. It is queried whenever a file is opened, so a rotation applies to the next file without a
/// restart.
pub trait KeySource: Send + Sync {
    /// The key for new files; `None` if there are no keys (sealed, or stopping).
    fn current(&self) -> Option<Arc<EncryptionKey>>;

    /// The key of a version in a header; `None` if it is unknown or retired.
    fn version(&self, version: u32) -> Option<Arc<EncryptionKey>>;
}
