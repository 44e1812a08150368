//! `coffer bulk`.

use bson::{Bson, Document};
use coffer_client::{BulkWriteOptions, UpdateModifications, WriteModel};
use serde_json::{Value, json};

use super::Context;
use super::documents::{collection, refusals};
use crate::args::Bulk;
use crate::ext_json::{Use, parse_documents, to_value};
use crate::failure::Failure;
use crate::input::read_argument;
use crate::table::grouped;

/// Runs it.
pub async fn run(cx: &mut Context, args: Bulk) -> Result<(), Failure> {
    let writes = parse_documents("the writes", &read_argument("the writes", &args.writes)?, Use::Command)?;
    let writes = writes.into_iter().enumerate().map(|(position, write)| model(write, position));
    let writes = writes.collect::<Result<Vec<_>, _>>()?;
    let options = BulkWriteOptions { unordered: args.unordered };
    let outcome = collection(cx, &args.namespace).bulk_write(writes, options).await?;
    let upserted: Vec<Value> = outcome
        .upserted_ids
        .iter()
        .map(|(index, id)| json!({ "index": index, "id": to_value(id.clone(), false) }))
        .collect();
    let errors: Vec<Value> = outcome
        .errors
        .iter()
        .map(|error| json!({ "index": error.index, "code": error.code, "message": error.message }))
        .collect();
    let counts = [
        (outcome.inserted, "inserted"),
        (outcome.matched, "matched"),
        (outcome.modified, "modified"),
        (outcome.upserted_ids.len() as u64, "upserted"),
        (outcome.deleted, "deleted"),
    ];
    cx.output.print(
        counts.map(|(count, what)| format!("{} {what}", grouped(count))).join(", "),
        &json!({
            "inserted": outcome.inserted, "matched": outcome.matched, "modified": outcome.modified,
            "deleted": outcome.deleted, "upserted": upserted, "errors": errors,
            "applied_index": outcome.applied_index,
        }),
    )?;
    match outcome.errors.is_empty() {
        true => Ok(()),
        false => Err(Failure::Refused(refusals("write", &outcome.errors))),
    }
}

/// One write in mongosh's form: `{name: {arguments}}`.
fn model(write: Document, position: usize) -> Result<WriteModel, Failure> {
    let wrong = |why: String| Failure::Usage(format!("write {position}: {why}"));
    let mut parts = write.into_iter();
    let (Some((kind, Bson::Document(mut arguments))), None) = (parts.next(), parts.next()) else {
        return Err(wrong(
            "expected a document with one field, such as {\"insertOne\": {\"document\": {}}}".into(),
        ));
    };
    let upsert = match arguments.remove("upsert") {
        None => false,
        Some(Bson::Boolean(upsert)) => upsert,
        Some(_) => return Err(wrong("'upsert' must be true or false".into())),
    };
    let mut document = |name: &str| match arguments.remove(name) {
        Some(Bson::Document(document)) => Ok(document),
        _ => Err(wrong(format!("{kind} requires a document '{name}'"))),
    };
    let model = match kind.as_str() {
        "insertOne" => WriteModel::InsertOne(document("document")?),
        "replaceOne" => {
            let filter = document("filter")?;
            let replacement = document("replacement")?;
            WriteModel::ReplaceOne { filter, replacement, upsert }
        }
        "deleteOne" => WriteModel::DeleteOne(document("filter")?),
        "deleteMany" => WriteModel::DeleteMany(document("filter")?),
        "updateOne" | "updateMany" => {
            let filter = document("filter")?;
            let update = match arguments.remove("update") {
                Some(Bson::Document(update)) => UpdateModifications::Document(update),
                Some(Bson::Array(stages)) => {
                    let stages = stages.into_iter().map(|stage| match stage {
                        Bson::Document(stage) => Ok(stage),
                        _ => Err(wrong("pipeline stages must be documents".into())),
                    });
                    UpdateModifications::Pipeline(stages.collect::<Result<_, _>>()?)
                }
                _ => {
                    return Err(wrong(format!(
                        "{kind} requires an 'update': a document or an array of stages"
                    )));
                }
            };
            match kind.as_str() {
                "updateOne" => WriteModel::UpdateOne { filter, update, upsert },
                _ => WriteModel::UpdateMany { filter, update, upsert },
            }
        }
        _ => return Err(wrong(format!("unknown write `{kind}`; `coffer bulk --help` lists the writes"))),
    };
    match arguments.keys().next() {
        None => Ok(model),
        Some(unknown) => Err(wrong(format!("{kind} does not accept the argument '{unknown}'"))),
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;

    #[test]
    fn writes_are_those_of_mongosh() {
        let filter = doc! { "_id": 1 };
        let update = doc! { "updateOne": { "filter": filter.clone(), "update": { "$set": { "a": 1 } }, "upsert": true } };
        let expected = WriteModel::UpdateOne {
            filter: filter.clone(),
            update: doc! { "$set": { "a": 1 } }.into(),
            upsert: true,
        };
        assert_eq!(model(update, 0).unwrap(), expected);
        assert_eq!(
            model(doc! { "deleteMany": { "filter": filter.clone() } }, 0).unwrap(),
            WriteModel::DeleteMany(filter)
        );
        for (wrong, why) in [
            (doc! {}, "one field"),
            (doc! { "insertOne": {}, "x": 1 }, "one field"),
            (doc! { "insertOne": {} }, "'document'"),
            (doc! { "insert": { "document": {} } }, "unknown write `insert`"),
            (doc! { "updateOne": { "filter": {} } }, "'update'"),
            (doc! { "deleteOne": { "filter": {}, "x": 1 } }, "'x'"),
        ] {
            let message = model(wrong, 3).unwrap_err().to_string();
            assert!(message.starts_with("write 3: ") && message.contains(why), "{message}");
        }
    }
}
