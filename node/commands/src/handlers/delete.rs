//! `delete`.

use bson::doc;
use bytes::Bytes;
use coffer_document::DocumentError;
use coffer_proto::internal::v1::DeleteDocuments;
use coffer_replica::{Refusal, ServiceError};

use super::update::{errors, one_explained};
use crate::arguments::{Arguments, as_double, check_shared};
use crate::call::Call;
use crate::query::write_collation;
use crate::reply::{Reply, count, write_errors};
use crate::subjects::{collection, hint};
use crate::write::{Statement, run_batch};

/// Reads the arguments: what the deletions have in common, the deletions, and whether the first error ends them.
fn read_all(
    call: &Call,
    mut arguments: Arguments<'_>,
) -> Result<(DeleteDocuments, Vec<Bytes>, bool), Refusal> {
    let shared = DeleteDocuments {
        collection: collection(call, &mut arguments)?,
        r#let: arguments.document("let")?.unwrap_or_default(),
        ..DeleteDocuments::default()
    };
    let deletes = arguments.batch("deletes")?;
    check_shared(&shared.r#let, deletes.len())?;
    let ordered = call.ordered(&mut arguments)?;
    // Drivers send it with every part of a bulk write.
    arguments.ignore(&["bypassDocumentValidation"]);
    arguments.finish()?;
    Ok((shared, deletes, ordered))
}

/// Reads a command with one deletion, to explain it.
///
/// # Errors
/// What is wrong with it; `InvalidLength` for several.
pub fn read_single(call: &Call, arguments: Arguments<'_>) -> Result<DeleteDocuments, Refusal> {
    let (shared, deletes, _) = read_all(call, arguments)?;
    match &deletes[..] {
        [delete] => read(&shared, delete),
        _ => Err(one_explained()),
    }
}

/// Deletes documents.
pub async fn run(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let (shared, deletes, ordered) = read_all(call, arguments)?;
    let statement = move |delete: &Bytes| read(&shared, delete);
    for delete in &deletes {
        statement(delete)?;
    }
    let database = call.database.clone();
    let bytes = deletes.iter().map(Bytes::len).sum();
    let done = call.write(bytes, move |mut write| async move {
        let delete = |index: usize| Ok(Statement::Delete(Box::new(statement(&deletes[index])?)));
        run_batch(&mut write, &database, deletes.len(), ordered, false, delete).await
    });
    let (outcomes, applied_index) = done.await?;
    let deleted = outcomes.iter().filter_map(|outcome| outcome.result.as_ref().ok()).map(|done| done.count);
    let mut reply = doc! { "n": count(deleted.sum()) };
    let errors = errors(outcomes);
    if !errors.is_empty() {
        reply.insert("writeErrors", write_errors(&errors));
    }
    Reply::new(reply, applied_index)
}

/// Reads one of the `deletes`; `shared` has what they have in common.
fn read(shared: &DeleteDocuments, delete: &Bytes) -> Result<DeleteDocuments, Refusal> {
    let mut fields = Arguments::read("delete.deletes", delete)?;
    fields.ignore(&["sampleId"]);
    let filter = fields.document("q")?;
    let limit = fields.take("limit").and_then(as_double);
    // Half a document is not none, which would mean all.
    let limit = fields.required("limit", limit)?;
    if limit != 0.0 && limit != 1.0 {
        let message = format!("The limit field in delete objects must be 0 or 1. Got {limit}");
        return Err(DocumentError::failed_to_parse(message).into());
    }
    let multi = limit == 0.0;
    let filter = fields.required("q", filter)?;
    let hint = hint(&mut fields, "hint")?;
    let collation = write_collation(&mut fields)?;
    fields.finish()?;
    Ok(DeleteDocuments { filter, multi, hint, collation, ..shared.clone() })
}
