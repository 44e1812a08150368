//! Keys of files that belong to no member.

use std::sync::Arc;

use coffer_storage::encrypted_fs::{EncryptionKey, KeySource};
use zeroize::Zeroizing;

use super::Form;

/// One key, always the same.
pub struct Keys(Arc<EncryptionKey>);

impl Keys {
    /// What files of this form get their keys from.
    pub fn of(form: Form) -> Option<Arc<dyn KeySource>> {
        let key = || EncryptionKey::new(1, Zeroizing::new([7; 32])).expect("memory for a key");
        (form == Form::Sealed).then(|| Arc::new(Self(Arc::new(key()))) as _)
    }
}

impl KeySource for Keys {
    fn current(&self) -> Option<Arc<EncryptionKey>> {
        Some(self.0.clone())
    }

    fn version(&self, version: u32) -> Option<Arc<EncryptionKey>> {
        (version == self.0.version()).then(|| self.0.clone())
    }
}
