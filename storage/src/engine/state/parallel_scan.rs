//! Runs a scan on all idle processors. It is cut into *morsels* (Leis and others, "Morsel-Driven
//! Parallelism", 2014). Helpers filter and prepare those ahead of the reader, which does the same instead of waiting.
//!
//! Invariants:
//! - The reader gets the same rows and errors in the same order, whoever has read them. A helper stops at the first document
//!   that fails or is large, and the reader goes on from there.
//! - Helpers work on the request's account, and a member has fewer of them than processors.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
};

use coffer_document::ScanFilter;
use coffer_memory::Mode;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{CollectionReader, Progress, byte_list::ByteList};
use crate::error::StorageError;

/// A morsel of large documents has about this many bytes. Waking a thread takes less time than reading them.
pub(super) const MORSEL_BYTES: usize = 2 << 20;

/// The most morsels that can be ahead of the reader, however many helpers there are.
const MAX_WINDOW: usize = 16;

/// A helper leaves larger documents, whose values could take much memory, and larger rows, whose copies cost more than they save.
const MAX_DOCUMENT_BYTES: usize = 256 << 10;
const MAX_ROW_BYTES: usize = 16 << 10;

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

/// What the threads of a scan do with its documents.
pub struct ParallelScan<'a> {
    /// Returns views of one state.
    pub view: &'a (dyn Fn() -> CollectionReader<'a> + Sync),
    pub filter: Option<&'a ScanFilter>,
    pub prepare: Prepare<'a>,
}

