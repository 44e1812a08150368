//! Commands on the indexes of a collection.

use std::sync::Arc;

use bson::{Bson, Document};
use coffer_document::{DocumentError, IndexSpec, decode_document};
use coffer_proto::internal::v1::{
    CollectionRecord, CommandResult, CreateIndexes, DropIndexes, EventKind, IndexBuild, IndexRecord,
    IndexReference, IndexesResult,
};

use super::{Evaluation, collections::named, rebuild::stands_for, time_series};
use crate::{
    engine::state::to_bytes,
    error::StorageError,
    instance::{CollectionCatalog, CollectionId, Index, IndexId},
    raft_types::wire,
};

/// Adds indexes. Those of an empty collection are ready at once; the others belong to one build, identified by
/// `log_index`.
pub fn create_indexes(
    evaluation: &mut Evaluation<'_>,
    log_index: u64,
    action: &CreateIndexes,
) -> Result<CommandResult, StorageError> {
    let existing = evaluation.writable(&action.collection)?;
    let created_collection = existing.is_none();
    let record = match existing {
        Some(record) => record,
        None => evaluation.create(&action.collection)?,
    };
    let id = CollectionId(record.id);
    let catalog = evaluation.state.catalog().collection(id);
    let mut specs: Vec<IndexSpec> = catalog.secondary_indexes().map(|index| index.spec.clone()).collect();
    let before = catalog.counted_indexes();
    let known = specs.len();
    for bytes in &action.specifications {
        let given = decode_document(bytes)?;
        let spec = IndexSpec::parse_by(&given, &catalog.collation, evaluation.variables.rules())?
            .with_collation_version(evaluation.variables.rules().collation_version())?;
        if spec.is_id_index() && !spec.collation().has_options_of(&catalog.collation) {
            return Err(
                DocumentError::bad_value("the _id index must have the collation of its collection").into()
            );
        }
        if given.contains_key("clustered") && catalog.options.clustered_index.is_none() {
            return Err(DocumentError::invalid_index_specification_option(
                "a collection becomes clustered only by create, with clusteredIndex",
            )
            .into());
        }
        let spec = match &catalog.options.time_series {
            Some(series) => {
                time_series::check_new(series, &spec).and_then(|()| time_series::index_of(series, spec))?
            }
            None => spec,
        };
        if !spec.is_new(specs.iter())? {
            continue;
        }

        let build = (record.documents > 0).then(|| IndexBuild { id: log_index, ..IndexBuild::default() });
        if build.is_none() {
            evaluation.record_indexes(&record, EventKind::CreateIndexes, [&spec])?;
        }
        add_index(evaluation, id, &spec, build)?;
        specs.push(spec);
    }
    let is_new = specs.len() > known;
    let indexes = IndexesResult {
        before: count(before),
        after: count(before + specs.len() - known),
        created_collection,
        build: if is_new && record.documents > 0 { log_index } else { 0 },
    };
    Ok(CommandResult { indexes: Some(indexes), ..CommandResult::default() })
}

/// Adds an index without entries to the catalog.
pub fn add_index(
    evaluation: &mut Evaluation<'_>,
    collection: CollectionId,
    spec: &IndexSpec,
    build: Option<IndexBuild>,
) -> Result<(), StorageError> {
    let index = IndexId(evaluation.new_id()?);
    let record = IndexRecord {
        format: wire::FORMAT,
        specification: to_bytes(&spec.to_document())?.into(),
        build,
        collation_version: spec.collation().version().unwrap_or(0),
        key_version: spec.key_version(),
        holds_documents: spec.holds_documents(),
        ..IndexRecord::default()
    };
    evaluation.save_index(collection, index, &record);
    Ok(())
}

