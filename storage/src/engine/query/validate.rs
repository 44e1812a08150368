//! Compares a collection with its indexes, its count and its validator.
//!
//! Source: the command `validate` in MongoDB's manual, whose report format this is.

use bson::{Bson, DateTime, Document, doc};
use coffer_document::{
    Direction, DocumentError, KeyRange, Source, Variables, decode_document, decode_key, encode_key,
    split_record_key,
};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CollectionRecord;

use super::Integrity;
use crate::engine::state::{BucketFinder, Cancel, State};
use crate::{
    engine::state::{CollectionReader, as_it_is},
    error::StorageError,
    instance::{CollectionId, Index, Key, Validator},
};

/// Limit on the listed entries and documents of each kind; all are counted.
const NAMED: usize = 100;

const WRONG_IDS: &str = "the index '_id_' is inconsistent with the documents: replace this member under a new id with an empty directory";

impl Integrity {
    /// Checks that the documents and all indexes of a collection are consistent, as MongoDB's `validate`. `None` if the
    /// collection does not exist. Blocks, for a long time if the collection is large; writes continue.
    ///
    /// # Errors
    /// The read was cancelled, the database was dropped, or the disk fails.
    pub fn validate(
        &self,
        database: DatabaseId,
        collection: &str,
        cancel: &Cancel,
    ) -> Result<Option<Document>, StorageError> {
        let database = self.databases.state(database)?;
        let Some(record) = database.collection(collection)? else { return Ok(None) };
        Validation::run(&database, &record, cancel).map(Some)
    }
}

/// What was found so far.
struct Validation<'a> {
    database: &'a State,
    cancel: &'a Cancel,
    collection: &'a CollectionRecord,
    view: CollectionReader<'a>,
    indexes: Vec<CheckedIndex<'a>>,
    validator: Option<&'a Validator>,
    documents: i64,
    non_compliant: i64,
    errors: Vec<String>,
    warnings: Vec<String>,
    corrupt: Vec<Bson>,
    missing: Vec<Bson>,
    extra: Vec<Bson>,
}

/// An index that is compared.
struct CheckedIndex<'a> {
    index: &'a Index,
    /// Expected entries that exist.
    found: i64,
    /// Existing entries.
    entries: i64,
    errors: Vec<String>,
    buckets: BucketFinder,
}

impl<'a> Validation<'a> {
    fn run(
        database: &'a State,
        record: &'a CollectionRecord,
        cancel: &'a Cancel,
    ) -> Result<Document, StorageError> {
        let catalog = database.catalog().collection(CollectionId(record.id));
        let (ready, building): (Vec<&Index>, Vec<&Index>) =
            catalog.indexes.iter().map(|index| &**index).partition(|index| index.is_ready());
        let mut validation = Validation {
            database,
            cancel,
            collection: record,
            view: view(database, record, ready.clone(), cancel),
            indexes: ready
                .into_iter()
                .map(|index| CheckedIndex {
                    index,
                    found: 0,
                    entries: 0,
                    errors: Vec::new(),
                    buckets: BucketFinder::default(),
                })
                .collect(),
            validator: catalog.validator.as_ref(),
            documents: 0,
            non_compliant: 0,
            errors: Vec::new(),
            warnings: Vec::new(),
            corrupt: Vec::new(),
            missing: Vec::new(),
            extra: Vec::new(),
        };
        for index in building {
            let name = index.spec.name();
            validation.warnings.push(format!("the index '{name}' is being built and was not checked"));
        }
        for index in catalog
            .indexes
            .iter()
            .filter(|index| index.record.failed_collation_version.max(index.record.failed_key_version) > 0)
        {
            validation.warnings.push(format!(
"the index '{}' could not be rebuilt with newer collation data or keys: create it again to see the error", index.spec.name()));
        }
        validation.read_documents()?;
        if validation.documents.cast_unsigned() != record.documents {
            validation.errors.push(format!(
                "the collection's count is {}, but it has {} documents",
                record.documents, validation.documents
            ));
        }
        for place in 0..validation.indexes.len() {
            validation.read_index(place)?;
        }
        for index in &catalog.search_indexes {
            validation
                .errors
                .extend(super::validate_search::search_index_problem(database, record, index, cancel)?);
        }
        Ok(validation.report())
    }

    fn read_documents(&mut self) -> Result<(), StorageError> {
        let view = view(self.database, self.collection, Vec::new(), self.cancel);
        let has_id_entries = view.by_id_or_record() != view.records();
        for item in view.read(Source::Collection, vec![view.records()], Direction::Forward, as_it_is) {
            let (record_key, bytes) = item?;
            let (sequence, id) = split_record_key(&record_key);
            self.documents += 1;
            let id_matches = |document: &Document| {
                document.get("_id").and_then(|own| encode_key(own).ok()).is_some_and(|own| own == id)
            };
            match decode_document(&bytes) {
                Ok(document) if id_matches(&document) => self.check_document(&record_key, &document)?,
                _ => name(&mut self.corrupt, || decode_key(id).unwrap_or(Bson::Null)),
            }
            if has_id_entries
                && self.database.get(&Key::by_id(self.collection, id))?.as_deref() != Some(sequence)
            {
                name(&mut self.errors, || WRONG_IDS.to_owned());
            }
        }
        if has_id_entries
            && view.count_keys(Source::Collection, &KeyRange::full(), usize::MAX)? as i64 != self.documents
        {
            name(&mut self.errors, || WRONG_IDS.to_owned());
        }
        Ok(())
    }

