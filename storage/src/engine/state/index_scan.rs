//! Fetches the documents that the entries of an index scan name. Its morsels are lists of entries.

use std::iter;

use coffer_document::{IndexSpec, Scan, split_record_key};

use super::{
    CollectionReader, DocumentBytes, Entries, Lookup, ParallelScan, Progress, Scanned, as_it_is,
    byte_list::ByteList,
    parallel_scan::{MORSEL_BYTES, Morsel, Paused, Take, can_help},
};
use crate::error::StorageError;

/// A morsel has this part of the entries before it, since the scan's length is unknown. Several morsels are read ahead, in vain
/// if a limit ends the scan.
const SHARE: usize = 4;
const LIMITED_SHARE: usize = 32;

/// The entries of a morsel of large documents, and the size at which any is full.
const MIN_ENTRIES: usize = 8;
const LIST_BYTES: usize = 64 << 10;

impl ParallelScan<'_> {
    /// As [`ParallelScan::by_sequence`], for a scan of the index `spec`. If it `is_limited`, `take` may end it at any match.
    ///
    /// # Errors
    /// The same, and an entry has no document.
    pub fn by_index(
        &self,
        (scan, spec): (&Scan, &IndexSpec),
        progress: &Progress,
        is_limited: bool,
        take: Take<'_>,
    ) -> Paused {
        let view = (self.view)();
        let thresholds = view.state.instance.thresholds();
        let ranges = progress.rest_of(&scan.ranges, scan.direction);
        let mut entries = view.read(scan.source, ranges, scan.direction, as_it_is);
        let mut fetcher = Fetcher::new(&view, spec);
        let mut documents = 0;
        let mut bytes = 0;
        // A serializable transaction would conflict over documents that were only fetched ahead.
        while (documents < thresholds.unhelped_documents && bytes < MORSEL_BYTES)
            || view.state.notes_reads()
            || !can_help(bytes / documents)
        {
            let lend = |entry: &[u8], _: &[u8]| {
                let document = fetcher.fetch(entry)?;
                bytes += document.len();
                Ok((!take(Scanned::Untested(&document))?).then(|| Progress::Behind(entry.to_vec())))
            };
            match entries.next_with(lend)? {
                Some(None) => documents += 1,
                ended => return Ok(ended.flatten()),
            }
        }
        let longest = (thresholds.morsel_row_bytes * documents / bytes.max(1))
            .clamp(MIN_ENTRIES, thresholds.morsel_documents as usize);
        let share = if is_limited { LIMITED_SHARE } else { SHARE };
        let shortest = documents / 2;
        let next = || {
            let entries = next_entries(&mut entries, (documents / share).max(shortest).min(longest))?;
            documents += entries.len();
            Ok((!entries.is_empty()).then_some(EntryList { spec, entries }))
        };
        self.in_morsels(iter::repeat_with(next).map_while(Result::transpose), take)
    }
}

fn next_entries(entries: &mut Entries<'_, Vec<u8>>, most: usize) -> Result<ByteList, StorageError> {
    let mut list = ByteList::default();
    let mut add = |entry: &[u8], _: &[u8]| {
        list.push(entry);
        Ok(list.len() < most && list.size() < LIST_BYTES)
    };
    while entries.next_with(&mut add)? == Some(true) {}
    Ok(list)
}

struct EntryList<'a> {
    spec: &'a IndexSpec,
    entries: ByteList,
}

impl Morsel for EntryList<'_> {
    fn read(
        &self,
        view: &CollectionReader<'_>,
        from: Option<&[u8]>,
        mut each: impl FnMut(&[u8], &[u8]) -> Result<bool, StorageError>,
    ) -> Paused {
        let mut fetcher = Fetcher::new(view, self.spec);
        for entry in self.entries.iter().skip_while(|entry| from.is_some_and(|from| from != *entry)) {
            if !each(entry, &fetcher.fetch(entry)?)? {
                return Ok(Some(Progress::Behind(entry.to_vec())));
            }
        }
        Ok(None)
    }
}

/// Reads documents for one thread.
struct Fetcher<'a> {
    view: &'a CollectionReader<'a>,
    spec: &'a IndexSpec,
    lookup: Lookup<'a>,
}

impl<'a> Fetcher<'a> {
    fn new(view: &'a CollectionReader<'a>, spec: &'a IndexSpec) -> Self {
        Self { view, spec, lookup: view.lookup() }
    }

    fn fetch(&mut self, entry: &[u8]) -> Result<DocumentBytes<'_>, StorageError> {
        self.view.check()?;
        let key = self.spec.id_of_entry(entry).ok_or_else(|| self.view.unreadable_entry())?;
        let (sequence, id) = split_record_key(key);
        self.lookup.document(sequence, id)?.ok_or_else(|| self.view.without_document())
    }
}
