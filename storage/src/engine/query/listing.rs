//! Lists databases, collections and indexes.

use bson::{Binary, Document, doc, spec::BinarySubtype};
use coffer_document::{Collation, DocumentError, decode_document, int_or_long};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    ClosedDatabaseStats, CollectionOptions, CollectionRecord, TimeSeries, ValidationAction, ValidationLevel,
};

use crate::{
    engine::{Engine, state::State},
    error::StorageError,
    instance::{CollectionId, DatabaseInstance, parse_view},
};

/// A database in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseSummary {
    /// Its id.
    pub id: DatabaseId,
    /// Its name.
    pub name: String,
    /// The number of collections.
    pub collections: u64,
    /// The number of documents in all collections.
    pub documents: u64,
    /// The size of its live files on this member.
    pub size_on_disk: u64,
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

/// An index in a list.
#[derive(Clone, PartialEq)]
pub struct IndexSummary {
    /// Its specification.
    pub specification: Document,
    /// The progress of its build; `None` if it is ready.
    pub progress: Option<BuildProgress>,
}

/// The progress of an index build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BuildProgress {
    /// The build's id, the result of the command that created the index.
    pub build: u64,
    /// The number of documents processed.
    pub documents: u64,
    /// Of how many.
    pub of: u64,
}

impl Engine {
    /// All databases except the admin database, sorted by name. Blocks.
    ///
    /// # Errors
    /// The disk fails, or the databases are closed.
    pub fn list_databases(&self) -> Result<Vec<DatabaseSummary>, StorageError> {
        let names: Vec<_> = self.databases().names().map(|(name, id)| (name.to_owned(), id)).collect();
        let mut databases = Vec::with_capacity(names.len());
        for (name, id) in names {
            // Databases dropped in the meantime are omitted.
            let Ok(slot) = self.databases().get(id) else { continue };
            let told = match slot.instance() {
                // Don't open hundreds of databases for a list.
                None => slot.note().closed_stats.unwrap_or_default(),
                Some(instance) => summary(&instance, &collections_of(&self.published(instance.clone()))?),
            };
            databases.push(DatabaseSummary {
                id,
                name,
                collections: told.collections,
                documents: told.documents,
                size_on_disk: told.size_on_disk,
            });
        }
        // During a shutdown, the list is empty although there are databases.
        self.admin()?;
        Ok(databases)
    }

    /// The collections of a database, sorted by name. Blocks.
    ///
    /// # Errors
    /// The database does not exist, or the disk fails.
    pub fn list_collections(&self, database: DatabaseId) -> Result<Vec<CollectionSummary>, StorageError> {
        collections_of(&self.state(database)?)
    }

    /// The indexes of a collection, `_id` first; `None` if the collection does not exist. Blocks.
    ///
    /// # Errors
    /// The database does not exist, or the disk fails.
    pub fn list_indexes(
        &self,
        database: DatabaseId,
        collection: &str,
    ) -> Result<Option<Vec<IndexSummary>>, StorageError> {
        let state = self.state(database)?;
        let Some(record) = state.collection(collection)? else { return Ok(None) };
        let catalog = state.catalog().collection(CollectionId(record.id));
        let of_id = catalog.id_index().map(|specification| IndexSummary { specification, progress: None });
        let others = catalog.secondary_indexes().map(|index| IndexSummary {
            specification: index.spec.to_document(),
            progress: index.record.build.as_ref().map(|build| BuildProgress {
                build: build.id,
                documents: build.documents,
                of: record.documents,
            }),
        });
        Ok(Some(of_id.into_iter().chain(others).collect()))
    }

    /// Whether a collection or a view exists.
    ///
    /// # Errors
    /// The database does not exist, or the disk fails.
    pub fn has_collection(&self, database: DatabaseId, name: &str) -> Result<bool, StorageError> {
        Ok(self.state(database)?.collection_or_view(name)?.is_some())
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

/// Whether users see a collection, and its events.
pub fn is_listed(name: &str) -> bool {
    !name.starts_with(crate::RESTORED_BUCKETS_PREFIX)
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
    let (level, action) = (options.validation_level(), options.validation_action());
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
    let (mut shown, bucketing) =
        (doc! { "timeField": &series.time_field }, series.bucketing.clone().unwrap_or_default());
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
