//! The record keys of the documents that a write of many has yet to test.
//!
//! Index entries move when a document changes, so a scan of an index over several windows could miss a document or meet it
//! twice. Record keys never change. Such a write follows them, and an index only tells it which ones to look at.
//!
//! Invariant: a listing is read from one state, whose index has every document that matches from the write's start to its
//! end. It is only a cache: another leader makes its own, from the position of the write.

use coffer_document::{Direction, KeyRange, Plan, Scan, Source};
use coffer_memory::{Account, Budget};
use parking_lot::{Mutex, MutexGuard};

use crate::{
    engine::state::{CollectionReader, Progress, as_it_is},
    error::StorageError,
};

/// The memory of a key besides its bytes.
const KEY_OVERHEAD_BYTES: usize = 32;

/// The index entries that are read in the time of testing one document.
const ENTRIES_PER_DOCUMENT: u64 = 2;

/// The record keys of the documents that a write of many has yet to test. The windows of one statement share it.
#[derive(Default)]
pub struct Worklist {
    listing: Mutex<Option<Listing>>,
    /// Books the listing, which outlives the evaluation of a window.
    budget: Option<Budget>,
}

/// The record keys that a plan leads to, from a position on.
pub(super) struct Listing {
    /// The ids of the database and the collection.
    owner: (u64, u32),
    keys: SmallestKeys,
    /// Until all entries are read.
    unread: Option<Unread>,
    entries: u64,
    /// Whether all documents are tested instead, which is quicker than many listings.
    tests_all: bool,
    memory: Option<Account>,
}

/// Where the reading of a plan's entries continues.
struct Unread {
    plan: Plan,
    scan: usize,
    progress: Progress,
    /// Whether the plan may be given up for a scan of all documents.
    is_optional: bool,
}

/// The smallest of the keys that were offered, within `max_bytes`.
struct SmallestKeys {
    keys: Vec<Box<[u8]>>,
    bytes: usize,
    max_bytes: usize,
    from: Vec<u8>,
    /// The smallest key that was left out.
    end: Option<Box<[u8]>>,
    /// How many were left out.
    beyond: u64,
}

/// What one window tests.
pub(super) struct Portion {
    pub plan: Plan,
    /// The first record key that is left for later windows.
    pub next: Option<Vec<u8>>,
}

impl Worklist {
    /// An empty one, whose memory counts in `budget`.
    pub fn new(budget: &Budget) -> Self {
        Self { listing: Mutex::default(), budget: Some(budget.clone()) }
    }

    /// Whether it has no listing.
    pub fn is_empty(&self) -> bool {
        self.listing().is_none()
    }

    /// Forgets its listing.
    pub fn clear(&self) {
        *self.listing() = None;
    }

    pub(super) fn listing(&self) -> MutexGuard<'_, Option<Listing>> {
        self.listing.lock()
    }

    /// A listing of the documents of `plan` from the record key `from` on, of which nothing is read yet. Its keys take
    /// at most `max_bytes`.
    pub(super) fn begin(
        &self,
        owner: (u64, u32),
        plan: Plan,
        from: &[u8],
        is_optional: bool,
        max_bytes: usize,
    ) -> Listing {
        let tests_all = plan.collection_scan().is_some() && plan.reads_all();
        let unread = Unread { plan, scan: 0, progress: Progress::Beginning, is_optional };
        Listing {
            owner,
            keys: SmallestKeys::new(from.to_vec(), max_bytes),
            unread: (!tests_all).then_some(unread),
            entries: 0,
            tests_all,
            memory: self.budget.as_ref().map(|budget| budget.hold(0)),
        }
    }
}

impl Listing {
    /// Whether the listing covers what follows the record key `from` in the collection `owner`.
    pub fn covers(&self, owner: (u64, u32), from: &[u8]) -> bool {
        self.owner == owner && (self.tests_all || self.keys.covers(from))
    }

    /// Whether all entries are read.
    pub fn is_complete(&self) -> bool {
        self.unread.is_none()
    }

    /// Reads about `most` further entries. `view` is always of the same state, and its collection has `documents`.
    ///
    /// # Errors
    /// The disk fails, or an entry is corrupted.
    pub fn read(
        &mut self,
        view: &CollectionReader<'_>,
        documents: u64,
        most: u64,
    ) -> Result<(), StorageError> {
        let Some(unread) = &mut self.unread else { return Ok(()) };
        let mut entries = 0;
        while let Some(scan) = unread.plan.scans().get(unread.scan)
            && entries < most
        {
            unread.progress = each_record_key(view, scan, &unread.progress, |key| {
                key.into_iter().for_each(|key| self.keys.offer(key));
                entries += 1;
                entries < most
            })?;
            if unread.progress == Progress::End {
                (unread.scan, unread.progress) = (unread.scan + 1, Progress::Beginning);
            }
        }
        crate::meter::examined(entries, 0);
        self.entries += entries;
        if unread.scan == unread.plan.scans().len() {
            self.keys.sort();
            let later_listings = self.keys.beyond / self.keys.keys.len().max(1) as u64;
            self.tests_all = unread.is_optional
                && later_listings.saturating_mul(self.entries)
                    > documents.saturating_mul(ENTRIES_PER_DOCUMENT);
            if self.tests_all {
                (self.keys.keys, self.keys.bytes) = (Vec::new(), 0);
            }
            self.unread = None;
        }
        self.memory.iter().for_each(|memory| memory.set(self.keys.bytes));
        Ok(())
    }

