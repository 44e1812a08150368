//! Rejected requests.

use std::borrow::Cow;
use std::fmt;

use bson::{Bson, Document};
use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, decode_document};
use coffer_proto::internal::v1::CommandError;

use crate::failed_validation;

/// How the message of a duplicate key starts.
const DUPLICATE: &str = "E11000 duplicate key error ";

/// Limit on the characters of a value in a message: more than an e-mail address has. `keyValue` is complete.
const MAX_SHOWN_CHARS: usize = 256;

/// What the request fails at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// At itself: it is wrong whatever the data.
    Request,
    /// It conflicts with the current data.
    State,
    /// At something that is not there.
    NotFound,
    /// It conflicts with something that exists.
    Exists,
}

/// Why a request cannot be done, with MongoDB's error code.
#[derive(Clone, PartialEq, Eq)]
pub struct Refusal {
    /// What it fails at.
    pub kind: RefusalKind,
    /// MongoDB's number.
    pub code: i32,
    /// MongoDB's name of the number.
    pub code_name: Cow<'static, str>,
    /// For the caller alone: it may name what they sent.
    pub message: String,
    /// MongoDB's additional error details, as a BSON document; empty for most errors. Only for the caller.
    pub details: Bytes,
}

impl Refusal {
    /// An argument outside of documents that makes no sense.
    pub fn argument(message: impl Into<String>) -> Self {
        DocumentError::bad_value(message).into()
    }

    /// One of MongoDB's errors that only commands have.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        DocumentError::new(code, message).into()
    }

    /// What is not possible in the current state of the replica set.
    pub fn not_now(message: impl Into<String>) -> Self {
        Self { kind: RefusalKind::State, ..DocumentError::illegal_operation(message).into() }
    }

    /// No such database or collection.
    pub fn namespace_not_found(message: impl Into<String>) -> Self {
        Self { kind: RefusalKind::NotFound, ..DocumentError::namespace_not_found(message).into() }
    }

    /// What applying a command gave. The request itself was checked before, so it failed at the data.
    pub fn from_command(error: CommandError) -> Self {
        let CommandError { code, code_name, message, details } = error;
        let kind = match ErrorCode::of(code) {
            Some(ErrorCode::NamespaceNotFound) => RefusalKind::NotFound,
            Some(ErrorCode::NamespaceExists | ErrorCode::DuplicateKey) => RefusalKind::Exists,
            _ => RefusalKind::State,
        };
        let reasons = (code == ErrorCode::DocumentValidationFailure)
            .then(|| failed_validation::message(&details))
            .flatten();
        let message = reasons.unwrap_or(message);
        Self { kind, code, code_name: code_name.into(), message, details }
    }

    /// For a duplicate key, MongoDB's message, from which programs parse the collection, the index and the values.
    /// Other errors are unchanged.
    #[must_use]
    pub fn in_collection(mut self, database: &str, collection: &str) -> Self {
        if self.code == ErrorCode::DuplicateKey
            && let Some((before, stored)) = self.message.split_once(DUPLICATE)
            && let Some((index, _)) =
                stored.strip_prefix("index: ").and_then(|rest| rest.rsplit_once(" dup key: "))
            && let Ok(details) = decode_document(&self.details)
            && let Ok(values) = details.get_document("keyValue")
        {
            let key = show_fields(values);
            self.message = format!(
                "{before}{DUPLICATE}collection: {database}.{collection} index: {index} dup key: {key}"
            );
        }
        self
    }

    /// Whether a transaction that has failed with it can succeed when it runs again.
    pub fn is_transient(&self) -> bool {
        let transient = [
            ErrorCode::LockTimeout,
            ErrorCode::WriteConflict,
            ErrorCode::SnapshotTooOld,
            ErrorCode::SnapshotUnavailable,
            ErrorCode::NoSuchTransaction,
            ErrorCode::PreparedTransactionInProgress,
        ];
        ErrorCode::is_among(self.code, &transient)
    }

    /// Whether the database's tenant is locked or suspended. The records of earlier tries are then out of reach.
    pub fn is_lock(&self) -> bool {
        let locks =
            [ErrorCode::TenantKeyRevoked, ErrorCode::TenantKeyUnavailable, ErrorCode::TenantSuspended];
        ErrorCode::is_among(self.code, &locks)
    }

    /// Whether a lock, a quota or a full disk has kept a write out of the log. Such a barrier can come and go between two
    /// parts of a call.
    pub fn is_barrier(&self) -> bool {
        self.is_lock()
            || ErrorCode::is_among(self.code, &[ErrorCode::TenantQuotaExceeded, ErrorCode::OutOfDiskSpace])
    }

    /// The same with `what` before the message.
    #[must_use]
    pub fn within(mut self, what: impl fmt::Display) -> Self {
        self.message = format!("{what}: {}", self.message);
        self
    }
}

impl From<DocumentError> for Refusal {
    fn from(error: DocumentError) -> Self {
        let DocumentError { code, code_name, message, details } = error;
        let refusal = Self { kind: RefusalKind::Request, code, code_name, message, details: details.into() };
        if refusal.is_barrier() { Self { kind: RefusalKind::State, ..refusal } } else { refusal }
    }
}

/// Without the message, which may name fields.
impl fmt::Debug for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Refusal")
            .field("kind", &self.kind)
            .field("code", &self.code)
            .field("code_name", &self.code_name)
            .finish_non_exhaustive()
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Fields in the notation of MongoDB's messages.
fn show_fields(fields: &Document) -> String {
    let fields: Vec<String> = fields.iter().map(|(name, value)| format!("{name}: {}", show(value))).collect();
    format!("{{ {} }}", fields.join(", "))
}

fn show(value: &Bson) -> String {
    let short = |text: &str| match text.char_indices().nth(MAX_SHOWN_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    };
    match value {
        Bson::String(text) => format!("\"{}\"", short(text)),
        Bson::ObjectId(id) => format!("ObjectId('{id}')"),
        Bson::DateTime(date) => format!("new Date({})", date.timestamp_millis()),
        Bson::Document(fields) => short(&show_fields(fields)),
        other => short(&other.to_string()),
    }
}
