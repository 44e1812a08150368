//! Lets an update of many documents use an index whose keys it changes.
//!
//! A scan of that index could meet a document again in a later window. So the command follows the record keys, which never
//! change, and the index only tells each window which of them to look at.

use coffer_document::{Direction, KeyRange, Plan, ReadCollection as _, Scan, Source};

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
    let (mut keys, mut bytes) = (Vec::new(), 0);
    let mut entries: usize = by_index.scans().iter().map(|scan| scan.ranges.len()).sum();
    let mut add = |key: Option<Vec<u8>>| {
        (entries, bytes) = (entries + 1, bytes + key.as_ref().map_or(0, Vec::len));
        keys.extend(key.filter(|key| **key >= *from));
        entries <= MAX_ENTRIES && bytes <= MAX_BYTES
    };
    for scan in by_index.scans() {
        if add(None) {
            each_record_key(view, scan, &mut add)?;
        }
    }
    if !add(None) {
        return Ok(None);
    }
    keys.sort_unstable();
    keys.dedup();
    Ok(Some(Plan::of_records(keys)))
}

/// Calls `add` for each entry of a scan until it returns false; without a key for one that the scan excludes.
fn each_record_key(
    view: &CollectionReader<'_>,
    scan: &Scan,
    add: &mut impl FnMut(Option<Vec<u8>>) -> bool,
) -> Result<(), StorageError> {
    let Source::Index(index) = scan.source else {
        let is_sequenced = view.records() == KeyRange::insertion_order();
        let mut add =
            |id: &[u8], value: &[u8]| Ok(add(Some([if is_sequenced { value } else { &[] }, id].concat())));
        return scan
            .ranges
            .iter()
            .try_for_each(|range| view.each_key(scan.source, range, Direction::Forward, &mut add));
    };
    let spec = view.candidates()[index].spec;
    for entry in view.entries(scan) {
        let (entry, _) = entry?;
        let key = spec.id_of_entry(&entry).ok_or_else(|| view.unreadable_entry())?;
        if !add((!scan.excludes(&entry)).then(|| key.to_vec())) {
            break;
        }
    }
    Ok(())
}
