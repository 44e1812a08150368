//! `collStats`.

use bson::doc;
use coffer_replica::{GivenUp, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::read::{applied_index, in_database};
use crate::reply::{Reply, scale};
use crate::subjects::collection;

/// Reports how much a collection holds. As in MongoDB, one that does not exist holds nothing.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let collection = collection(call, &mut arguments)?;
    let scale = scale(&mut arguments)?;
    arguments.finish()?;
    let namespace = call.namespace(&collection);
    let database = call.database.clone();
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let measured = call.read("the collection was measured", move |serving| {
        let applied_index = applied_index(serving);
        let stats = in_database(serving, &database, "measure a collection", |database| {
            serving.engine.statistics().collection_stats(database, &collection, &cancel)
        })?;
        Ok((stats, applied_index))
    });
    let (stats, applied_index) = measured.await?;
    let mut reply = doc! { "ns": namespace };
    reply.extend(stats.unwrap_or_default().to_document(scale));
    Reply::new(reply, applied_index)
}
