//! Why a call failed, for every service but AWS, whose own codes are shown.
//!
//! Each provider maps its service's answers to these, and puts the service's words into the message.

use super::{KmsError, KmsErrorClass, help_codes};

macro_rules! causes {
    ($($(#[$doc:meta])* $cause:ident => $class:ident, $help:ident;)*) => {
        /// Why a call failed. Its name is the code of the error.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Cause {
            $($(#[$doc])* $cause,)*
        }

        impl Cause {
            /// The cause with this code.
            pub fn of_code(code: &str) -> Option<Self> {
                match code {
                    $(stringify!($cause) => Some(Self::$cause),)*
                    _ => None,
                }
            }

            /// Its code in statuses, alerts and the audit log.
            pub fn code(self) -> &'static str {
                match self { $(Self::$cause => stringify!($cause),)* }
            }

            /// What a member takes it for.
            pub fn class(self) -> KmsErrorClass {
                match self { $(Self::$cause => KmsErrorClass::$class,)* }
            }

            /// The code of the page that explains it.
            pub fn help_code(self) -> &'static str {
                match self { $(Self::$cause => help_codes::$help,)* }
            }
        }
    };
}

causes! {
    /// The key, or the version of the wrap, is disabled or destroyed. That is the same for all members.
    KeyDisabled => Denied, SERVICE_DENIES;
    /// The key or its engine doesn't exist.
    KeyNotFound => Denied, SERVICE_DENIES;
    /// A valid login may not use the key.
    PermissionDenied => Denied, SERVICE_DENIES;
    /// The service knows who asks, and refuses the login.
    LoginRefused => Denied, SERVICE_DENIES;
    /// The key works, but no longer decrypts this wrap.
    WrapRetired => Denied, WRAP_RETIRED;
    /// No connection, or no whole answer in time.
    ConnectionFailed => Unreachable, SERVICE_UNAVAILABLE;
    /// The server's certificate is not valid for the configured CA, or it refuses this member's.
    TlsFailed => Unreachable, SERVICE_UNAVAILABLE;
    /// The service can't work now, or something else answered.
    ServiceFailed => Unreachable, SERVICE_UNAVAILABLE;
    /// This member's credentials are missing or expired, or the service can't check them.
    LoginFailed => Unreachable, SERVICE_UNAVAILABLE;
    /// Too many requests.
    RateLimited => NoVerdict, SERVICE_UNAVAILABLE;
    /// The member's configuration lacks something, or doesn't allow this server.
    LoginMisconfigured => Misconfigured, SERVICE_MISCONFIGURED;
    /// The key can't wrap with a context.
    WrongKeyKind => Misconfigured, SERVICE_MISCONFIGURED;
    /// A firewall, a perimeter, billing or a setting of the service refuses the request.
    RequestRefused => Misconfigured, SERVICE_MISCONFIGURED;
    /// The service itself refuses, and no rule says whether its owner has revoked the key or something behind it is down.
    /// Its class stops no member, and lets none turn to another Region or to a standby key.
    UnexplainedRefusal => Misconfigured, UNEXPLAINED_REFUSAL;
    /// The key has expired. It still unwraps, but no longer wraps.
    KeyExpired => Misconfigured, SERVICE_MISCONFIGURED;
    /// The wrap is corrupted, forged, or of another context.
    WrapInvalid => Misconfigured, BAD_WRAP;
    /// The service has only public addresses, although a private network is required.
    PublicAddress => Misconfigured, PUBLIC_ENDPOINT;
}

impl Cause {
    /// An error with this cause.
    pub fn error(self, message: impl Into<String>) -> KmsError {
        KmsError::from_code(self.code(), message)
    }
}
