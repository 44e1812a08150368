//! When documents expire.

use coffer_document::IndexSpec;
use coffer_proto::internal::v1::CollectionRecord;

use super::collections::is_staged;
use crate::{
    engine::state::State,
    error::StorageError,
    instance::{CollectionId, Key},
};

/// Each TTL index that has a date: its collection, its specification, and the time before which nothing expires by it.
///
/// # Errors
/// The disk fails.
pub fn expiries(state: &State) -> Result<Vec<(String, IndexSpec, i64)>, StorageError> {
    let mut found = Vec::new();
    // Most databases have none, and then needn't be searched for collection names.
    if state.catalog().iter().all(|(_, collection)| collection.ttl_indexes().next().is_none()) {
        return Ok(found);
    }
    // Documents of a restore expire only once the restore is complete, so that it publishes all that it has counted.
    for record in state.collections()?.into_iter().filter(|record| !is_staged(&record.name)) {
        for spec in state.catalog().collection(CollectionId(record.id)).ttl_indexes() {
            found.extend(first_expiry(state, &record, &spec)?.map(|ms| (record.name.clone(), spec, ms)));
        }
    }
    Ok(found)
}

fn first_expiry(
    state: &State,
    record: &CollectionRecord,
    spec: &IndexSpec,
) -> Result<Option<i64>, StorageError> {
    let Some((range, direction)) = spec.expiring_entries() else { return Ok(None) };
    let collection = state.catalog().collection(CollectionId(record.id));
    let prefix =
        match collection.indexes.iter().find(|index| index.is_ready() && index.spec.name() == spec.name()) {
            Some(index) if !spec.is_id_index() => Key::entries(index.id),
            // Documents that are stored by their `_id` alone are its index.
            _ if spec.is_id_index() && record.next_sequence == 0 => Key::documents(CollectionId(record.id)),
            _ => return Ok((record.documents > 0).then_some(i64::MIN)),
        };
    let [lower, upper] = [range.lower, range.upper].map(|bound| [prefix.as_slice(), &bound].concat());
    let first = state.scan(lower..upper, direction, false).next().transpose()?;
    Ok(first.map(|(key, _)| spec.expiry_of(&key[prefix.len()..]).unwrap_or(i64::MIN)))
}
