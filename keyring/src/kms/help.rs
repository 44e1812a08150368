//! Assigns help pages to errors.

use super::{KeyState, KmsError, KmsErrorClass};

/// Codes of the help pages used by this crate; `coffer explain CODE` shows a page.
pub mod codes {
    /// The key is disabled.
    pub const KEY_DISABLED: &str = "CK0001";
    /// The key is scheduled for deletion, or its imported material was deleted.
    pub const KEY_PENDING: &str = "CK0002";
    /// A policy denies the call.
    pub const ACCESS_DENIED: &str = "CK0003";
    /// The role can't be assumed.
    pub const ROLE_DENIED: &str = "CK0004";
    /// AWS doesn't know the credentials, or they were changed.
    pub const CREDENTIALS_REVOKED: &str = "CK0005";
    /// There is no such key.
    pub const KEY_NOT_FOUND: &str = "CK0006";
    /// Vault, Google, Azure or a KMIP server denies access.
    pub const SERVICE_DENIES: &str = "CK0007";
    /// The key no longer decrypts the stored wrap.
    pub const WRAP_RETIRED: &str = "CK0008";
    /// The service doesn't answer, or is unavailable.
    pub const UNREACHABLE: &str = "CK0010";
    /// No credentials are available.
    pub const NO_CREDENTIALS: &str = "CK0011";
    /// The service throttles requests.
    pub const THROTTLED: &str = "CK0012";
    /// This machine's clock is wrong.
    pub const CLOCK: &str = "CK0013";
    /// The key is in a custom or external key store.
    pub const CUSTOM_KEY_STORE: &str = "CK0014";
    /// An unknown error.
    pub const UNKNOWN_ERROR: &str = "CK0015";
    /// Vault, Google, Azure or a KMIP server can't be reached, or nobody can log in.
    pub const SERVICE_UNAVAILABLE: &str = "CK0016";
    /// A wrapped key that can't be decrypted.
    pub const BAD_WRAP: &str = "CK0020";
    /// An asymmetric or HMAC key.
    pub const WRONG_KIND: &str = "CK0021";
    /// A single-Region key, used in another Region.
    pub const SINGLE_REGION: &str = "CK0022";
    /// Not the full ARN of a key.
    pub const MALFORMED_ARN: &str = "CK0023";
    /// A Region without a replica of the key.
    pub const NO_REPLICA: &str = "CK0024";
    /// Another key than the one that wrapped.
    pub const OTHER_KEY: &str = "CK0025";
    /// A public address, although a private network is required.
    pub const PUBLIC_ENDPOINT: &str = "CK0026";
    /// An invalid value of a setting.
    pub const BAD_SETTING: &str = "CK0027";
    /// A key of Vault, Google, Azure or a KMIP server can't be used as configured.
    pub const SERVICE_MISCONFIGURED: &str = "CK0028";
    /// The service refuses for a reason that Coffer doesn't know.
    pub const UNEXPLAINED_REFUSAL: &str = "CK0029";
}

/// Whether `code` means, in a Region other than home, that the key is not available there at all: there is no replica,
/// or the account has not enabled the Region, in which case AWS does not know its credentials ("Enable or disable AWS
/// Regions in your account" in the Account Management Guide). `known`: AWS knows the same credentials in another
/// Region.
pub fn says_no_replica(code: &str, known: bool) -> bool {
    match code {
        "NotFoundException" | "RegionDisabledException" => true,
        "UnrecognizedClientException" | "InvalidClientTokenId" => known,
        _ => false,
    }
}

