//! `$merge`: merges rows into a collection.
//!
//! Rows that may be inserted are first inserted in batches, as many as fit into one entry. Those that are rejected,
//! because a document exists or a validator only accepts the merged document, are then merged one by one.

use bson::{Bson, Document, doc};
use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_document::{
    Collation, DocumentError, IndexSpec, MergeStage, WhenMatched, WhenNotMatched, decode_document,
};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{CommandResult, InsertDocuments, UpdateDocuments};
use coffer_replica::{Refusal, ServiceError, check};

use super::{Namespace, OutputRows};
use crate::reply::collation_bytes;
use crate::write::{IdSource, InsertBatch, Write, run_update, stages_to_bytes};

/// How many rows are merged together: enough to share the syncs of the log.
const AT_ONCE: usize = 64;

/// Merges the rows into the target.
pub(super) async fn run(
    write: &mut Write,
    mut rows: OutputRows,
    stage: &MergeStage,
    target: &Namespace,
    bypass_validation: bool,
) -> Result<u64, ServiceError> {
    let takes_null = check_unique(write, stage, target, rows.variables.collation()).await?;
    let update = match &stage.when_matched {
        WhenMatched::Pipeline(stages) => stages.clone(),
        WhenMatched::Replace => vec![doc! { "$replaceWith": "$$new" }],
        WhenMatched::Merge => vec![doc! { "$replaceWith": { "$mergeObjects": ["$$ROOT", "$$new"] } }],
        // Only its existence matters.
        WhenMatched::KeepExisting | WhenMatched::Fail => vec![doc! { "$replaceWith": "$$ROOT" }],
    };
    let encoded = update.iter().map(|stage| stage.to_vec().map(Bytes::from));
    let encoded: Vec<Bytes> =
        encoded.collect::<Result<_, _>>().map_err(|error| ServiceError::internal("write stages", &error))?;
    let update = UpdateDocuments {
        collection: target.collection.clone(),
        update: stages_to_bytes(&encoded)?,
        is_pipeline: true,
        // That of the unique index, which for `_id` is the default of the target.
        collation: if stage.on == ["_id"] {
            Bytes::new()
        } else {
            collation_bytes(rows.variables.collation())?
        },
        bypass_validation,
        ..UpdateDocuments::default()
    };
    let mut applied_index = 0;
    loop {
        let next = rows.next().await?;
        if next.is_empty() {
            return Ok(applied_index);
        }
        if stage.on != ["_id"] {
            // Rejected even if there is no document yet.
            next.iter().try_for_each(|row| same(stage, &decode_document(row)?, takes_null).map(drop))?;
        }
        let batch = InsertBatch::prepare(next.clone(), 0, &IdSource::Fresh, true);
        if let Some((_, refusal)) = batch.refused.into_iter().next() {
            return Err(refusal.within("$merge").into());
        }
        // An `_id` generated for a row is only used for a new document: one found by other fields keeps its own.
        let merged = if stage.on.iter().any(|field| field == "_id") { &batch.documents } else { &next };
        // Each with the reason why it was not inserted, if that was tried.
        let mut left: Vec<(Bytes, Option<Refusal>)>;
        if stage.when_not_matched == WhenNotMatched::Insert {
            let action = InsertDocuments {
                database_id: write.database_or_new(&target.database).await?.0,
                collection: target.collection.clone(),
                documents: batch.documents.clone(),
                ordered: false,
                bypass_validation,
                ids_ms: 0,
                ids_number: 0,
            };
            let result = write.put(Action::Insert(action)).await?;
            applied_index = result.applied_index;
            left = Vec::with_capacity(result.failures.len());
            for failure in result.failures {
                let refusal = Refusal::from_command(failure.error.unwrap_or_default());
                let place = usize::try_from(failure.index).unwrap_or(usize::MAX);
                match merged.get(place) {
                    Some(row) if stage.when_matched != WhenMatched::Fail => {
                        left.push((row.clone(), Some(refusal)))
                    }
                    _ => return Err(refusal.within("$merge").into()),
                }
            }
        } else {
            left = merged.iter().map(|row| (row.clone(), None)).collect();
        }
        for rows_at_once in left.chunks(AT_ONCE) {
            let database_id = write.database_or_new(&target.database).await?.0;
            let mut actions = Vec::with_capacity(rows_at_once.len());
            for (row, _) in rows_at_once {
                let row = decode_document(row)?;
                let action = UpdateDocuments {
                    database_id,
                    filter: encode(&same(stage, &row, takes_null)?)?,
                    ..update.clone()
                };
                let plain = |update| UpdateDocuments { update, is_pipeline: false, ..action.clone() };
                // These give MongoDB's events. Only a pipeline takes other names literally.
                let has_plain_names =
                    row.keys().all(|name| !name.is_empty() && !name.starts_with('$') && !name.contains('.'));
                actions.push(match stage.when_matched {
                    WhenMatched::Merge if has_plain_names => plain(encode(&doc! { "$set": row })?),
                    WhenMatched::Replace if has_plain_names => plain(encode(&row)?),
                    _ => UpdateDocuments {
                        r#let: encode(&stage.definitions(&row, &rows.variables)?)?,
                        ..action
                    },
                });
            }
            for (result, (_, refusal)) in
                update_all(write, stage, target, actions).await?.iter().zip(rows_at_once)
            {
                applied_index = result.applied_index.max(applied_index);
                check_matched(stage, result, refusal.as_ref())?;
            }
        }
    }
}

