//! Lends the documents that the entries of an index scan name. Once a scan proves long, a second thread fetches two
//! thirds of them, because a fetch takes about twice as long as all else that is done with a document.
//!
//! Invariant: the reader sees the same documents in the same order either way. What the second thread leaves, for an
//! error or for lack of room, the first fetches itself.

use std::{
    borrow::Cow,
    mem,
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
};

use coffer_document::{IndexSpec, Scan, split_record_key};

use super::{CollectionReader, Lookup, Progress, as_it_is, byte_list::ByteList, collection::Entries};
use crate::error::StorageError;

/// Documents before a thread is started: several times as many as a pause can leave unused.
const LONG: usize = if cfg!(test) { 40 } else { 4096 };

/// The entries of a round for the first thread, and for the second.
const OWN: usize = if cfg!(test) { 3 } else { 256 };
const SHARED: usize = 2 * OWN;

/// The size at which each list of a round is full. Two rounds exist at most.
const LIST_BYTES: usize = if cfg!(test) { 1 << 10 } else { 256 << 10 };

/// Where to continue; `None` at the end.
type Paused = Result<Option<Progress>, StorageError>;

/// As [`super::scan_documents`], for a scan of the index `spec`.
///
/// # Errors
/// The same, and an entry has no document.
pub fn scan_index<'a>(
    view: impl Fn() -> CollectionReader<'a> + Sync,
    (scan, spec): (&Scan, &IndexSpec),
    progress: &Progress,
    mut take: impl FnMut(Cow<'_, [u8]>) -> Result<bool, StorageError>,
) -> Paused {
    let own = view();
    let mut entries =
        own.read(scan.source, progress.rest_of(&scan.ranges, scan.direction), scan.direction, as_it_is);
    let mut fetcher = Fetcher::new(&own, spec);
    let mut lend = |entry: &[u8], fetched: Option<&[u8]>| -> Paused {
        own.check()?;
        let document = match fetched {
            Some(document) => Cow::Borrowed(document),
            None => fetcher.fetch(entry)?,
        };
        Ok((!take(document)?).then(|| Progress::Behind(entry.to_vec())))
    };
    loop {
        for _ in 0..LONG {
            match entries.next_with(|entry, _| lend(entry, None))? {
                Some(None) => {}
                ended => return Ok(ended.flatten()),
            }
        }
        // A serializable transaction would conflict over documents that were only fetched ahead.
        if own.state.notes_reads() {
            continue;
        }
        // `done` outlives the thread, so that unused shares are freed by the one that was charged for them.
        let ((shares, waiting), (finished, done)) = (sync_channel(2), sync_channel(2));
        let view = &view;
        let helper = move || Fetcher::new(&view(), spec).serve(&waiting, &finished);
        let paused = thread::scope(|scope| {
            thread::Builder::new().name("fetch-ahead".to_owned()).spawn_scoped(scope, helper).ok()?;
            Some(in_rounds(&mut entries, shares, &done, &mut lend))
        });
        if let Some(paused) = paused {
            return paused;
        }
    }
}

/// Lends the remaining entries, with their documents if the second thread has them. That one is a round ahead.
fn in_rounds(
    entries: &mut Entries<'_, Vec<u8>>,
    shares: SyncSender<Share>,
    done: &Receiver<Share>,
    mut lend: impl FnMut(&[u8], Option<&[u8]>) -> Paused,
) -> Paused {
    // A channel closes only by a panic of the other thread, which its scope passes on.
    let mut begin_round = move || -> Result<ByteList, StorageError> {
        let own = next_entries(entries, OWN)?;
        let documents = ByteList::with_capacity(SHARED, LIST_BYTES);
        let share = Share { entries: next_entries(entries, SHARED)?, documents };
        shares.send(share).map(|()| own).map_err(|_| StorageError::Cancelled)
    };
    let mut lend_all = |entries: &ByteList, documents: &ByteList| {
        let mut documents = documents.iter();
        entries.iter().find_map(|entry| lend(entry, documents.next()).transpose())
    };
    let mut next = begin_round()?;
    while !next.is_empty() {
        let own = mem::replace(&mut next, begin_round()?);
        if let Some(paused) = lend_all(&own, &ByteList::default()) {
            return paused.map(Some);
        }
        let share = done.recv().map_err(|_| StorageError::Cancelled)?;
        if let Some(paused) = lend_all(&share.entries, &share.documents) {
            return paused.map(Some);
        }
    }
    Ok(None)
}

/// The work of the second thread in a round.
struct Share {
    entries: ByteList,
    /// Those of the first entries.
    documents: ByteList,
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

    fn fetch(&mut self, entry: &[u8]) -> Result<Cow<'_, [u8]>, StorageError> {
        let key = self.spec.id_of_entry(entry).ok_or_else(|| self.view.unreadable_entry())?;
        let (sequence, id) = split_record_key(key);
        self.lookup.document(sequence, id)?.ok_or_else(|| self.view.without_document())
    }

    fn serve(&mut self, waiting: &Receiver<Share>, finished: &SyncSender<Share>) {
        for Share { entries, mut documents } in waiting {
            for entry in entries.iter() {
                match self.view.check().and_then(|()| self.fetch(entry)) {
                    Ok(document) if document.len() <= documents.room() => documents.push(&document),
                    _ => break,
                }
            }
            // There is room for both rounds, and the receiver outlives this thread.
            let _ = finished.send(Share { entries, documents });
        }
    }
}