impl KmsError {
    /// The code of the help page that explains this error.
    pub fn help_code(&self) -> &'static str {
        if let Some(cause) = self.cause() {
            return cause.help_code();
        }
        match self.code.as_str() {
            _ if self.depends_on_key_state() && self.is_of_pending_key() => codes::KEY_PENDING,
            "DisabledException" => codes::KEY_DISABLED,
            "KMSInvalidStateException" => match &self.key_state {
                Some(KeyState::Disabled) => codes::KEY_DISABLED,
                Some(KeyState::Unavailable) => codes::CUSTOM_KEY_STORE,
                Some(KeyState::Creating | KeyState::Updating) => codes::UNREACHABLE,
                _ => codes::UNKNOWN_ERROR,
            },
            "AccessDeniedException" => codes::ACCESS_DENIED,
            "AccessDenied" => codes::ROLE_DENIED,
            "UnrecognizedClientException"
            | "InvalidClientTokenId"
            | "InvalidSignatureException"
            | "SignatureDoesNotMatch" => match self.class {
                KmsErrorClass::NoVerdict => codes::CLOCK,
                _ => codes::CREDENTIALS_REVOKED,
            },
            "NotFoundException" => codes::KEY_NOT_FOUND,
            "PublicEndpoint" => codes::PUBLIC_ENDPOINT,
            "SignedForAnotherRegion" | "UnusableEndpoint" => codes::BAD_SETTING,
            // The code of STS for a Region that the account has not enabled.
            "RegionDisabledException" => codes::NO_REPLICA,
            "SingleRegionKey" => codes::SINGLE_REGION,
            "IncorrectKeyException" => codes::OTHER_KEY,
            "InvalidCiphertextException" | "CanaryChanged" => codes::BAD_WRAP,
            "InvalidKeyUsageException" => codes::WRONG_KIND,
            "InvalidArnException" => codes::MALFORMED_ARN,
            "CredentialsNotLoaded" | "ExpiredTokenException" | "ExpiredToken" => codes::NO_CREDENTIALS,
            _ if self.class == KmsErrorClass::NoVerdict => codes::THROTTLED,
            _ if self.of_credentials => codes::NO_CREDENTIALS,
            "DispatchFailure"
            | "TimeoutError"
            | "ResponseError"
            | "KeyUnavailableException"
            | "KMSInternalException"
            | "DependencyTimeoutException"
            | "InternalFailure"
            | "ServiceUnavailable"
            | "ServiceUnavailableException" => codes::UNREACHABLE,
            _ => codes::UNKNOWN_ERROR,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::kms::ErrorFacts;

    #[test]
    fn every_error_has_its_page() {
        for (code, page) in [
            ("DisabledException", "CK0001"),
            ("AccessDeniedException", "CK0003"),
            ("AccessDenied", "CK0004"),
            ("UnrecognizedClientException", "CK0005"),
            ("SignatureDoesNotMatch", "CK0005"),
            ("NotFoundException", "CK0006"),
            ("TimeoutError", "CK0010"),
            ("KMSInternalException", "CK0010"),
            ("ExpiredToken", "CK0011"),
            ("CredentialsNotLoaded", "CK0011"),
            ("ThrottlingException", "CK0012"),
            ("SomethingNewException", "CK0015"),
            ("InvalidCiphertextException", "CK0020"),
            ("InvalidKeyUsageException", "CK0021"),
            ("InvalidArnException", "CK0023"),
            ("IncorrectKeyException", "CK0025"),
            ("PublicEndpoint", "CK0026"),
        ] {
            assert_eq!(KmsError::from_code(code, "").help_code(), page, "{code}");
        }
        for (state, page) in [
            (KeyState::PendingDeletion, "CK0002"),
            (KeyState::PendingImport, "CK0002"),
            (KeyState::Disabled, "CK0001"),
            (KeyState::Unavailable, "CK0014"),
            (KeyState::Creating, "CK0010"),
        ] {
            let facts = ErrorFacts {
                code: "KMSInvalidStateException",
                key_state: Some(&state),
                ..ErrorFacts::default()
            };
            assert_eq!(KmsError::new(&facts, "", None).help_code(), page, "{state:?}");
        }
        let facts = ErrorFacts {
            code: "InvalidSignatureException",
            clock_skew: Some(Duration::from_secs(900)),
            ..ErrorFacts::default()
        };
        assert_eq!(KmsError::new(&facts, "", None).help_code(), "CK0013");
    }

    #[test]
    fn an_sts_that_is_out_is_about_credentials() {
        let error = KmsError::from_code("DispatchFailure", "refused").of_credentials();
        assert_eq!(error.help_code(), "CK0011");
        assert!(error.to_string().starts_with("credentials for KMS: DispatchFailure: refused"), "{error}");
        assert_eq!(KmsError::from_code("AccessDenied", "no").of_credentials().help_code(), "CK0004");
    }
}
