//! The collections of a database, as users see them.

use bson::{Binary, Document, doc, spec::BinarySubtype};
use coffer_document::{Collation, DocumentError, decode_document, int_or_long};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    ClosedDatabaseStats, CollectionDefinition, CollectionOptions, CollectionRecord, TimeSeries,
    ValidationAction, ValidationLevel,
};
use prost::Message;

use crate::{
    engine::state::State,
    error::StorageError,
    instance::{CollectionId, DatabaseInstance, Key, parse_view},
};

/// Before the name of a time series: an unlisted collection with the buckets that a dump has brought, which the dump's
/// oplog can change. No user can choose such a name.
pub const RESTORED_BUCKETS_PREFIX: &str = "$buckets.";

/// Prefix of the temporary collections of `$out`, as in MongoDB. New leaders delete those left by earlier ones.
pub const TEMPORARY_PREFIX: &str = "tmp.agg_out.";

/// The name of a *staged* collection: a temporary collection that a restore fills in `term`. `unique` distinguishes it from others.
///
/// Commands refuse names with a `$`, so no user can read or change the collection. The prefix and the term are those of any temporary
/// collection, so a later leader of any release drops the collection.
pub fn staged_collection(term: u64, unique: u64) -> String {
    format!("{TEMPORARY_PREFIX}{term}.$restore.{unique:016x}")
}

/// Whether `name` comes from [`staged_collection`].
pub fn is_staged(name: &str) -> bool {
    name.starts_with(TEMPORARY_PREFIX) && name.contains('$')
}

/// A collection in a list.
#[derive(Clone, Debug, PartialEq)]
pub struct CollectionSummary {
    /// Its name.
    pub name: String,
    /// The number of documents.
    pub documents: u64,
    /// Unchanged by a rename, and never reused by another collection of this or an earlier database.
    pub uuid: Binary,
    /// Its options.
    pub options: CollectionOptions,
}

impl CollectionSummary {
    /// Its `type` in `listCollections`.
    pub fn type_name(&self) -> &'static str {
        type_name(&self.options)
    }
}

/// The list entry of an open database, with its `collections`.
pub fn summary(instance: &DatabaseInstance, collections: &[CollectionSummary]) -> ClosedDatabaseStats {
    ClosedDatabaseStats {
        collections: collections.len() as u64,
        documents: collections.iter().map(|collection| collection.documents).sum(),
        size_on_disk: instance.size_on_disk(),
        ..ClosedDatabaseStats::default()
    }
}

/// The collections of an open database, sorted by name.
///
/// # Errors
/// A record cannot be read.
pub fn collections_of(state: &State) -> Result<Vec<CollectionSummary>, StorageError> {
    let summary = |record: CollectionRecord| {
        let id = CollectionId(record.id);
        CollectionSummary {
            name: record.name,
            documents: record.documents,
            uuid: uuid(state.instance.id(), id, &record.uuid),
            options: state.catalog().collection(id).options.clone(),
        }
    };
    Ok(state.collections()?.into_iter().filter(|record| is_listed(&record.name)).map(summary).collect())
}

/// About how many bytes the documents, indexes and definitions of a database take, without its events and the collections of a running restore. Deleted
/// documents count until they are compacted.
///
/// # Errors
/// The disk fails.
pub fn stored_bytes(state: &State) -> Result<u64, StorageError> {
    let mut bytes = 0;
    let mut prefixes = Vec::new();
    for record in state.collections()?.iter().filter(|record| !is_staged(&record.name)) {
        let id = CollectionId(record.id);
        let catalog = state.catalog().collection(id);
        let indexes = catalog.indexes.iter().map(|index| index.record.encoded_len());
        let search_indexes = catalog.search_indexes.iter().map(|index| index.record.encoded_len());
        let definitions = record.encoded_len()
            + catalog.options.encoded_len()
            + indexes.chain(search_indexes).sum::<usize>();
        bytes += definitions as u64;
        prefixes.extend(catalog.entry_prefixes().chain([Key::documents(id), Key::sequence(id, &[])]));
    }
    Ok(bytes + state.instance.stored_bytes(prefixes)?)
}

/// Whether users see a collection, and its events.
pub fn is_listed(name: &str) -> bool {
    !name.starts_with(RESTORED_BUCKETS_PREFIX) && !is_staged(name)
}

