//! The parsed records of one collection.

use std::sync::Arc;

use coffer_document::{Collation, IndexSpec};
use coffer_proto::internal::v1::{CollectionOptions, CollectionOptionsRecord, IndexBuild};

use super::{Index, Validator};
use crate::{error::StorageError, instance::DatabaseInstance, raft_types::wire};

/// Options and indexes of a collection.
#[derive(Default)]
pub struct CollectionCatalog {
    /// As they were given.
    pub options: CollectionOptions,
    /// Its default collation. Taken from the index of `_id`, so that both always have the same version.
    pub collation: Collation,
    /// Its validator.
    pub validator: Option<Validator>,
    /// Its indexes in the order of their creation. That of `_id` is among them only with a default collation.
    pub indexes: Vec<Arc<Index>>,
}

impl CollectionCatalog {
    /// Parses the records of its indexes, with their keys, and of its options; `None` if there are none. `before` is the
    /// previous entry.
    ///
    /// # Errors
    /// A record is corrupted, or of a later version.
    pub(super) fn parse<B: AsRef<[u8]>>(
        instance: &DatabaseInstance,
        index_records: impl Iterator<Item = Result<(B, B), StorageError>>,
        options: Option<Vec<u8>>,
        before: Option<&Self>,
    ) -> Result<Option<Self>, StorageError> {
        let mut indexes = Vec::new();
        for item in index_records {
            let (key, value) = item?;
            let mut index =
                Index::decode(key.as_ref(), value.as_ref()).map_err(|error| instance.record(error))?;
            let known = before.and_then(|before| before.indexes.iter().find(|known| known.id == index.id));
            if let Some(known) = known {
                index.usage = known.usage.clone();
            }
            indexes.push(Arc::new(index));
        }
        let Some(bytes) = options else {
            let only_indexes = Self { indexes, ..Self::default() };
            return Ok(Some(only_indexes).filter(|collection| !collection.indexes.is_empty()));
        };
        let what = "collection options";
        let record: CollectionOptionsRecord =
            wire::decode(what, &bytes, |r: &CollectionOptionsRecord| r.format)
                .map_err(|error| instance.record(error))?;
        let options = record.options.unwrap_or_default();
        let of_id = indexes.iter().find(|index| index.spec.is_id_index() && index.is_ready());
        let collation = of_id.map(|index| index.spec.collation().clone()).unwrap_or_default();
        let validator = Validator::parse(&options, &collation)
            .map_err(|error| instance.record(wire::WireError::refused(what, &error)))?;
        Ok(Some(Self { options, collation, validator, indexes }))
    }

    /// The specification of the index of `_id`.
    pub fn id_index(&self) -> IndexSpec {
        IndexSpec::id_index_with(self.collation.clone())
    }

    /// The indexes that users have created.
    pub fn secondary_indexes(&self) -> impl Iterator<Item = &Arc<Index>> {
        self.indexes.iter().filter(|index| !index.spec.is_id_index() && index.replaces().is_none())
    }

    /// The oldest unfinished build.
    pub fn oldest_build(&self) -> Option<&IndexBuild> {
        self.indexes.iter().filter_map(|index| index.record.build.as_ref()).min_by_key(|build| build.id)
    }
}
