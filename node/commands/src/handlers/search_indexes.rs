//! `createSearchIndexes`, `updateSearchIndex`, `dropSearchIndex` and `listSearchIndexes`. None waits for a build.

use bson::Document;
use bytes::Bytes;
use coffer_document::decode_document;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{ChangeSearchIndexes, SearchIndexChange, SearchIndexDefinition};
use coffer_replica::{Refusal, ServiceError};
use coffer_storage::{DEFAULT_SEARCH_INDEX, SearchIndexKind};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::first_batch::First;
use crate::read::{applied_index, in_database};
use crate::reply::{Reply, encode};
use crate::subjects::collection;

/// Creates indexes, all or none. One that exists with the same definition stays as it is.
pub async fn create(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let collection = collection(call, &mut arguments)?;
    let indexes = arguments.documents("indexes")?;
    let indexes = arguments.required("indexes", indexes)?;
    arguments.finish()?;
    if indexes.is_empty() {
        return Err(Refusal::argument("Must specify at least one search index to create").into());
    }
    let read = |index: &Bytes| -> Result<_, Refusal> {
        let mut fields = Arguments::read("createSearchIndexes.indexes", index)?;
        let name = fields.text("name")?.unwrap_or(DEFAULT_SEARCH_INDEX).to_owned();
        let r#type = fields.text("type")?.unwrap_or(SearchIndexKind::Text.name()).to_owned();
        let definition = definition(&mut fields)?;
        fields.finish().map(|()| SearchIndexDefinition { name, r#type, definition })
    };
    let indexes = indexes.iter().map(read).collect::<Result<_, _>>()?;
    let action = ChangeSearchIndexes { collection, indexes, ..ChangeSearchIndexes::default() };
    change(call, SearchIndexChange::Create, action).await
}

/// Gives an index another definition. The present one serves until that is built.
pub async fn update(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let mut action = of_one_index(call, &mut arguments)?;
    action.indexes[0].r#type = arguments.text("type")?.unwrap_or_default().to_owned();
    action.indexes[0].definition = definition(&mut arguments)?;
    arguments.finish()?;
    change(call, SearchIndexChange::Update, action).await
}

/// Drops an index.
pub async fn drop(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let action = of_one_index(call, &mut arguments)?;
    arguments.finish()?;
    change(call, SearchIndexChange::Drop, action).await
}

/// Answers as `$listSearchIndexes` does. Tools send this command to learn whether a server has search.
pub async fn list(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let collection = collection(call, &mut arguments)?;
    let mut wanted = Vec::new();
    for option in ["name", "id"] {
        wanted.extend(arguments.text(option)?.map(|value| (option, value.to_owned())));
    }
    let first = First::read(&mut arguments)?.uncut();
    arguments.finish()?;
    let namespace = call.namespace(&collection);
    let database = call.database.clone();
    let listed = call.read("the search indexes were listed", move |serving| {
        let applied_index = applied_index(serving);
        let indexes = in_database(serving, &database, "list search indexes", |database| {
            serving.engine.catalogs().list_search_indexes(database, &collection)
        })?;
        let is_wanted = |index: &&Document| {
            wanted.iter().all(|(option, value)| index.get_str(option).is_ok_and(|own| own == value))
        };
        let documents = indexes.iter().flatten().filter(is_wanted).map(encode).collect::<Result<_, _>>()?;
        Ok((documents, applied_index))
    });
    let (documents, applied_index) = listed.await?;
    first.of_list(call, namespace, documents, applied_index, Document::new())
}

fn definition(arguments: &mut Arguments<'_>) -> Result<Bytes, Refusal> {
    let definition = arguments.document("definition")?;
    arguments.required("definition", definition)
}

/// The action on the index that `name` or `id` specifies.
fn of_one_index(call: &Call, arguments: &mut Arguments<'_>) -> Result<ChangeSearchIndexes, ServiceError> {
    let collection = collection(call, arguments)?;
    let name = arguments.text("name")?.unwrap_or_default().to_owned();
    let id = arguments.text("id")?.unwrap_or_default().to_owned();
    if name.is_empty() && id.is_empty() {
        return Err(Refusal::argument("specify the search index by its 'name' or its 'id'").into());
    }
    let indexes = vec![SearchIndexDefinition { name, ..SearchIndexDefinition::default() }];
    Ok(ChangeSearchIndexes { collection, indexes, id, ..ChangeSearchIndexes::default() })
}

async fn change(
    call: &Call,
    change: SearchIndexChange,
    action: ChangeSearchIndexes,
) -> Result<Reply, ServiceError> {
    let database = call.database.clone();
    let result = call.write(0, move |mut write| async move {
        let change = change.into();
        let action = |database_id| {
            Action::ChangeSearchIndexes(ChangeSearchIndexes { database_id, change, ..action.clone() })
        };
        write.in_database(&database, action).await
    });
    let result = result.await?;
    call.context.index_builds.want();
    let reply = if result.document.is_empty() { Document::new() } else { decode_document(&result.document)? };
    Reply::new(reply, result.applied_index)
}
