//! The decisions of a running member.

use std::fmt;
use std::time::Duration;

use coffer_keyring::kms::Region;

/// The decision of a running member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessState {
    /// Serve.
    Serve,
    /// Serve, and report a problem.
    Degraded,
    /// Shut down.
    ShutDown(Stop),
}

/// Why a member shuts down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Its own probes were denied, and this was confirmed.
    Denied {
        /// Where.
        region: Region,
        /// The service's code of the last denial.
        code: String,
    },
    /// A peer reported a denial, and this member can't reach that Region.
    Reported {
        /// Where.
        region: Region,
        /// The member that reported it.
        by: u64,
    },
    /// The home Region was unreachable for the configured time.
    Silent {
        /// Home.
        region: Region,
        /// The limit.
        limit: Duration,
    },
}

impl Stop {
    /// The affected Region.
    pub fn region(&self) -> &Region {
        match self {
            Self::Denied { region, .. } | Self::Reported { region, .. } | Self::Silent { region, .. } => {
                region
            }
        }
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Denied { region, code } => {
                write!(f, "access to the customer key in {region} was revoked ({code})")
            }
            Self::Reported { region, by } => write!(
                f,
                "access to the customer key in {region} was revoked, as reported by member {by}; this \
                 member can't reach it there"
            ),
            Self::Silent { region, limit } => write!(
                f,
                "the home Region {region} of the customer key did not answer for {} s, the limit set by \
                 health.max_unreachable",
                limit.as_secs_f64()
            ),
        }
    }
}
