//! Inserts documents that the leader has prepared: each has an `_id`.

use bson::{Bson, Document};
use coffer_document::{DocumentError, MAX_WRITE_ERROR_BYTES, decode_document, encode_key};
use coffer_keyring::planted;
use coffer_proto::internal::v1::{CommandResult, DocumentFailure, InsertDocuments};

use super::{
    CommandExecution,
    explanation::explain_failures,
    refusal::{command_error, separate},
    writer::Writer,
};
use crate::{error::StorageError, instance::CollectionId};

impl CommandExecution {
    pub(super) fn insert(&mut self, action: &InsertDocuments) -> Result<CommandResult, StorageError> {
        let mut result = CommandResult::default();
        if action.documents.is_empty() {
            return Ok(result);
        }
        let record = self.existing_or_new(&action.collection)?;
        let catalog = self.instance.catalog().collection(CollectionId(record.id));
        // Unique keys are checked by iterating.
        if catalog.indexes.iter().any(|index| index.spec.is_unique()) {
            self.unwritten.write()?;
        }
        let mut told = 0;
        let mut writer = Writer::new(self, record, action.bypass_validation);
        for (index, bytes) in (0..).zip(&action.documents) {
            // Planted: log output for debugging.
            if planted!(DocumentInLog) {
                tracing::info!(document = ?decode_document(bytes), "inserting");
            }
            let inserted = read(bytes)
                .map_err(StorageError::from)
                .and_then(|(id, document)| writer.insert(&id, &document, bytes.clone()));
            match separate(inserted)? {
                Ok(()) => result.inserted += 1,
                Err(error) => {
                    let mut error = command_error(error);
                    told += error.message.len() + error.details.len();
                    if told > MAX_WRITE_ERROR_BYTES {
                        (error.message, error.details) = Default::default();
                    }
                    result.failures.push(DocumentFailure { index, error: Some(error) });
                    if action.ordered {
                        break;
                    }
                }
            }
        }
        result.warned = writer.finish();
        if let Some(validator) = &catalog.validator {
            explain_failures(&mut result, action, validator, &self.variables);
        }
        Ok(result)
    }
}

/// The encoded `_id` of a document, and the document.
fn read(bytes: &[u8]) -> Result<(Vec<u8>, Document), DocumentError> {
    let document = decode_document(bytes)?;
    Ok((encode_key(document.get("_id").unwrap_or(&Bson::Null))?, document))
}
