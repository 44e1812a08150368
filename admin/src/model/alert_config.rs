//! Who is notified of which alerts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use url::Url;

use super::{Id, Moment, Project, Secret, text};
use crate::problem::{Problem, Result, within};

pub const DEFAULT_KEY_AGE_DAYS: u32 = 90;
/// The members' limit.
const MAX_KEY_AGE_DAYS: u32 = 3653;
const MAX_NOTIFIERS: usize = 20;

/// The groups of alerts, by Atlas's event types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AlertType {
    #[serde(rename = "AWS_ENCRYPTION_KEY_INVALID")]
    KeyInvalid,
    #[serde(rename = "ENCRYPTION_AT_REST_KMS_NETWORK_ACCESS_DENIED")]
    KmsUnreachable,
    #[serde(rename = "AWS_ENCRYPTION_KEY_NEEDS_ROTATION")]
    KeyNeedsRotation,
    #[serde(rename = "ENCRYPTION_AT_REST_CONFIG_UPDATE_STALLED")]
    Stalled,
    #[serde(rename = "HOST_DOWN")]
    MemberDown,
    #[serde(rename = "USER_ROLES_CHANGED_AUDIT")]
    OwnersChanged,
    #[serde(rename = "HOST_SECURITY_CHECKUP_NOT_MET")]
    Other,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AlertConfig {
    pub id: Id,
    pub created: Moment,
    pub updated: Moment,
    pub kind: AlertType,
    pub enabled: bool,
    /// The age of the key, for [`AlertType::KeyNeedsRotation`].
    pub days: Option<u32>,
    pub notifiers: Vec<Notifier>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Notifier {
    pub id: Id,
    pub target: Target,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Target {
    Owners,
    Email(String),
    /// Many URLs contain a token.
    Webhook {
        /// Of the URL, so that one receiver in several settings gets each notice once, and all in order.
        fingerprint: Id,
        url: Secret,
        secret: Secret,
    },
}

impl AlertType {
    pub const ALL: [Self; 7] = [
        Self::KeyInvalid,
        Self::KmsUnreachable,
        Self::KeyNeedsRotation,
        Self::Stalled,
        Self::MemberDown,
        Self::OwnersChanged,
        Self::Other,
    ];

    pub fn label(self) -> &'static str {
        match self {
            Self::KeyInvalid => "The key is denied or unusable",
            Self::KmsUnreachable => "KMS is unreachable",
            Self::KeyNeedsRotation => "The key is due for rotation",
            Self::Stalled => "A rotation or change is held up",
            Self::MemberDown => "A member is down or sealed",
            Self::OwnersChanged => "Owners or database users change",
            Self::Other => "Any other alert",
        }
    }
}

impl AlertConfig {
    pub fn new(kind: AlertType, targets: Vec<Target>) -> Self {
        let notifiers = targets.into_iter().map(|target| Notifier { id: Id::generate(), target }).collect();
        let now = Moment::now();
        let days = (kind == AlertType::KeyNeedsRotation).then_some(DEFAULT_KEY_AGE_DAYS);
        Self { id: Id::generate(), created: now, updated: now, kind, enabled: true, days, notifiers }
    }

    pub fn check(&self) -> Result<()> {
        if self.days.is_some() != (self.kind == AlertType::KeyNeedsRotation) {
            return Err(Problem::invalid("Only the alert about the key's age has a threshold."));
        }
        if self.days.is_some_and(|days| !(1..=MAX_KEY_AGE_DAYS).contains(&days)) {
            return Err(Problem::invalid(format!(
                "The age of the key must be 1 to {MAX_KEY_AGE_DAYS} days."
            )));
        }
        within(self.notifiers.len(), MAX_NOTIFIERS, "notifications in an alert setting")
    }
}

impl Target {
    /// Stands for what is not shown.
    pub const MASK: &str = "****";

    /// Every webhook is signed. Without a secret, it gets the one that its URL has in `project`, or a new one.
    pub fn webhook(project: &Project, url: &str, secret: &str) -> Result<Self> {
        let is_usable = |url: &Url| {
            matches!(url.scheme(), "http" | "https") && url.username().is_empty() && url.password().is_none()
        };
        let url = Url::parse(&text("A URL", url, 2000)?).ok().filter(is_usable);
        let url = url.ok_or_else(|| {
            Problem::invalid("Write the webhook's URL like https://example.com/path, without a user.")
        })?;
        let secret = Some(text("A secret", secret, 256)?).filter(|secret| !secret.is_empty());
        let fingerprint = project.id.derive(url.as_str());
        Ok(match (secret, project.webhook(fingerprint)) {
            (None, Some(known)) => known.clone(),
            (secret, _) => Self::Webhook {
                fingerprint,
                url: Secret(url.into()),
                secret: secret.map_or_else(Secret::generate, Secret),
            },
        })
    }

    pub fn fingerprint(&self) -> Option<Id> {
        if let Self::Webhook { fingerprint, .. } = self { Some(*fingerprint) } else { None }
    }
}

/// Without secrets.
impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Owners => f.write_str("project owners"),
            Self::Email(address) => f.write_str(address),
            Self::Webhook { url, .. } => match Url::parse(&url.0) {
                Ok(url) => write!(f, "{}/{}", url.origin().ascii_serialization(), Self::MASK),
                Err(_) => f.write_str("a webhook"),
            },
        }
    }
}
