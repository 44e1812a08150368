//! `listIndexes`.

use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::first_batch::First;
use crate::read::{applied_index, in_database};
use crate::reply::Reply;
use crate::subjects::collection;

/// Lists the indexes of a collection, those included that are being built.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let collection = collection(call, &mut arguments)?;
    let first = First::read(&mut arguments)?.uncut();
    arguments.ignore(&["includeIndexBuildInfo", "includeBuildUUIDs"]);
    arguments.finish()?;
    let namespace = call.namespace(&collection);
    let database = call.database.clone();
    let missing = namespace.clone();
    let listed = call.read("the indexes were listed", move |serving| {
        let applied_index = applied_index(serving);
        let indexes = in_database(serving, &database, "list indexes", |database| {
            serving.engine.catalogs().list_indexes(database, &collection)
        })?;
        let indexes =
            indexes.ok_or_else(|| Refusal::namespace_not_found(format!("ns does not exist: {missing}")))?;
        let mut documents = Vec::with_capacity(indexes.len());
        for index in indexes {
            let bytes = index.specification.to_vec();
            documents.push(bytes.map_err(|error| ServiceError::internal("list indexes", &error))?.into());
        }
        Ok((documents, applied_index))
    });
    let (documents, applied_index) = listed.await?;
    first.of_list(call, namespace, documents, applied_index, bson::Document::new())
}