    fn check_document(&mut self, id: &[u8], document: &Document) -> Result<(), StorageError> {
        let variables = Variables::new(DateTime::now(), 0);
        if let Some(validator) = self.validator
            && !matches!(validator.check(None, document, &variables), Ok(true))
        {
            self.non_compliant += 1;
        }
        for CheckedIndex { index, found, errors, buckets, .. } in &mut self.indexes {
            let entries = match index.spec.entries(document) {
                Ok(entries) => entries,
                Err(DocumentError { code_name, .. }) => {
                    name(errors, || format!("it can't index a document of the collection: {code_name}"));
                    continue;
                }
            };
            if entries.multikey & !index.record.multikey != 0 {
                name(errors, || "it does not record that a field contains an array".to_owned());
            }
            for (place, key) in entries.keys.iter().enumerate() {
                let key = Key::entry(index.id, &[key.as_slice(), id].concat());
                if self
                    .database
                    .get_near(&key, buckets)?
                    .is_some_and(|value| value == *entries.value_at(place))
                {
                    *found += 1;
                } else {
                    let id = document.get("_id").cloned().unwrap_or(Bson::Null);
                    name(&mut self.missing, || {
                        doc! {"indexName": index.spec.name(), "idKey": {"_id": id}}.into()
                    });
                    name(errors, || "entries of documents are missing".to_owned());
                }
            }
        }
        Ok(())
    }

    /// Counts the entries of an index, and searches for entries without a document if there are too many.
    fn read_index(&mut self, place: usize) -> Result<(), StorageError> {
        let mut entries = 0;
        self.view.each_key(Source::Index(place), &KeyRange::full(), Direction::Forward, |_, _| {
            entries += 1;
            Ok(true)
        })?;
        self.indexes[place].entries = entries;
        if entries == self.indexes[place].found {
            return Ok(());
        }
        let index: &'a Index = self.indexes[place].index;
        let spec = &index.spec;
        let mut extra = Vec::new();
        for item in self.view.read(Source::Index(place), vec![KeyRange::full()], Direction::Forward, as_it_is)
        {
            let (key, _) = item?;
            let id = spec.id_of_entry(&key).unwrap_or_default();
            let document = self.view.value(id)?.and_then(|bytes| decode_document(&bytes).ok());
            let wanted = document.and_then(|document| spec.entries(&document).ok()).unwrap_or_default();
            let fields = &key[..key.len() - id.len()];
            if !wanted.keys.iter().any(|wanted| wanted == fields) {
                let id = decode_key(split_record_key(id).1).unwrap_or(Bson::Null);
                name(&mut extra, || doc! {"indexName": spec.name(), "idKey": {"_id": id}}.into());
            }
        }
        if !extra.is_empty() {
            self.indexes[place].errors.push("it has entries without documents".to_owned());
        }
        self.extra.extend(extra);
        Ok(())
    }

    fn report(mut self) -> Document {
        let number = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
        let mut keys = doc! {"_id_": self.documents};
        let mut details = doc! {"_id_": {"valid": true}};
        for CheckedIndex { index, entries, errors, .. } in &self.indexes {
            let name = index.spec.name();
            keys.insert(name, *entries);
            let mut detail = doc! {"valid": errors.is_empty()};
            if !errors.is_empty() {
                self.errors.push(format!(
                    "the index '{name}' is inconsistent with the documents: drop it and create it again"
                ));
                detail.insert("errors", errors.clone());
            }
            details.insert(name, detail);
        }
        if !self.corrupt.is_empty() {
            self.errors.push(
                "documents are corrupted: replace this member under a new id with an empty directory"
                    .to_owned(),
            );
        }
        if self.non_compliant > 0 {
            self.warnings.push("documents do not match the validator of the collection".to_owned());
        }
        let valid = self.errors.is_empty();
        doc! {
            "nInvalidDocuments": number(self.corrupt.len()),
            "nNonCompliantDocuments": self.non_compliant,
            "nrecords": self.documents,
            "nIndexes": number(keys.len()),
            "keysPerIndex": keys,
            "indexDetails": details,
            "valid": valid,
            "repaired": false,
            "warnings": self.warnings,
            "errors": self.errors,
            "extraIndexEntries": self.extra,
            "missingIndexEntries": self.missing,
            "corruptRecords": self.corrupt,
        }
    }
}

fn view<'a>(
    database: &'a State,
    collection: &CollectionRecord,
    indexes: Vec<&'a Index>,
    cancel: &'a Cancel,
) -> CollectionReader<'a> {
    CollectionReader::new(database, collection, indexes).cancelled_by(cancel)
}

/// Adds to a list, unless it is full or contains the message.
fn name<T: PartialEq>(list: &mut Vec<T>, what: impl FnOnce() -> T) {
    if list.len() < NAMED {
        let what = what();
        if !list.contains(&what) {
            list.push(what);
        }
    }
}
