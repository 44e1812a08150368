//! How AWS KMS is reached.

use std::collections::BTreeMap;
use std::time::Duration;

use super::endpoint::{is_safe, literal_address};
use coffer_keyring::kms::{IamArn, IamArnError, KmsError, Region, is_private};

/// How AWS KMS is reached.
#[derive(Clone, Debug, Default)]
pub struct AwsKmsConfig {
    /// Custom endpoints of KMS, per Region: a VPC endpoint, or an emulator on this machine.
    pub endpoints: BTreeMap<Region, String>,
    /// An STS endpoint for all Regions. Default: STS in the members' Region, or in the key's Region if that fails.
    pub sts_endpoint: Option<String>,
    /// The members' Region, if neither the environment nor the instance names one. Requests to an STS endpoint whose name has no
    /// Region are signed for this Region.
    pub sts_region: Option<Region>,
    /// A role to assume for KMS; without one, the credentials of the default chain are used.
    pub assume_role: Option<AssumeRole>,
    /// Limits in time.
    pub timeouts: AwsTimeouts,
    /// Whether to connect only to private addresses: those of interface endpoints (AWS PrivateLink), and of this
    /// machine.
    pub require_private_network: bool,
}

/// A role to assume.
#[derive(Clone, PartialEq, Eq)]
pub struct AssumeRole {
    /// The role's ARN.
    pub arn: String,
    /// The external ID that the role's trust policy requires.
    pub external_id: Option<String>,
    /// The session name in the audit trail, such as `coffer-member-1`.
    pub session_name: String,
}

/// Whether a role's trust policy tells one tenant from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExternalIdCheck {
    /// STS granted the role with the right external ID, and denied it without an ID and with a wrong ID.
    Required,
    /// STS granted the role without an external ID.
    AcceptsNone,
    /// STS granted the role with a wrong external ID.
    AcceptsWrong,
}

impl std::fmt::Debug for AssumeRole {
    /// For AWS the ExternalId is not a secret, but owners treat it as one.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AssumeRole")
            .field("arn", &self.arn)
            .field("external_id", &self.external_id.as_ref().map(|_| "<redacted>"))
            .field("session_name", &self.session_name)
            .finish()
    }
}

/// Limits of a call: time and attempts. A probe has five seconds for credentials, Encrypt and Decrypt together, so each
/// call must take less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AwsTimeouts {
    /// For a connection, including TLS.
    pub connect: Duration,
    /// For one attempt.
    pub attempt: Duration,
    /// For all attempts of one call, including the pauses between them.
    pub total: Duration,
    /// Attempts of one call, 1 to 5.
    pub max_attempts: u32,
}

impl Default for AwsTimeouts {
    /// 1 s, 1.5 s, 3.5 s and two attempts: KMS answers in about 10 ms within a Region and in about 300 ms across the
    /// globe, including three round trips for TLS.
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(1),
            attempt: Duration::from_millis(1500),
            total: Duration::from_millis(3500),
            max_attempts: 2,
        }
    }
}

/// An invalid configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AwsKmsConfigError {
    /// The endpoint is not a URL, or would receive keys without encryption.
    #[error(
        "invalid endpoint `{0}`: it must start with https://, or with http:// and an address of this \
         machine (127.0.0.1, [::1] or localhost), because keys or data are sent to it"
    )]
    Endpoint(String),
    /// Contradictory time limits.
    #[error("the KMS timeouts must be positive, with connect ≤ attempt ≤ total and 1 to 5 attempts")]
    Timeouts,
    /// A public endpoint address, with private addresses required.
    #[error(
        "the endpoint `{0}` has a public address, but a private network is required: use an interface \
         endpoint (AWS PrivateLink)"
    )]
    PublicEndpoint(String),
    /// Not the ARN of a role.
    #[error(transparent)]
    Role(#[from] IamArnError),
    /// A session name that STS rejects.
    #[error("invalid session name `{0}`: use 2 to 64 letters, digits and _+=,.@-")]
    SessionName(String),
    /// The program was built without the feature `sdk`.
    #[error(
        "this program was built without the AWS SDK, as `make demo` and `make test` do: use that of `make build`"
    )]
    WithoutSdk,
}

impl From<AwsKmsConfigError> for KmsError {
    fn from(error: AwsKmsConfigError) -> Self {
        Self::misconfigured("InvalidConfiguration", error.to_string())
    }
}

impl AwsKmsConfig {
    /// Checks everything that needs no request to AWS.
    ///
    /// # Errors
    /// The first invalid value.
    pub fn check(&self) -> Result<(), AwsKmsConfigError> {
        self.endpoints.values().chain(&self.sts_endpoint).try_for_each(|url| self.check_endpoint(url))?;
        let AwsTimeouts { connect, attempt, total, max_attempts } = self.timeouts;
        let ordered = !connect.is_zero() && connect <= attempt && attempt <= total;
        if !ordered || !(1..=5).contains(&max_attempts) {
            return Err(AwsKmsConfigError::Timeouts);
        }
        if let Some(role) = &self.assume_role {
            IamArn::parse_role(&role.arn)?;
            let allowed = |c: u8| c.is_ascii_alphanumeric() || b"_+=,.@-".contains(&c);
            let name = &role.session_name;
            if !(2..=64).contains(&name.len()) || !name.bytes().all(allowed) {
                return Err(AwsKmsConfigError::SessionName(name.clone()));
            }
        }
        Ok(())
    }

    pub(super) fn check_endpoint(&self, endpoint: &str) -> Result<(), AwsKmsConfigError> {
        if !is_safe(endpoint) {
            return Err(AwsKmsConfigError::Endpoint(endpoint.to_owned()));
        }
        // Names are checked when they are resolved; addresses never are.
        let public = literal_address(endpoint).is_some_and(|address| !is_private(address));
        if self.require_private_network && public {
            return Err(AwsKmsConfigError::PublicEndpoint(endpoint.to_owned()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_public_address_is_no_private_network() {
        let refused = |endpoint: &str| {
            let sts_endpoint = Some(endpoint.to_owned());
            let config =
                AwsKmsConfig { sts_endpoint, require_private_network: true, ..AwsKmsConfig::default() };
            config.check().is_err()
        };
        for public in ["https://52.94.1.1", "https://52.94.1.1:443/x", "https://[2600:1f00::1]:443"] {
            assert!(refused(public), "{public}");
        }
        for other in
            ["https://10.0.0.7", "https://[fd00::7]", "http://127.0.0.1:4566", "https://sts.example.com"]
        {
            assert!(!refused(other), "{other}");
        }
    }

    #[test]
    fn what_cannot_be_meant_is_refused() {
        let config = AwsKmsConfig::default();
        assert_eq!(config.check(), Ok(()));
        let mut slow = config.clone();
        slow.timeouts.connect = Duration::from_secs(9);
        assert_eq!(slow.check(), Err(AwsKmsConfigError::Timeouts));
        let role = |arn: &str, session_name: &str| AwsKmsConfig {
            assume_role: Some(AssumeRole {
                arn: arn.to_owned(),
                external_id: None,
                session_name: session_name.to_owned(),
            }),
            ..AwsKmsConfig::default()
        };
        assert_eq!(role("arn:aws:iam::111122223333:role/coffer", "coffer-1").check(), Ok(()));
        assert_matches!(role("coffer", "coffer-1").check(), Err(AwsKmsConfigError::Role(_)));
        assert_matches!(
            role("arn:aws:iam::111122223333:role/coffer", "a b").check(),
            Err(AwsKmsConfigError::SessionName(_))
        );
    }
}
