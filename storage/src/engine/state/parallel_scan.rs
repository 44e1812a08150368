//! Scans a collection on all idle processors. Its sequence numbers are cut into *morsels* (Leis and others, "Morsel-Driven
//! Parallelism", 2014). Helpers filter and prepare those ahead of the reader, which does the same instead of waiting.
//!
//! Invariants:
//! - The reader gets the same rows and errors in the same order, whoever has read them. A helper stops at the first document
//!   that fails or is large, and the reader goes on from there.
//! - Helpers work on the request's account, and a member has fewer of them than processors.

use std::{
    collections::BTreeMap,
    num::NonZero,
    sync::{
        LazyLock,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use coffer_document::{Direction, Filter, KeyRange, Source, sequence_key, sequence_of};
use coffer_memory::Mode;
use coffer_proto::internal::v1::CollectionRecord;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{CollectionReader, Progress, byte_list::ByteList};
use crate::error::StorageError;

/// A morsel has about this many documents, or this many bytes. Starting a thread takes less time than either.
const MORSEL_DOCUMENTS: u64 = if cfg!(test) { 8 } else { 1024 };
const MORSEL_BYTES: usize = 2 << 20;

/// Fewer morsels are not worth a thread.
const MIN_MORSELS: u64 = 3;

/// The morsels that can be ahead of the reader, and the bytes of rows that each may keep.
static WINDOW: LazyLock<u64> = LazyLock::new(|| (2 * *HELPERS as u64 + 2).min(16));
const BLOCK_BYTES: usize = if cfg!(test) { 300 } else { 512 << 10 };

/// A helper leaves larger documents, whose values could take much memory, and larger rows, whose copies cost more than they save.
const MAX_DOCUMENT_BYTES: usize = 256 << 10;
const MAX_ROW_BYTES: usize = 16 << 10;

/// A helper that waits longer for the reader leaves its processor to other scans.
const IDLE_LIMIT: Duration = Duration::from_millis(2);

static HELPERS: LazyLock<usize> =
    LazyLock::new(
        || if cfg!(test) { 3 } else { thread::available_parallelism().map_or(1, NonZero::get) - 1 },
    );
static BUSY_HELPERS: AtomicUsize = AtomicUsize::new(0);

/// Replaces its second argument by what the reader would make of a document; false leaves that to the reader.
pub type Prepare<'a> = &'a (dyn Fn(&[u8], &mut Vec<u8>) -> bool + Sync);

/// What the reader gets.
pub enum Scanned<'a> {
    /// A document that it must test itself.
    Untested(&'a [u8]),
    /// So many documents have not matched.
    Rejected(u64),
    Matching(&'a [u8]),
    Prepared(&'a [u8]),
}

/// A forward scan of all documents, in a collection with sequence numbers.
pub struct ParallelScan<'a> {
    /// Returns views of one state.
    pub view: &'a (dyn Fn() -> CollectionReader<'a> + Sync),
    pub collection: &'a CollectionRecord,
    pub filter: Option<&'a Filter>,
    pub prepare: Prepare<'a>,
}

/// Where to continue; `None` at the end.
type Paused = Result<Option<Progress>, StorageError>;
type Take<'t> = &'t mut dyn FnMut(Scanned<'_>) -> Result<bool, StorageError>;

impl ParallelScan<'_> {
    /// Passes the documents after `progress` to `take` until it returns false.
    ///
    /// # Errors
    /// Those of `take`; the read was cancelled, the database was dropped, or the disk fails.
    pub fn run(&self, progress: &Progress, take: Take<'_>) -> Paused {
        let rest =
            |progress: &Progress| progress.rest_of(&[KeyRange::insertion_order()], Direction::Forward).pop();
        let Some(range) = rest(progress) else { return Ok(None) };
        let (mut documents, mut bytes, mut wants_more) = (0, 0, true);
        let paused = self.read(&range, |document| {
            documents += 1;
            bytes += document.len();
            wants_more = take(Scanned::Untested(document))?;
            Ok(wants_more && documents < MORSEL_DOCUMENTS && bytes < MORSEL_BYTES)
        })?;
        let Some(range) = paused.as_ref().filter(|_| wants_more).and_then(rest) else { return Ok(paused) };
        let span = self.collection.next_sequence.saturating_sub(sequence_of(&range.lower));
        // Deleted documents have left numbers unused.
        let step = documents * (span / self.collection.documents.max(1)).max(1);
        if span / step < MIN_MORSELS
            || bytes / documents as usize > MAX_DOCUMENT_BYTES
            || coffer_memory::is_scarce()
        {
            return self.read(&range, |document| take(Scanned::Untested(document)));
        }
        let morsels = Morsels {
            range,
            step,
            count: span / step,
            queue: Mutex::default(),
            changed: Condvar::new(),
            is_stopped: AtomicBool::new(false),
        };
        let account = coffer_memory::current();
        let help = || match &account {
            // Only the reader waits for memory, so that a request has one place in the budget's queue.
            Some((account, Mode::Limit)) => account.measure(Mode::Pace, || self.help(&morsels)),
            Some((account, mode)) => account.measure(*mode, || self.help(&morsels)),
            None => self.help(&morsels),
        };
        thread::scope(|scope| {
            let _stop = StopOnDrop(&morsels, || true);
            self.read_in_order(&morsels, take, || {
                if let Some(permit) = Permit::take() {
                    // Without a thread, the reader does the work.
                    let _ = thread::Builder::new().name("scan-helper".to_owned()).spawn_scoped(
                        scope,
                        move || {
                            let _permit = permit;
                            help();
                        },
                    );
                }
            })
        })
    }

    fn read_in_order(&self, morsels: &Morsels, take: Take<'_>, add_helper: impl Fn()) -> Paused {
        for number in 0..morsels.count {
            let mut range = morsels.range_of(number);
            if let Some(block) = self.await_block(morsels, number, &add_helper)? {
                (self.view)().check()?;
                if let Some(paused) = block.lend(take)? {
                    return Ok(Some(paused));
                }
                let Some(left) = block.left else { continue };
                range.lower = left;
            }
            if let Some(paused) = self.read(&range, |document| take(Scanned::Untested(document)))? {
                return Ok(Some(paused));
            }
        }
        Ok(None)
    }

    /// The block of the reader's next morsel; `None` if nobody has begun it.
    fn await_block(
        &self,
        morsels: &Morsels,
        number: u64,
        add_helper: &impl Fn(),
    ) -> Result<Option<Block>, StorageError> {
        let mut queue = morsels.queue.lock();
        queue.reading = number;
        morsels.changed.notify_all();
        loop {
            if let Some(block) = queue.blocks.remove(&number) {
                return Ok(Some(block));
            }
            // A helper has panicked, which its scope passes on.
            if morsels.is_stopped.load(Relaxed) {
                return Err(StorageError::Cancelled);
            }
            let Some(claimed) = morsels.claim(&mut queue) else {
                morsels.changed.wait(&mut queue);
                continue;
            };
            if claimed + 1 < morsels.count {
                MutexGuard::unlocked(&mut queue, add_helper);
            }
            if claimed == number {
                return Ok(None);
            }
            self.prepare_block(morsels, claimed, &mut queue);
        }
    }

    fn help(&self, morsels: &Morsels) {
        let _stop = StopOnDrop(morsels, thread::panicking);
        let mut queue = morsels.queue.lock();
        while !morsels.is_stopped.load(Relaxed) && queue.next < morsels.count {
            if let Some(number) = morsels.claim(&mut queue) {
                self.prepare_block(morsels, number, &mut queue);
            } else if morsels.changed.wait_for(&mut queue, IDLE_LIMIT).timed_out() {
                return;
            }
        }
    }

    fn prepare_block(&self, morsels: &Morsels, number: u64, queue: &mut MutexGuard<'_, Queue>) {
        let block = MutexGuard::unlocked(queue, || {
            let range = morsels.range_of(number);
            let mut block = Block::default();
            let mut prepared = Vec::new();
            let read =
                (self.view)().each_key(Source::Collection, &range, Direction::Forward, |key, document| {
                    if morsels.is_stopped.load(Relaxed)
                        || self.add(&mut block, key, document, &mut prepared).is_none()
                    {
                        block.left = Some(key.to_vec());
                    }
                    Ok(block.left.is_none())
                });
            // The reader meets the error again.
            if read.is_ok() { block } else { Block { left: Some(range.lower), ..Block::default() } }
        });
        queue.blocks.insert(number, block);
        morsels.changed.notify_all();
    }

    /// `None` leaves the document to the reader.
    fn add(&self, block: &mut Block, key: &[u8], document: &[u8], prepared: &mut Vec<u8>) -> Option<()> {
        if document.len() > MAX_DOCUMENT_BYTES || block.rows.size() > BLOCK_BYTES {
            return None;
        }
        if !self.filter.map_or(Some(true), |filter| filter.matches_lightly(document))? {
            block.rejected += 1;
            return Some(());
        }
        let is_prepared = (self.prepare)(document, prepared);
        let row =
            Some(if is_prepared { prepared } else { document }).filter(|row| row.len() <= MAX_ROW_BYTES)?;
        block.rows.push(key);
        block.rows.push(row);
        block.notes.push((std::mem::take(&mut block.rejected), is_prepared));
        Some(())
    }

    fn read(&self, range: &KeyRange, mut take: impl FnMut(&[u8]) -> Result<bool, StorageError>) -> Paused {
        super::document_scan::each(&(self.view)(), Direction::Forward, vec![range.clone()], |_, document| {
            take(document)
        })
    }
}

/// What the threads of one scan share.
struct Morsels {
    range: KeyRange,
    /// The sequence numbers of each.
    step: u64,
    count: u64,
    queue: Mutex<Queue>,
    changed: Condvar,
    is_stopped: AtomicBool,
}

#[derive(Default)]
struct Queue {
    /// The morsel that the reader is at, and the first that nobody has begun.
    reading: u64,
    next: u64,
    blocks: BTreeMap<u64, Block>,
}

impl Morsels {
    fn claim(&self, queue: &mut Queue) -> Option<u64> {
        let number = Some(queue.next).filter(|next| *next < self.count.min(queue.reading + *WINDOW))?;
        queue.next += 1;
        Some(number)
    }

    fn range_of(&self, number: u64) -> KeyRange {
        let start = |number: u64| match number {
            0 => self.range.lower.clone(),
            _ if number == self.count => self.range.upper.clone(),
            _ => sequence_key(sequence_of(&self.range.lower) + number * self.step),
        };
        KeyRange { lower: start(number), upper: start(number + 1) }
    }
}

/// The matches of a morsel.
#[derive(Default)]
struct Block {
    /// Keys and rows, one after the other.
    rows: ByteList,
    /// For each row: the documents that were rejected before it, and whether it is prepared.
    notes: Vec<(u64, bool)>,
    /// Those rejected after the last row.
    rejected: u64,
    /// The key from which the reader must go on itself.
    left: Option<Vec<u8>>,
}

impl Block {
    fn lend(&self, take: Take<'_>) -> Paused {
        let mut items = self.rows.iter();
        let rows = std::iter::from_fn(|| items.next().zip(items.next()));
        for ((key, row), (rejected, is_prepared)) in rows.zip(&self.notes) {
            if *rejected > 0 {
                take(Scanned::Rejected(*rejected))?;
            }
            if !take(if *is_prepared { Scanned::Prepared(row) } else { Scanned::Matching(row) })? {
                return Ok(Some(Progress::Behind(key.to_vec())));
            }
        }
        take(Scanned::Rejected(self.rejected)).map(|_| None)
    }
}

/// Ends the scan for all threads, if its condition holds then.
struct StopOnDrop<'m>(&'m Morsels, fn() -> bool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        if self.1() {
            let _queue = self.0.queue.lock();
            self.0.is_stopped.store(true, Relaxed);
            self.0.changed.notify_all();
        }
    }
}

/// The right to run a helper.
struct Permit;

impl Permit {
    fn take() -> Option<Self> {
        BUSY_HELPERS
            .fetch_update(Relaxed, Relaxed, |busy| (busy < *HELPERS).then_some(busy + 1))
            .ok()
            .map(|_| Self)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        BUSY_HELPERS.fetch_sub(1, Relaxed);
    }
}
