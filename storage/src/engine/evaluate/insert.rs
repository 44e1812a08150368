//! Inserts documents that the leader has prepared: each has an `_id`.

use bson::Bson;
use coffer_document::{ErrorCode, MAX_WRITE_ERROR_BYTES, decode_document, encode_key};
use coffer_keyring::planted;
use coffer_proto::internal::v1::{CollectionRecord, CommandResult, DocumentFailure, InsertDocuments};

use super::{
    Evaluation, Evaluator,
    explanation::explain_failures,
    refusal::{command_error, separate},
    time_series::by_time,
    writer::Writer,
};
use crate::{
    error::StorageError,
    instance::{CollectionCatalog, CollectionId},
};

pub fn insert(
    evaluation: &mut Evaluation<'_>,
    action: &InsertDocuments,
) -> Result<CommandResult, StorageError> {
    let mut result = CommandResult::default();
    if action.documents.is_empty() {
        return Ok(result);
    }
    let record = match separate(evaluation.existing_or_new(&action.collection))? {
        // MongoDB blames the documents.
        Err(error) if error.code == ErrorCode::CommandNotSupportedOnView => {
            let error = Some(command_error(error));
            let refused = if action.ordered { 1 } else { action.documents.len() };
            result
                .failures
                .extend((0..).take(refused).map(|index| DocumentFailure { index, error: error.clone() }));
            return Ok(result);
        }
        record => record?,
    };
    let catalog = evaluation.state.catalog().collection(CollectionId(record.id));
    if let Some(documents) =
        catalog.options.time_series.as_ref().and_then(|series| by_time(series, &action.documents))
    {
        let result = insert_in_order(
            evaluation,
            record.clone(),
            &catalog,
            &InsertDocuments { documents, ..action.clone() },
        )?;
        if result.failures.is_empty() {
            return Ok(result);
        }
        // Failures are reported in the order of the call, and can end it.
        evaluation.revert();
    }
    insert_in_order(evaluation, record, &catalog, action)
}

fn insert_in_order(
    evaluation: &mut Evaluation<'_>,
    record: CollectionRecord,
    catalog: &CollectionCatalog,
    action: &InsertDocuments,
) -> Result<CommandResult, StorageError> {
    let mut result = CommandResult::default();
    // Planted: log output for debugging.
    if planted!(DocumentInLog) {
        action
            .documents
            .iter()
            .for_each(|bytes| tracing::info!(document = ?decode_document(bytes), "inserting"));
    }
    let mut error_bytes = 0;
    // An insert that stands in an old log as a command was applied whole.
    let may_leave_some = evaluation.evaluator != Evaluator::Members;
    let mut writer = Writer::new(evaluation, record, action.bypass_validation);
    let count = if may_leave_some { writer.fitting(&action.documents)? } else { action.documents.len() };
    let documents = &action.documents[..count];
    result.untried = (action.documents.len() - count) as u32;
    let in_bulk = writer.insert_bulk(documents)?;
    result.inserted = in_bulk as u64;
    for (index, bytes) in (0..).zip(documents).skip(in_bulk) {
        let inserted = decode_document(bytes).map_err(StorageError::from).and_then(|document| {
            let id = encode_key(document.get("_id").unwrap_or(&Bson::Null))?;
            writer.insert(&id, &document, bytes.clone())
        });
        match separate(inserted)? {
            Ok(()) => result.inserted += 1,
            Err(error) => {
                let mut error = command_error(error);
                error_bytes += error.message.len() + error.details.len();
                if error_bytes > MAX_WRITE_ERROR_BYTES {
                    (error.message, error.details) = Default::default();
                }
                result.failures.push(DocumentFailure { index, error: Some(error) });
                if action.ordered {
                    result.untried = 0;
                    break;
                }
            }
        }
    }
    result.warned = writer.finish()?;
    if let Some(validator) = &catalog.validator {
        explain_failures(&mut result, action, validator, &evaluation.variables);
    }
    Ok(result)
}
