//! A simulated key in three Regions, for tests and simulations.
//!
//! The key stands for the *customer key* (`cmk`) in AWS KMS, which wraps the master key of each member of the replica
//! set. A member *probes* a Region, by using the key there, to learn whether the key's owner still allows access. Tests
//! pass the observations that are built here to the code that decides this, in place of real probes.

use std::time::Duration;

use super::{Observation, WatchedKey};
use coffer_keyring::health::Verdict;
use coffer_keyring::kms::{KeyName, KeyState, Region, help_codes};

/// The ARN of a multi-Region key in the Region `home()`.
pub(crate) const MULTI: &str =
    "arn:aws:kms:eu-central-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef";

/// The Region in the ARN `MULTI`. Tests usually list it first, which makes it the home Region: the one that a member
/// prefers. It says nothing about where the member runs.
pub(crate) fn home() -> Region {
    Region::parse("eu-central-1").unwrap()
}

/// A second Region with a replica of the key, to which a member can fail over.
pub(crate) fn away() -> Region {
    Region::parse("eu-west-1").unwrap()
}

/// A third Region with a replica of the key, which tests usually list last. No distance is simulated: its probes take
/// as long as any other.
pub(crate) fn far() -> Region {
    Region::parse("us-east-1").unwrap()
}

pub(crate) fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// Builds the key that a member monitors, from its ARN and the configured `regions`. Their order is the order of
/// preference, and the first is the home Region. The list need not include the ARN's own Region.
///
/// The key has the first version of the settings that list the Regions, and no standby key, which would stand in while
/// the customer key is unreachable. Panics if `arn` is malformed.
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
    /// The endpoint resolves to a public address, which the member refuses to call because it requires a private
    /// network.
    Public,
}

impl Answer {
    /// Builds the observation of a probe of `region` that got this answer. `asked` is when the probe started, as a time
    /// since the member's start.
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
            // The member is cut off from the Region, so it can't learn there whether access is still allowed.
            cut: matches!(self, Self::Out | Self::Silent | Self::Public),
            // The denial follows from the key's state, so it holds for all members and is reported to peers. The other
            // denials, even "not found", show no state of the key and may concern only this member.
            fact: self == Self::Disabled,
            code: code.to_owned(),
            // The code of the help page that explains the failure to an operator.
            help: if self == Self::Public { help_codes::PUBLIC_ENDPOINT } else { "" },
            key_state: (self == Self::Disabled).then_some(KeyState::Disabled),
            // All other details are absent or false.
            ..Observation::bare(region, verdict, asked)
        }
    }

    /// Returns the simulated time that a probe with this answer takes, without waiting. A silent Region takes 5
    /// seconds, which is the timeout of a real probe (`PROBE_LIMIT`).
    pub(crate) fn takes(self) -> Duration {
        match self {
            Self::Silent => secs(5),
            _ => Duration::from_millis(50),
        }
    }
}
