//! Reads the first entries of many merged scans with one iterator.
//!
//! A page of a sorted `$in` needs one or two entries of most scans, and opening an iterator takes longer than reading those.

use coffer_document::{Direction, KeyRange, Source};

use super::{CollectionReader, Progress, SharedIterator};
use crate::{error::StorageError, instance::Key};

/// The most entries of a head, and the most bytes of each.
const ENTRIES: usize = 4;
const ENTRY_BYTES: usize = 1 << 10;

/// The first entries of a scan, without their number prefix.
pub struct Head {
    pub entries: Vec<(Vec<u8>, Vec<u8>)>,
    /// Where the scan continues after them.
    pub progress: Progress,
}

/// Keeps the iterator of the last head for the next.
#[derive(Default)]
pub struct Heads<'a>(Option<((Source, Direction), SharedIterator<'a>)>);

impl<'a> Heads<'a> {
    /// The head of a range of an index.
    ///
    /// # Errors
    /// The read was cancelled, the database was dropped, or the disk fails.
    pub fn read(
        &mut self,
        view: &CollectionReader<'a>,
        source: Source,
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Head, StorageError> {
        view.check()?;
        let key = |rest: &[u8]| view.key(source, false, rest);
        let iterator = match self.0.take() {
            Some((of, iterator)) if of == (source, direction) => iterator,
            _ => SharedIterator::new(view.state, key(&[])..Key::after_prefix(&key(&[])), direction),
        };
        let mut keys = view.state.scan_with(iterator, key(&range.lower)..key(&range.upper));
        let mut entries = Vec::new();
        let progress = loop {
            let Some((key, value)) = keys.item()? else { break Progress::End };
            let entry = Key::rest_of(key).to_vec();
            if key.len() + value.len() > ENTRY_BYTES {
                break Progress::With(entry);
            }
            entries.push((entry, value.to_vec()));
            if entries.len() == ENTRIES {
                break Progress::Behind(Key::rest_of(key).to_vec());
            }
            keys.advance();
        };
        self.0 = keys.into_shared().map(|iterator| ((source, direction), iterator));
        Ok(Head { entries, progress })
    }
}
