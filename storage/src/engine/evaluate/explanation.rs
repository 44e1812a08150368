//! Explains why a validator refused a document.
//!
//! Only the first caller gets the explanation, not retries, so that stored results don't depend on its quality. It is
//! evaluated last in a command, because its steps must not reduce the budget of other documents.

use std::borrow::Cow;

use bson::{Bson, Document, doc};
use coffer_document::ErrorCode;
use coffer_document::{MAX_WRITE_ERROR_BYTES, Variables, decode_document, steps_taken};
use coffer_proto::internal::v1::{CommandError, CommandResult, InsertDocuments};

use crate::{engine::state::to_bytes, error::StorageError, instance::Validator};

/// Limit on the steps for all explanations of a command: some tens of milliseconds.
const MAX_STEPS: u64 = 1_000_000;

/// The error of a single rejected document, with the reasons if the validator rejected it.
pub fn explained(
    error: StorageError,
    validator: Option<&Validator>,
    document: &Document,
    variables: &Variables,
) -> StorageError {
    match (error, validator) {
        (StorageError::Document(error), Some(validator))
            if error.code == ErrorCode::DocumentValidationFailure =>
        {
            match details(validator, document, variables, MAX_STEPS) {
                Some(details) => error.with_details(details).into(),
                None => error.into(),
            }
        }
        (error, _) => error,
    }
}

/// Adds the reasons to the errors of an insert, within the limits of size and time.
pub fn explain_failures(
    result: &mut CommandResult,
    action: &InsertDocuments,
    validator: &Validator,
    variables: &Variables,
) {
    let begin = steps_taken();
    let mut room = MAX_WRITE_ERROR_BYTES;
    for failure in &mut result.failures {
        let Some(error) =
            failure.error.as_mut().filter(|error| error.code == ErrorCode::DocumentValidationFailure)
        else {
            continue;
        };
        let left = MAX_STEPS.saturating_sub(steps_taken() - begin);
        let place = usize::try_from(failure.index).ok();
        let document = place.and_then(|place| decode_document(action.documents.get(place)?).ok());
        let Some(details) = document.and_then(|document| details(validator, &document, variables, left))
        else {
            return;
        };
        match room.checked_sub(details.len()) {
            Some(rest) => room = rest,
            None => return,
        }
        error.details = details.into();
    }
}

/// MongoDB's `errInfo`, which contains the `_id`.
fn details(validator: &Validator, document: &Document, variables: &Variables, steps: u64) -> Option<Vec<u8>> {
    let reasons = validator.explain(document, variables, steps)?;
    let id = document.get("_id").cloned().unwrap_or(Bson::Null);
    to_bytes(&doc! {"errInfo": {"failingDocumentId": id, "details": reasons}}).ok()
}

/// The result to store for retries.
pub fn kept(result: &CommandResult) -> Cow<'_, CommandResult> {
    fn is_explained(error: &CommandError) -> bool {
        error.code == ErrorCode::DocumentValidationFailure && !error.details.is_empty()
    }
    let failures = result.failures.iter().filter_map(|failure| failure.error.as_ref());
    if !result.error.iter().chain(failures).any(is_explained) {
        return Cow::Borrowed(result);
    }
    let mut result = result.clone();
    let failures = result.failures.iter_mut().filter_map(|failure| failure.error.as_mut());
    let explained = result.error.iter_mut().chain(failures).filter(|error| is_explained(error));
    explained.for_each(|error| error.details.clear());
    Cow::Owned(result)
}
