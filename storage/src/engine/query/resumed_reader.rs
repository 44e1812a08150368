//! A collection for a plan that continues: its scans start where they ended.
//!
//! An idle read therefore holds no iterators, which would keep memory and files in use; the snapshot alone does not.

use std::{
    cell::{Cell, RefCell},
    iter, mem,
};

use coffer_document::{Direction, KeyRange, Plan, ReadCollection, Scan, Source, Stream, split_record_key};

use crate::{
    engine::{
        state::Progress,
        state::{CollectionReader, DocumentBytes, Entries, Head, Heads, Lookup, StoredDocument, as_it_is},
    },
    error::StorageError,
    instance::DatabaseInstance,
};

/// The heads after which a scan gets an iterator of its own.
const MAX_HEADS: usize = 3;

/// A collection for a plan that continues: its scans start where they ended.
pub struct ResumedReader<'a> {
    view: &'a CollectionReader<'a>,
    plan: &'a Plan,
    lookup: RefCell<Lookup<'a>>,
    heads: RefCell<Heads<'a>>,
    /// Whether the rest of the last entry's group must be passed.
    ends_group: Cell<bool>,
    begun: &'a [Progress],
    /// For each scan of the plan.
    scans: Vec<ScanState>,
    /// The next scan: a plan opens them in order.
    next_scan: Cell<usize>,
}

/// How far one scan is.
#[derive(Default)]
struct ScanState {
    last: RefCell<Vec<u8>>,
    is_done: Cell<bool>,
    /// Whether nothing could be read after the last entry, which was already returned.
    has_failed: Cell<bool>,
}

impl<'a> ResumedReader<'a> {
    /// A view for `plan`, whose scans continue at `begun`; empty if none has started.
    pub fn new(view: &'a CollectionReader<'a>, plan: &'a Plan, begun: &'a [Progress]) -> Self {
        let scans = plan.scans().iter().map(|_| ScanState::default()).collect();
        let lookup = RefCell::new(view.lookup());
        Self {
            view,
            plan,
            lookup,
            heads: RefCell::default(),
            ends_group: Cell::new(false),
            begun,
            scans,
            next_scan: Cell::new(0),
        }
    }

    /// Notes that the last entry was a match.
    pub fn note_match(&self) {
        self.ends_group.set(self.plan.passes_groups());
    }

    /// The positions of the scans after the plan returned a match.
    pub fn progress(&self) -> Vec<Progress> {
        let plan = self.plan;
        let of_scan = |(number, scan): (usize, &ScanState)| {
            let last = scan.last.borrow();
            match (scan.is_done.get(), last.is_empty()) {
                (true, _) => Progress::End,
                (false, true) => self.begun.get(number).cloned().unwrap_or_default(),
                // Each merged scan has one entry waiting to be compared with those of the others.
                (false, false) if plan.is_merged() && !scan.has_failed.get() => Progress::With(last.clone()),
                (false, false) => {
                    Progress::Behind(match (plan.group_of(&last), plan.scans()[number].direction) {
                        (None, _) => last.clone(),
                        (Some(group), Direction::Forward) => [group, &[u8::MAX]].concat(),
                        (Some(group), Direction::Backward) => group.to_vec(),
                    })
                }
            }
        };
        self.scans.iter().enumerate().map(of_scan).collect()
    }

    /// `None` also after an error, which the scan meets again if it gets that far.
    fn head(&self, scan: &Scan, rest: &[KeyRange]) -> Option<Head> {
        let is_one_of_many = self.plan.is_merged() && self.view.shares_iterator(self.scans.len());
        match (scan.source, rest) {
            (Source::Index(_), [range])
                if is_one_of_many && !scan.has_jumps() && !self.plan.passes_groups() =>
            {
                self.heads.borrow_mut().read(self.view, scan.source, range, scan.direction).ok()
            }
            _ => None,
        }
    }

    /// The entry after `last`, or after its group.
    fn next_entry<T>(
        &self,
        entries: &mut Entries<'_, T>,
        last: &[u8],
    ) -> Option<Result<(Vec<u8>, T), StorageError>> {
        if self.ends_group.take()
            && let Some(Err(error)) = self.plan.group_of(last).map(|group| entries.pass(group))
        {
            return Some(Err(error));
        }
        entries.next()
    }

    fn open<'v, T: 'v>(
        &'v self,
        source: Source,
        ranges: &[KeyRange],
        direction: Direction,
        decode: fn(&DatabaseInstance, &[u8]) -> Result<T, StorageError>,
    ) -> Stream<'v, T, StorageError> {
        let number = self.next_scan.replace(self.next_scan.get() + 1);
        let mut rest = match self.begun.get(number) {
            Some(progress) => progress.rest_of(ranges, direction),
            None => ranges.to_vec(),
        };
        let scan = &self.scans[number];
        let planned = &self.plan.scans()[number];
        let mut head = Vec::new().into_iter();
        let mut heads = 0..MAX_HEADS;
        let mut own = None;
        Box::new(iter::from_fn(move || {
            if own.is_none()
                && head.as_slice().is_empty()
                && let Some(next) = heads.next().and_then(|_| self.head(planned, &rest))
            {
                (head, rest) = (next.entries.into_iter(), next.progress.rest_of(&rest, direction));
            }
            let next = match head.next() {
                Some((key, value)) => Some(decode(self.view.instance(), &value).map(|value| (key, value))),
                None => {
                    let open =
                        || self.view.read(source, mem::take(&mut rest), direction, decode).jumping(planned);
                    self.next_entry(own.get_or_insert_with(open), &scan.last.borrow())
                }
            };
            match &next {
                Some(Ok((key, _))) => {
                    let mut last = scan.last.borrow_mut();
                    last.clear();
                    last.extend_from_slice(key);
                }
                Some(Err(_)) => scan.has_failed.set(true),
                None => scan.is_done.set(true),
            }
            next
        }))
    }
}

impl ReadCollection for ResumedReader<'_> {
    type Error = StorageError;
    type Document = StoredDocument<'static>;

    fn entries<'v>(&'v self, scan: &'v Scan) -> Stream<'v, Vec<u8>, StorageError> {
        self.open(scan.source, &scan.ranges, scan.direction, as_it_is)
    }

    fn documents<'v>(
        &'v self,
        ranges: &'v [KeyRange],
        direction: Direction,
    ) -> Stream<'v, Self::Document, StorageError> {
        self.open(Source::Collection, ranges, direction, StoredDocument::copied)
    }

    fn document(&self, id: &[u8]) -> Result<Self::Document, StorageError> {
        let (sequence, id) = split_record_key(id);
        let value = self.lookup.borrow_mut().document(sequence, id)?.map(DocumentBytes::into_static);
        value.map(StoredDocument::new).ok_or_else(|| self.view.without_document())
    }
}
