//! Provides the keyring's keys to the encrypted file system.

use std::{io, sync::Arc};

use coffer_keyring::{DataKey, KeyOwner, KeyVersion, Keyring, StagedKey};
use zeroize::Zeroizing;

use crate::encrypted_fs::{EncryptionKey, KeySource};

/// The live keys of one owner: after a rotation in the keyring, the next file uses the new key.
pub struct RingKeys {
    keyring: Keyring,
    owner: KeyOwner,
}

impl RingKeys {
    /// The keys of `owner`.
    pub fn new(keyring: Keyring, owner: KeyOwner) -> Self {
        Self { keyring, owner }
    }
}

impl KeySource for RingKeys {
    fn current(&self) -> Option<Arc<EncryptionKey>> {
        self.keyring.current(self.owner).map(encryption_key)
    }

    fn version(&self, version: u32) -> Option<Arc<EncryptionKey>> {
        self.keyring.get(self.owner, KeyVersion(version)).map(encryption_key)
    }
}

/// A key that the keyring doesn't list: of a snapshot being received, or of temporary files.
pub struct FixedKey(Arc<EncryptionKey>);

impl FixedKey {
    /// Encrypts everything with `key`.
    pub fn new(key: Arc<DataKey>) -> Self {
        Self(encryption_key(key))
    }
}

impl KeySource for FixedKey {
    fn current(&self) -> Option<Arc<EncryptionKey>> {
        Some(self.0.clone())
    }

    fn version(&self, version: u32) -> Option<Arc<EncryptionKey>> {
        (version == self.0.version()).then(|| self.0.clone())
    }
}

impl FixedKey {
    /// A temporary key that is never stored: its data is lost with it.
    ///
    /// # Errors
    /// The system has no random data or memory.
    pub fn random() -> io::Result<Self> {
        let mut secret = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *secret).map_err(io::Error::other)?;
        Ok(Self(Arc::new(EncryptionKey::new(1, secret)?)))
    }
}

/// No key, because encryption is off.
pub struct NoKeys;

impl KeySource for NoKeys {
    fn current(&self) -> Option<Arc<EncryptionKey>> {
        None
    }

    fn version(&self, _: u32) -> Option<Arc<EncryptionKey>> {
        None
    }
}

/// Only the staged key; none with encryption off.
pub fn staged_keys(key: &StagedKey) -> Arc<dyn KeySource> {
    match key.key() {
        Some(key) => Arc::new(FixedKey::new(key)),
        None => Arc::new(NoKeys),
    }
}

fn encryption_key(key: Arc<DataKey>) -> Arc<EncryptionKey> {
    Arc::new(EncryptionKey::of(key))
}
