//! Shared by typed calls and commands that return documents.

use std::sync::Arc;

use bson::{Bson, DateTime, Document};
use coffer_document::{DocumentError, Hint, Variables, decode_argument, decode_document};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::IndexReference;
use coffer_replica::{Refusal, ServiceError, Serving};
use coffer_storage::{ADMIN, StorageError};

use crate::services::Services;

/// A query has its database from the moment that it is run.
pub const NOT_YET_KNOWN: DatabaseId = ADMIN;

/// Reads from the database with this name. If it doesn't exist, reads from the replica set's own database, which has no
/// collections: errors in a query are still found, and a pipeline without a collection returns its rows. Blocks.
///
/// # Errors
/// The gate refuses the database, the query is invalid, or this member fails.
pub fn in_database<T>(
    serving: &Serving,
    name: &str,
    what: &'static str,
    read: impl FnOnce(DatabaseId) -> Result<T, StorageError>,
) -> Result<T, ServiceError> {
    serving.engine.databases().gate().admit(name)?;
    read(serving.engine.databases().id(name).unwrap_or(ADMIN)).map_err(|error| read_error(what, error))
}

/// The error that the caller of a read gets for `error`, which came when this member was to do `what`.
pub fn read_error(what: &'static str, error: StorageError) -> ServiceError {
    match error {
        StorageError::DatabaseNotFound(_) => ServiceError::ReadNotConfirmed(
            "the database was dropped, or this member is stopping; retry the query",
        ),
        error => ServiceError::from_storage(what, &error),
    }
}

/// The times and the random seed of a read, and the variables that its caller defines; no bytes define none.
///
/// # Errors
/// Those of the definitions.
pub fn variables(services: &Services, definitions: &[u8]) -> Result<Arc<Variables>, Refusal> {
    let time =
        services.serving().map(|serving| serving.engine.databases().cluster_time()).unwrap_or_default();
    let variables =
        time.define(Variables::new(DateTime::from_millis(services.member.now_ms()), rand::random()));
    match definitions.is_empty() {
        true => Ok(Arc::new(variables)),
        false => Ok(Arc::new(variables.define(&decode_document(definitions)?)?)),
    }
}

/// The index that a caller wants to be used.
///
/// # Errors
/// It is none.
pub fn hint(reference: Option<IndexReference>) -> Result<Option<Hint>, Refusal> {
    let Some(IndexReference { name, key_pattern }) = reference else { return Ok(None) };
    let hint = match key_pattern.is_empty() {
        true => Bson::String(name),
        false => Bson::Document(decode_document(&key_pattern)?),
    };
    Ok(Hint::parse(&hint)?)
}

/// An optional document: no bytes mean none.
///
/// # Errors
/// The bytes are not a document.
pub fn optional(bytes: &[u8]) -> Result<Option<Document>, DocumentError> {
    if bytes.is_empty() { Ok(None) } else { decode_argument(bytes).map(Some) }
}
