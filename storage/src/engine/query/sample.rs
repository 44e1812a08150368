//! Draws documents from all over a collection, for `$sample` and to try indexes on them.

use std::collections::{BTreeMap, BTreeSet};

use bson::Document;
use coffer_document::{Collation, Direction, IndexSpec, KeyRange, Random, Source, sequence_key, sequence_of};
use coffer_keyring::DatabaseId;

use super::{Statistics, search::Search};
use crate::engine::state::CollectionReader;
use crate::error::StorageError;
use crate::instance::CollectionId;

/// Without sequence numbers, documents can only be passed one by one. This limits how many, and their bytes.
const MAX_PASSED: u64 = 100_000;
const MAX_PASSED_BYTES: u64 = 256 << 20;

/// A seek takes as long as a scan of this many documents.
const SEEK_COST: u64 = 20;

/// A larger `$sample` is left to a scan, whose sort can spill.
const MAX_DRAWN_BYTES: usize = 16 << 20;

/// Some documents of a collection, and what a planner knows of it.
pub struct Sample {
    /// In the order of the collection.
    pub documents: Vec<Document>,
    /// The number of documents in the collection.
    pub total: u64,
    /// Its default collation.
    pub collation: Collation,
    /// Its secondary indexes with their multikey bits, also those that are hidden or being built.
    pub indexes: Vec<(IndexSpec, u64)>,
}

impl Statistics {
    /// About `count` documents, or fewer once they have `max_bytes`; `None` if there is no such collection. Blocks.
    ///
    /// # Errors
    /// The database does not exist, the request has no more memory, or the disk fails.
    pub fn sample(
        &self,
        database: DatabaseId,
        collection: &str,
        count: u64,
        max_bytes: usize,
    ) -> Result<Option<Sample>, StorageError> {
        let state = self.databases.state(database)?;
        let Some(record) = state.collection_or_view(collection)? else { return Ok(None) };
        let catalog = state.catalog().collection(CollectionId(record.id));
        if catalog.view.is_some() {
            return Ok(None);
        }
        let reader = CollectionReader::new(&state, &record, Vec::new());
        let mut drawn = Drawn { documents: BTreeMap::new(), room: max_bytes };
        if record.next_sequence > 0 && record.documents > count {
            drawn.by_seeks(&reader, record.next_sequence, count)?;
        } else {
            drawn.by_scan(&reader, record.documents.min(MAX_PASSED), count)?;
        }
        let decode = |bytes: Vec<u8>| reader.check().and_then(|()| state.instance.decode_document(&bytes));
        Ok(Some(Sample {
            documents: drawn.documents.into_values().map(decode).collect::<Result<_, _>>()?,
            total: record.documents,
            collation: state.catalog().default_collation(|| Ok(Some(record.id)))?,
            indexes: catalog
                .secondary_indexes()
                .map(|index| (index.spec.clone(), index.record.multikey))
                .collect(),
        }))
    }
}

struct Drawn {
    /// By their record keys.
    documents: BTreeMap<Vec<u8>, Vec<u8>>,
    room: usize,
}

impl Drawn {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        if self.documents.insert(key.to_vec(), value.to_vec()).is_none() {
            self.room = self.room.saturating_sub(value.len());
        }
    }

    /// Takes the documents at `count` sequence numbers below `end`.
    fn by_seeks(&mut self, reader: &CollectionReader<'_>, end: u64, count: u64) -> Result<(), StorageError> {
        let first = first_sequence(reader)?;
        for draw in 0..count {
            let lower = sequence_key(first + spread(draw, end.saturating_sub(first)));
            let range = KeyRange { lower, ..reader.records() };
            reader.each_key(Source::Collection, &range, Direction::Forward, |key, value| {
                self.add(key, value);
                Ok(false)
            })?;
            if self.room == 0 {
                break;
            }
        }
        Ok(())
    }

    /// Takes about `count` of the first `among` documents.
    fn by_scan(&mut self, reader: &CollectionReader<'_>, among: u64, count: u64) -> Result<(), StorageError> {
        let mut passed = 0;
        let mut bytes = 0;
        reader.each_key(Source::Collection, &reader.records(), Direction::Forward, |key, value| {
            if spread(passed, among) < count {
                self.add(key, value);
            }
            passed += 1;
            bytes += value.len() as u64;
            Ok(passed < among && bytes < MAX_PASSED_BYTES && self.room > 0)
        })
    }
}

/// A number below `end` for each `draw`. Multiples of the golden ratio are spread evenly wherever they stop.
fn spread(draw: u64, end: u64) -> u64 {
    ((u128::from(draw.wrapping_mul(0x9E37_79B9_7F4A_7C15)) * u128::from(end)) >> 64) as u64
}

/// `size` matches of a search, each as likely as any other; `None` if it takes a scan.
///
/// # Errors
/// The read was cancelled, the database was dropped, or the disk fails.
pub(super) fn draw(
    search: &Search,
    size: u64,
    mut random: Random,
) -> Result<Option<Vec<Vec<u8>>>, StorageError> {
    let record = search.collection();
    let max_seeks = record.documents / SEEK_COST;
    if !search.filter().is_empty()
        || search.plan().collection_scan().is_none()
        || record.next_sequence == 0
        || size > max_seeks
    {
        return Ok(None);
    }
    let reader = search.view();
    let first = first_sequence(&reader)?;
    let mut tried = BTreeSet::new();
    let mut drawn = Drawn { documents: BTreeMap::new(), room: MAX_DRAWN_BYTES };
    for _ in 0..2 * max_seeks {
        let sequence = first + random.draw() % record.next_sequence.saturating_sub(first).max(1);
        if !tried.insert(sequence) {
            continue;
        }
        // A deleted document is drawn again: taking the next one would favour those behind gaps.
        let range = KeyRange { lower: sequence_key(sequence), upper: sequence_key(sequence + 1) };
        reader.each_key(Source::Collection, &range, Direction::Forward, |key, value| {
            drawn.add(key, value);
            Ok(false)
        })?;
        if drawn.documents.len() as u64 == size {
            search.reader().examined.add(0, size);
            search.reader().examined.found(size);
            return Ok(Some(drawn.documents.into_values().collect()));
        }
        if drawn.room == 0 {
            break;
        }
    }
    Ok(None)
}

fn first_sequence(reader: &CollectionReader<'_>) -> Result<u64, StorageError> {
    let mut first = 0;
    reader.each_key(Source::Collection, &reader.records(), Direction::Forward, |key, _| {
        first = sequence_of(key);
        Ok(false)
    })?;
    Ok(first)
}
