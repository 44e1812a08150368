//! Commands on the collections of a database.

use bson::{Bson, Document, doc};
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, IndexSpec, decode_document};
use coffer_proto::internal::v1::{
    CappedState, CollectionKind, CollectionOptions, CollectionRecord, Command, CommandResult,
    CreateCollection, DropCollection, Event, EventKind, IndexesResult, ModifyCollection, MoveLease,
    RenameCollection,
};

use super::{
    Evaluation,
    capped::modify_cap,
    evaluation::conflicting,
    events::{event_of, records_events},
    indexes::{add_index, count_indexes, modify_index},
    time_series,
    views::{create_view, modify_view},
};
use crate::engine::records::RESTORED_BUCKETS_PREFIX;
use crate::{
    engine::{
        records::{TEMPORARY_PREFIX, action_name, collection_definition, level_name, options_document, uuid},
        state::{Changes, State, is_a_view, to_bytes},
    },
    error::StorageError,
    instance::{CollectionId, Key, Validator},
    raft_types::wire,
};

pub fn create_collection(
    evaluation: &mut Evaluation<'_>,
    action: &CreateCollection,
) -> Result<CommandResult, StorageError> {
    if evaluation.state.collection_or_view(&action.name)?.is_some() {
        return Err(already_there().into());
    }
    let mut record = match &action.options {
        Some(options) if options.view.is_some() => return create_view(evaluation, &action.name, options),
        Some(options) if options.time_series.is_some() => {
            evaluation.new_record_of(&action.name, CollectionKind::TimeSeries)?
        }
        Some(options) if options.clustered_index.is_some() => CollectionRecord {
            format: wire::FORMAT,
            next_sequence: 0,
            ..evaluation.new_record(&action.name)?
        },
        _ => evaluation.new_record(&action.name)?,
    };
    record.uuid = action.uuid.clone();
    record.capped = action.options.as_ref().and_then(|options| options.cap).map(|_| CappedState::default());
    evaluation.save(&record);
    let mut options = CollectionOptions::default();
    let mut id_index = IndexSpec::id_index();
    if let Some(given) = &action.options {
        options = set_options(evaluation, &record, given.clone())?;
        let collation = evaluation.collation(&options.collation)?.unwrap_or_default();
        if let Some(series) = &options.time_series {
            for spec in time_series::first_indexes(series, &collation)? {
                add_index(evaluation, CollectionId(record.id), &spec, None)?;
            }
        } else if !collation.is_simple() {
            id_index = IndexSpec::id_index_with(collation);
            add_index(evaluation, CollectionId(record.id), &id_index, None)?;
        }
    }
    evaluation.record_creation(&record, &options, &id_index)?;
    Ok(CommandResult::default())
}

pub fn drop_collection(
    evaluation: &mut Evaluation<'_>,
    action: &DropCollection,
) -> Result<CommandResult, StorageError> {
    let record = named_or_view(evaluation, &action.name)?;
    let before = count_indexes(evaluation, CollectionId(record.id));
    remove(evaluation, &record)?;
    evaluation.record(|| Ok(event_of(&record, EventKind::Drop)))?;
    Ok(CommandResult {
        deleted: record.documents,
        indexes: Some(IndexesResult { before, ..IndexesResult::default() }),
        ..CommandResult::default()
    })
}

/// A time series takes its restored buckets along.
fn remove(evaluation: &mut Evaluation<'_>, record: &CollectionRecord) -> Result<(), StorageError> {
    if record.kind() == CollectionKind::TimeSeries
        && let Some(buckets) =
            evaluation.state.collection(&format!("{RESTORED_BUCKETS_PREFIX}{}", record.name))?
    {
        evaluation.remove_collection(&buckets);
    }
    evaluation.remove_collection(record);
    Ok(())
}

pub fn rename_collection(
    evaluation: &mut Evaluation<'_>,
    action: &RenameCollection,
) -> Result<CommandResult, StorageError> {
    let record = evaluation.unless_moving(named_or_view(evaluation, &action.name)?)?;
    // Restores and `$out` give their results their names in this way.
    if !action.name.starts_with(TEMPORARY_PREFIX) {
        check_renamable(&record)?;
    }
    if action.name == action.to {
        return Err(DocumentError::illegal_operation("Can't rename a collection to itself").into());
    }
    if let Some(expected) = &action.target
        && collection_definition(evaluation.state, &action.to)? != *expected
    {
        return Err(target_changed().into());
    }
    let mut result = CommandResult::default();
    let mut description = Document::new();
    if let Some(target) = evaluation.state.collection_or_view(&action.to)? {
        // Only `$out` and restores replace a time series.
        if !action.drop_target
            || target.kind() == CollectionKind::View
            || (target.kind() == CollectionKind::TimeSeries && !action.name.starts_with(TEMPORARY_PREFIX))
        {
            return Err(DocumentError::new(
                ErrorCode::NamespaceExists,
                "target namespace exists: drop it first, or rename with dropTarget unless it is a view or a time series",
            )
            .into());
        }
        result.deleted = target.documents;
        remove(evaluation, &target)?;
        description.insert(
            "dropTarget",
            uuid(evaluation.state.instance.id(), CollectionId(target.id), &target.uuid),
        );
    }
    evaluation.record(|| {
        let to = action.to.clone();
        let description = to_bytes(&description)?.into();
        Ok(Event { to, description, ..event_of(&record, EventKind::Rename) })
    })?;
    evaluation.changes.delete(Key::collection(&record.name));
    // After the removal of the target, which has this key: a batch is applied in order.
    evaluation.save(&CollectionRecord { name: action.to.clone(), ..record });
    Ok(result)
}

