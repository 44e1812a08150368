//! Alerts about the customer key.

use std::fmt;

use coffer_keyring::kms::{Region, help_codes};

/// The kind of an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AlertKind {
    /// A revocation is confirmed, and the member shuts down.
    Revoked,
    /// Access was denied in a Region that the member depends on, and has not been granted there since.
    DenialPending,
    /// The active Region is unreachable, or for a sealed member the home Region.
    KmsUnreachable,
    /// The key can't be used as configured.
    KmsMisconfigured,
    /// Several probes in a row were throttled or otherwise inconclusive.
    KmsThrottled,
    /// This machine's clock differs too much from the key service's.
    Clock,
    /// The member uses a fallback Region or the standby key, without an operator having chosen it.
    FailedOver,
    /// A fallback Region or the standby key can't be used, so a failover there would fail.
    ReplicaUnusable,
    /// An operator overrode the Region of this member.
    Override,
    /// Encrypt and Decrypt succeed, but DescribeKey is denied.
    DescribeDenied,
    /// The key service has a public address, but `encryption.require_private_network` is set.
    PublicEndpoint,
    /// The home Region is unreachable, and the member will shut down when `health.max_unreachable` has passed.
    HomeSilent,
}

impl AlertKind {
    /// Returns the kind of alert for a `Misconfigured` verdict with the help code `help`. A refused public address has
    /// a kind of its own.
    pub(super) fn of_misconfiguration(help: &str) -> Self {
        if help == help_codes::PUBLIC_ENDPOINT { Self::PublicEndpoint } else { Self::KmsMisconfigured }
    }

    /// Returns the name of this kind in alerts and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Revoked => "revoked",
            Self::DenialPending => "denial_pending",
            Self::KmsUnreachable => "kms_unreachable",
            Self::KmsMisconfigured => "kms_misconfigured",
            Self::KmsThrottled => "kms_throttled",
            Self::Clock => "clock",
            Self::FailedOver => "failed_over",
            Self::ReplicaUnusable => "replica_unusable",
            Self::Override => "override",
            Self::DescribeDenied => "describe_denied",
            Self::PublicEndpoint => "public_endpoint",
            Self::HomeSilent => "home_silent",
        }
    }

    /// Whether an operator must act now: the member stops, may stop, or can't restart.
    pub fn is_critical(self) -> bool {
        match self {
            Self::Revoked
            | Self::DenialPending
            | Self::KmsMisconfigured
            | Self::KmsUnreachable
            | Self::PublicEndpoint
            | Self::HomeSilent => true,
            Self::KmsThrottled
            | Self::Clock
            | Self::FailedOver
            | Self::ReplicaUnusable
            | Self::Override
            | Self::DescribeDenied => false,
        }
    }

    /// Whether an alert of this kind makes a serving member report itself as degraded.
    pub fn degrades(self) -> bool {
        match self {
            Self::Revoked
            | Self::DenialPending
            | Self::KmsUnreachable
            | Self::KmsMisconfigured
            | Self::PublicEndpoint
            | Self::FailedOver => true,
            // The outage behind `HomeSilent` already degrades the member through another alert, such as
            // `KmsUnreachable` or `FailedOver`.
            Self::HomeSilent
            | Self::KmsThrottled
            | Self::Clock
            | Self::ReplicaUnusable
            | Self::Override
            | Self::DescribeDenied => false,
        }
    }
}

/// A problem with the customer key or the standby key. The alert is raised for as long as the problem lasts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alert {
    /// The kind of problem.
    pub kind: AlertKind,
    /// The affected Region, or the placeholder Region of the standby key.
    pub region: Region,
    /// The service's error code, or empty if there is none. After an unexplained refusal, this includes the service's
    /// message.
    pub code: String,
    /// The code of the help page that explains the problem.
    pub help: &'static str,
}

impl fmt::Display for Alert {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { region, code, .. } = self;
        let is_standby = region.is_standby();
        let key =
            if is_standby { "the standby key".to_owned() } else { format!("the customer key in {region}") };
        match self.kind {
            AlertKind::Revoked => write!(f, "access to {key} was revoked"),
            AlertKind::DenialPending => {
                write!(f, "access to {key} is denied; the denial is not confirmed yet")
            }
            AlertKind::KmsUnreachable => write!(f, "{key} is unreachable"),
            AlertKind::KmsMisconfigured if self.help == help_codes::UNEXPLAINED_REFUSAL => {
                write!(f, "{key} is refused for an unknown reason")
            }
            AlertKind::KmsMisconfigured => write!(f, "{key} can't be used as configured"),
            AlertKind::KmsThrottled if is_standby => write!(f, "the service of {key} is throttling requests"),
            AlertKind::KmsThrottled => write!(f, "KMS in {region} is throttling requests"),
            AlertKind::Clock => {
                write!(f, "this machine's clock is wrong, compared with that of KMS in {region}")
            }
            AlertKind::FailedOver if is_standby => {
                write!(f, "{key} is used, because the customer key is unreachable")
            }
            AlertKind::FailedOver => {
                write!(f, "the customer key is used in {region} instead of its home Region")
            }
            AlertKind::ReplicaUnusable if is_standby => write!(f, "{key} can't be used"),
            AlertKind::ReplicaUnusable => {
                write!(f, "failover to {region} is not possible: the key can't be used there")
            }
            AlertKind::Override => {
                write!(f, "an operator has overridden the Region on this member with {region}")
            }
            AlertKind::DescribeDenied => write!(f, "{key} works, but its state can't be read"),
            AlertKind::PublicEndpoint => {
                write!(f, "{key} has a public address, but a private network is required")
            }
            AlertKind::HomeSilent => {
                write!(f, "this member will shut down if {key} stays unreachable (health.max_unreachable)")
            }
        }?;
        if code.is_empty() { Ok(()) } else { write!(f, " ({code})") }
    }
}
