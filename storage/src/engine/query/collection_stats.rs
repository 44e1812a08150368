//! The size of a collection and its indexes.

use bson::{DateTime, Document, doc};
use coffer_document::{Direction, IndexSpec, Source, int_or_long};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Cap, CollectionRecord};

use super::Statistics;
use crate::engine::state::{Cancel, State};
use crate::{
    engine::state::CollectionReader,
    error::StorageError,
    instance::{CollectionId, Key, live::approximate_size},
};

/// Limit on the documents and bytes to measure: the others are assumed to be similar.
const MEASURED: (u64, u64) = (10_000, 16 << 20);

/// The statistics of a collection on this member; the default if it doesn't exist.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CollectionStats {
    /// The number of documents.
    pub documents: u64,
    /// Total BSON size. For a large collection, an estimate from its first documents.
    pub size: u64,
    /// Approximate storage size in files and memory.
    pub storage_size: u64,
    /// The scans of all its documents on this member.
    pub scans: u64,
    /// Its indexes, starting with that of `_id`.
    pub indexes: Vec<IndexStats>,
    /// What it holds at most, if it is capped.
    pub cap: Option<Cap>,
}

/// The statistics of an index on this member.
#[derive(Clone, Debug, PartialEq)]
pub struct IndexStats {
    /// Its name.
    pub name: String,
    /// What it is.
    pub specification: Document,
    /// Approximate storage size in files and memory. 0 for the index of `_id` if the documents themselves are in
    /// its order.
    pub size: u64,
    /// Whether it is still being built.
    pub is_building: bool,
    /// The number of operations that used it on this member, and the start of counting.
    pub usage: (u64, DateTime),
}

impl CollectionStats {
    /// The average size of a document in bytes; 0 if there are none.
    pub fn average_document(&self) -> u64 {
        self.size.checked_div(self.documents).unwrap_or(0)
    }

    /// Approximate size of all indexes.
    pub fn index_size(&self) -> u64 {
        self.indexes.iter().map(|index| index.size).sum()
    }

    /// The fields of MongoDB's `collStats` and `$collStats`, with sizes in units of `scale` bytes.
    pub fn to_document(&self, scale: u64) -> Document {
        let number = |number: u64| int_or_long(i64::try_from(number).unwrap_or(i64::MAX));
        let scaled = |bytes: u64| number(bytes / scale.max(1));
        let sizes = self.indexes.iter().map(|index| (index.name.clone(), scaled(index.size)));
        let building = self.indexes.iter().filter(|index| index.is_building);
        let mut shown = doc! {"size": scaled(self.size), "count": number(self.documents)};
        if self.documents > 0 {
            shown.insert("avgObjSize", number(self.average_document()));
        }
        shown.extend(doc! {
            "numOrphanDocs": 0,
            "storageSize": scaled(self.storage_size),
            "freeStorageSize": 0,
            "capped": self.cap.is_some(),
        });
        if let Some(cap) = self.cap {
            shown.extend(doc! { "max": number(cap.documents), "maxSize": scaled(cap.bytes) });
        }
        shown.extend(doc! {
            "nindexes": number(self.indexes.len() as u64),
            "indexBuilds": building.map(|index| index.name.clone()).collect::<Vec<_>>(),
            "totalIndexSize": scaled(self.index_size()),
            "indexSizes": sizes.collect::<Document>(),
            "totalSize": scaled(self.storage_size + self.index_size()),
            "scaleFactor": number(scale.max(1)),
        });
        shown
    }
}

impl Statistics {
    /// The size of a collection; `None` if it does not exist. Blocks.
    ///
    /// # Errors
    /// The read was cancelled, the database does not exist, or the disk fails.
    pub fn collection_stats(
        &self,
        database: DatabaseId,
        collection: &str,
        cancel: &Cancel,
    ) -> Result<Option<CollectionStats>, StorageError> {
        let database = self.databases.state(database)?;
        let record = database.collection(collection)?;
        record.map(|record| collection_stats(&database, &record, cancel)).transpose()
    }
}

/// Measures a collection.
pub(super) fn collection_stats(
    database: &State,
    record: &CollectionRecord,
    cancel: &Cancel,
) -> Result<CollectionStats, StorageError> {
    let id = CollectionId(record.id);
    let size_of = |prefix: &[u8]| {
        approximate_size(database.instance.db(), prefix, &Key::after_prefix(prefix))
            .map_err(|error| StorageError::io(format!("measure {}", database.instance.name()), error))
    };
    let usage = database.instance.usage().of(id);
    let id_index = IndexStats {
        name: IndexSpec::id_index().name().to_owned(),
        specification: IndexSpec::id_index().to_document(),
        size: size_of(&Key::sequence(id, &[]))?,
        is_building: false,
        usage: (usage.by_id.operations(), usage.by_id.since()),
    };
    let catalog = database.catalog().collection(id);
    let stored_id_index = catalog.indexes.iter().find(|index| index.spec.is_id_index());
    let mut indexes =
        if stored_id_index.is_some() || catalog.id_index().is_none() { Vec::new() } else { vec![id_index] };
    for index in stored_id_index.into_iter().chain(catalog.secondary_indexes()) {
        indexes.push(IndexStats {
            name: index.spec.name().to_owned(),
            specification: index.spec.to_document(),
            size: size_of(&Key::entries(index.id))?,
            is_building: !index.is_ready(),
            usage: (index.usage.operations(), index.usage.since()),
        });
    }
    Ok(CollectionStats {
        documents: record.documents,
        size: documents_size(database, record, cancel)?,
        storage_size: size_of(&Key::documents(id))?,
        scans: usage.scans.operations(),
        indexes,
        cap: catalog.options.cap,
    })
}

fn documents_size(database: &State, record: &CollectionRecord, cancel: &Cancel) -> Result<u64, StorageError> {
    if let Some(capped) = &record.capped {
        return Ok(capped.bytes);
    }
    let view = CollectionReader::new(database, record, Vec::new());
    let view = view.cancelled_by(cancel);
    let all = vec![view.records()];
    let mut documents = 0;
    let mut bytes = 0;
    for length in view.read(Source::Collection, all, Direction::Forward, |_, value| Ok(value.len() as u64)) {
        bytes += length?.1;
        documents += 1;
        if documents == MEASURED.0 || bytes >= MEASURED.1 {
            let all = u128::from(bytes) * u128::from(record.documents.max(documents)) / u128::from(documents);
            return Ok(u64::try_from(all).unwrap_or(u64::MAX));
        }
    }
    Ok(bytes)
}
