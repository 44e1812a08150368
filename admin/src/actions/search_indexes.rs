//! The search indexes of a database. The console's login can list them, but can't create or drop any index.

use bson::doc;
use coffer_client::SearchIndex;
use futures::{StreamExt, TryStreamExt, stream};

use super::Scope;
use crate::model::Feature;
use crate::problem::{Problem, Result};

/// Each collection takes one call.
const MAX_COLLECTIONS: usize = 1000;
const CALLS_AT_ONCE: usize = 8;

/// An index with the name of its collection.
pub struct ListedIndex {
    pub collection: String,
    pub index: SearchIndex,
}

/// Lists those of one `collection`, or of all. They are sorted by collection and name.
pub async fn list(
    scope: &Scope,
    cluster: &str,
    database: &str,
    collection: Option<&str>,
) -> Result<Vec<ListedIndex>> {
    let project = scope.project()?;
    if !project.has(Feature::Databases) {
        return Err(Problem::unsupported(
            "Databases are hidden in this project. An owner can show them under Settings.",
        ));
    }
    let link = scope.app.fleet.link(project.cluster(cluster)?);
    link.leader().await?;
    let database = link.client()?.database(database);
    let names = match collection {
        Some(name) => vec![name.to_owned()],
        None => collection_names(&database).await?,
    };
    let listings = stream::iter(names).map(|name| {
        let collection = database.collection(&name);
        async move { collection.list_search_indexes().await.map(|indexes| (name, indexes)) }
    });
    let mut listed = Vec::new();
    for (name, indexes) in listings.buffer_unordered(CALLS_AT_ONCE).try_collect::<Vec<_>>().await? {
        listed.extend(indexes.into_iter().map(|index| ListedIndex { collection: name.clone(), index }));
    }
    listed.sort_by(|one, other| {
        (&one.collection, &one.index.name).cmp(&(&other.collection, &other.index.name))
    });
    Ok(listed)
}

/// In the form of `listCollections` that monitors may use. Views and time series have no search indexes.
async fn collection_names(database: &coffer_client::Database) -> Result<Vec<String>> {
    let command = doc! {
        "listCollections": 1, "nameOnly": true, "authorizedCollections": true,
        "filter": { "type": "collection", "name": { "$not": { "$regex": "^system\\." } } },
        "cursor": { "batchSize": MAX_COLLECTIONS as i32 + 1 },
    };
    let reply = database.run_command(&command).await?;
    let rows = reply
        .get_document("cursor")
        .and_then(|cursor| cursor.get_array("firstBatch"))
        .map_err(Problem::internal)?;
    if rows.len() > MAX_COLLECTIONS {
        let detail = format!("This database has more than {MAX_COLLECTIONS} collections. Name one of them.");
        return Err(Problem::bad("LIMIT_EXCEEDED", detail));
    }
    Ok(rows.iter().filter_map(|row| Some(row.as_document()?.get_str("name").ok()?.to_owned())).collect())
}
