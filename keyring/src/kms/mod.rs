//! The interface to a key management service, with a local stand-in. `coffer-aws` and `coffer-key-services` have the
//! clients of real services.
//!
//! Invariants:
//! - Only Encrypt, Decrypt and DescribeKey on one key are needed, and its policy need allow nothing else.
//! - Decrypt always specifies the key, so that a ciphertext of another key is never accepted.
//! - Errors are identified by their code, never by a library's error type; only [`classify`] interprets codes.

mod cause;
mod class;
mod context;
mod describe;
mod error;
mod finding;
mod help;
mod iam_arn;
mod judge;
pub mod local;
mod name;
pub mod policy;
mod private_network;
mod region;
mod region_trial;
mod service;
pub mod setup;
mod timeout;
mod validate;

use std::time::Duration;

use async_trait::async_trait;
use zeroize::Zeroizing;

pub use self::cause::Cause;
pub use self::class::{CLOCK_SKEW_LIMIT, ErrorFacts, KmsErrorClass, classify};
pub use self::context::EncryptionContext;
pub use self::describe::{KeyDescription, KeyState, MultiRegion};
pub use self::error::KmsError;
pub use self::finding::Finding;
pub use self::help::{codes as help_codes, says_no_replica};
pub use self::iam_arn::{IamArn, IamArnError};
pub use self::name::{
    AzureCloud, AzureKey, GoogleKey, KeyArn, KeyName, KeyNameError, KmipKey, Server, VaultKey,
};
pub use self::private_network::is_private;
pub use self::region::{Region, RegionError};
pub use self::service::Service;
pub use self::timeout::PROBE_LIMIT;
pub(crate) use self::timeout::{fresh_credentials, within};
pub use self::validate::{parse_names, validate};

/// What Encrypt answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wrapped {
    /// The ciphertext, at most 6,144 bytes.
    pub ciphertext: Vec<u8>,
    /// The name of the key that was used, as KMS returned it.
    pub key_id: String,
    /// The key material that was used, if KMS returned it (AWS does so only for Decrypt).
    pub key_material_id: Option<String>,
    /// The request id, for the audit trail of KMS.
    pub request_id: Option<String>,
}

/// The answer of Decrypt. Its Debug output contains no plaintext.
pub struct Unwrapped {
    /// The plaintext, wiped when dropped.
    pub plaintext: Zeroizing<Vec<u8>>,
    /// The key material that encrypted it: older than the current one if the key was rotated since.
    pub key_material_id: Option<String>,
    /// The request id, for the audit trail of KMS.
    pub request_id: Option<String>,
}

impl std::fmt::Debug for Unwrapped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Unwrapped")
            .field("plaintext", &"<redacted>")
            .field("key_material_id", &self.key_material_id)
            .field("request_id", &self.request_id)
            .finish()
    }
}

/// A key management service, called in one Region at a time.
///
/// Every call specifies the Region and the key's ARN there; a multi-Region key has an ARN in each Region
/// ([`KeyName::in_region`]). The provider limits the time of calls, which can be made concurrently.
#[async_trait]
pub trait Kms: Send + Sync {
    /// Encrypts `plaintext` (1 to 64 bytes, which fit an RSA key too) under `key` with `context`.
    ///
    /// # Errors
    /// Every error has a class; see [`KmsErrorClass`].
    async fn encrypt(
        &self,
        region: &Region,
        key: &KeyName,
        plaintext: &[u8],
        context: &EncryptionContext,
    ) -> Result<Wrapped, KmsError>;

    /// Decrypts a ciphertext from [`Kms::encrypt`]. `key` and `context` must be the same, but replicas of a
    /// multi-Region key can decrypt each other's ciphertexts.
    ///
    /// # Errors
    /// Every failure has a class; see [`KmsErrorClass`].
    async fn decrypt(
        &self,
        region: &Region,
        key: &KeyName,
        ciphertext: &[u8],
        context: &EncryptionContext,
    ) -> Result<Unwrapped, KmsError>;

    /// Describes `key`. This succeeds for a disabled key too: check the state.
    ///
    /// # Errors
    /// Every error has a class; see [`KmsErrorClass`].
    async fn describe(&self, region: &Region, key: &KeyName) -> Result<KeyDescription, KmsError>;

    /// Waits for credentials, however long that takes: minutes, if a program must run. The time limit of a probe starts
    /// after it, since a probe without credentials says nothing about the key.
    ///
    /// # Errors
    /// Why there are none, with its class.
    async fn ready(&self, _region: &Region) -> Result<(), KmsError> {
        Ok(())
    }

    /// Who this machine is before it assumes a role; `None` if the service has no identities.
    ///
    /// # Errors
    /// Why it is unknown, with its class.
    async fn principal(&self, _region: &Region) -> Result<Option<IamArn>, KmsError> {
        Ok(None)
    }

    /// The offset of this machine's clock from the service's at the last response; `None` if unknown.
    fn clock_skew(&self) -> Option<Duration> {
        None
    }

    /// Fetches new credentials if the provider caches them, so that the next probe detects a changed trust policy,
    /// instead of the end of the cached session.
    ///
    /// # Errors
    /// Why there are no new credentials, with its class.
    async fn refresh_credentials(&self, _region: &Region) -> Result<(), KmsError> {
        Ok(())
    }
}