    /// At most `most` documents of a complete listing, from the record key `from` on.
    pub fn portion(&self, view: &CollectionReader<'_>, from: &[u8], most: usize) -> Portion {
        if self.tests_all {
            return Portion { plan: Plan::of_records(vec![view.records()]), next: None };
        }
        let SmallestKeys { keys, end, .. } = &self.keys;
        let rest = &keys[keys.partition_point(|key| **key < *from)..];
        let ranges = rest.iter().take(most).map(|key| KeyRange::starting_with(key.to_vec()));
        Portion {
            plan: Plan::of_records(ranges.collect()),
            next: rest.get(most).or(end.as_ref()).map(|key| key.to_vec()),
        }
    }
}

impl SmallestKeys {
    fn new(from: Vec<u8>, max_bytes: usize) -> Self {
        Self { keys: Vec::new(), bytes: 0, max_bytes, from, end: None, beyond: 0 }
    }

    fn covers(&self, key: &[u8]) -> bool {
        *self.from <= *key && self.end.as_deref().is_none_or(|end| key < end)
    }

    fn offer(&mut self, key: &[u8]) {
        if !self.covers(key) {
            self.beyond += u64::from(*key >= *self.from);
            return;
        }
        self.keys.push(key.into());
        self.bytes += key.len() + KEY_OVERHEAD_BYTES;
        if self.bytes <= self.max_bytes {
            return;
        }
        self.sort();
        // A quarter stays free, so that sorting is rare.
        while self.bytes > self.max_bytes / 4 * 3 && self.keys.len() > 1 {
            self.end = self.keys.pop();
            self.bytes -= self.end.as_ref().map_or(0, |key| key.len() + KEY_OVERHEAD_BYTES);
            self.beyond += 1;
        }
    }

    fn sort(&mut self) {
        // The stable sort makes use of the keys that are in order already.
        self.keys.sort();
        self.keys.dedup();
        self.bytes = self.keys.iter().map(|key| key.len() + KEY_OVERHEAD_BYTES).sum();
    }
}

/// Whether the scans of `plan` have `least` entries or more.
///
/// # Errors
/// As [`Listing::read`].
pub(super) fn has_entries(
    view: &CollectionReader<'_>,
    plan: &Plan,
    least: u64,
) -> Result<bool, StorageError> {
    let mut entries = 0;
    for scan in plan.scans() {
        each_record_key(view, scan, &Progress::Beginning, |_| {
            entries += 1;
            entries < least
        })?;
        if entries >= least {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Calls `add` for each entry of a scan until it returns false; without a key for one that the scan excludes. Returns where
/// the scan continues.
fn each_record_key(
    view: &CollectionReader<'_>,
    scan: &Scan,
    from: &Progress,
    mut add: impl FnMut(Option<&[u8]>) -> bool,
) -> Result<Progress, StorageError> {
    let ranges = from.rest_of(&scan.ranges, Direction::Forward);
    let mut progress = Progress::End;
    let mut goes_on = |entry: &[u8], record_key: Option<&[u8]>| {
        let wants_more = add(record_key);
        if !wants_more {
            progress = Progress::Behind(entry.to_vec());
        }
        wants_more
    };
    match scan.source {
        Source::Index(index) => {
            let spec = view.candidates()[index].spec;
            let mut entries = view.read(scan.source, ranges, Direction::Forward, as_it_is).jumping(scan);
            let mut see = |entry: &[u8], _: &[u8]| {
                let record_key = spec.id_of_entry(entry).ok_or_else(|| view.unreadable_entry())?;
                Ok(goes_on(entry, (!scan.excludes(entry)).then_some(record_key)))
            };
            while entries.next_with(&mut see)? == Some(true) {}
        }
        Source::Collection => {
            let mut wants_more = true;
            for range in &ranges {
                // The value of an `_id` is then its sequence number.
                let is_indirect = view.is_indirect(scan.source, range);
                view.each_key(scan.source, range, Direction::Forward, |id, value| {
                    wants_more = goes_on(id, Some(&[if is_indirect { value } else { &[] }, id].concat()));
                    Ok(wants_more)
                })?;
                if !wants_more {
                    break;
                }
            }
        }
    }
    Ok(progress)
}

#[cfg(test)]
mod tests {
    use rand::seq::SliceRandom;

    use super::*;

    #[test]
    fn listings_within_their_limit_have_each_key_once_and_in_order() {
        let all: Vec<_> = (0..1000_u32).map(u32::to_be_bytes).collect();
        let mut offered = [&all[..], &all[..]].concat();
        offered.shuffle(&mut coffer_testkit::seeded());
        let mut from = Some(Box::<[u8]>::default());
        let mut listed = Vec::new();
        let mut listings = 0;
        while let Some(start) = from {
            let mut keys = SmallestKeys::new(Vec::from(start), 8 << 10);
            offered.iter().for_each(|key| keys.offer(key));
            keys.sort();
            assert!(keys.bytes <= keys.max_bytes);
            listed.extend(keys.keys);
            (from, listings) = (keys.end, listings + 1);
        }
        assert!(listings > 3 && listed.iter().map(|key| &**key).eq(&all), "{listings} listings");
    }
}
