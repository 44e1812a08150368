//! Passes the documents before the next match of a collection scan, many windows at a time and as fast as a read does.

use coffer_document::{Filter, Scan, steps_taken};
use coffer_proto::internal::v1::{CollectionRecord, ScanPlace};

use super::position;
use crate::{
    engine::state::{CollectionReader, State, scan_documents},
    error::StorageError,
};

/// The limits of one stretch, after which the deadline is checked. Each takes about a tenth of a second.
const MAX_DOCUMENTS: u64 = 128 << 10;
const MAX_BYTES: usize = 64 << 20;
const MAX_STEPS: u64 = 2 << 20;

/// A later place than `from`, before which nothing matches; `None` if the next document is a match, or the last.
///
/// # Errors
/// The disk fails. An error of the filter counts as a match, so that the evaluation meets it.
pub fn next_place(
    state: &State,
    collection: &CollectionRecord,
    scan: &Scan,
    filter: &Filter,
    from: &ScanPlace,
) -> Result<Option<ScanPlace>, StorageError> {
    // Empty ranges take time too, which only a window counts.
    if !filter.tests_only_fields() || scan.ranges.len() != 1 {
        return Ok(None);
    }
    let mut last = Vec::new();
    let mut documents = 0;
    let mut bytes = 0;
    let last_step = steps_taken() + MAX_STEPS;
    let view = || CollectionReader::new(state, collection, Vec::new());
    scan_documents(view, scan, &position::progress(from), |key, document| {
        key.clone_into(&mut last);
        (documents, bytes) = (documents + 1, bytes + document.len());
        let has_room = documents < MAX_DOCUMENTS && bytes < MAX_BYTES && steps_taken() < last_step;
        Ok(has_room && matches!(filter.matches_encoded(document), Ok(false)))
    })?;
    // The last one is read again.
    crate::meter::examined(0, documents.saturating_sub(1));
    Ok((documents > 1).then(|| ScanPlace { after: last.into(), with: true, ..ScanPlace::default() }))
}
