//! A snapshot of a collection and its indexes, for query plans.
//!
//! Invariant: long scans check regularly whether the database was dropped or the caller has gone.

use std::{
    cell::{Cell, RefCell},
    vec,
};

use bson::Document;
use coffer_document::{
    Direction, IndexCandidate, KeyRange, Plan, ReadCollection, Scan, Source, Stream, split_record_key,
};
use coffer_proto::internal::v1::{CollectionKind, CollectionRecord};

use super::{BucketFinder, Cancel, DocumentBytes, KeyScan, SharedIterator, State, lookup::Lookup};
use crate::meter::{self, AccessPath, PlanSummary};
use crate::{
    error::StorageError,
    instance::{CollectionId, DatabaseInstance, Index, Key},
    raft_types::wire::WireError,
};

/// Keys between two of these checks, which take longer than a key.
const KEYS_A_LOOK: u32 = 1024;

/// A snapshot of a collection and its indexes, for query plans.
pub struct CollectionReader<'a> {
    pub(super) state: &'a State,
    collection: CollectionId,
    /// Whether its record keys have sequence numbers.
    pub(super) is_sequenced: bool,
    pub(super) has_id_index: bool,
    indexes: Vec<&'a Index>,
    bytes_read: Cell<u64>,
    buckets: RefCell<BucketFinder>,
    /// `None` while a write is evaluated: its window limits it.
    cancel: Option<&'a Cancel>,
}

impl<'a> CollectionReader<'a> {
    /// A collection of `state`, with the indexes available to plans: ready ones, from the catalog of the same state.
    pub fn new(state: &'a State, record: &CollectionRecord, indexes: Vec<&'a Index>) -> Self {
        let collection = CollectionId(record.id);
        let is_sequenced = record.next_sequence > 0;
        let has_id_index = record.kind() != CollectionKind::TimeSeries;
        Self {
            state,
            collection,
            is_sequenced,
            has_id_index,
            indexes,
            bytes_read: Cell::new(0),
            buckets: RefCell::default(),
            cancel: None,
        }
    }

