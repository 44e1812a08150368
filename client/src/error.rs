//! Errors of the driver.

use std::fmt;
use std::time::Duration;

use coffer_proto::ErrorCode;

/// The result of a call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why one member did not serve a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointFailure {
    /// The member's address, as known to the driver.
    pub endpoint: String,
    /// Its answer, or the connection error.
    pub reason: String,
    /// Whether the connection succeeded. If not, nothing listens there or the network is interrupted.
    pub connected: bool,
}

impl fmt::Display for EndpointFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.endpoint, self.reason)
    }
}

/// A call that failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The replica set refused the request. Nothing was changed.
    #[error("{message} ({})", name(.code_name, *.code, .help_code.as_deref()))]
    Refused {
        /// MongoDB's error code; 0 if there is none.
        code: i32,
        /// MongoDB's name of the code, or Coffer's own reason.
        code_name: String,
        /// The error message.
        message: String,
        /// The code of the help page, such as CK0034, if there is one.
        help_code: Option<String>,
    },
    /// The driver rejected the request before sending it.
    #[error("{0}")]
    Invalid(String),
    /// No member, or no leader, could be reached within the time limit. Nothing was changed.
    #[error(
        "no member could {} within {}: {}",
        if answered(.endpoints) { "serve the request" } else { "be reached" }, seconds(.after), list(.endpoints)
    )]
    Unreachable {
        /// The time spent.
        after: Duration,
        /// The last error of each member that was tried.
        endpoints: Vec<EndpointFailure>,
    },
    /// Every member that answered is sealed and waits for the customer key. Nothing was changed.
    #[error(
        "all members that answered are sealed: they wait for the customer key in KMS, and resume when it \
         is available: {}", list(.endpoints)
    )]
    Sealed {
        /// The last error of each member that was tried.
        endpoints: Vec<EndpointFailure>,
    },
    /// The members were overloaded until the deadline. Nothing was changed.
    #[error("the replica set was overloaded for {}: {message}", seconds(.after))]
    Overloaded {
        /// The time spent.
        after: Duration,
        /// The last answer.
        message: String,
    },
    /// The write may or may not have taken effect, or may still do so. Read the data to find out; retrying it as a new
    /// write may apply it twice.
    #[error("the outcome of the write is unknown after {}: {last}", seconds(.after))]
    OutcomeUnknown {
        /// The time spent.
        after: Duration,
        /// The error of the last try.
        last: String,
    },
    /// The driver has given up a transaction, which can succeed when it runs again. Nothing was changed.
    #[error("the transaction was aborted: {0}; run it again")]
    TransactionAborted(String),
    /// A cursor failed after its first batch. The documents returned so far are valid and from one snapshot.
    #[error("the cursor failed after {}: {reason}; run the query again", documents(*.delivered))]
    CursorBroken {
        /// The number of documents returned.
        delivered: u64,
        /// The error.
        reason: String,
    },
    /// An internal error of a member; see its log.
    #[error("{endpoint}: {message}{}", look_into_log(.message))]
    Fault {
        /// The member's address.
        endpoint: String,
        /// The message.
        message: String,
    },
    /// A reply violates the protocol.
    #[error("invalid reply from a member: {0}")]
    BadAnswer(String),
    /// A write in several batches failed; earlier batches are stored.
    #[error("{} {} inserted before: {source}", documents(*.done), if *.done == 1 { "was" } else { "were" })]
    Partial {
        /// The number of documents that earlier batches inserted.
        done: u64,
        /// The error that ended it.
        source: Box<Error>,
    },
    /// The driver has stopped waiting for work that made no progress. The members have not cancelled the work.
    #[error("{work} has made no progress for {}; it has not been cancelled", seconds(.after))]
    Stalled {
        /// What the driver has waited for.
        work: String,
        /// The time since its last progress.
        after: Duration,
    },
}

/// Kinds of [`Error`], for decisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorKind {
    /// The request is refused, however often it is sent.
    Refused,
    /// The driver was used incorrectly.
    Usage,
    /// The replica set is unreachable or cannot serve requests.
    Unreachable,
    /// The replica set waits for its key.
    Sealed,
    /// A write may or may not have taken effect.
    OutcomeUnknown,
    /// A member has an internal error or speaks another protocol.
    Fault,
}

impl ErrorKind {
    /// The exit status of a command that fails with this error: 1 refused, 2 usage, 3 unreachable or sealed.
    pub fn exit_status(self) -> u8 {
        match self {
            Self::Refused | Self::Fault => 1,
            Self::Usage => 2,
            Self::Unreachable | Self::Sealed | Self::OutcomeUnknown => 3,
        }
    }
}