/// What [`publish_staged`] does with the collections that a database has already.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OtherCollections {
    /// The staged collections replace all existing collections.
    Dropped,
    /// There must be none.
    Refused,
    /// The existing collections stay, and none may have a name that a staged collection gets.
    Kept,
}

/// Gives temporary collections their names: `staged` has each with its new name. Returns the changes and their events.
///
/// # Errors
/// `NamespaceExists`, `NamespaceNotFound`; the disk fails.
pub fn publish_staged(
    state: &State,
    command: &Command,
    staged: &[(String, String)],
    others: OtherCollections,
) -> Result<(Changes, Option<Vec<Event>>), StorageError> {
    let events = records_events(state, command)?.then(Vec::new);
    let mut evaluation = Evaluation { events, ..Evaluation::new(state, command) };
    for record in state.collections()?.iter().filter(|record| !record.name.starts_with(TEMPORARY_PREFIX)) {
        if others == OtherCollections::Dropped {
            evaluation.remove_collection(record);
            evaluation.record(|| Ok(event_of(record, EventKind::Drop)))?;
        } else if others == OtherCollections::Refused || staged.iter().any(|(_, to)| *to == record.name) {
            let why = "the target exists, and a restore under another name never overwrites: choose another name, or drop the target first";
            return Err(DocumentError::new(ErrorCode::NamespaceExists, why).into());
        }
    }
    for (name, to) in staged {
        let record = named_or_view(&evaluation, name)?;
        let description = to_bytes(&Document::new())?.into();
        evaluation
            .record(|| Ok(Event { to: to.clone(), description, ..event_of(&record, EventKind::Rename) }))?;
        evaluation.changes.delete(Key::collection(name));
        evaluation.save(&CollectionRecord { name: to.clone(), ..record });
    }
    Ok((evaluation.changes, evaluation.events))
}

pub fn modify_collection(
    evaluation: &mut Evaluation<'_>,
    action: &ModifyCollection,
) -> Result<CommandResult, StorageError> {
    let record = named_or_view(evaluation, &action.name)?;
    if let Some(lease) = action.move_lease {
        return lease_for_move(evaluation, record, lease);
    }
    if record.kind() == CollectionKind::View {
        return modify_view(evaluation, &record, action);
    }
    if action.view_source.is_some() || action.view_pipeline.is_some() {
        return Err(DocumentError::invalid_options("only a view has viewOn and pipeline").into());
    }
    let record = evaluation.unless_moving(record)?;
    let catalog = evaluation.state.catalog().collection(CollectionId(record.id));
    let mut options = catalog.options.clone();
    if let Some(validator) = &action.validator {
        options.validator = validator.clone();
    }
    if let Some(level) = action.validation_level {
        options.validation_level = level;
    }
    if let Some(change) = action.validation_action {
        options.validation_action = change;
    }
    options.keeps_images = action.keeps_images.unwrap_or(options.keeps_images);
    options.time_series = time_series::modified(options.time_series, action)?;
    if let Some(seconds) = action.expire_after_seconds {
        if options.time_series.is_none() && options.clustered_index.is_none() {
            return Err(DocumentError::invalid_options(
                "only time series and clustered collections have expireAfterSeconds: use a TTL index",
            )
            .into());
        }
        options.expire_after_seconds = (seconds >= 0).then_some(seconds);
    }
    options.cap = modify_cap(evaluation, &record, options.cap, action)?;
    if options != catalog.options {
        set_options(evaluation, &record, options)?;
    }
    let mut result = CommandResult::default();
    let mut index = None;
    if let Some(reference) = &action.index {
        let (name, answer) = modify_index(evaluation, &record, &catalog, reference, &action.index_options)?;
        result.document = to_bytes(&answer)?.into();
        index = Some((name, answer)).filter(|(_, answer)| !answer.is_empty());
    }
    let id = uuid(evaluation.state.instance.id(), CollectionId(record.id), &record.uuid);
    evaluation.record_catalog(&record, EventKind::Modify, || {
        let mut options = doc! { "uuid": id };
        options.extend(options_document(&catalog.options)?);
        describe_modification(action, options, index)
    })?;
    Ok(result)
}

