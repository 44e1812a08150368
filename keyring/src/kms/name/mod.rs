//! The name of a customer key, in any service.
//!
//! Invariants:
//! - A key has one spelling, so that names can be compared as text.
//! - A name has only characters that are safe in a URL, a shell command and a policy.

mod aws;
mod azure;
mod google;
mod kmip;
mod server;
#[cfg(test)]
mod tests;
mod vault;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use self::aws::KeyArn;
pub use self::azure::{AzureCloud, AzureKey};
pub use self::google::GoogleKey;
pub use self::kmip::KmipKey;
pub use self::server::Server;
pub use self::vault::VaultKey;
use super::{Region, Service};

/// A customer key. It is stored as its text, whose form selects the service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum KeyName {
    /// `arn:aws:kms:REGION:ACCOUNT:key/ID`.
    Aws(KeyArn),
    /// `vault://HOST/MOUNT/KEY`.
    Vault(Box<VaultKey>),
    /// `projects/PROJECT/locations/LOCATION/keyRings/RING/cryptoKeys/KEY`.
    Google(GoogleKey),
    /// `https://VAULT.vault.azure.net/keys/KEY`.
    Azure(Box<AzureKey>),
    /// `kmip://HOST/ID`.
    Kmip(Box<KmipKey>),
}

/// Why a text names no key, or why a key is not in another Region.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyNameError {
    /// The text is no ARN, and doesn't begin like the name of another service's key.
    #[error(
        "`{text}` is not the ARN of a KMS key ({why}); use the full ARN, like {}. Keys of other services \
         begin with vault://, projects/, https:// or kmip://", Service::Aws.example()
    )]
    Malformed {
        /// The text, truncated.
        text: String,
        /// What is wrong with it.
        why: &'static str,
    },
    /// The text begins like a key of `service`. It is not shown, since a URL can contain a password.
    #[error("this is not the name of a key in {} ({why}); write it like {}", service.title(), service.example())]
    Invalid {
        /// The service.
        service: Service,
        /// What is wrong with it.
        why: &'static str,
    },
    /// The key exists only in its own Region.
    #[error(
        "{arn} is a single-Region key: it exists only in {}, not in {wanted}; use a multi-Region key (its \
         id starts with mrk-)", arn.region()
    )]
    SingleRegion {
        /// The key.
        arn: Box<KeyArn>,
        /// The requested Region.
        wanted: Region,
    },
    /// Only AWS has Regions.
    #[error("a key in {} has no Regions: leave out {wanted}", service.title())]
    NoRegions {
        /// The key's service.
        service: Service,
        /// The requested Region.
        wanted: Region,
    },
    /// Nobody chooses the standby key.
    #[error(
        "`standby` is no Region: members use the standby key by themselves while the customer key is \
         unreachable (`coffer kms set-standby`)"
    )]
    Standby,
}

impl KeyName {
    /// Reads a name. A version at the end of a Google or Azure name is dropped: each wrap knows its own.
    ///
    /// # Errors
    /// What is wrong with the text.
    pub fn parse(text: &str) -> Result<Self, KeyNameError> {
        let service = Service::of_name(text);
        let parsed = match service {
            Service::Aws => return KeyArn::parse(text).map(Self::Aws),
            _ if text.len() > MAX_LEN => Err("it is longer than 512 characters"),
            Service::Vault => VaultKey::parse(text).map(|key| Self::Vault(Box::new(key))),
            Service::Google => GoogleKey::parse(text).map(Self::Google),
            Service::Azure => AzureKey::parse(text).map(|key| Self::Azure(Box::new(key))),
            Service::Kmip => KmipKey::parse(text).map(|key| Self::Kmip(Box::new(key))),
        };
        parsed.map_err(|why| KeyNameError::Invalid { service, why })
    }

    /// Who holds the key.
    pub fn service(&self) -> Service {
        match self {
            Self::Aws(_) => Service::Aws,
            Self::Vault(_) => Service::Vault,
            Self::Google(_) => Service::Google,
            Self::Azure(_) => Service::Azure,
            Self::Kmip(_) => Service::Kmip,
        }
    }

    /// The ARN of a key in AWS.
    pub fn as_arn(&self) -> Option<&KeyArn> {
        match self {
            Self::Aws(arn) => Some(arn),
            _ => None,
        }
    }

    /// The Region in an ARN. Every other service has one place, which has the service's name.
    pub fn region(&self) -> &Region {
        self.as_arn().map_or_else(|| self.service().place(), KeyArn::region)
    }

    /// What all replicas of the key have in common: the id in an ARN, or else the whole name.
    pub fn id(&self) -> &str {
        match self {
            Self::Aws(arn) => arn.id(),
            Self::Vault(key) => key.as_str(),
            Self::Google(key) => key.as_str(),
            Self::Azure(key) => key.as_str(),
            Self::Kmip(key) => key.as_str(),
        }
    }

    /// Whether the key can have replicas in other Regions.
    pub fn is_multi_region(&self) -> bool {
        self.as_arn().is_some_and(KeyArn::is_multi_region)
    }

    /// The name of the same key in `region`.
    ///
    /// # Errors
    /// The key can't be there.
    pub fn in_region(&self, region: &Region) -> Result<Self, KeyNameError> {
        match self {
            _ if region.is_standby() => Err(KeyNameError::Standby),
            Self::Aws(arn) => arn.in_region(region).map(Self::Aws),
            _ if region == self.region() => Ok(self.clone()),
            _ => Err(KeyNameError::NoRegions { service: self.service(), wanted: region.clone() }),
        }
    }

    /// Whether both identify the same key: equal, or replicas of one multi-Region key.
    pub fn is_same_key(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Aws(one), Self::Aws(other)) => one.is_same_key(other),
            _ => self == other,
        }
    }
}

/// Longest name.
const MAX_LEN: usize = 512;

/// Whether `part` can stand between two slashes of a path without changing its meaning.
fn is_segment(part: &str) -> bool {
    part.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
        && part.bytes().all(|c| c.is_ascii_alphanumeric() || b"._-".contains(&c))
}

/// `text` without `scheme`, which may be in any case.
pub(super) fn strip_scheme<'a>(text: &'a str, scheme: &str) -> Option<&'a str> {
    text.split_at_checked(scheme.len())
        .filter(|(start, _)| start.eq_ignore_ascii_case(scheme))
        .map(|(_, rest)| rest)
}

impl fmt::Display for KeyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Aws(arn) => arn.fmt(f),
            _ => f.write_str(self.id()),
        }
    }
}

impl FromStr for KeyName {
    type Err = KeyNameError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text)
    }
}

impl TryFrom<String> for KeyName {
    type Error = KeyNameError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text)
    }
}

impl From<KeyName> for String {
    fn from(name: KeyName) -> Self {
        name.to_string()
    }
}
