//! `findAndModify`.
//!
//! It is one entry of the log where the document is found within one window, and its result is kept with the retry token: a retry
//! answers with the same document.

use bson::raw::{RawBsonRef, cstr};
use bson::{Document, RawDocument, RawDocumentBuf, doc, rawdoc};
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, Projection, decode_document};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{CommandResult, DeleteDocuments, ReturnDocument, UpdateDocuments};
use coffer_replica::{Refusal, ServiceError};
use coffer_storage::{check_delete, check_update};

use super::update::read_change;
use crate::arguments::Arguments;
use crate::call::Call;
use crate::query::write_collation;
use crate::reply::{Reply, count};
use crate::subjects::{collection, hint};
use crate::write::{run_delete, run_update};

/// Changes or deletes one document and answers with it.
pub async fn run(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let database = call.database.clone();
    match read(call, arguments)? {
        Action::Update(action) => {
            check_update(&action)?;
            let bytes = action.filter.len() + action.update.len();
            let result =
                call.write(bytes, move |mut write| async move {
                    run_update(&mut write, &database, action, 0).await
                })
                .await?;
            let mut last = doc! { "n": count(result.matched), "updatedExisting": result.matched > 0 };
            if !result.upserted_id.is_empty() {
                last.insert("n", 1);
                last.insert("upserted", decode_document(&result.upserted_id)?.remove("_id"));
            }
            reply(last, &result)
        }
        Action::Delete(action) => {
            check_delete(&action)?;
            let result = call
                .write(action.filter.len(), move |mut write| async move {
                    run_delete(&mut write, &database, action).await
                })
                .await?;
            reply(doc! { "n": count(result.deleted) }, &result)
        }
        // This command has no other parts.
        _ => Err(ServiceError::Internal),
    }
}

fn reply(last: Document, result: &CommandResult) -> Result<Reply, ServiceError> {
    // Not decoded, since it can be large.
    let fault = |error| ServiceError::internal("write a reply", &error);
    let value = match result.document.is_empty() {
        true => RawBsonRef::Null,
        false => RawDocument::from_bytes(&result.document).map_err(fault)?.into(),
    };
    let mut reply = rawdoc! { "lastErrorObject": RawDocumentBuf::try_from(&last).map_err(fault)? };
    reply.append(cstr!("value"), value);
    reply.append(cstr!("ok"), 1.0);
    Ok(Reply {
        bytes: reply.into_bytes().into(),
        applied_index: result.applied_index,
        documents: result.matched + result.deleted,
    })
}

/// Reads the arguments: an update or a deletion of one document.
///
/// # Errors
/// What is wrong with them.
pub fn read(call: &Call, mut arguments: Arguments<'_>) -> Result<Action, Refusal> {
    let collection = collection(call, &mut arguments)?;
    let filter = arguments.document("query")?.unwrap_or_else(|| vec![5, 0, 0, 0, 0].into());
    let sort = arguments.document("sort")?.unwrap_or_default();
    let projection = arguments.document("fields")?.unwrap_or_default();
    let r#let = arguments.document("let")?.unwrap_or_default();
    let hint = hint(&mut arguments, "hint")?;
    let array_filters = arguments.documents("arrayFilters")?;
    let bypass_validation = arguments.flag("bypassDocumentValidation")?;
    let remove = arguments.flag("remove")?;
    let new = arguments.flag("new")?;
    let upsert = arguments.flag("upsert")?;
    let collation = write_collation(&mut arguments)?;
    check_positional(&filter, &projection, new)?;
    let wrong = |message: &str| Err(DocumentError::failed_to_parse(message).into());
    if remove {
        let has_update = arguments.take("update").is_some();
        arguments.finish()?;
        return match (has_update, upsert, new, array_filters.is_some()) {
            (true, ..) => wrong("Cannot specify both an update and remove=true"),
            (_, true, ..) => wrong("Cannot specify both upsert=true and remove=true"),
            (_, _, true, _) => wrong(
                "Cannot specify both new=true and remove=true; 'remove' always returns the deleted document",
            ),
            (.., true) => wrong("Cannot specify arrayFilters and remove=true"),
            _ => Ok(Action::Delete(DeleteDocuments {
                collection,
                filter,
                r#let,
                hint,
                sort,
                collation,
                return_document: true,
                projection,
                ..DeleteDocuments::default()
            })),
        };
    }
    let Some((update, is_pipeline)) = optional_change(&mut arguments)? else {
        return wrong("Either an update or remove=true must be specified");
    };
    arguments.finish()?;
    let shown = if new { ReturnDocument::After } else { ReturnDocument::Before };
    Ok(Action::Update(UpdateDocuments {
        collection,
        filter,
        update: call.timestamps.fill(update),
        upsert,
        generated_id: vec![0; 12].into(),
        is_pipeline,
        array_filters: array_filters.unwrap_or_default(),
        r#let,
        hint,
        sort,
        collation,
        bypass_validation,
        return_document: shown.into(),
        projection,
        ..UpdateDocuments::default()
    }))
}

/// Refuses an `a.$` where MongoDB has none.
fn check_positional(filter: &[u8], projection: &[u8], new: bool) -> Result<(), Refusal> {
    if projection.is_empty() {
        return Ok(());
    }
    let projection = decode_document(projection)?;
    if new && projection.keys().any(|path| path.ends_with(".$")) {
        let message = "cannot use a positional projection and return the new document";
        return Err(DocumentError::bad_value(message).into());
    }
    Ok(Projection::check_positional(&projection, &decode_document(filter)?)?)
}

fn optional_change(arguments: &mut Arguments<'_>) -> Result<Option<(bytes::Bytes, bool)>, Refusal> {
    match read_change(arguments, "update") {
        Err(refusal) if refusal.code == ErrorCode::IDLFailedToParse => Ok(None),
        change => change.map(Some),
    }
}
