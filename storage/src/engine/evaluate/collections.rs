//! Commands on the collections of a database.

use coffer_document::{DocumentError, IndexSpec, decode_document};
use coffer_proto::internal::v1::{
    CollectionOptions, CollectionRecord, CommandResult, CreateCollection, DropCollection, IndexesResult,
    ModifyCollection, RenameCollection,
};

use super::{Evaluation, indexes::add_index, indexes::count_indexes, indexes::modify_index};
use crate::{
    engine::query::definition::collection_definition,
    error::StorageError,
    instance::{CollectionId, Validator},
};

pub fn create_collection(
    evaluation: &mut Evaluation<'_>,
    action: &CreateCollection,
) -> Result<CommandResult, StorageError> {
    if evaluation.state.collection(&action.name)?.is_some() {
        return Err(already_there().into());
    }
    let record = evaluation.create(&action.name)?;
    if let Some(options) = &action.options {
        set_options(evaluation, &record, options.clone())?;
        if let Some(collation) =
            evaluation.collation(&options.collation)?.filter(|collation| !collation.is_simple())
        {
            add_index(evaluation, CollectionId(record.id), &IndexSpec::id_index_with(collation), None)?;
        }
    }
    Ok(CommandResult::default())
}

pub fn drop_collection(
    evaluation: &mut Evaluation<'_>,
    action: &DropCollection,
) -> Result<CommandResult, StorageError> {
    let record = named(evaluation, &action.name)?;
    let before = count_indexes(evaluation, CollectionId(record.id));
    evaluation.remove_collection(&record);
    Ok(CommandResult {
        deleted: record.documents,
        indexes: Some(IndexesResult { before, ..IndexesResult::default() }),
        ..CommandResult::default()
    })
}

pub fn rename_collection(
    evaluation: &mut Evaluation<'_>,
    action: &RenameCollection,
) -> Result<CommandResult, StorageError> {
    let record = named(evaluation, &action.name)?;
    if action.name == action.to {
        return Err(DocumentError::illegal_operation("Can't rename a collection to itself").into());
    }
    if let Some(expected) = &action.target
        && collection_definition(evaluation.state, &action.to)? != *expected
    {
        return Err(target_changed().into());
    }
    let mut result = CommandResult::default();
    if let Some(target) = evaluation.state.collection(&action.to)? {
        if !action.drop_target {
            return Err(DocumentError::namespace_exists(
                "target namespace exists: drop it first, or rename with dropTarget",
            )
            .into());
        }
        result.deleted = target.documents;
        evaluation.remove_collection(&target);
    }
    evaluation.changes.delete(crate::instance::Key::collection(&record.name));
    // After the removal of the target, which has this key: a batch is applied in order.
    evaluation.save(&CollectionRecord { name: action.to.clone(), ..record });
    Ok(result)
}

pub fn modify_collection(
    evaluation: &mut Evaluation<'_>,
    action: &ModifyCollection,
) -> Result<CommandResult, StorageError> {
    let record = named(evaluation, &action.name)?;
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
    if options != catalog.options {
        set_options(evaluation, &record, options)?;
    }
    let mut result = CommandResult::default();
    if let Some(reference) = &action.index {
        result.document =
            modify_index(evaluation, &record, &catalog, reference, &action.index_options)?.into();
    }
    Ok(result)
}

/// The record of an existing collection.
///
/// # Errors
/// `NamespaceNotFound`.
pub fn named(evaluation: &Evaluation<'_>, name: &str) -> Result<CollectionRecord, StorageError> {
    evaluation.state.collection(name)?.ok_or_else(|| {
        DocumentError::namespace_not_found("ns not found: the collection does not exist").into()
    })
}

/// Saves valid options.
fn set_options(
    evaluation: &mut Evaluation<'_>,
    record: &CollectionRecord,
    mut options: CollectionOptions,
) -> Result<(), StorageError> {
    // An empty filter removes the validator.
    if !options.validator.is_empty() && decode_document(&options.validator)?.is_empty() {
        options.validator.clear();
    }
    Validator::check_options(&options, evaluation.variables.rules())?;
    evaluation.save_options(CollectionId(record.id), options);
    Ok(())
}

fn target_changed() -> DocumentError {
    DocumentError::named(
        125,
        "CommandFailed",
        "the indexes or options of the target collection were changed during processing, or it was created \
         or dropped: run the command again",
    )
}

fn already_there() -> DocumentError {
    DocumentError::namespace_exists("a collection with this name already exists")
}
