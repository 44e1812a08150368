//! Search indexes.

use bson::Bson;
use coffer_client::SearchIndexStatus;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::actions::search_indexes::{self, ListedIndex};
use crate::api::call::{Call, Page};
use crate::api::operation::{Operation, operation};
use crate::api::version::Prefix;
use crate::problem::Result;

pub fn operations() -> Vec<Operation> {
    let list = operation(
        "GET C/databases/{databaseName}/searchIndexes",
        "List the search indexes of a database",
        list,
    );
    vec![list.under(&[Prefix::Coffer]).filters(&["collectionName"])]
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct SearchIndexView {
    #[serde(rename = "indexID")]
    index_id: String,
    collection_name: String,
    name: String,
    /// `search` or `vectorSearch`.
    r#type: &'static str,
    /// Of the latest definition: `BUILDING`, `READY` or `FAILED`.
    status: &'static str,
    /// Why the build has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    /// Whether searches can use the index. While an update is being built, they use the previous definition.
    queryable: bool,
    latest_definition: Value,
    /// The documents of the collection.
    documents: u64,
    /// How many of these the build has reached.
    processed: u64,
    /// How many documents have a value that the index can't hold, such as a vector of the wrong length.
    not_indexed: u64,
    /// Its approximate size on the leader.
    size_bytes: u64,
}

async fn list(call: Call, (): ()) -> Result<Page<SearchIndexView>> {
    let collection = call.query.find("collectionName").filter(|name| !name.is_empty());
    let listed = search_indexes::list(
        &call.scope,
        call.path.get("clusterName"),
        call.path.get("databaseName"),
        collection,
    )
    .await?;
    call.page(listed.into_iter().map(view))
}

fn view(ListedIndex { collection, index }: ListedIndex) -> SearchIndexView {
    SearchIndexView {
        index_id: index.id,
        collection_name: collection,
        name: index.name,
        r#type: index.index_type.name(),
        status: index.status.name(),
        message: match index.status {
            SearchIndexStatus::Failed(why) => Some(why),
            _ => None,
        },
        queryable: index.queryable,
        latest_definition: Bson::from(index.definition).into_relaxed_extjson(),
        documents: index.documents,
        processed: index.processed,
        not_indexed: index.not_indexed,
        size_bytes: index.bytes,
    }
}
