//! `$collStats` and `$indexStats`.

use bson::{Bson, DateTime, Document, doc};
use coffer_document::DocumentError;

use super::collection_stats::{CollectionStats, IndexStats, collection_stats};
use crate::engine::state::{Cancel, State};
use crate::error::StorageError;

/// What only the member around the engine knows.
pub trait Observer: Send + Sync {
    /// Its address.
    fn host(&self) -> &str;

    /// `latencyStats` of `database.collection`.
    fn latencies(&self, namespace: &str, with_histograms: bool) -> Document;
}

/// Statistics that a pipeline can query instead of documents.
pub struct Statistics<'a> {
    /// The state.
    pub database: &'a State,
    /// The name of the database.
    pub name: &'a str,
    /// The name of the collection.
    pub collection: &'a str,
    /// Without one, the rows lack what it knows.
    pub observer: Option<&'a dyn Observer>,
    /// Ends the read.
    pub cancel: &'a Cancel,
}

impl Statistics<'_> {
    /// The rows of a stage.
    ///
    /// # Errors
    /// 40415 for an unknown part of the specification; `NamespaceNotFound` for a count of a missing collection.
    pub fn rows(&self, stage: &str, specification: &Document) -> Result<Vec<Document>, StorageError> {
        // A view has latencies too.
        let needs_data = stage == "$indexStats" || specification.keys().any(|part| part != "latencyStats");
        let record = if needs_data { self.database.collection(self.collection)? } else { None };
        let stats = record.map(|record| collection_stats(self.database, &record, self.cancel)).transpose()?;
        // Monitors ask for all that is listed, also for what is made on request and takes no space.
        let stats = stats.or_else(|| {
            (self.collection.starts_with("system.") || self.collection == "oplog.rs")
                .then(CollectionStats::default)
        });
        match stage {
            "$indexStats" => {
                check_fields(stage, specification, &[])?;
                Ok(stats
                    .iter()
                    .flat_map(|stats| &stats.indexes)
                    .map(|index| index_row(index, self.host()))
                    .collect())
            }
            _ => self.of_collection(specification, stats).map(|row| vec![row]),
        }
    }

    fn host(&self) -> &str {
        self.observer.map_or("", Observer::host)
    }

    fn of_collection(
        &self,
        specification: &Document,
        stats: Option<CollectionStats>,
    ) -> Result<Document, StorageError> {
        check_fields(
            "$collStats",
            specification,
            &["count", "latencyStats", "queryExecStats", "storageStats"],
        )?;
        let namespace = format!("{}.{}", self.name, self.collection);
        let mut row = doc! {"ns": &namespace, "host": self.host(), "localTime": DateTime::now()};
        if let Some(options) = specification.get("latencyStats") {
            let with_histograms = wants_histograms(options)?;
            let latencies = self.observer.map(|observer| observer.latencies(&namespace, with_histograms));
            row.insert("latencyStats", latencies.unwrap_or_default());
        }
        let existing = || {
            let message = "$collStats has no counts or sizes of a collection that does not exist";
            stats.as_ref().ok_or_else(|| DocumentError::namespace_not_found(message))
        };
        if let Some(storage) = specification.get("storageStats") {
            let scale = match storage.as_document().and_then(|storage| storage.get("scale")) {
                None => 1,
                Some(scale) => scale_of(scale)?,
            };
            row.insert("storageStats", existing()?.to_document(scale));
        }
        if specification.contains_key("count") {
            row.insert("count", i64::try_from(existing()?.documents).unwrap_or(i64::MAX));
        }
        if specification.contains_key("queryExecStats") {
            let scans = existing()?.scans.cast_signed();
            row.insert("queryExecStats", doc! {"collectionScans": {"total": scans, "nonTailable": scans}});
        }
        Ok(row)
    }
}

/// The row of `$indexStats` for an index.
fn index_row(index: &IndexStats, host: &str) -> Document {
    let (operations, since) = index.usage;
    let mut row = doc! {
        "name": &index.name,
        "key": index.specification.get("key"),
        "host": host,
        "accesses": {"ops": operations.cast_signed(), "since": since},
        "spec": &index.specification,
    };
    if index.is_building {
        row.insert("building", true);
    }
    row
}

fn wants_histograms(options: &Bson) -> Result<bool, DocumentError> {
    let wrong = || DocumentError::type_mismatch("'$collStats.latencyStats' must be {} or {histograms: true}");
    let options = options.as_document().ok_or_else(wrong)?;
    check_fields("$collStats.latencyStats", options, &["histograms"])?;
    options.get("histograms").map_or(Ok(false), |flag| flag.as_bool().ok_or_else(wrong))
}

fn scale_of(scale: &Bson) -> Result<u64, DocumentError> {
    let whole = match scale {
        Bson::Int32(scale) => Some(i64::from(*scale)),
        Bson::Int64(scale) => Some(*scale),
        Bson::Double(scale) => Some(*scale as i64),
        _ => None,
    };
    let scale = whole.and_then(|scale| u64::try_from(scale).ok()).filter(|scale| *scale > 0);
    scale.ok_or_else(|| {
        DocumentError::bad_value("'scale' of storageStats must be a number greater than or equal to 1")
    })
}

fn check_fields(stage: &str, specification: &Document, known: &[&str]) -> Result<(), DocumentError> {
    match specification.keys().find(|name| !known.contains(&name.as_str())) {
        None => Ok(()),
        Some(name) => Err(DocumentError::location(
            40415,
            format!("BSON field '{stage}.{name}' is an unknown field; known fields are {known:?}"),
        )),
    }
}