/// Where to continue; `None` at the end.
pub(super) type Paused = Result<Option<Progress>, StorageError>;
pub(super) type Take<'t> = &'t mut dyn FnMut(Scanned<'_>) -> Result<bool, StorageError>;

/// A part of a scan that any thread can read.
pub(super) trait Morsel: Send + Sync {
    /// Passes keys and their documents to `each` until it returns false. `from` is one of those keys.
    fn read(
        &self,
        view: &CollectionReader<'_>,
        from: Option<&[u8]>,
        each: impl FnMut(&[u8], &[u8]) -> Result<bool, StorageError>,
    ) -> Paused;
}

/// Whether helpers can work on documents of this mean size now.
pub(super) fn can_help(document_bytes: usize) -> bool {
    document_bytes <= MAX_DOCUMENT_BYTES && !coffer_memory::is_scarce()
}

impl ParallelScan<'_> {
    /// Passes the documents of `parts` to `take` until it returns false.
    pub(super) fn in_morsels<M: Morsel>(
        &self,
        parts: impl Iterator<Item = Result<M, StorageError>>,
        take: Take<'_>,
    ) -> Paused {
        let morsels = Morsels {
            queue: Mutex::new(Queue { waiting: VecDeque::new(), blocks: BTreeMap::new() }),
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
        let instance = &(self.view)().state.instance;
        instance.scan_helpers().run(&help, |add_helper| {
            let _stop = StopOnDrop(&morsels, || true);
            self.read_in_order(&morsels, parts, take, add_helper)
        })
    }

    fn read_in_order<M: Morsel>(
        &self,
        morsels: &Morsels<M>,
        parts: impl Iterator<Item = Result<M, StorageError>>,
        take: Take<'_>,
        add_helper: &dyn Fn(),
    ) -> Paused {
        let mut parts = parts.fuse().enumerate();
        let mut ahead = VecDeque::new();
        let view = (self.view)();
        let window = (2 * view.state.instance.scan_helpers().count() + 2).min(MAX_WINDOW);
        loop {
            // The window opens gradually, so that an early pause wastes little.
            for (number, part) in parts.by_ref().take((window - ahead.len()).min(2)) {
                let part = Arc::new(part?);
                ahead.push_back((number, part.clone()));
                morsels.queue.lock().waiting.push_back((number, part));
            }
            let Some((number, part)) = ahead.pop_front() else { return Ok(None) };
            let mut from = None;
            if let Some(block) = self.await_block(morsels, number, add_helper)? {
                view.check()?;
                if let Some(paused) = block.lend(take)? {
                    return Ok(Some(paused));
                }
                let Some(left) = block.left else { continue };
                from = Some(left);
            }
            if let Some(paused) =
                part.read(&view, from.as_deref(), |_, document| take(Scanned::Untested(document)))?
            {
                return Ok(Some(paused));
            }
        }
    }

    /// The block of the reader's next morsel; `None` if it must read all of that itself.
    fn await_block<M: Morsel>(
        &self,
        morsels: &Morsels<M>,
        number: usize,
        add_helper: &dyn Fn(),
    ) -> Result<Option<Block>, StorageError> {
        let mut queue = morsels.queue.lock();
        let share_rest = |queue: &mut MutexGuard<'_, Queue<M>>| {
            if !queue.waiting.is_empty() {
                MutexGuard::unlocked(queue, add_helper);
            }
        };
        loop {
            if let Some(block) = queue.blocks.remove(&number) {
                share_rest(&mut queue);
                return Ok(block);
            }
            // A helper has panicked, which its scope passes on.
            if morsels.is_stopped.load(Relaxed) {
                return Err(StorageError::Cancelled);
            }
            let Some(claimed) = queue.waiting.pop_front() else {
                morsels.changed.wait(&mut queue);
                continue;
            };
            share_rest(&mut queue);
            if claimed.0 == number {
                return Ok(None);
            }
            self.prepare_block(morsels, claimed, &mut queue);
        }
    }

    /// Never waits for the reader, so that other scans can have the processor.
    fn help<M: Morsel>(&self, morsels: &Morsels<M>) {
        let _stop = StopOnDrop(morsels, thread::panicking);
        let mut queue = morsels.queue.lock();
        while !morsels.is_stopped.load(Relaxed)
            && let Some(claimed) = queue.waiting.pop_front()
        {
            self.prepare_block(morsels, claimed, &mut queue);
        }
    }

    fn prepare_block<M: Morsel>(
        &self,
        morsels: &Morsels<M>,
        (number, part): (usize, Arc<M>),
        queue: &mut MutexGuard<'_, Queue<M>>,
    ) {
        let block = MutexGuard::unlocked(queue, move || {
            let mut block = Block::default();
            let mut prepared = Vec::new();
            let view = (self.view)();
            let max_bytes = view.state.instance.thresholds().morsel_row_bytes;
            let read = part.read(&view, None, |key, document| {
                if morsels.is_stopped.load(Relaxed)
                    || block.rows.size() > max_bytes
                    || self.add(&mut block, key, document, &mut prepared).is_none()
                {
                    block.left = Some(key.to_vec());
                }
                Ok(block.left.is_none())
            });
            // The reader meets the error again.
            read.is_ok().then_some(block)
        });
        queue.blocks.insert(number, block);
        morsels.changed.notify_all();
    }

    /// `None` leaves the document to the reader.
    fn add(&self, block: &mut Block, key: &[u8], document: &[u8], prepared: &mut Vec<u8>) -> Option<()> {
        if document.len() > MAX_DOCUMENT_BYTES {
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
}

/// What the threads of one scan share.
struct Morsels<M> {
    queue: Mutex<Queue<M>>,
    changed: Condvar,
    is_stopped: AtomicBool,
}

/// Morsels by their numbers.
struct Queue<M> {
    /// Those that nobody has begun.
    waiting: VecDeque<(usize, Arc<M>)>,
    blocks: BTreeMap<usize, Option<Block>>,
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
struct StopOnDrop<'m, M>(&'m Morsels<M>, fn() -> bool);

impl<M> Drop for StopOnDrop<'_, M> {
    fn drop(&mut self) {
        if self.1() {
            let _queue = self.0.queue.lock();
            self.0.is_stopped.store(true, Relaxed);
            self.0.changed.notify_all();
        }
    }
}
