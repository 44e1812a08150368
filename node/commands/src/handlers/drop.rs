//! `drop`.

use bson::{Document, doc};
use coffer_access::Right;
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::DropCollection;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::ServiceError;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::read::in_database;
use crate::reply::{Reply, count};
use crate::subjects::collection;

/// Drops a collection with its documents and indexes. As in MongoDB since 7.0, one that does not exist is dropped already.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let name = collection(call, &mut arguments)?;
    arguments.finish()?;
    let namespace = call.namespace(&name);
    let database = call.database.clone();
    let result = call.write(0, move |mut write| async move {
        let drop = |database_id| Action::DropCollection(DropCollection { database_id, name: name.clone() });
        write.in_database(&database, drop).await
    });
    match result.await {
        Ok(result) => {
            let indexes = result.indexes.map_or(0, |indexes| indexes.before);
            Reply::new(doc! { "nIndexesWas": count(indexes.into()), "ns": namespace }, result.applied_index)
        }
        Err(ServiceError::Refused(refusal)) if refusal.code == ErrorCode::NamespaceNotFound => {
            Reply::new(Document::new(), 0)
        }
        Err(error) => Err(error),
    }
}

/// Drops `system.views`, and so every view of the database.
pub async fn views(call: &Call) -> Result<Reply, ServiceError> {
    let database = call.database.clone();
    let listed = call.read("the views were listed", move |serving| {
        in_database(serving, &database, "list views", |id| serving.engine.catalogs().list_collections(id))
    });
    let mut views = listed.await?;
    views.retain(|collection| collection.options.view.is_some());
    for view in &views {
        call.require(Right::DropCollection, call.resource(&view.name)).await?;
    }
    for view in views {
        call.run_inner(&call.database, doc! { "drop": view.name }, None).await?;
    }
    Reply::new(Document::new(), 0)
}
