//! `dropIndexes`.

use bson::doc;
use bson::raw::RawBsonRef;
use bytes::Bytes;
use coffer_document::DocumentError;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{DropIndexes, IndexReference};
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::{Reply, count};
use crate::subjects::collection;

/// Drops indexes: one by its name or its fields, several by their names, or with `*` all but that of `_id`.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let collection = collection(call, &mut arguments)?;
    let indexes = read(&mut arguments)?;
    arguments.finish()?;
    let all = indexes.is_none();
    let action = DropIndexes { database_id: 0, collection, indexes: indexes.unwrap_or_default(), all };
    let database = call.database.clone();
    let result = call.write(0, move |mut write| async move {
        let drop = |database_id| Action::DropIndexes(DropIndexes { database_id, ..action.clone() });
        write.in_database(&database, drop).await
    });
    let result = result.await?;
    let mut reply = doc! { "nIndexesWas": count(result.indexes.map_or(0, |indexes| indexes.before).into()) };
    if all {
        reply.insert("msg", "non-_id indexes dropped for collection");
    }
    Reply::new(reply, result.applied_index)
}

/// The indexes that are meant; `None` for all.
fn read(arguments: &mut Arguments<'_>) -> Result<Option<Vec<IndexReference>>, Refusal> {
    let by_name = |name: &str| IndexReference { name: name.to_owned(), key_pattern: Bytes::new() };
    match arguments.take("index") {
        None => arguments.required("index", None),
        Some(RawBsonRef::String("*")) => Ok(None),
        Some(RawBsonRef::String(name)) => Ok(Some(vec![by_name(name)])),
        Some(RawBsonRef::Document(keys)) => {
            let key_pattern = arguments.bytes_of(keys.as_bytes());
            Ok(Some(vec![IndexReference { name: String::new(), key_pattern }]))
        }
        Some(RawBsonRef::Array(names)) => {
            let mut indexes = Vec::new();
            for name in names {
                match name {
                    Ok(RawBsonRef::String(name)) if indexes.len() < coffer_document::MAX_INDEXES => {
                        indexes.push(by_name(name));
                    }
                    _ => {
                        let message = "too many index names";
                        return Err(DocumentError::type_mismatch(message).into());
                    }
                }
            }
            Ok(Some(indexes))
        }
        Some(other) => Err(arguments.wrong_type("index", other, "string")),
    }
}
