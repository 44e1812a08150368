//! The error for a request that is rejected because of its content or the current data, with MongoDB's error code.

use std::borrow::Cow;
use std::fmt;

use bson::{Bson, Document};
use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, decode_document};
use coffer_proto::internal::v1::CommandError;

use crate::failed_validation;

/// The start of the message of a duplicate key error.
const DUPLICATE: &str = "E11000 duplicate key error ";

/// The maximum number of characters of a value in a message, enough for any e-mail address. `keyValue` in the details
/// has the complete value.
const MAX_SHOWN_CHARS: usize = 256;

/// The general cause of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// The request itself is invalid, whatever the data.
    Request,
    /// The request conflicts with the current data or state of the replica set.
    State,
    /// The request refers to something that doesn't exist.
    NotFound,
    /// The request would create something that already exists.
    Exists,
}

/// Why a request was rejected, with MongoDB's error code.
#[derive(Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The general cause.
    pub kind: RefusalKind,
    /// MongoDB's error code.
    pub code: i32,
    /// MongoDB's name for the code.
    pub code_name: Cow<'static, str>,
    /// The message for the client. Don't log it, because it may contain names and values that the client sent.
    pub message: String,
    /// MongoDB's additional error details, as a BSON document; empty for most errors. Don't log them, because they may
    /// contain the client's data.
    pub details: Bytes,
}

impl Refusal {
    /// A `BadValue` refusal, for an invalid argument that is not part of a document.
    pub fn argument(message: impl Into<String>) -> Self {
        DocumentError::bad_value(message).into()
    }

    /// A refusal with any of MongoDB's codes, for the errors of commands that have no constructor of their own.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        DocumentError::new(code, message).into()
    }

    /// An `IllegalOperation` refusal, for a request that is not possible in the current state of the replica set.
    pub fn not_now(message: impl Into<String>) -> Self {
        Self { kind: RefusalKind::State, ..DocumentError::illegal_operation(message).into() }
    }

    /// A `NamespaceNotFound` refusal, for a database or collection that doesn't exist.
    pub fn namespace_not_found(message: impl Into<String>) -> Self {
        Self { kind: RefusalKind::NotFound, ..DocumentError::namespace_not_found(message).into() }
    }

    /// Converts the error of an applied command. The request was validated before it was proposed, so the cause is the
    /// data, and the kind is never `Request`. A failed validation gets a message that names the fields and rules.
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

    /// Rewrites the message of a duplicate key error into MongoDB's form, from which programs parse the collection, the
    /// index and the values. Other refusals are returned unchanged.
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

    /// Whether a transaction that has failed with this refusal can succeed when it is run again.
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

    /// Whether the refusal says that the database is damaged, or its tenant locked or suspended. The retry records of earlier
    /// attempts can't be read then.
    pub fn is_lock(&self) -> bool {
        let locks = [
            ErrorCode::TenantKeyRevoked,
            ErrorCode::TenantKeyUnavailable,
            ErrorCode::TenantSuspended,
            ErrorCode::DatabaseDamaged,
        ];
        ErrorCode::is_among(self.code, &locks)
    }

    /// Whether a tenant's lock or restore, a quota, a full disk or `killOp` has kept a write out of the log. Such a barrier can appear or
    /// disappear between two parts of a call. It is unrelated to the barriers that order writes in a sequencer.
    pub fn is_barrier(&self) -> bool {
        self.is_lock()
            || ErrorCode::is_among(
                self.code,
                &[
                    ErrorCode::TenantRestored,
                    ErrorCode::TenantQuotaExceeded,
                    ErrorCode::OutOfDiskSpace,
                    ErrorCode::Interrupted,
                ],
            )
    }

    /// Returns the refusal with `what` and a colon in front of its message.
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

/// Omits the message and the details, which may contain the client's data.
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

/// Formats a document as MongoDB does in error messages, such as `{ a: 1, b: "x" }`.
fn show_fields(fields: &Document) -> String {
    let fields: Vec<String> = fields.iter().map(|(name, value)| format!("{name}: {}", show(value))).collect();
    format!("{{ {} }}", fields.join(", "))
}

/// Formats a value as MongoDB does in error messages, shortened to `MAX_SHOWN_CHARS` characters.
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
