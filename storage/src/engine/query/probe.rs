//! Reads the documents with some index keys for a join, which plans once for all its rows.

use std::sync::Arc;

use bson::{Bson, doc};
use coffer_document::{Collation, Direction, JoinIndex, KeyRange, Source, Take, compare};
use coffer_proto::internal::v1::{CollectionKind, CollectionRecord};

use super::read_host::ReadHost;
use crate::{
    engine::state::{CollectionReader, State, as_it_is},
    error::StorageError,
    instance::{CollectionId, Index},
};

/// An index of a collection.
pub struct Probe {
    collection: CollectionRecord,
    /// `None` for that of `_id`.
    index: Option<Arc<Index>>,
}

impl Probe {
    /// See [`coffer_document::Host::join_index`]. Of several indexes it takes the one with the fewest fields.
    ///
    /// # Errors
    /// The disk fails.
    pub fn choose(
        state: &State,
        collection: &str,
        field: &str,
        collation: &Collation,
    ) -> Result<Option<JoinIndex<Self>>, StorageError> {
        let Some(collection) =
            state.collection(collection)?.filter(|record| record.kind() == CollectionKind::Plain)
        else {
            return Ok(None);
        };
        // A serializable transaction would conflict over all of them.
        let documents = (!state.notes_reads()).then_some(collection.documents);
        if field == "_id" && collation.is_simple() {
            let handle = Self { collection, index: None };
            return Ok(Some(JoinIndex {
                handle,
                key_pattern: doc! {"_id": 1},
                is_multikey: false,
                documents,
            }));
        }
        let catalog = state.catalog().collection(CollectionId(collection.id));
        let usable = catalog.indexes.iter().filter(|index| {
            let spec = &index.spec;
            let leads =
                |(path, order): (&String, &Bson)| path == field && compare(order, &Bson::Int32(1)).is_eq();
            index.is_ready()
                && spec.is_plain()
                && !spec.is_hidden()
                && !spec.is_partial()
                && spec.collation() == collation
                && spec.key_pattern().iter().next().is_some_and(leads)
                // Otherwise a document can have several entries with one value.
                && (spec.key_pattern().len() == 1 || index.record.multikey == 0)
        });
        Ok(usable.min_by_key(|index| index.spec.key_pattern().len()).map(|index| JoinIndex {
            key_pattern: index.spec.key_pattern().clone(),
            is_multikey: index.record.multikey != 0,
            documents,
            handle: Self { collection, index: Some(index.clone()) },
        }))
    }

    /// See [`coffer_document::Host::probe`].
    ///
    /// # Errors
    /// Those of `take`; the read was cancelled, the database was dropped, or the disk fails.
    pub fn read(
        &self,
        host: &ReadHost,
        keys: &[Vec<u8>],
        most: usize,
        take: Take<'_, ReadHost>,
    ) -> Result<bool, StorageError> {
        let view =
            CollectionReader::new(&host.database, &self.collection, Vec::from_iter(self.index.as_deref()))
                .cancelled_by(&host.reader.cancel);
        let ids = match &self.index {
            Some(index) => &record_keys(&view, index, keys, most + 1)?,
            None => keys,
        };
        if ids.len() > most {
            return Ok(false);
        }
        match &self.index {
            Some(index) => index.usage.count(),
            None => host.database.instance.usage().of(CollectionId(self.collection.id)).by_id.count(),
        }
        for id in ids {
            let document = match view.value(id)? {
                Some(document) => document,
                None if self.index.is_none() => continue,
                None => return Err(view.without_document()),
            };
            host.reader.examined.add(self.index.is_some().into(), 1);
            host.reader.examined.found(1);
            if !take(&document)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// The record keys in the entries that start with one of `keys`, until there are `enough`.
fn record_keys(
    view: &CollectionReader<'_>,
    index: &Index,
    keys: &[Vec<u8>],
    enough: usize,
) -> Result<Vec<Vec<u8>>, StorageError> {
    let mut ids = Vec::new();
    let ranges = keys.iter().cloned().map(KeyRange::starting_with).collect();
    let mut entries = view.read(Source::Index(0), ranges, Direction::Forward, as_it_is);
    let id_of = |entry: &[u8], _: &[u8]| {
        Ok(index.spec.id_of_entry(entry).ok_or_else(|| view.unreadable_entry())?.to_vec())
    };
    while ids.len() < enough
        && let Some(id) = entries.next_with(id_of)?
    {
        ids.push(id);
    }
    Ok(ids)
}
