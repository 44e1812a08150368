//! A simulated key in three Regions, for tests and simulations.

use std::time::Duration;

use super::{Observation, WatchedKey};
use coffer_keyring::health::Verdict;
use coffer_keyring::kms::{KeyName, KeyState, Region, help_codes};

/// The ARN of a multi-Region key in the Region `home()`.
pub(crate) const MULTI: &str =
    "arn:aws:kms:eu-central-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef";
pub(crate) fn home() -> Region {
    Region::parse("eu-central-1").unwrap()
}

pub(crate) fn away() -> Region {
    Region::parse("eu-west-1").unwrap()
}

pub(crate) fn far() -> Region {
    Region::parse("us-east-1").unwrap()
}

pub(crate) fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// Builds the watched key with this ARN and these Regions, without a standby key.
pub(crate) fn key(arn: &str, regions: &[Region]) -> WatchedKey {
    WatchedKey {
        cmk: KeyName::parse(arn).unwrap(),
        regions: regions.to_vec(),
        settings_version: 1,
        standby: None,
    }
}

/// How a simulated Region answers a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(test), expect(dead_code, reason = "some answers occur only in unit tests"))]
pub(crate) enum Answer {
    /// Access is granted.
    Works,
    /// The connection is refused at once.
    Out,
    /// No answer: the probe times out.
    Silent,
    /// The key is disabled, which denies all members.
    Disabled,
    /// This member's permissions don't allow access.
    NoAccess,
    /// The key is not found.
    Missing,
    /// AWS does not know the credentials.
    Unknown,
    /// The request is throttled, so the probe is inconclusive.
    Throttled,
    /// The key can't decrypt the wrapped master key.
    Wrong,
    /// The endpoint resolves to a public address, which is refused.
    Public,
}

impl Answer {
    /// Builds the observation of a probe of `region` that started at `asked` and got this answer.
    pub(crate) fn observe(self, region: &Region, asked: Duration) -> Observation {
        let (verdict, code) = match self {
            Self::Works => (Verdict::Accessible, ""),
            Self::Out => (Verdict::Unreachable, "DispatchFailure"),
            Self::Silent => (Verdict::Unreachable, "TimeoutError"),
            Self::Disabled => (Verdict::Denied, "DisabledException"),
            Self::NoAccess => (Verdict::Denied, "AccessDeniedException"),
            Self::Missing => (Verdict::Denied, "NotFoundException"),
            Self::Unknown => (Verdict::Denied, "UnrecognizedClientException"),
            Self::Throttled => (Verdict::NoVerdict, "ThrottlingException"),
            Self::Wrong => (Verdict::Misconfigured, "InvalidCiphertextException"),
            Self::Public => (Verdict::Misconfigured, "PublicEndpoint"),
        };
        Observation {
            cut: matches!(self, Self::Out | Self::Silent | Self::Public),
            fact: self == Self::Disabled,
            code: code.to_owned(),
            help: if self == Self::Public { help_codes::PUBLIC_ENDPOINT } else { "" },
            key_state: (self == Self::Disabled).then_some(KeyState::Disabled),
            ..Observation::bare(region, verdict, asked)
        }
    }

    /// Returns how long a probe with this answer takes.
    pub(crate) fn takes(self) -> Duration {
        match self {
            Self::Silent => secs(5),
            _ => Duration::from_millis(50),
        }
    }
}
