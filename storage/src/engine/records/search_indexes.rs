//! The search indexes of a collection, as users see them.

use bson::{DateTime, Document, doc};
use coffer_document::decode_document;
use coffer_proto::internal::v1::CollectionRecord;
use coffer_search::Totals;

use crate::{
    engine::state::{SearchStore, State},
    error::StorageError,
    instance::{CollectionId, Key, SearchIndex, live::approximate_size},
};

/// The `id` of the index whose first version had the number `first_id`. It looks like an ObjectId, as in Atlas.
pub fn search_index_id(state: &State, first_id: u32) -> String {
    format!("{:016x}{first_id:08x}", state.instance.id().0)
}

/// The rows of `$listSearchIndexes`, in the order in which the indexes were last defined.
///
/// # Errors
/// The disk fails.
pub fn list_search_indexes(
    state: &State,
    collection: &CollectionRecord,
) -> Result<Vec<Document>, StorageError> {
    let catalog = state.catalog().collection(CollectionId(collection.id));
    let row = |latest: &SearchIndex| {
        let SearchIndex { given, record, .. } = latest;
        let status = match (latest.is_building(), latest.has_failed()) {
            (true, _) => "BUILDING",
            (_, true) => "FAILED",
            _ => "READY",
        };
        let mut row = doc! {
            "id": search_index_id(state, record.first_id),
            "name": &given.name,
            "type": &given.r#type,
            "status": status,
            "queryable": catalog.search_versions(&given.name).any(|version| version.is_ready()),
            "latestDefinitionVersion": {
                "version": i64::from(record.version),
                "createdAt": DateTime::from_millis(record.defined_ms),
            },
            "latestDefinition": decode_document(&given.definition)?,
            "statistics": statistics(state, collection, latest)?,
        };
        if latest.has_failed() {
            row.insert("message", &record.failure);
        }
        Ok(row)
    };
    catalog.latest_search_indexes().map(row).collect()
}

fn statistics(
    state: &State,
    collection: &CollectionRecord,
    index: &SearchIndex,
) -> Result<Document, StorageError> {
    let store = SearchStore::new(state, index, None);
    let totals = Totals::read(&store).map_err(|error| store.error(error))?;
    let entries = Key::search_entries(index.id);
    let bytes = approximate_size(state.instance.db(), &entries, &Key::after_prefix(&entries))
        .map_err(|error| StorageError::io(format!("measure {}", state.instance.name()), error))?;
    Ok(doc! {
        "documents": collection.documents.cast_signed(),
        "processed": totals.documents.cast_signed(),
        "notIndexed": totals.unfit.cast_signed(),
        "bytes": bytes.cast_signed(),
    })
}
