//! A collection with indexes in memory.

use std::{cell::Cell, collections::BTreeMap};

use bson::Document;

use crate::{
    Direction, DocumentError, IndexCandidate, IndexSpec, KeyRange, ReadCollection, Scan, Source, Stream,
    encode_key,
};

pub(super) struct Store {
    pub(super) documents: BTreeMap<Vec<u8>, Document>,
    pub(super) indexes: Vec<Index>,
    pub(super) entries_read: Cell<usize>,
}

pub(super) struct Index {
    pub(super) spec: IndexSpec,
    multikey: u64,
    entries: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Store {
    pub(super) fn new(specs: impl IntoIterator<Item = Document>) -> Self {
        let index =
            |spec| Index { spec: IndexSpec::parse(&spec).unwrap(), multikey: 0, entries: BTreeMap::new() };
        Self {
            documents: BTreeMap::new(),
            indexes: specs.into_iter().map(index).collect(),
            entries_read: Cell::new(0),
        }
    }

    /// Stores a document, unless an index rejects it.
    pub(super) fn insert(&mut self, document: Document) -> Result<(), DocumentError> {
        let id = encode_key(document.get("_id").unwrap())?;
        let entries: Vec<_> =
            self.indexes.iter().map(|index| index.spec.entries(&document)).collect::<Result<_, _>>()?;
        for (index, entries) in self.indexes.iter_mut().zip(entries) {
            index.multikey |= entries.multikey;
            for (place, key) in entries.keys.iter().enumerate() {
                let key = [&key[..], &id].concat();
                assert_eq!(index.spec.id_of_entry(&key), Some(id.as_slice()));
                index.entries.insert(key, entries.value_at(place).into_owned());
            }
        }
        self.documents.insert(id, document);
        Ok(())
    }

    pub(super) fn candidates(&self) -> Vec<IndexCandidate<'_>> {
        self.indexes
            .iter()
            .map(|index| IndexCandidate { spec: &index.spec, multikey: index.multikey })
            .collect()
    }

    /// Counts keys for the planner, as a store does.
    pub(super) fn count(&self, source: Source, range: &KeyRange, limit: usize) -> usize {
        match source {
            Source::Collection => self.documents.keys().filter(|key| range.contains(key)).take(limit).count(),
            Source::Index(place) => {
                self.indexes[place].entries.keys().filter(|key| range.contains(key)).take(limit).count()
            }
        }
    }
}

fn read<'v, T: Clone>(
    map: &'v BTreeMap<Vec<u8>, T>,
    ranges: &'v [KeyRange],
    direction: Direction,
) -> Stream<'v, T, DocumentError> {
    assert!(ranges.windows(2).all(|pair| pair[0].upper <= pair[1].lower), "ranges ascend and lie apart");
    let entries = ranges
        .iter()
        .flat_map(|range| map.range(range.lower.clone()..range.upper.clone()))
        .map(|(key, value)| Ok((key.clone(), value.clone())));
    match direction {
        Direction::Forward => Box::new(entries),
        Direction::Backward => Box::new(entries.rev()),
    }
}

impl ReadCollection for Store {
    type Error = DocumentError;
    type Document = Document;

    fn entries<'v>(&'v self, scan: &'v Scan) -> Stream<'v, Vec<u8>, DocumentError> {
        let Source::Index(index) = scan.source else { panic!("a scan of documents") };
        let mut target: Option<Vec<u8>> = None;
        Box::new(read(&self.indexes[index].entries, &scan.ranges, scan.direction).filter(move |entry| {
            let key = &entry.as_ref().unwrap().0;
            let is_passed = target
                .as_ref()
                .is_some_and(|target| (key < target) == (scan.direction == Direction::Forward));
            if !is_passed {
                target = scan.jump_from(key);
                self.entries_read.update(|read| read + 1);
            }
            !is_passed
        }))
    }

    fn documents<'v>(
        &'v self,
        ranges: &'v [KeyRange],
        direction: Direction,
    ) -> Stream<'v, Document, DocumentError> {
        read(&self.documents, ranges, direction)
    }

    fn document(&self, id: &[u8]) -> Result<Document, DocumentError> {
        Ok(self.documents[id].clone())
    }
}