    /// The same collection in an equal state.
    pub(super) fn on<'s>(&self, state: &'s State) -> CollectionReader<'s>
    where
        'a: 's,
    {
        let indexes = self.indexes.clone();
        let buckets = RefCell::default();
        CollectionReader { state, indexes, bytes_read: Cell::new(0), buckets, ..*self }
    }

    /// The database, which names itself in errors.
    pub fn instance(&self) -> &DatabaseInstance {
        &self.state.instance
    }

    /// For the documents of many index entries.
    pub fn lookup(&self) -> Lookup<'a> {
        Lookup::new(self.state, self.collection)
    }

    /// For a read that `cancel` can end.
    #[must_use]
    pub fn cancelled_by(self, cancel: &'a Cancel) -> Self {
        Self { cancel: Some(cancel), ..self }
    }

    /// Whether reading may continue.
    ///
    /// # Errors
    /// The read was cancelled or has no more memory, or the database was dropped.
    pub fn check(&self) -> Result<(), StorageError> {
        self.state.instance.check_open()?;
        self.state.instance.tenant_key().map_or(Ok(()), |key| key.check_client())?;
        match self.cancel {
            Some(cancel) if cancel.is_cancelled() => Err(StorageError::Cancelled),
            _ => Ok(coffer_memory::check()?),
        }
    }

    /// The range of all record keys, in which documents are read where they are stored.
    pub fn records(&self) -> KeyRange {
        if self.is_sequenced { KeyRange::insertion_order() } else { KeyRange::full() }
    }

    /// All documents, by their `_id` if they have an index of it.
    pub fn by_id_or_record(&self) -> KeyRange {
        if self.has_id_index { KeyRange::full() } else { self.records() }
    }

    /// The indexes in the planner's format.
    pub fn candidates(&self) -> Vec<IndexCandidate<'a>> {
        let candidate =
            |index: &&'a Index| IndexCandidate { spec: &index.spec, multikey: index.record.multikey };
        self.indexes.iter().map(candidate).collect()
    }

    /// The id of the index that a scan reads; 0 for the documents.
    pub fn index_id(&self, source: Source) -> u32 {
        match source {
            Source::Collection => 0,
            Source::Index(place) => self.indexes[place].id.0,
        }
    }

    /// Bytes of keys and values read so far.
    pub fn bytes_read(&self) -> u64 {
        self.bytes_read.get()
    }

    /// The number of keys in `range`, at most `limit`.
    ///
    /// # Errors
    /// The read was cancelled, the database was dropped, or the disk fails.
    pub fn count_keys(&self, source: Source, range: &KeyRange, limit: usize) -> Result<usize, StorageError> {
        Ok(self.pass_keys(source, range, Direction::Forward, limit as u64)?.0 as usize)
    }

    /// Passes at most `most` keys in `range`. Returns their number, and the last one if there were that many.
    ///
    /// # Errors
    /// As [`CollectionReader::count_keys`].
    pub fn pass_keys(
        &self,
        source: Source,
        range: &KeyRange,
        direction: Direction,
        most: u64,
    ) -> Result<(u64, Option<Vec<u8>>), StorageError> {
        self.check()?;
        let mut keys = self.open(source, range, direction);
        let mut passed = 0;
        while passed < most && keys.has_item()? {
            passed += 1;
            if passed == most {
                return Ok((passed, keys.item()?.map(|(key, _)| Key::rest_of(key).to_vec())));
            }
            keys.advance();
            if passed.is_multiple_of(KEYS_A_LOOK.into()) {
                self.check()?;
            }
        }
        Ok((passed, None))
    }

    /// Calls `seen` with each key in `range` and its value, until it returns false.
    ///
    /// # Errors
    /// Those of `seen`; the read was cancelled, the database was dropped, or the disk fails.
    pub fn each_key(
        &self,
        source: Source,
        range: &KeyRange,
        direction: Direction,
        mut seen: impl FnMut(&[u8], &[u8]) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        self.check()?;
        let mut keys = self.open(source, range, direction);
        let mut until_look = KEYS_A_LOOK;
        while let Some((key, value)) = keys.item()? {
            if !seen(Key::rest_of(key), value)? {
                return Ok(());
            }
            keys.advance();
            until_look -= 1;
            if until_look == 0 {
                self.check()?;
                until_look = KEYS_A_LOOK;
            }
        }
        Ok(())
    }

    /// Counts an operation for each index that `plan` uses.
    pub fn count_usage(&self, plan: &Plan) {
        meter::planned(|| {
            let path = match plan.scans().first().map(|scan| scan.source) {
                Some(Source::Index(place)) if !self.indexes[place].spec.is_id_index() => {
                    AccessPath::Index(self.indexes[place].record.specification.clone())
                }
                Some(Source::Collection) if plan.reads_all() => AccessPath::Collection,
                _ => AccessPath::Id,
            };
            PlanSummary { path, sorts: plan.needs_sort() }
        });
        if plan.scans().iter().any(|scan| scan.source == Source::Collection) {
            let usage = self.state.instance.usage().of(self.collection);
            if plan.reads_all() { usage.scans.count() } else { usage.by_id.count() }
        }
        for (place, index) in self.indexes.iter().enumerate() {
            if plan.scans().iter().any(|scan| scan.source == Source::Index(place)) {
                index.usage.count();
            }
        }
    }

    /// Iterates over `ranges`, which are sorted; backward, starting with the last. `decode` converts the values.
    pub fn read<T>(
        &self,
        source: Source,
        mut ranges: Vec<KeyRange>,
        direction: Direction,
        decode: fn(&DatabaseInstance, &[u8]) -> Result<T, StorageError>,
    ) -> Entries<'_, T> {
        let shared = self.shared_iterator(source, &ranges, direction);
        if direction == Direction::Backward {
            ranges.reverse();
        }
        Entries {
            view: self,
            source,
            ranges: ranges.into_iter(),
            direction,
            iterator: None,
            shared,
            is_taken: false,
            scan: None,
            lookup: None,
            decode,
        }
    }

    /// Whether so many ranges of an index are read with one iterator.
    pub fn shares_iterator(&self, ranges: usize) -> bool {
        ranges >= self.state.instance.thresholds().shared_iterator_ranges
    }

    fn shared_iterator(
        &self,
        source: Source,
        ranges: &[KeyRange],
        direction: Direction,
    ) -> Option<SharedIterator<'a>> {
        if source == Source::Collection || !self.shares_iterator(ranges.len()) {
            return None;
        }
        let lower = self.key(source, false, ranges.iter().map(|range| &range.lower).min()?);
        let upper = self.key(source, false, ranges.iter().map(|range| &range.upper).max()?);
        Some(SharedIterator::new(self.state, lower..upper, direction))
    }

    /// Whether `range` is one of `_id`s, which only lead to the documents.
    pub fn is_indirect(&self, source: Source, range: &KeyRange) -> bool {
        self.is_sequenced && source == Source::Collection && !range.is_in_insertion_order()
    }

    pub(super) fn key(&self, source: Source, is_indirect: bool, rest: &[u8]) -> Vec<u8> {
        match source {
            Source::Collection if is_indirect => Key::sequence(self.collection, rest),
            Source::Collection => Key::document(self.collection, rest),
            Source::Index(place) => Key::entry(self.indexes[place].id, rest),
        }
    }

    fn open(&self, source: Source, range: &KeyRange, direction: Direction) -> KeyScan<'_> {
        let is_indirect = self.is_indirect(source, range);
        let key = |rest| self.key(source, is_indirect, rest);
        // Reads are often repeated, and evict nothing from the half of RocksDB's cache for blocks that were hit again.
        let is_long = source == Source::Collection && !is_indirect && self.cancel.is_none();
        self.state.scan(key(&range.lower)..key(&range.upper), direction, is_long)
    }

    fn count_bytes(&self, key: &[u8], value: &[u8]) {
        self.bytes_read.set(self.bytes_read.get() + (key.len() + value.len()) as u64);
    }
}

