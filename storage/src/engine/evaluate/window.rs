//! Limits a search to the budget of one entry, and tracks its position.

use std::cell::{Cell, RefCell};

use coffer_document::{
    Direction, DocumentError, Filter, KeyRange, Plan, ReadCollection, Scan, Source, Stream, steps_taken,
};
use coffer_proto::internal::v1::{ScanPlace, ScanPosition, ScanWindow};

use super::position;
use crate::{
    engine::state::{CollectionReader, Entries, StoredDocument, as_it_is},
    error::StorageError,
    instance::DatabaseInstance,
};

/// Default if the command has no window.
const DEFAULT_DOCUMENTS: u32 = 4096;

/// Default if the command has no window.
const DEFAULT_BYTES: u64 = 8 << 20;

/// Filter conditions that are free: their cost is about that of decoding a document.
const FREE_CONDITIONS: u64 = 16;

/// Evaluation steps that take as long as testing a condition: see [`steps_taken`].
const STEPS_IN_CONDITION: u64 = 4;

/// The cost of starting to read a range, in conditions. An `$in` with many values has as many ranges, all of which can
/// be empty.
const RANGE_COST: u64 = 1;

/// The most documents that a window examines.
pub fn max_documents(window: &ScanWindow) -> u32 {
    if window.max_documents > 0 { window.max_documents } else { DEFAULT_DOCUMENTS }
}

/// Why a search stopped.
pub enum Pause {
    /// The window ends.
    WindowEnds,
    /// The request is invalid, or the disk fails.
    Failed(StorageError),
}

impl From<DocumentError> for Pause {
    fn from(error: DocumentError) -> Self {
        Self::Failed(error.into())
    }
}

/// A view of a collection with limits on what a plan can read.
pub struct Window<'a> {
    view: &'a CollectionReader<'a>,
    plan: &'a Plan,
    /// The start and the current position of each scan in the plan.
    scans: Vec<ScanState>,
    /// The next scan: a plan opens them in order.
    next_scan: Cell<usize>,
    /// Remaining conditions to test, and the cost of a key in conditions.
    work: Cell<u64>,
    per_key: u64,
    /// The thread's earlier evaluation steps. Expressions and patterns can cost a thousand times more than other
    /// conditions.
    steps_before: u64,
    /// Remaining bytes to read and write, including what the view had read before.
    bytes: Cell<u64>,
    /// Keys and ranges that may always be read, so that each window makes progress.
    least_steps: Cell<usize>,
    /// Index entries and documents that were read.
    examined: [Cell<u64>; 2],
    /// See [`Window::test_in_place`].
    filter: Option<&'a Filter>,
    /// Whether its documents are decoded as they are read.
    pub decodes: bool,
}

struct ScanState {
    reads_documents: bool,
    begin: ScanPlace,
    /// The current position, and the one before the last key.
    last: RefCell<(ScanPlace, ScanPlace)>,
    done: Cell<bool>,
}

impl<'a> Window<'a> {
    /// A window for `plan`, whose scans start at `places`, or at the beginning if that is empty.
    pub fn new(
        view: &'a CollectionReader<'a>,
        plan: &'a Plan,
        places: &[ScanPlace],
        window: &ScanWindow,
        conditions: usize,
    ) -> Self {
        let scans = plan.scans().iter().enumerate().map(|(number, scan)| {
            let begin = places.get(number).cloned().unwrap_or_default();
            let begin = ScanPlace { index_id: view.index_id(scan.source), ..begin };
            let last = (begin.clone(), begin.clone());
            ScanState {
                reads_documents: scan.source == Source::Collection,
                done: Cell::new(begin.done),
                last: RefCell::new(last),
                begin,
            }
        });
        let bytes = if window.max_bytes > 0 { window.max_bytes } else { DEFAULT_BYTES };
        Self {
            view,
            plan,
            scans: scans.collect(),
            next_scan: Cell::new(0),
            work: Cell::new(u64::from(max_documents(window)) * FREE_CONDITIONS),
            // A filter with many conditions gets fewer documents: the window limits the work, identically on every
            // member.
            per_key: u64::try_from(conditions).unwrap_or(u64::MAX).max(FREE_CONDITIONS),
            steps_before: steps_taken(),
            bytes: Cell::new(bytes.saturating_add(view.bytes_read())),
            // Merged scans are all read before the first entry is used, and again in the next window.
            least_steps: Cell::new(if plan.is_merged() { plan.scans().len() + 1 } else { 2 }),
            examined: Default::default(),
            filter: None,
            decodes: true,
        }
    }

    /// Passes the documents that `filter` rejects where RocksDB has them, without a copy. Only for a scan of documents.
    pub fn test_in_place(&mut self, filter: &'a Filter) {
        self.filter = filter.tests_only_fields().then_some(filter);
    }

    /// Counts the bytes written for a document.
    pub fn spend(&self, written: usize) {
        self.bytes.set(self.bytes.get().saturating_sub(written as u64));
    }