pub fn drop_indexes(
    evaluation: &mut Evaluation<'_>,
    action: &DropIndexes,
) -> Result<CommandResult, StorageError> {
    let record = named(evaluation, &action.collection)?;
    let id = CollectionId(record.id);
    let catalog = evaluation.state.catalog().collection(id);
    let before = count(catalog.counted_indexes());
    let dropped: Vec<IndexId> = if action.all {
        catalog.secondary_indexes().map(|index| index.id).collect()
    } else {
        let found = action.indexes.iter().map(|reference| Ok(find_index(&catalog, reference)?.id));
        found.collect::<Result<_, DocumentError>>()?
    };
    for index in catalog.indexes.iter().filter(|index| dropped.iter().any(|id| stands_for(index, *id))) {
        evaluation.remove_index(id, index.id);
        // Streams hear of an index when it is ready.
        if index.is_ready() {
            evaluation.record_indexes(&record, EventKind::DropIndexes, [&index.spec])?;
        }
    }
    let indexes = IndexesResult { before, ..IndexesResult::default() };
    Ok(CommandResult { indexes: Some(indexes), ..CommandResult::default() })
}

/// Changes options of an index. Returns its name, and the old and new values in the format of the command `collMod`.
pub fn modify_index(
    evaluation: &mut Evaluation<'_>,
    collection: &CollectionRecord,
    catalog: &CollectionCatalog,
    reference: &IndexReference,
    options: &[u8],
) -> Result<(String, Document), StorageError> {
    let index = find_index(catalog, reference)?;
    let options = decode_document(options)?;
    let spec = index.with_options(&options)?;
    if let Some(series) = &catalog.options.time_series {
        time_series::index_of(series, spec.clone())?;
        if options.contains_key("expireAfterSeconds") {
            time_series::check_new(series, &spec)?;
        }
    }
    let before = index.spec.to_document();
    let after = spec.to_document();
    let mut answer = Document::new();
    for option in options.keys() {
        // Missing options are false or unset.
        let shown = |specification: &Document| match (specification.get(option), option.as_str()) {
            (None, "hidden" | "prepareUnique") => Some(Bson::Boolean(false)),
            (value, _) => value.cloned(),
        };
        if shown(&before) != shown(&after) {
            answer.extend(shown(&before).map(|value| (format!("{option}_old"), value)));
            answer.extend(shown(&after).map(|value| (format!("{option}_new"), value)));
        }
    }
    for index in catalog.indexes.iter().filter(|other| stands_for(other, index.id)) {
        let record = IndexRecord { specification: to_bytes(&after)?.into(), ..index.record.clone() };
        evaluation.save_index(CollectionId(collection.id), index.id, &record);
    }
    Ok((spec.name().to_owned(), answer))
}

/// The number of a collection's indexes, including that of `_id`.
pub fn count_indexes(evaluation: &Evaluation<'_>, collection: CollectionId) -> u32 {
    count(evaluation.state.catalog().collection(collection).counted_indexes())
}

/// Finds the index that a caller specified.
///
/// # Errors
/// `IndexNotFound`; `AmbiguousIndexKeyPattern` if several have these keys; `InvalidOptions` for the `_id` index, which
/// can't be changed.
pub fn find_index<'a>(
    catalog: &'a CollectionCatalog,
    reference: &IndexReference,
) -> Result<&'a Index, DocumentError> {
    let keys = match reference.key_pattern.is_empty() {
        true => None,
        false => Some(decode_document(&reference.key_pattern)?),
    };
    if catalog.options.clustered_index.as_ref() == Some(&reference.name) {
        return Err(DocumentError::location(5979800, "the clustered index can't be dropped or changed"));
    }
    let id_index = IndexSpec::id_index();
    if keys.as_ref().map_or(reference.name == id_index.name(), |keys| id_index.has_keys(keys)) {
        return Err(DocumentError::invalid_options("cannot drop or change the _id index"));
    }
    let is_meant = |index: &&Arc<Index>| match &keys {
        Some(keys) => index.spec.has_keys(keys),
        None => index.spec.name() == reference.name,
    };
    let mut found = catalog.secondary_indexes().filter(is_meant);
    match (found.next(), found.next(), &keys) {
        (Some(index), None, _) => Ok(index),
        (Some(_), Some(_), _) => Err(DocumentError::location(
            181,
            "several indexes have this key pattern: specify the index by its name",
        )),
        (None, _, Some(keys)) => {
            Err(DocumentError::index_not_found(format!("can't find index with key: {keys}")))
        }
        (None, _, None) => {
            Err(DocumentError::index_not_found(format!("index not found with name [{}]", reference.name)))
        }
    }
}

fn count(indexes: usize) -> u32 {
    u32::try_from(indexes).unwrap_or(u32::MAX)
}
