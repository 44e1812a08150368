//! Wraps and unwraps the keys of chains with customer keys.

use std::sync::Arc;

use coffer_keyring::kms::{EncryptionContext, IamArn, KeyName, Kms, KmsError, KmsErrorClass, Wrapped};
use coffer_keyring::secret::{KEY_LEN, SecretArena, SecretKey};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use zeroize::Zeroizing;

use crate::error::{ArchiveError, Result};
use crate::head::base64_text;
use crate::in_flight::wait_on;

/// A chain's key, encrypted by KMS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Wrap {
    pub(crate) cmk: KeyName,
    /// The role that wrapped it, for people: any identity that may decrypt can unwrap it.
    role_arn: String,
    #[serde(with = "base64_text")]
    ciphertext: Vec<u8>,
    /// The version of the customer key, if known. Earlier releases ignore this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key_material_id: Option<String>,
}

impl Wrap {
    /// Nothing authenticates it, so only an ARN is shown.
    pub(crate) fn role(&self) -> Option<IamArn> {
        IamArn::parse(&self.role_arn).ok()
    }
}

/// KMS, and the customer keys whose backups the caller accepts. Whoever can write to a store can put a chain of their
/// own there, under their own key or none.
#[derive(Clone)]
pub struct Cmks {
    /// The service.
    pub kms: Arc<dyn Kms>,
    /// Where its calls run.
    pub runtime: Handle,
    /// The role of its calls; empty: none.
    pub role_arn: String,
    /// Replicas of one key are tried in this order.
    pub accepted: Vec<KeyName>,
    /// The keys that may decrypt a chain as its standby key.
    pub standbys: Vec<KeyName>,
    /// Whether chains without encryption are accepted.
    pub accepts_plain: bool,
}

impl Cmks {
    /// Wraps `key`, and proves that by an unwrap.
    pub(crate) fn wrap(&self, cmk: &KeyName, key: &SecretKey, context: &EncryptionContext) -> Result<Wrap> {
        let Wrapped { ciphertext, key_material_id, .. } = self.with_replica(cmk, |kms, replica| {
            let key = Zeroizing::new(key.bytes().to_vec());
            let context = context.clone();
            async move {
                let wrapped = kms.encrypt(replica.region(), &replica, &key, &context).await?;
                if kms.decrypt(replica.region(), &replica, &wrapped.ciphertext, &context).await?.plaintext
                    != key
                {
                    return Err(KmsError::from_code(
                        "InvalidCiphertextException",
                        "Decrypt returned another key",
                    ));
                }
                Ok(wrapped)
            }
        })?;
        Ok(Wrap { cmk: cmk.clone(), role_arn: self.role_arn.clone(), ciphertext, key_material_id })
    }

    /// Unwraps a chain's key with a new call to KMS. A chain without encryption has a key of zeros.
    pub(crate) fn unwrap(&self, wrap: Option<&Wrap>, context: &EncryptionContext) -> Result<SecretKey> {
        let mut bytes = match wrap {
            None if self.accepts_plain => Zeroizing::new(vec![0; KEY_LEN]),
            None => return Err(ArchiveError::Unaccepted(None)),
            Some(wrap) => self
                .with_replica(&wrap.cmk, |kms, replica| {
                    let ciphertext = wrap.ciphertext.clone();
                    let context = context.clone();
                    async move {
                        Ok(kms.decrypt(replica.region(), &replica, &ciphertext, &context).await?.plaintext)
                    }
                })
                .map_err(|error| self.with_role_advice(wrap, error))?,
        };
        let bytes =
            bytes.as_mut_slice().try_into().map_err(|_| ArchiveError::system("KMS returned no key"))?;
        SecretArena::new().adopt(bytes).map_err(ArchiveError::system)
    }

    /// As [`Cmks::unwrap`], but `standby` is used if the customer key is unreachable, or if the caller does not name it.
    /// A denial stands.
    pub(crate) fn unwrap_either(
        &self,
        wrap: Option<&Wrap>,
        standby: Option<&Wrap>,
        context: &EncryptionContext,
    ) -> Result<SecretKey> {
        let (mut error, standby) = match (self.unwrap(wrap, context), standby) {
            (Err(error), Some(standby)) => (error, standby),
            (unwrapped, _) => return unwrapped,
        };
        let is_named = self.standbys.iter().any(|key| key.is_same_key(&standby.cmk));
        let unwrap = || self.only(&standby.cmk).unwrap(Some(standby), context);
        match &mut error {
            ArchiveError::Unaccepted(Some(_)) if is_named => unwrap(),
            // The outage is what counts if both fail: a denial of the standby key says nothing about the customer key.
            ArchiveError::Kms { source, .. } if is_named && source.class == KmsErrorClass::Unreachable => {
                unwrap().or(Err(error))
            }
            ArchiveError::Kms { source, .. } if source.class == KmsErrorClass::Denied => {
                source.message += &format!(
                    "; if it is lost and {} is your standby key, restore a new replica set with that as its \
                     encryption.cmk_arn",
                    standby.cmk
                );
                Err(error)
            }
            _ => Err(error),
        }
    }

    /// The same, accepting `key` alone.
    pub(crate) fn only(&self, key: &KeyName) -> Self {
        Self { accepted: vec![key.clone()], ..self.clone() }
    }

    /// A refusal of the caller may only mean that it lacks the role that the members had.
    fn with_role_advice(&self, wrap: &Wrap, mut error: ArchiveError) -> ArchiveError {
        if let ArchiveError::Kms { source, .. } = &mut error
            && source.class == KmsErrorClass::Denied
            && !source.is_fact_of_key()
            && let Some(role) = wrap.role().filter(|role| role.to_string() != self.role_arn)
        {
            source.message += &format!(
                "; the backup was made with the IAM role {role}: set encryption.role_arn and encryption.external_id \
                 (cofferd init --role ARN --external-id ID)"
            );
        }
        error
    }

    /// Goes on to the next Region after an outage, but never after a denial.
    fn with_replica<T, F>(&self, cmk: &KeyName, call: impl Fn(Arc<dyn Kms>, KeyName) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, KmsError>> + Send + 'static,
    {
        let mut failure = ArchiveError::Unaccepted(Some(cmk.to_string()));
        for replica in self.accepted.iter().filter(|accepted| accepted.is_same_key(cmk)) {
            let error = match wait_on(&self.runtime, call(self.kms.clone(), replica.clone()))? {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let is_denied = error.class == KmsErrorClass::Denied;
            failure = ArchiveError::Kms { cmk: replica.to_string(), source: Box::new(error) };
            if is_denied {
                break;
            }
        }
        Err(failure)
    }
}
