//! Validates commands before they are proposed, so that invalid ones cost no log entry.
//!
//! The same code reads the command when it is applied, so the results agree.

use std::sync::Arc;

use bson::oid::ObjectId;
use coffer_document::{DocumentError, Variables, decode_document};
use coffer_proto::internal::v1::{DeleteDocuments, UpdateDocuments};

use super::{delete, update};
use crate::ClusterTime;

/// Parses an update.
///
/// # Errors
/// Problems of the update.
pub fn check_update(action: &UpdateDocuments) -> Result<(), DocumentError> {
    update::Request::parse(action, define(&action.r#let)?).map(drop)
}

/// As [`check_update`], and creates the document that an upsert would insert if nothing matched.
///
/// # Errors
/// Problems of the update, or of that document.
pub fn check_update_and_insert(action: &UpdateDocuments) -> Result<(), DocumentError> {
    let request = update::Request::parse(action, define(&action.r#let)?)?;
    if action.upsert {
        request.new_document(ObjectId::from_bytes([0; 12]))?;
    }
    Ok(())
}

/// Parses a deletion.
///
/// # Errors
/// The reason if it is invalid.
pub fn check_delete(action: &DeleteDocuments) -> Result<(), DocumentError> {
    let variables = define(&action.r#let)?;
    delete::parse(action, variables).map(drop)
}

fn define(definitions: &[u8]) -> Result<Arc<Variables>, DocumentError> {
    let variables = ClusterTime::default().define(Variables::default());
    match definitions.is_empty() {
        true => Ok(Arc::new(variables)),
        false => Ok(Arc::new(variables.define(&decode_document(definitions)?)?)),
    }
}
