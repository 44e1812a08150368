//! Lets an update of many documents use an index whose keys it changes.
//!
//! A scan of that index could meet a document again in a later window. So the command follows the record keys, which never
//! change, and the index only tells each window which of them to look at.

use coffer_document::{Direction, KeyRange, Plan, Source};

use crate::{engine::state::CollectionReader, error::StorageError};

/// Every window reads all entries again. With more than this, that would take longer than its updates.
const MAX_ENTRIES: usize = if cfg!(test) { 500 } else { 256 << 10 };

/// The memory of their record keys.
const MAX_BYTES: usize = 16 << 20;

/// A plan that tests the documents from the record key `from` on that `by_index` would; `None` if they are too many.
///
/// # Errors
/// The disk fails, or an entry is corrupted.
pub fn in_record_order(
    view: &CollectionReader<'_>,
    by_index: &Plan,
    from: &[u8],
) -> Result<Option<Plan>, StorageError> {
    let (candidates, is_sequenced) = (view.candidates(), view.records() == KeyRange::insertion_order());
    let (mut keys, mut entries, mut bytes) = (Vec::new(), 0, 0);
    for scan in by_index.scans() {
        for range in &scan.ranges {
            entries += 1;
            view.each_key(scan.source, range, Direction::Forward, |key, value| {
                let key = match scan.source {
                    Source::Index(index) => candidates[index]
                        .spec
                        .id_of_entry(key)
                        .ok_or_else(|| view.without_document())?
                        .to_vec(),
                    Source::Collection if is_sequenced => [value, key].concat(),
                    Source::Collection => key.to_vec(),
                };
                (entries, bytes) = (entries + 1, bytes + key.len());
                keys.extend(Some(key).filter(|key| **key >= *from));
                Ok(entries <= MAX_ENTRIES && bytes <= MAX_BYTES)
            })?;
            if entries > MAX_ENTRIES || bytes > MAX_BYTES {
                return Ok(None);
            }
        }
    }
    keys.sort_unstable();
    keys.dedup();
    Ok(Some(Plan::of_records(keys)))
}
