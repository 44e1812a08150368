//! Commands on the search indexes of a collection.

use bson::doc;
use coffer_document::{DocumentError, ErrorCode, decode_document};
use coffer_proto::internal::v1::{
    ChangeSearchIndexes, CollectionKind, CollectionRecord, CommandResult, IndexBuild, SearchIndexChange,
    SearchIndexDefinition, SearchIndexRecord,
};
use coffer_search::{Definition, Format};

use super::{
    Evaluation,
    collections::named,
    search_build::{StepLimits, build_step},
};
use crate::{
    Feature, Features,
    engine::{records::search_index_id, state::to_bytes},
    error::StorageError,
    instance::{CollectionCatalog, CollectionId, IndexId, SearchIndex, parse_search_definition},
    raft_types::wire,
};

/// Of one collection. Every write updates them all.
const MAX_SEARCH_INDEXES: usize = 32;

const MAX_NAME_BYTES: usize = 256;

/// Definitions stay in memory, and are parsed again after each step of a build.
const MAX_DEFINITION_BYTES: usize = 256 << 10;

/// The memory of the custom analyzers of one database. The budget counts it, and closes databases to get it back, which doesn't help
/// against a single database that stays in use.
const MAX_ANALYZER_BYTES: usize = 32 << 20;

/// The command itself takes the first step of a build, so that the index of a small collection is ready at once.
const FIRST_STEP: StepLimits = StepLimits { documents: 1000, bytes: 2 << 20 };

/// The format of the search indexes that a command with `features` builds.
pub fn search_format(features: Features) -> Format {
    if features.has(Feature::ThirdSearchFormat) {
        Format::Third
    } else if features.has(Feature::SecondSearchFormat) {
        Format::Second
    } else {
        Format::First
    }
}

/// Begins to build `index` again in the latest format. It serves until that build is complete.
pub fn start_search_rebuild(
    evaluation: &mut Evaluation<'_>,
    log_index: u64,
    collection: &CollectionRecord,
    index: &SearchIndex,
) -> Result<(), StorageError> {
    let given = index.given.clone();
    // Users see the same version of the same definition.
    let record = SearchIndexRecord { build: Some(new_build(log_index)), ..index.record.clone() };
    let id = IndexId(evaluation.new_id()?);
    begin(evaluation, collection, id, given, record)
}

fn new_build(log_index: u64) -> IndexBuild {
    IndexBuild { id: log_index, ..IndexBuild::default() }
}

/// Creates, updates or drops search indexes, all or none. `log_index` identifies their builds.
pub fn change_search_indexes(
    evaluation: &mut Evaluation<'_>,
    log_index: u64,
    action: &ChangeSearchIndexes,
) -> Result<CommandResult, StorageError> {
    let collection = named(evaluation, &action.collection)?;
    if collection.kind() == CollectionKind::TimeSeries {
        return Err(DocumentError::invalid_options("a time series can't have search indexes").into());
    }
    let id = CollectionId(collection.id);
    let catalog = evaluation.state.catalog().collection(id);
    if action.change() == SearchIndexChange::Create {
        return create(evaluation, log_index, &collection, &action.indexes);
    }
    for given in &action.indexes {
        let latest = find(evaluation, &catalog, &given.name, &action.id)?;
        if action.change() == SearchIndexChange::Drop {
            catalog
                .search_versions(&latest.given.name)
                .for_each(|version| evaluation.remove_search_index(id, version.id));
            continue;
        }
        if !given.r#type.is_empty() && given.r#type != latest.given.r#type {
            let message =
                "an update can't change the type of a search index: drop the index, and create it again";
            return Err(DocumentError::bad_value(message).into());
        }
        if have_same_definition(given, &latest.given) && !latest.has_failed() {
            continue;
        }
        if !latest.is_ready() {
            evaluation.remove_search_index(id, latest.id);
        }
        let given = SearchIndexDefinition { definition: given.definition.clone(), ..latest.given.clone() };
        add(evaluation, log_index, &collection, given, Some(&latest.record))?;
    }
    Ok(CommandResult::default())
}