    /// The position of each scan. With `again`, the last key of each is read once more: a plan that merges scans has
    /// read but not used it.
    pub fn position(&self, again: bool) -> ScanPosition {
        let scans = self.scans.iter().map(|scan| {
            let (last, before) = &*scan.last.borrow();
            let place = if again { before } else { last };
            ScanPlace { done: scan.done.get() && !again || scan.begin.done, ..place.clone() }
        });
        ScanPosition { scans: scans.collect(), ..ScanPosition::default() }
    }

    fn is_over(&self) -> bool {
        let evaluated = (steps_taken() - self.steps_before) / STEPS_IN_CONDITION;
        self.least_steps.get() == 0
            && (self.work.get() <= evaluated || self.view.bytes_read() >= self.bytes.get())
    }

    fn examine(&self, scan: &ScanState) {
        self.step(self.per_key);
        self.examined[usize::from(scan.reads_documents)].update(|count| count + 1);
    }

    /// Counts a key that was read, or a range that was skipped.
    fn step(&self, cost: u64) {
        self.least_steps.set(self.least_steps.get().saturating_sub(1));
        self.work.set(self.work.get().saturating_sub(cost));
    }

    /// Continues the plan's next scan.
    fn open<T: 'a>(
        &self,
        source: Source,
        ranges: &[KeyRange],
        direction: Direction,
        decode: fn(&DatabaseInstance, &[u8]) -> Result<T, StorageError>,
    ) -> Stream<'_, T, Pause> {
        let scan = &self.scans[self.next_scan.get()];
        let planned = &self.plan.scans()[self.next_scan.get()];
        self.next_scan.set(self.next_scan.get() + 1);
        let mut left = position::left_of(ranges, direction, &scan.begin);
        if direction == Direction::Backward {
            left.reverse();
        }
        let mut left = left.into_iter();
        let read = move |range: Option<KeyRange>| {
            self.view.read(source, range.into_iter().collect(), direction, decode).jumping(planned)
        };
        let mut entries = read(left.next());
        let mut next = move || loop {
            if let Some(found) = self.next(scan, &mut entries)? {
                return Ok(Some(found));
            }
            let Some(range) = left.next() else {
                scan.done.set(true);
                return Ok(None);
            };
            self.step(RANGE_COST);
            scan.begin_range(&range, direction);
            entries = read(Some(range));
        };
        Box::new(std::iter::from_fn(move || next().transpose()))
    }

    /// The next key of a range.
    fn next<T>(&self, scan: &ScanState, range: &mut Entries<'_, T>) -> Result<Option<(Vec<u8>, T)>, Pause> {
        if let Some(filter) = self.filter {
            let passed = range.pass_while(|document| {
                // The plan meets an error again, and reports it.
                let passes = !self.is_over() && matches!(filter.matches_encoded(document), Ok(false));
                passes.then(|| self.examine(scan)).is_some()
            });
            passed.map_err(Pause::Failed)?.into_iter().for_each(|key| scan.reach(key));
        }
        if self.is_over() {
            return Err(Pause::WindowEnds);
        }
        let Some((key, value)) = range.next().transpose().map_err(Pause::Failed)? else { return Ok(None) };
        self.examine(scan);
        scan.reach(key.clone());
        Ok(Some((key, value)))
    }
}

impl Drop for Window<'_> {
    fn drop(&mut self) {
        crate::meter::examined(self.examined[0].get(), self.examined[1].get());
    }
}

impl ScanState {
    fn reach(&self, key: Vec<u8>) {
        let mut last = self.last.borrow_mut();
        let place = ScanPlace { after: key.into(), with: false, ..last.0.clone() };
        last.1 = std::mem::replace(&mut last.0, place);
    }

    /// All earlier ranges and the last key are complete: merged scans request the next key when they use this one.
    fn begin_range(&self, range: &KeyRange, direction: Direction) {
        // Backward, nothing remains below the upper bound, which is exclusive.
        let (after, with) = match direction {
            Direction::Forward => (&range.lower, true),
            Direction::Backward => (&range.upper, false),
        };
        let place = ScanPlace { after: after.clone().into(), with, ..self.begin.clone() };
        *self.last.borrow_mut() = (place.clone(), place);
    }
}

impl ReadCollection for Window<'_> {
    type Error = Pause;
    type Document = StoredDocument<'static>;

    fn entries<'v>(&'v self, scan: &'v Scan) -> Stream<'v, Vec<u8>, Pause> {
        self.open(scan.source, &scan.ranges, scan.direction, as_it_is)
    }

    fn documents<'v>(
        &'v self,
        ranges: &'v [KeyRange],
        direction: Direction,
    ) -> Stream<'v, Self::Document, Pause> {
        let read = if self.decodes { StoredDocument::decoded } else { StoredDocument::copied };
        self.open(Source::Collection, ranges, direction, read)
    }

    fn document(&self, id: &[u8]) -> Result<Self::Document, Pause> {
        self.examined[1].update(|count| count + 1);
        if self.decodes {
            return self.view.document(id).map(Into::into).map_err(Pause::Failed);
        }
        let bytes = self.view.value(id).map_err(Pause::Failed)?;
        bytes.map(StoredDocument::new).ok_or_else(|| Pause::Failed(self.view.without_document()))
    }
}