impl Error {
    /// The kind of the error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Refused { .. } | Self::TransactionAborted(_) => ErrorKind::Refused,
            Self::Invalid(_) => ErrorKind::Usage,
            Self::Unreachable { .. }
            | Self::Overloaded { .. }
            | Self::CursorBroken { .. }
            | Self::Stalled { .. } => ErrorKind::Unreachable,
            Self::Sealed { .. } => ErrorKind::Sealed,
            Self::OutcomeUnknown { .. } => ErrorKind::OutcomeUnknown,
            Self::Fault { .. } | Self::BadAnswer(_) => ErrorKind::Fault,
            Self::Partial { source, .. } => source.kind(),
        }
    }

    /// MongoDB's error code, if the replica set refused the call with one.
    pub fn code(&self) -> Option<i32> {
        match self {
            Self::Refused { code, .. } if *code != 0 => Some(*code),
            Self::Partial { source, .. } => source.code(),
            _ => None,
        }
    }

    /// Whether a transaction that has failed with it can succeed when it runs again: it has met another write, or its
    /// leader has changed.
    pub fn is_transient(&self) -> bool {
        const CODES: &[ErrorCode] = &[ErrorCode::WriteConflict, ErrorCode::NoSuchTransaction];
        match self {
            Self::Partial { source, .. } => source.is_transient(),
            Self::TransactionAborted(_) => true,
            _ => self.code().is_some_and(|code| ErrorCode::is_among(code, CODES)),
        }
    }

    /// The code of the help page, if the replica set refused the call with one.
    pub fn help_code(&self) -> Option<&str> {
        match self {
            Self::Refused { help_code, .. } => help_code.as_deref(),
            Self::Partial { source, .. } => source.help_code(),
            _ => None,
        }
    }
}

fn name(code_name: &str, code: i32, help_code: Option<&str>) -> String {
    if let Some(help_code) = help_code {
        return help_code.to_owned();
    }
    if code == 0 { code_name.to_lowercase().replace('_', " ") } else { format!("{code_name}, code {code}") }
}

fn documents(count: u64) -> String {
    format!("{count} document{}", if count == 1 { "" } else { "s" })
}

/// Refers to the member's log, unless the message does.
fn look_into_log(message: &str) -> &'static str {
    if message.contains("see its log") { "" } else { "; see the log of that member" }
}

fn seconds(duration: &Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

fn answered(endpoints: &[EndpointFailure]) -> bool {
    endpoints.iter().any(|failure| failure.connected)
}

fn list(endpoints: &[EndpointFailure]) -> String {
    if endpoints.is_empty() {
        return "no member was tried".to_owned();
    }
    endpoints.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_its_exit_status() {
        let refuse = |code, code_name: &str, help_code: Option<&str>| Error::Refused {
            code,
            code_name: code_name.into(),
            message: "no".into(),
            help_code: help_code.map(str::to_owned),
        };
        let refused = refuse(11000, "DuplicateKey", None);
        assert_eq!((refused.kind().exit_status(), refused.code()), (1, Some(11000)));
        assert_eq!(refused.to_string(), "no (DuplicateKey, code 11000)");
        let refused = refuse(0, "STALE_RETRY_TOKEN", None);
        assert_eq!((refused.to_string().as_str(), refused.code()), ("no (stale retry token)", None));
        let refused = refuse(0, "REFUSED", Some("CK0034"));
        assert_eq!((refused.to_string().as_str(), refused.help_code()), ("no (CK0034)", Some("CK0034")));
        let fault =
            |message: &str| Error::Fault { endpoint: "a:1".into(), message: message.into() }.to_string();
        assert_eq!(
            fault("internal error of this member: see its log"),
            "a:1: internal error of this member: see its log"
        );
        assert_eq!(fault("data loss"), "a:1: data loss; see the log of that member");
        assert_eq!(Error::Invalid("no".into()).kind().exit_status(), 2);
        assert_eq!(Error::Sealed { endpoints: vec![] }.kind().exit_status(), 3);
        let unknown = Error::OutcomeUnknown { after: Duration::from_secs(1), last: "cut".into() };
        assert_eq!(unknown.kind().exit_status(), 3);
        let partial = Error::Partial { done: 7, source: Box::new(unknown) };
        assert_eq!(partial.kind(), ErrorKind::OutcomeUnknown);
        assert_eq!(
            partial.to_string(),
            "7 documents were inserted before: the outcome of the write is unknown after 1.0 s: cut"
        );
    }

    #[test]
    fn an_unreachable_set_names_every_member() {
        let text = |connected: bool| {
            let failure = |endpoint: &str, connected| EndpointFailure {
                endpoint: endpoint.into(),
                reason: "gone".into(),
                connected,
            };
            let endpoints = vec![failure("a:1", false), failure("b:2", connected)];
            Error::Unreachable { after: Duration::from_millis(2500), endpoints }.to_string()
        };
        assert_eq!(text(true), "no member could serve the request within 2.5 s: a:1: gone; b:2: gone");
        assert_eq!(text(false), "no member could be reached within 2.5 s: a:1: gone; b:2: gone");
    }
}