impl ReadCollection for CollectionReader<'_> {
    type Error = StorageError;
    type Document = Document;

    fn entries<'v>(&'v self, scan: &'v Scan) -> Stream<'v, Vec<u8>, StorageError> {
        Box::new(self.read(scan.source, scan.ranges.clone(), scan.direction, as_it_is).jumping(scan))
    }

    fn documents<'v>(
        &'v self,
        ranges: &'v [KeyRange],
        direction: Direction,
    ) -> Stream<'v, Document, StorageError> {
        Box::new(self.read(Source::Collection, ranges.to_vec(), direction, DatabaseInstance::decode_document))
    }

    fn document(&self, id: &[u8]) -> Result<Document, StorageError> {
        self.get(id)?.ok_or_else(|| self.without_document())
    }
}

impl CollectionReader<'_> {
    /// The document with this record key or encoded `_id`, if it exists.
    ///
    /// # Errors
    /// The disk fails, or the document is corrupted.
    pub fn get(&self, id: &[u8]) -> Result<Option<Document>, StorageError> {
        self.value(id)?.map(|value| self.state.instance.decode_document(&value)).transpose()
    }

    /// The bytes of the document with this record key or encoded `_id`, if it exists.
    ///
    /// # Errors
    /// The disk fails.
    pub fn value(&self, id: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        let mut key = Key::document(self.collection, id);
        if self.is_sequenced && split_record_key(id).0.is_empty() {
            let Some(sequence) = self.state.get(&Key::sequence(self.collection, id))? else {
                return Ok(None);
            };
            key = Key::document(self.collection, &[&sequence, id].concat());
        }
        let value = self.state.get_near(&key, &mut self.buckets.borrow_mut())?;
        if let Some(value) = &value {
            self.count_bytes(&key, value);
        }
        Ok(value)
    }

    /// As [`CollectionReader::value`], without a copy of what the cache has.
    ///
    /// # Errors
    /// The disk fails.
    pub fn shared_value(&self, id: &[u8]) -> Result<Option<DocumentBytes<'static>>, StorageError> {
        let (sequence, own_id) = split_record_key(id);
        // A new `Lookup` would not know the last bucket.
        if sequence.is_empty() || !self.has_id_index {
            return Ok(self.value(id)?.map(DocumentBytes::Owned));
        }
        let value = self.lookup().document(sequence, own_id)?.map(DocumentBytes::into_static);
        Ok(value.inspect(|value| self.count_bytes(id, value)))
    }

    /// The error for an index entry without a document.
    pub fn without_document(&self) -> StorageError {
        self.damaged_entry("its document is not there")
    }

    /// The error for an index entry that is not in the format of its index.
    pub fn unreadable_entry(&self) -> StorageError {
        self.damaged_entry("it is corrupted: drop the index and create it again")
    }

    fn damaged_entry(&self, why: &str) -> StorageError {
        let why = why.to_owned();
        self.state.instance.record(WireError::Inconsistent { what: "an index entry", why })
    }
}

/// The value of an index entry.
pub fn as_it_is(_: &DatabaseInstance, value: &[u8]) -> Result<Vec<u8>, StorageError> {
    Ok(value.to_vec())
}

/// Keys, without their number prefix, and values, one range after the other.
pub struct Entries<'v, T> {
    view: &'v CollectionReader<'v>,
    source: Source,
    ranges: vec::IntoIter<KeyRange>,
    direction: Direction,
    iterator: Option<KeyScan<'v>>,
    /// For the next range.
    shared: Option<SharedIterator<'v>>,
    /// Whether the iterator is still at the last key: the step to one that nobody wants can pass many deleted ones.
    is_taken: bool,
    /// For its jumps.
    scan: Option<&'v Scan>,
    /// If the iterator's values are sequence numbers.
    lookup: Option<Lookup<'v>>,
    decode: fn(&DatabaseInstance, &[u8]) -> Result<T, StorageError>,
}

