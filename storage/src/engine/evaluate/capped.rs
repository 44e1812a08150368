//! Capped collections: what they hold, and which document goes next.

use coffer_document::{Direction, DocumentError};
use coffer_proto::internal::v1::{
    Cap, CappedState, CollectionRecord, CommandResult, EvictDocuments, ModifyCollection,
};

use super::{Evaluation, writer::Writer};
use crate::{
    error::StorageError,
    instance::{CollectionId, Key},
};

/// A record key and its document.
type Record = (Vec<u8>, Vec<u8>);

/// The bytes that one command evicts beyond those that it inserts. The leader proposes the rest by and by.
pub const EVICTION_BYTES: usize = 4 << 20;

/// What a document counts besides its size, so that small ones are limited too.
pub const DOCUMENT_COST: usize = 512;

/// Whether a collection must lose its oldest document.
pub fn exceeds(record: &CollectionRecord, cap: &Cap) -> bool {
    let bytes = record.capped.as_ref().map_or(0, |capped| capped.bytes);
    record.documents > 1 && (bytes > cap.bytes || (cap.documents > 0 && record.documents > cap.documents))
}

/// The record key and the bytes of a collection's oldest document, after the changes so far.
pub fn oldest(
    evaluation: &Evaluation<'_>,
    record: &CollectionRecord,
) -> Result<Option<Record>, StorageError> {
    let all = Key::documents(CollectionId(record.id));
    // Not over the tombstones of those before it.
    let from = match record.capped.as_ref().filter(|capped| !capped.evicted_through.is_empty()) {
        Some(capped) => Key::after_prefix(&[&all[..], &capped.evicted_through].concat()),
        None => all.clone(),
    };
    let to = Key::after_prefix(&all);
    // A command that evicts changes no other stored document, and its new ones come last.
    let stored =
        evaluation.state.scan(from.clone()..to.clone(), Direction::Forward, false).next().transpose()?;
    let new = || {
        evaluation
            .changes
            .range(&from, &to)
            .find_map(|(key, value)| Some((key.to_vec(), value.as_ref()?.to_vec())))
    };
    Ok(stored.or_else(new).map(|(key, document)| (Key::rest_of(&key).to_vec(), document)))
}

/// Goes on where an earlier command had too much to evict.
pub fn evict(
    evaluation: &mut Evaluation<'_>,
    action: &EvictDocuments,
) -> Result<CommandResult, StorageError> {
    let is_overfull =
        |record: &CollectionRecord| record.capped.as_ref().is_some_and(|capped| capped.is_overfull);
    let Some(record) = evaluation.state.collection(&action.collection)?.filter(is_overfull) else {
        return Ok(CommandResult::default());
    };
    let mut writer = Writer::new(evaluation, record, true);
    let deleted = writer.evict()?;
    writer.finish()?;
    Ok(CommandResult { deleted, ..CommandResult::default() })
}

/// The cap of a collection after `action`, which may convert it.
///
/// # Errors
/// It is not capped, and is not to become so or can't; the disk fails.
pub fn modify_cap(
    evaluation: &mut Evaluation<'_>,
    record: &CollectionRecord,
    before: Option<Cap>,
    action: &ModifyCollection,
) -> Result<Option<Cap>, StorageError> {
    if action.converts {
        convert(evaluation, record)?;
    } else if action.cap_bytes.or(action.cap_documents).is_none() {
        return Ok(before);
    } else if before.is_none() {
        return Err(
            DocumentError::invalid_options("the collection is not capped: use convertToCapped").into()
        );
    }
    let Cap { bytes, documents } = before.unwrap_or_default();
    Ok(Some(Cap {
        bytes: action.cap_bytes.unwrap_or(bytes),
        documents: action.cap_documents.unwrap_or(documents),
    }))
}

/// In place, so that no concurrent write is lost. The database's other writes wait while its documents are measured.
fn convert(evaluation: &mut Evaluation<'_>, record: &CollectionRecord) -> Result<(), StorageError> {
    if record.next_sequence == 0 {
        let message = "this collection is clustered or from an earlier version, and so stored in the order of _id: \
             rewrite it first, with $out";
        return Err(DocumentError::illegal_operation(message).into());
    }
    let mut capped = record.capped.clone().unwrap_or_default();
    if record.capped.is_none() {
        let all = Key::documents(CollectionId(record.id));
        let mut documents =
            evaluation.state.scan(all.clone()..Key::after_prefix(&all), Direction::Forward, true);
        while let Some((_, document)) = documents.item()? {
            capped.bytes += document.len() as u64;
            documents.advance();
        }
    }
    let capped = Some(CappedState { is_overfull: true, ..capped });
    evaluation.save(&CollectionRecord { capped, ..record.clone() });
    Ok(())
}
