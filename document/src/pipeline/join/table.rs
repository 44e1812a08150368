//! An in-memory hash table of another collection's documents by the values of a field.
//!
//! Invariant: a value finds the documents that a filter on it would match, in their original order.

use std::ops::ControlFlow;

use bson::Bson;

use crate::{
    Collation, DocumentError, decode_fields,
    path::{FieldPath, FinalArray, Origin, first_name, visit},
    pipeline::{KeyMap, memory::Reservation},
    raw::{RawValue, append},
};

/// Memory per distinct value besides its key.
const KEY_BYTES: usize = 64;

/// Documents indexed by the values of a field.
pub(super) struct Table {
    documents: Documents,
    /// The last link of each value, and the number of its documents.
    values: KeyMap<(u32, u32)>,
    /// A document, and the previous link of the same value.
    links: Vec<(u32, u32)>,
    key_bytes: usize,
    pub(super) held: Reservation,
}

/// Documents in one buffer.
#[derive(Default)]
pub(super) struct Documents {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Documents {
    pub(super) fn add(
        &mut self,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), DocumentError>,
    ) -> Result<(), DocumentError> {
        write(&mut self.bytes)?;
        self.ends.push(self.bytes.len());
        Ok(())
    }

    pub(super) fn get(&self, index: usize) -> &[u8] {
        &self.bytes[index.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[index]]
    }

    pub(super) fn count(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn size(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.ends)
    }
}

impl Table {
    pub(super) fn new(held: Reservation) -> Self {
        Self {
            documents: Documents::default(),
            values: KeyMap::default(),
            links: Vec::new(),
            key_bytes: 0,
            held,
        }
    }

    pub(super) fn count(&self) -> usize {
        self.documents.count()
    }

    /// Its memory in bytes. The caller keeps that below 4 GiB.
    pub(super) fn size(&self) -> usize {
        self.documents.size() + self.key_bytes + size_of_val(&*self.links)
    }

    /// Adds a document under the values that a filter sees at `field`. A missing one counts as null.
    pub(super) fn add(
        &mut self,
        document: &[u8],
        field: &FieldPath,
        collation: &Collation,
    ) -> Result<(), DocumentError> {
        let mut value = RawValue::Document(document);
        let mut names = field.components().iter();
        while !value.is_array()
            && let Some(next) = names.next()
        {
            value = value.field(next.name.as_bytes())?;
        }
        if value.is_array() {
            keys_in_arrays(document, field, collation)?.into_iter().for_each(|key| self.link(key));
        } else {
            self.link(value.or_null().key(collation)?);
        }
        self.documents.add(|out| append(out, document))?;
        self.held.set(self.size());
        Ok(())
    }

    fn link(&mut self, key: Vec<u8>) {
        let length = key.len();
        let (last, count) = self.values.entry(key).or_default();
        self.key_bytes += if *count == 0 { KEY_BYTES + length } else { 0 };
        self.links.push((self.documents.count() as u32, *last));
        *last = self.links.len() as u32 - 1;
        *count += 1;
    }

    /// The number of documents with this key.
    pub(super) fn count_of(&self, key: &[u8]) -> usize {
        self.values.get(key).map_or(0, |(_, count)| *count as usize)
    }

    /// Appends the documents with this key.
    pub(super) fn find<'t>(&'t self, key: &[u8], found: &mut Vec<&'t [u8]>) {
        let start = found.len();
        let (mut link, count) = self.values.get(key).copied().unwrap_or_default();
        for _ in 0..count {
            let (document, previous) = self.links[link as usize];
            found.push(self.documents.get(document as usize));
            link = previous;
        }
        found[start..].reverse();
    }

    /// The documents with any of the keys, each once.
    pub(super) fn find_any(&self, keys: &[Vec<u8>]) -> Vec<&[u8]> {
        let mut found = Vec::new();
        keys.iter().for_each(|key| self.find(key, &mut found));
        // They lie in one buffer, in their order.
        found.sort_unstable_by_key(|document| document.as_ptr());
        found.dedup_by_key(|document| document.as_ptr());
        found
    }
}

fn keys_in_arrays(
    document: &[u8],
    field: &FieldPath,
    collation: &Collation,
) -> Result<Vec<Vec<u8>>, DocumentError> {
    let document = decode_fields(document, |name| name == first_name(field.text()))?;
    let mut values: Vec<&Bson> = Vec::new();
    let _ = visit(Origin::Document(&document), field, FinalArray::Elements, &mut |reached| {
        values.push(reached.value.unwrap_or(&Bson::Null));
        ControlFlow::Continue(())
    });
    let mut keys = values.into_iter().map(|value| collation.key(value)).collect::<Result<Vec<_>, _>>()?;
    keys.sort_unstable();
    keys.dedup();
    Ok(keys)
}
