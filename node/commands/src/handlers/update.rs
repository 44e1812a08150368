//! `update`, and how a statement of it is read.

use bson::raw::RawBsonRef;
use bson::{Bson, Document, doc};
use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, decode_document};
use coffer_proto::internal::v1::UpdateDocuments;
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::{Arguments, check_shared};
use crate::call::Call;
use crate::query::write_collation;
use crate::reply::{Reply, count, position, write_errors};
use crate::subjects::{collection, hint};
use crate::write::{Outcome, Statement, run_batch};

/// Reads the arguments: what the updates have in common, the updates, and whether the first error ends them.
fn read_all(
    call: &Call,
    mut arguments: Arguments<'_>,
) -> Result<(UpdateDocuments, Vec<Bytes>, bool), Refusal> {
    let shared = UpdateDocuments {
        collection: collection(call, &mut arguments)?,
        r#let: arguments.document("let")?.unwrap_or_default(),
        bypass_validation: arguments.flag("bypassDocumentValidation")?,
        ..UpdateDocuments::default()
    };
    let updates = arguments.batch("updates")?;
    check_shared(&shared.r#let, updates.len())?;
    let ordered = call.ordered(&mut arguments)?;
    arguments.finish()?;
    Ok((shared, updates, ordered))
}

/// Reads a command with one update, to explain it.
///
/// # Errors
/// What is wrong with it; `InvalidLength` for several.
pub fn read_single(call: &Call, arguments: Arguments<'_>) -> Result<UpdateDocuments, Refusal> {
    let (shared, updates, _) = read_all(call, arguments)?;
    match &updates[..] {
        [update] => read(&shared, update),
        _ => Err(one_explained()),
    }
}

/// The error for explaining a batch.
pub fn one_explained() -> Refusal {
    Refusal::new(ErrorCode::InvalidLength, "explained write batches must be of size 1")
}

/// Changes documents.
pub async fn run(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let (shared, updates, ordered) = read_all(call, arguments)?;
    let timestamps = call.timestamps;
    let statement = move |update: &Bytes| {
        read(&shared, update)
            .map(|action| UpdateDocuments { update: timestamps.fill(action.update), ..action })
    };
    for update in &updates {
        let action = statement(update)?;
        // MongoDB knows the names of all stages before it runs a statement.
        if action.is_pipeline
            && has_unusual_stage(&action.update)
            && let Err(error) = coffer_storage::check_update(&action)
            && matches!(error.code, 40323 | 40324)
        {
            return Err(error.into());
        }
    }
    let database = call.database.clone();
    let bytes = updates.iter().map(Bytes::len).sum();
    let done = call.write(bytes, move |mut write| async move {
        let update = |index: usize| Ok(Statement::Update(Box::new(statement(&updates[index])?)));
        run_batch(&mut write, &database, updates.len(), ordered, false, update).await
    });
    let (outcomes, applied_index) = done.await?;
    let upserted = upserted(&outcomes)?;
    let done = || outcomes.iter().filter_map(|outcome| outcome.result.as_ref().ok());
    let matched: u64 = done().map(|done| done.count).sum();
    let mut reply = doc! {
        "n": count(matched + upserted.len() as u64),
        "nModified": count(done().map(|done| done.modified).sum()),
    };
    if !upserted.is_empty() {
        reply.insert("upserted", upserted);
    }
    let errors = errors(outcomes);
    if !errors.is_empty() {
        reply.insert("writeErrors", write_errors(&errors));
    }
    Reply::new(reply, applied_index)
}

fn has_unusual_stage(stages: &[u8]) -> bool {
    const USUAL: [&str; 6] = ["$addFields", "$project", "$replaceRoot", "$replaceWith", "$set", "$unset"];
    let stages = bson::RawDocument::from_bytes(stages).into_iter().flatten().map_while(Result::ok);
    stages
        .filter_map(|(_, stage)| stage.as_document()?.iter().next()?.ok())
        .any(|(name, _)| !USUAL.contains(&name.as_str()))
}

/// What was refused of a batch.
pub fn errors(outcomes: Vec<Outcome>) -> Vec<(usize, Refusal)> {
    let error = |outcome: Outcome| outcome.result.err().map(|refusal| (outcome.index, refusal));
    outcomes.into_iter().filter_map(error).collect()
}

/// What updates have inserted: `{index, _id}` of each.
fn upserted(outcomes: &[Outcome]) -> Result<Vec<Bson>, ServiceError> {
    let mut upserted = Vec::new();
    for outcome in outcomes {
        if let Ok(done) = &outcome.result
            && !done.upserted_id.is_empty()
        {
            let mut entry = doc! { "index": position(outcome.index) };
            entry.extend(decode_document(&done.upserted_id)?);
            upserted.push(entry.into());
        }
    }
    Ok(upserted)
}

/// Reads one of the `updates`; `shared` has what they have in common.
fn read(shared: &UpdateDocuments, update: &Bytes) -> Result<UpdateDocuments, Refusal> {
    let mut fields = Arguments::read("update.updates", update)?;
    fields.refuse("upsertSupplied", "upserts always insert the document defined by filter and update")?;
    fields.ignore(&["sampleId"]);
    let filter = fields.document("q")?;
    let action = UpdateDocuments { filter: fields.required("q", filter)?, ..shared.clone() };
    read_rest(action, fields, "u", "c")
}

/// Parses the common parts of the statements of `update` and `bulkWrite`; `change` and `constants` are their names for
/// the update and its variables.
///
/// # Errors
/// If the statement is malformed. Filter and update are validated when it runs.
pub fn read_rest(
    mut action: UpdateDocuments,
    mut fields: Arguments<'_>,
    change: &str,
    constants: &str,
) -> Result<UpdateDocuments, Refusal> {
    (action.update, action.is_pipeline) = read_change(&mut fields, change)?;
    action.multi = fields.flag("multi")?;
    action.upsert = fields.flag("upsert")?;
    action.array_filters = fields.documents("arrayFilters")?.unwrap_or_default();
    action.hint = hint(&mut fields, "hint")?;
    action.sort = fields.document("sort")?.unwrap_or_default();
    if action.multi && !action.sort.is_empty() {
        return Err(DocumentError::failed_to_parse("Cannot specify sort with multi=true").into());
    }
    if let Some(values) = fields.document(constants)? {
        if !action.is_pipeline {
            let message = "Constant values may only be specified for pipeline updates";
            return Err(DocumentError::location(51198, message).into());
        }
        action.r#let = with_constants(&action.r#let, &values)?;
    }
    action.collation = write_collation(&mut fields)?;
    fields.finish()?;
    // The leader gives a real one when the statement is run.
    action.generated_id = Bytes::from_static(&[0; 12]);
    Ok(action)
}

/// The update itself: operators or a replacement, or the stages of a pipeline; true for the latter.
pub fn read_change(fields: &mut Arguments<'_>, change: &str) -> Result<(Bytes, bool), Refusal> {
    match fields.take(change) {
        Some(RawBsonRef::Document(update)) => Ok((fields.bytes_of(update.as_bytes()), false)),
        Some(RawBsonRef::Array(stages)) => Ok((fields.bytes_of(stages.as_bytes()), true)),
        None => fields.required(change, None),
        Some(_) => {
            Err(DocumentError::failed_to_parse("Update argument must be either an object or an array").into())
        }
    }
}

/// Definitions of variables with those of values, which are no expressions.
fn with_constants(definitions: &Bytes, values: &Bytes) -> Result<Bytes, Refusal> {
    let mut all = match definitions.is_empty() {
        true => Document::new(),
        false => decode_document(definitions)?,
    };
    all.extend(
        decode_document(values)?.into_iter().map(|(name, value)| (name, doc! { "$literal": value }.into())),
    );
    let bytes =
        all.to_vec().map_err(|_| DocumentError::invalid_bson("the constants can't be encoded as BSON"))?;
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(update: Document) -> Result<UpdateDocuments, i32> {
        super::read(&UpdateDocuments::default(), &update.to_vec().unwrap().into()).map_err(|error| error.code)
    }

    #[test]
    fn a_statement_has_its_form() {
        let all = doc! {
            "q": { "a": 1 }, "u": { "$set": { "b.$[x]": 1 } }, "multi": true, "upsert": true, "hint": "a_1",
            "arrayFilters": [{ "x": 1 }], "collation": { "locale": "simple" },
        };
        let action = read(all).unwrap();
        assert!(action.multi && action.upsert && !action.is_pipeline);
        assert_eq!((action.array_filters.len(), action.hint.unwrap().name), (1, "a_1".to_owned()));
        let piped = read(doc! { "q": {}, "u": [{ "$set": { "a": "$$b" } }], "c": { "b": "$x" } }).unwrap();
        assert!(piped.is_pipeline);
        assert_eq!(decode_document(&piped.r#let).unwrap(), doc! { "b": { "$literal": "$x" } });
        for (wrong, code) in [
            (doc! { "u": {} }, 40414),
            (doc! { "q": {} }, 40414),
            (doc! { "q": {}, "u": 1 }, 9),
            (doc! { "q": 1, "u": {} }, 14),
            (doc! { "q": {}, "u": {}, "x": 1 }, 40415),
            (doc! { "q": {}, "u": {}, "c": {} }, 51198),
            (doc! { "q": {}, "u": {}, "multi": true, "sort": { "a": 1 } }, 9),
            (doc! { "q": {}, "u": {}, "collation": { "locale": "xx" } }, 2),
            (doc! { "q": {}, "u": {}, "hint": 1 }, 9),
        ] {
            assert_eq!(read(wrong.clone()).err(), Some(code), "{wrong}");
        }
    }
}
