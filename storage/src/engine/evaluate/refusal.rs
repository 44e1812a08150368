//! Distinguishes errors of a command from errors of this member.
//!
//! The message of a duplicate key is stored for retries, so it must be the same in all releases. The member that
//! answers the caller adds the namespace and the values to it.

use bson::{Document, doc};
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, IndexSpec};
use coffer_proto::internal::v1::{CommandError, CommandResult};

use crate::engine::state::to_bytes;
use crate::error::StorageError;

/// Separates errors of the request from errors of the member: the former are part of the result that all members share,
/// the latter stop this one.
///
/// # Errors
/// Those of the member.
pub fn separate<T>(result: Result<T, StorageError>) -> Result<Result<T, DocumentError>, StorageError> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(StorageError::Document(error)) => Ok(Err(error)),
        Err(error) => Err(error),
    }
}

/// The result of an invalid command.
pub fn refused(error: DocumentError) -> CommandResult {
    CommandResult { error: Some(command_error(error)), ..CommandResult::default() }
}

/// The error in the format of results.
pub fn command_error(error: DocumentError) -> CommandError {
    let DocumentError { code, code_name, message, details } = error;
    CommandError { code, code_name: code_name.into_owned(), message, details: details.into() }
}

/// The error of a document whose `key` already exists in `index`.
pub fn duplicate(index: &IndexSpec, key: &[u8], document: Option<&Document>) -> DocumentError {
    let fields: Vec<&str> = index.key_pattern().keys().map(String::as_str).collect();
    let message = format!(
        "E11000 duplicate key error index: {} dup key: {{ {} }}: another document has the same values there",
        index.name(),
        fields.join(", ")
    );
    let values = match document {
        // Sort keys can't be decoded.
        Some(document) if !index.collation().is_simple() => index.values_with_key(document, key),
        _ => index.key_values(key),
    };
    let details = doc! {"keyPattern": index.key_pattern().clone(), "keyValue": values.unwrap_or_default()};
    DocumentError::new(ErrorCode::DuplicateKey, message).with_details(to_bytes(&details).unwrap_or_default())
}

/// The error of a transaction that has lost, because of `why`.
pub fn write_conflict(why: &str) -> DocumentError {
    DocumentError::new(ErrorCode::WriteConflict, format!("Write conflict: {why}. Run the transaction again"))
}
