//! Finds the documents that keep an index from becoming unique.

use bson::{Bson, doc};
use coffer_document::{Direction, KeyRange, Source, decode_key, split_record_key};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::IndexReference;

use super::Integrity;
use crate::{
    engine::{
        evaluate::find_index,
        state::{Cancel, CollectionReader},
    },
    error::StorageError,
    instance::CollectionId,
};

/// The search ends with this many bytes of `_id`s.
const MAX_BYTES: usize = 1 << 20;

impl Integrity {
    /// The `_id`s of the first groups of documents that share a key. `prepareUnique` keeps writes from adding more. Blocks.
    ///
    /// # Errors
    /// The index is unknown or not prepared, the read was cancelled, or the disk fails.
    pub fn duplicates(
        &self,
        database: DatabaseId,
        collection: &str,
        index: &IndexReference,
        cancel: &Cancel,
    ) -> Result<Vec<Vec<Bson>>, StorageError> {
        let state = self.databases.state(database)?;
        let Some(record) = state.collection(collection)? else { return Ok(Vec::new()) };
        let catalog = state.catalog().collection(CollectionId(record.id));
        let index = find_index(&catalog, index)?;
        index.with_options(&doc! { "unique": true })?;
        let view = CollectionReader::new(&state, &record, vec![index]).cancelled_by(cancel);
        let id_in = |record_key: &[u8]| decode_key(split_record_key(record_key).1).unwrap_or(Bson::Null);
        let mut groups = Vec::<Vec<Bson>>::new();
        let mut last = Vec::new();
        let mut repeats = false;
        let mut bytes = 0;
        view.each_key(Source::Index(0), &KeyRange::full(), Direction::Forward, |key, _| {
            let own = index.spec.id_of_entry(key).ok_or_else(|| view.unreadable_entry())?;
            let earlier = last.strip_prefix(&key[..key.len() - own.len()]);
            match (earlier, groups.last_mut().filter(|_| repeats)) {
                (Some(_), Some(group)) => group.push(id_in(own)),
                (Some(earlier), None) => groups.push(vec![id_in(earlier), id_in(own)]),
                (None, _) => {}
            }
            (repeats, bytes) =
                (earlier.is_some(), bytes + earlier.map_or(0, |earlier| earlier.len() + own.len()));
            key.clone_into(&mut last);
            Ok(bytes < MAX_BYTES)
        })?;
        Ok(groups)
    }
}