fn create(
    evaluation: &mut Evaluation<'_>,
    log_index: u64,
    collection: &CollectionRecord,
    indexes: &[SearchIndexDefinition],
) -> Result<CommandResult, StorageError> {
    let catalog = evaluation.state.catalog().collection(CollectionId(collection.id));
    let mut known =
        Vec::from_iter(catalog.latest_search_indexes().map(|index| (&index.given, index.record.first_id)));
    let mut created = Vec::new();
    for given in indexes {
        let first_id = match known.iter().find(|(other, _)| other.name == given.name) {
            // Applications create their indexes at every start.
            Some((other, first_id)) if other.r#type == given.r#type && have_same_definition(other, given) => {
                *first_id
            }
            Some(_) => {
                let message = format!(
                    "Duplicate Index: a search index named '{}' exists with another definition: change it with updateSearchIndex",
                    given.name
                );
                return Err(DocumentError::new(ErrorCode::IndexAlreadyExists, message).into());
            }
            None if known.len() >= MAX_SEARCH_INDEXES => {
                let message =
                    format!("a collection can have {MAX_SEARCH_INDEXES} search indexes: drop one first");
                return Err(DocumentError::cannot_create_index(message).into());
            }
            None => {
                let id = add(evaluation, log_index, collection, given.clone(), None)?;
                known.push((given, id.0));
                id.0
            }
        };
        created.push(doc! { "id": search_index_id(evaluation.state, first_id), "name": &given.name });
    }
    Ok(CommandResult {
        document: to_bytes(&doc! { "indexesCreated": created })?.into(),
        ..CommandResult::default()
    })
}

fn have_same_definition(first: &SearchIndexDefinition, second: &SearchIndexDefinition) -> bool {
    let [first, second] = [first, second].map(|given| decode_document(&given.definition).ok());
    first.zip(second).is_some_and(|(first, second)| Definition::are_same(&first, &second))
}

/// Adds an index, or the version after `previous`.
fn add(
    evaluation: &mut Evaluation<'_>,
    log_index: u64,
    collection: &CollectionRecord,
    given: SearchIndexDefinition,
    previous: Option<&SearchIndexRecord>,
) -> Result<IndexId, StorageError> {
    if given.name.is_empty() || given.name.len() > MAX_NAME_BYTES || given.name.contains('\0') {
        let message =
            format!("the name of a search index must have 1 to {MAX_NAME_BYTES} bytes, and none may be zero");
        return Err(DocumentError::bad_value(message).into());
    }
    if given.definition.len() > MAX_DEFINITION_BYTES {
        let message = format!(
            "the definition of a search index can have {MAX_DEFINITION_BYTES} bytes: use a dynamic mapping"
        );
        return Err(DocumentError::bad_value(message).into());
    }
    let id = IndexId(evaluation.new_id()?);
    let record = SearchIndexRecord {
        format: wire::FORMAT,
        given: Some(given.clone()),
        first_id: previous.map_or(id.0, |previous| previous.first_id),
        version: previous.map_or(0, |previous| previous.version + 1),
        defined_ms: evaluation.variables.current_date().timestamp_millis(),
        build: Some(new_build(log_index)),
        ..SearchIndexRecord::default()
    };
    begin(evaluation, collection, id, given, record).map(|()| id)
}

/// Saves a new version of an index in the format of the command's version, and takes the first step of its build.
fn begin(
    evaluation: &mut Evaluation<'_>,
    collection: &CollectionRecord,
    id: IndexId,
    given: SearchIndexDefinition,
    record: SearchIndexRecord,
) -> Result<(), StorageError> {
    let format = search_format(evaluation.features);
    let definition = parse_search_definition(&given, format)?;
    admit_analyzers(evaluation, &definition)?;
    let record = SearchIndexRecord { entries_format: format as u32, ..record };
    build_step(evaluation, collection, &SearchIndex { id, given, definition, record }, FIRST_STEP)
}

/// Refuses a new definition whose custom analyzers don't fit beside the others of the database.
fn admit_analyzers(evaluation: &mut Evaluation<'_>, definition: &Definition) -> Result<(), DocumentError> {
    let added = definition.analyzer_bytes();
    evaluation.search_work.analyzer_bytes += added;
    let total = evaluation.state.catalog().analyzer_bytes() + evaluation.search_work.analyzer_bytes;
    if added == 0 || total <= MAX_ANALYZER_BYTES {
        return Ok(());
    }
    Err(DocumentError::cannot_create_index(format!(
        "the custom analyzers of a database can take {} MiB of memory: use fewer patterns, stop words and mappings, or drop a \
         search index",
        MAX_ANALYZER_BYTES >> 20
    )))
}

/// The latest version of the index that a caller has specified by its name or its id, or by both.
fn find<'c>(
    evaluation: &Evaluation<'_>,
    catalog: &'c CollectionCatalog,
    name: &str,
    id: &str,
) -> Result<&'c SearchIndex, DocumentError> {
    let is_meant = |index: &&SearchIndex| {
        (name.is_empty() || index.given.name == name)
            && (id.is_empty() || search_index_id(evaluation.state, index.record.first_id) == id)
    };
    let found = catalog.latest_search_indexes().find(is_meant).filter(|_| !name.is_empty() || !id.is_empty());
    found.ok_or_else(|| {
        let wanted = if name.is_empty() { id } else { name };
        DocumentError::index_not_found(format!(
            "the collection has no search index '{wanted}': see $listSearchIndexes"
        ))
    })
}