/// Unless it was `restored`, it is derived from the two ids, which are never reused and the same on every member.
pub fn uuid(database: DatabaseId, collection: CollectionId, restored: &[u8]) -> Binary {
    if !restored.is_empty() {
        return Binary { subtype: BinarySubtype::Uuid, bytes: restored.to_vec() };
    }
    let mut bytes = [0; 16];
    // The log will not reach 2^48 entries; the version and the variant are between the two ids.
    bytes[..6].copy_from_slice(&database.0.to_be_bytes()[2..]);
    bytes[12..].copy_from_slice(&collection.0.to_be_bytes());
    // MongoDB's tools only accept version 4.
    let bytes = uuid::Builder::from_random_bytes(bytes).into_uuid().as_bytes().to_vec();
    Binary { subtype: BinarySubtype::Uuid, bytes }
}

/// The options of a collection as `listCollections` and events show them.
///
/// # Errors
/// None for stored options.
pub fn options_document(options: &CollectionOptions) -> Result<Document, DocumentError> {
    let mut shown = Document::new();
    if let Some(view) = parse_view(options)? {
        shown.extend(doc! { "viewOn": view.source, "pipeline": view.stages });
    }
    if let Some(name) = &options.clustered_index {
        shown.insert("clusteredIndex", doc! { "v": 2, "key": { "_id": 1 }, "name": name, "unique": true });
    }
    if let Some(seconds) = options.expire_after_seconds {
        shown.insert("expireAfterSeconds", i64::from(seconds));
    }
    if let Some(series) = &options.time_series {
        shown.insert("timeseries", series_document(series));
    }
    if let Some(cap) = options.cap {
        shown.extend(doc! { "capped": true, "size": int_or_long(cap.bytes.cast_signed()) });
        shown.extend(
            (cap.documents > 0).then(|| ("max".to_owned(), int_or_long(cap.documents.cast_signed()))),
        );
    }
    if options.keeps_images {
        shown.insert("changeStreamPreAndPostImages", doc! { "enabled": true });
    }
    if !options.validator.is_empty() {
        shown.insert("validator", decode_document(&options.validator)?);
    }
    let level = options.validation_level();
    let action = options.validation_action();
    if !options.validator.is_empty() || (level, action) != Default::default() {
        shown.extend(doc! { "validationLevel": level_name(level), "validationAction": action_name(action) });
    }
    if !options.collation.is_empty() {
        let collation = Collation::parse(&decode_document(&options.collation)?)?;
        shown.extend(
            (!collation.is_simple()).then(|| ("collation".to_owned(), collation.to_document().into())),
        );
    }
    Ok(shown)
}

fn series_document(series: &TimeSeries) -> Document {
    let mut shown = doc! { "timeField": &series.time_field };
    let bucketing = series.bucketing.clone().unwrap_or_default();
    if !series.meta_field.is_empty() {
        shown.insert("metaField", &series.meta_field);
    }
    match bucketing.granularity.as_str() {
        "" => shown.insert("bucketRoundingSeconds", bucketing.span_seconds),
        granularity => shown.insert("granularity", granularity),
    };
    shown.insert("bucketMaxSpanSeconds", bucketing.span_seconds);
    shown
}

pub fn type_name(options: &CollectionOptions) -> &'static str {
    match (&options.view, &options.time_series) {
        (Some(_), _) => "view",
        (_, Some(_)) => "timeseries",
        _ => "collection",
    }
}

pub fn level_name(level: ValidationLevel) -> &'static str {
    match level {
        ValidationLevel::Strict => "strict",
        ValidationLevel::Moderate => "moderate",
        ValidationLevel::Off => "off",
    }
}

pub fn action_name(action: ValidationAction) -> &'static str {
    match action {
        ValidationAction::Error => "error",
        ValidationAction::Warn => "warn",
    }
}

/// The current metadata, the same on every member.
///
/// # Errors
/// The record is unreadable.
pub fn collection_definition(state: &State, name: &str) -> Result<CollectionDefinition, StorageError> {
    let Some(record) = state.collection_or_view(name)? else { return Ok(CollectionDefinition::default()) };
    let catalog = state.catalog().collection(CollectionId(record.id));
    Ok(CollectionDefinition {
        exists: true,
        options: Some(catalog.options.clone()),
        indexes: catalog.secondary_indexes().map(|index| index.record.specification.clone()).collect(),
        search_indexes: catalog.latest_search_indexes().map(|index| index.given.clone()).collect(),
    })
}

/// The names of the capped collections that have more to evict.
///
/// # Errors
/// The disk fails.
pub fn overfull_collections(state: &State) -> Result<Vec<String>, StorageError> {
    if state.catalog().iter().all(|(_, collection)| collection.options.cap.is_none()) {
        return Ok(Vec::new());
    }
    let records = state.collections()?.into_iter();
    Ok(records.filter_map(|record| record.capped?.is_overfull.then_some(record.name)).collect())
}