fn check_renamable(record: &CollectionRecord) -> Result<(), DocumentError> {
    let refusal = || {
        DocumentError::new(
            ErrorCode::CommandNotSupportedOnView,
            "views and time series can't be renamed: create a new one",
        )
    };
    (record.kind() == CollectionKind::Plain).then_some(()).ok_or_else(refusal)
}

fn lease_for_move(
    evaluation: &mut Evaluation<'_>,
    record: CollectionRecord,
    lease: MoveLease,
) -> Result<CommandResult, StorageError> {
    check_renamable(&record)?;
    let record = if lease.held_until_ms == 0 { evaluation.unless_moving(record)? } else { record };
    if record.moving_until_ms != lease.held_until_ms {
        return Err(conflicting(
            "the collection was changed while it was copied, and stays: rename it again, with dropTarget",
        )
        .into());
    }
    if lease.drops {
        return drop_collection(evaluation, &DropCollection { database_id: 0, name: record.name });
    }
    evaluation.save(&CollectionRecord { moving_until_ms: lease.until_ms, ..record });
    Ok(CommandResult::default())
}

/// The fields of a `modify` event. `index` is the name of a changed index with what [`modify_index`] has answered.
fn describe_modification(
    action: &ModifyCollection,
    options_before: Document,
    index: Option<(String, Document)>,
) -> Result<Document, DocumentError> {
    let mut given = Document::new();
    let mut before = doc! { "collectionOptions": options_before };
    if let Some(validator) = &action.validator {
        given.insert("validator", decode_document(validator)?);
    }
    let level = action.validation_level();
    let how = action.validation_action();
    let long = |number: u64| Bson::Int64(number.cast_signed());
    let others = [
        ("validationLevel", action.validation_level.map(|_| level_name(level).into())),
        ("validationAction", action.validation_action.map(|_| action_name(how).into())),
        ("changeStreamPreAndPostImages", action.keeps_images.map(|keeps| doc! { "enabled": keeps }.into())),
        (
            "expireAfterSeconds",
            action.expire_after_seconds.map(|seconds| u64::try_from(seconds).map_or("off".into(), long)),
        ),
        ("cappedSize", action.cap_bytes.map(long)),
        // No limit is given as 0, and stored as the greatest.
        ("cappedMax", action.cap_documents.map(|max| long(if max == i32::MAX as u64 { 0 } else { max }))),
    ];
    given.extend(others.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
    if let Some((name, answer)) = index {
        let with = |suffix: &str| -> Document {
            let widened =
                |value: &Bson| value.as_i32().map_or_else(|| value.clone(), |n| Bson::Int64(n.into()));
            answer
                .iter()
                .filter_map(|(key, value)| Some((key.strip_suffix(suffix)?.to_owned(), widened(value))))
                .collect()
        };
        let mut changed = doc! { "name": name };
        changed.extend(with("_new"));
        given.insert("index", changed);
        before.insert("indexOptions", with("_old"));
    }
    Ok(doc! { "operationDescription": given, "stateBeforeChange": before })
}

/// The record of an existing collection.
///
/// # Errors
/// `NamespaceNotFound`.
pub fn named(evaluation: &mut Evaluation<'_>, name: &str) -> Result<CollectionRecord, StorageError> {
    match named_or_view(evaluation, name)? {
        record if record.kind() == CollectionKind::View => Err(is_a_view().into()),
        record => evaluation.unless_moving(record),
    }
}

fn named_or_view(evaluation: &Evaluation<'_>, name: &str) -> Result<CollectionRecord, StorageError> {
    evaluation.state.collection_or_view(name)?.ok_or_else(|| {
        DocumentError::namespace_not_found("ns not found: the collection does not exist").into()
    })
}

/// Saves valid options, and returns them as they are saved.
fn set_options(
    evaluation: &mut Evaluation<'_>,
    record: &CollectionRecord,
    mut options: CollectionOptions,
) -> Result<CollectionOptions, StorageError> {
    // An empty filter removes the validator.
    if !options.validator.is_empty() && decode_document(&options.validator)?.is_empty() {
        options.validator.clear();
    }
    Validator::check_options(&options, evaluation.variables.rules())?;
    evaluation.save_options(CollectionId(record.id), options.clone());
    Ok(options)
}

fn target_changed() -> DocumentError {
    DocumentError::new(
        ErrorCode::CommandFailed,
        "the indexes or options of the target collection were changed during processing, or it was created \
         or dropped: run the command again",
    )
}

fn already_there() -> DocumentError {
    DocumentError::new(ErrorCode::NamespaceExists, "a collection with this name already exists")
}