impl<'v, T> Entries<'v, T> {
    /// The same, with the [jumps](Scan::jump_from) of the scan that it belongs to.
    #[must_use]
    pub fn jumping(self, scan: &'v Scan) -> Self {
        Self { scan: Some(scan), ..self }
    }

    /// Skips the keys that have this `start` in common with the last one, which is an index entry.
    ///
    /// # Errors
    /// The disk fails.
    pub fn pass(&mut self, start: &[u8]) -> Result<(), StorageError> {
        // Later fields can split them over several ranges.
        let is_passed = |range: &KeyRange| range.lower.starts_with(start) && range.upper.starts_with(start);
        while self.ranges.as_slice().first().is_some_and(is_passed) {
            self.ranges.next();
        }
        self.is_taken = false;
        let prefix = self.view.key(self.source, false, start);
        let target = if self.direction == Direction::Forward { Key::after_prefix(&prefix) } else { prefix };
        self.iterator.as_mut().map_or(Ok(()), |iterator| iterator.move_to(&target))
    }

    fn leave_taken(&mut self) -> Result<(), StorageError> {
        let (true, Some(iterator)) = (std::mem::take(&mut self.is_taken), &mut self.iterator) else {
            return Ok(());
        };
        let target = match self.scan.filter(|scan| scan.has_jumps()) {
            Some(scan) => iterator.item()?.and_then(|(key, _)| scan.jump_from(Key::rest_of(key))),
            None => None,
        };
        iterator.advance();
        target.map_or(Ok(()), |target| iterator.move_to(&self.view.key(self.source, false, &target)))
    }

    /// Skips the keys of the current range while `skips` accepts their values. Returns the last one.
    ///
    /// # Errors
    /// The disk fails.
    pub fn pass_while(
        &mut self,
        mut skips: impl FnMut(&[u8]) -> bool,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        self.leave_taken()?;
        let (Some(iterator), None) = (&mut self.iterator, &self.lookup) else { return Ok(None) };
        let mut last = None::<Vec<u8>>;
        while let Some((key, value)) = iterator.item()?
            && skips(value)
        {
            self.view.count_bytes(key, value);
            Key::rest_of(key).clone_into(last.get_or_insert_default());
            iterator.advance();
        }
        Ok(last)
    }

    /// Lends the next key and its value to `see`.
    ///
    /// # Errors
    /// Those of `see`; the read was cancelled, the database was dropped, or the disk fails.
    pub fn next_with<R>(
        &mut self,
        see: impl FnOnce(&[u8], &[u8]) -> Result<R, StorageError>,
    ) -> Result<Option<R>, StorageError> {
        let view = self.view;
        self.leave_taken()?;
        loop {
            view.check()?;
            let Some(iterator) = &mut self.iterator else {
                let Some(range) = self.ranges.next() else { return Ok(None) };
                // A single document is read by a get, which uses the files' filters.
                if let (Source::Collection, Some(id)) = (self.source, range.common_start()) {
                    let Some(value) = view.value(id)? else { continue };
                    return see(id, &value).map(Some);
                }
                let key = |rest| view.key(self.source, false, rest);
                self.iterator = Some(match self.shared.take() {
                    Some(shared) => view.state.scan_with(shared, key(&range.lower)..key(&range.upper)),
                    None => view.open(self.source, &range, self.direction),
                });
                self.lookup = view.is_indirect(self.source, &range).then(|| view.lookup());
                continue;
            };
            let Some((key, value)) = iterator.item()? else {
                self.shared = self.iterator.take().and_then(KeyScan::into_shared);
                continue;
            };
            let value = match &mut self.lookup {
                Some(lookup) => {
                    lookup.document(value, Key::rest_of(key))?.ok_or_else(|| view.without_document())?
                }
                None => DocumentBytes::Borrowed(value),
            };
            let value = &*value;
            view.count_bytes(key, value);
            // RocksDB holds a block of at least this size for the iterator.
            coffer_memory::adopt(value.len().cast_signed());
            let seen =
                coffer_memory::check().map_err(Into::into).and_then(|()| see(Key::rest_of(key), value));
            coffer_memory::adopt(-value.len().cast_signed());
            let seen = seen?;
            self.is_taken = true;
            return Ok(Some(seen));
        }
    }
}

impl<T> Iterator for Entries<'_, T> {
    type Item = Result<(Vec<u8>, T), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let instance = &self.view.state.instance;
        let decode = self.decode;
        self.next_with(|key, value| Ok((key.to_vec(), decode(instance, value)?))).transpose()
    }
}
