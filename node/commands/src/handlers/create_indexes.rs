//! `createIndexes`.

use bson::{Bson, doc};
use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_document::{Collation, DocumentError, IndexSpec, decode_document};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CreateIndexes;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::{Refusal, ServiceError};
use coffer_storage::StorageError;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::maintenance::Build;
use crate::query::forget_icu_version;
use crate::read::optional;
use crate::reply::{Reply, count, encode};
use crate::subjects::collection;
use crate::write::{Write, in_collection};

/// Creates indexes, all or none, and returns when they are ready. If the command times out first, the build continues;
/// a retry with the same token waits for it.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let collection = collection(call, &mut arguments)?;
    let specifications = arguments.documents("indexes")?;
    let specifications = arguments.required("indexes", specifications)?;
    if specifications.is_empty() {
        return Err(Refusal::argument("Must specify at least one index to create").into());
    }
    let ignores_unknown = arguments.flag("ignoreUnknownIndexOptions")?;
    let specifications: Vec<_> = specifications
        .iter()
        .map(|bytes| without_ignored_options(bytes, ignores_unknown))
        .collect::<Result<_, _>>()?;
    // The number of members that must be ready: the leader's index is, and the others follow through the log.
    arguments.ignore(&["commitQuorum", "v"]);
    arguments.finish()?;
    let indexes = specifications.iter().map(|specification| parse(specification));
    let indexes: Vec<IndexSpec> = indexes.collect::<Result<_, _>>()?;
    let names = indexes.iter().map(|index| index.name().to_owned()).collect();
    let database = call.database.clone();
    let action = CreateIndexes { database_id: 0, collection: collection.clone(), specifications };
    let created = call.write(0, move |mut write| async move {
        refuse_other_options(&write, &database, &action.collection, &action.specifications)?;
        let create = |database_id| Action::CreateIndexes(CreateIndexes { database_id, ..action.clone() });
        let created = write.in_database_or_new(&database, create).await?;
        // Another client may have created them since, or this member didn't know of them yet.
        refuse_other_options(&write, &database, &action.collection, &action.specifications)?;
        Ok(created)
    });
    let mut created = created.await?;
    let indexes = created.indexes.unwrap_or_default();
    let mut build = Build { database: DatabaseId(created.database_id), collection, names, id: indexes.build };
    if build.id == 0 {
        // None of them is new, but one may still be building.
        build.id = build.under_way(&call.context)?;
    }
    if build.id != 0 {
        build
            .wait(&call.context, &call.deadline)
            .await
            .map_err(|error| in_collection(error, &call.database, &build.collection))?;
        // A causal read on a follower must find the finished indexes.
        created.applied_index =
            call.context.serving()?.engine.databases().visible_index().max(created.applied_index);
    }
    let mut reply = doc! {
        "numIndexesBefore": count(indexes.before.into()),
        "numIndexesAfter": count(indexes.after.into()),
        "createdCollectionAutomatically": indexes.created_collection,
    };
    if indexes.before == indexes.after {
        reply.insert("note", "all indexes already exist");
    }
    Reply::new(reply, created.applied_index)
}

/// Removed before the command is proposed, because members refuse unknown options.
fn without_ignored_options(specification: &[u8], ignores_unknown: bool) -> Result<Bytes, DocumentError> {
    let mut specification = decode_document(specification)?;
    specification.get_document_mut("collation").into_iter().for_each(forget_icu_version);
    // It tunes MongoDB's own storage.
    if specification.get_document("storageEngine").is_ok() {
        specification.remove("storageEngine");
    }
    encode(&if ignores_unknown { IndexSpec::without_unknown_options(specification) } else { specification })
}

/// Reads the specification of an index. What is left of older servers in it has its type too.
fn parse(specification: &[u8]) -> Result<IndexSpec, DocumentError> {
    let specification = decode_document(specification)?;
    if !matches!(specification.get("ns"), None | Some(Bson::String(_))) {
        return Err(DocumentError::type_mismatch("The field 'ns' must be a string"));
    }
    if let Ok(collation) = specification.get_document("collation") {
        Collation::parse_requested(collation)?;
    }
    IndexSpec::parse(&specification)
}

/// Rejects an index that exists and only differs in being hidden. Members treat the two as equal when they apply the
/// command, so the leader must distinguish them.
fn refuse_other_options(
    write: &Write,
    database: &str,
    collection: &str,
    wanted: &[Bytes],
) -> Result<(), ServiceError> {
    let engine = &write.serving().engine;
    let existing = match engine
        .databases()
        .id(database)
        .map(|id| engine.catalogs().collection_definition(id, collection))
    {
        None | Some(Err(StorageError::DatabaseNotFound(_))) => Default::default(),
        Some(found) => found.map_err(|error| ServiceError::from_storage("look up indexes", &error))?,
    };
    let known = existing.indexes.iter().map(|index| IndexSpec::parse_stored(&decode_document(index)?));
    let mut known = known.collect::<Result<Vec<_>, _>>()?;
    let default =
        Collation::parse(&optional(&existing.options.unwrap_or_default().collation)?.unwrap_or_default())?;
    for index in wanted {
        let index = IndexSpec::parse_in(&decode_document(index)?, &default)?;
        for other in &known {
            // Other conflicts are found when the command is applied.
            if index.is_hidden() != other.is_hidden() && index.conflicts_with(other) == Ok(true) {
                return Err(DocumentError::new(ErrorCode::IndexOptionsConflict, format!(
                    "An equivalent index already exists with the same name but different options: '{}' is {}; change that with \
                     collMod",
                    other.name(),
                    if other.is_hidden() { "hidden" } else { "not hidden" },
                ))
                .into());
            }
        }
        known.push(index);
    }
    Ok(())
}