/// Updates one document for each row. Those by `_id` share entries.
async fn update_all(
    write: &mut Write,
    stage: &MergeStage,
    target: &Namespace,
    actions: Vec<UpdateDocuments>,
) -> Result<Vec<CommandResult>, ServiceError> {
    if stage.on == ["_id"] {
        let results = write.put_all(actions.into_iter().map(Action::Update).collect()).await?;
        return results.into_iter().map(check).collect();
    }
    let mut results = Vec::with_capacity(actions.len());
    for action in actions {
        results.push(run_update(write, &target.database, action, 0).await?);
    }
    Ok(results)
}

/// Checks whether the row was expected to match a document or not. `refusal` is the reason why the row was not
/// inserted, if that was tried.
fn check_matched(
    stage: &MergeStage,
    result: &CommandResult,
    refusal: Option<&Refusal>,
) -> Result<(), Refusal> {
    match refusal {
        _ if result.matched > 0 => Ok(()),
        // What is in its way is not the document that it would be merged with.
        Some(refusal) => Err(refusal.clone().within("$merge")),
        None if stage.when_not_matched == WhenNotMatched::Discard => Ok(()),
        None => {
            let message = "$merge could not find a matching document in the target collection for at least one document in \
                           the source collection";
            Err(Refusal::new(ErrorCode::MergeStageNoMatchingDocument, message))
        }
    }
}

/// The filter for the document that is the same as a row. One that lacks a field of `on` is the same as one that has null there, where the
/// unique index has such documents.
fn same(stage: &MergeStage, row: &Document, takes_null: bool) -> Result<Document, DocumentError> {
    let mut filter = Document::new();
    for field in &stage.on {
        let value = match value_at(row, field)? {
            // Generated when the row is inserted.
            None if field == "_id" => continue,
            None | Some(Bson::Null | Bson::Undefined) if takes_null => Bson::Null,
            None | Some(Bson::Null | Bson::Undefined) => {
                let message = format!(
                    "$merge write error: 'on' field '{field}' cannot be missing, null or undefined, since the unique index on it is \
                     sparse and has no such documents"
                );
                return Err(DocumentError::location(51132, message));
            }
            Some(value) => value.clone(),
        };
        filter.insert(field, doc! { "$eq": value });
    }
    Ok(filter)
}

/// What a row has at a field of `on`. An array would be the same as several documents.
fn value_at<'r>(row: &'r Document, field: &str) -> Result<Option<&'r Bson>, DocumentError> {
    let mut names = field.split('.').peekable();
    let mut document = row;
    while let Some(name) = names.next() {
        match document.get(name) {
            Some(Bson::Array(_)) => {
                let message = format!("$merge write error: 'on' field '{field}' is an array");
                return Err(DocumentError::location(51185, message));
            }
            Some(Bson::Document(inner)) if names.peek().is_some() => document = inner,
            value => return Ok(value.filter(|_| names.peek().is_none())),
        }
    }
    Ok(None)
}

/// Without a unique index on the fields of `on`, several documents could be the same as a row. Answers whether one has also the documents
/// that lack such a field.
async fn check_unique(
    write: &Write,
    stage: &MergeStage,
    target: &Namespace,
    collation: &Collation,
) -> Result<bool, ServiceError> {
    let failed = |error| ServiceError::from_storage("look up indexes", &error);
    let database = write.existing_database(&target.database).await?;
    let indexes = database.map(|id| write.serving().engine.catalogs().list_indexes(id, &target.collection));
    let indexes = indexes.transpose().map_err(failed)?.flatten();
    if let Some(database) = database
        && super::staging::definition(write, database, &target.collection)?
            .options
            .is_some_and(|options| options.time_series.is_some())
    {
        return Err(DocumentError::location(1074330, "$merge can't write to a time series: use $out").into());
    }
    if stage.on == ["_id"] {
        return Ok(false);
    }
    let indexes = indexes.unwrap_or_default();
    let fits = |index: &&Document| {
        let keys = index.get_document("key").map(|keys| keys.keys().collect::<Vec<_>>()).unwrap_or_default();
        index.get_bool("unique").unwrap_or(false)
            && !index.contains_key("partialFilterExpression")
            && IndexSpec::parse_stored(index).is_ok_and(|index| index.collation().has_options_of(collation))
            && keys.len() == stage.on.len()
            && stage.on.iter().all(|field| keys.contains(&field))
    };
    let ready = indexes.iter().filter(|index| index.progress.is_none()).map(|index| &index.specification);
    let mut sparse = ready.filter(fits).map(|index| index.get_bool("sparse").unwrap_or(false)).peekable();
    if sparse.peek().is_none() {
        let message = "Cannot find index to verify that join fields will be unique";
        return Err(DocumentError::location(51183, message).into());
    }
    Ok(sparse.any(|is_sparse| !is_sparse))
}

fn encode(document: &Document) -> Result<Bytes, ServiceError> {
    let bytes = document.to_vec().map_err(|error| ServiceError::internal("write a document", &error))?;
    Ok(bytes.into())
}
