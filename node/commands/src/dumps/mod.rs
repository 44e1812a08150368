//! What `mongodump`, `mongorestore` and `coffer migrate` need beyond ordinary commands.
//!
//! | file | content |
//! | --- | --- |
//! | `staging` | `tempusers` and `temproles`, from which `_mergeAuthzCollections` takes them back |
//! | `buckets` | `system.buckets.NAME`, in which a time series is dumped and restored |
//! | `oplog`, `bucket_oplog` | `applyOps` |
//! | `archive` | the file that `mongorestore --archive` reads |
//! | `fence` | the refusal of a `coffer migrate` that has been replaced |
//!
//! Invariant: each needs the rights of the ordinary commands that would have the same effect.

pub mod archive;
mod bucket_oplog;
mod buckets;
pub mod fence;
pub mod oplog;
pub mod staging;

use coffer_replica::ServiceError;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::handlers::{drop, profile, system_collections};
use crate::internal_collections::Request;
use crate::reply::Reply;

/// Answers a command on one of MongoDB's internal collections.
pub async fn run(request: Request<'_>, call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    if call.transaction.is_some() {
        return Err(coffer_storage::transaction::not_supported(
            "a transaction can't use MongoDB's internal collections",
        )
        .into());
    }
    match request {
        Request::SchemaVersion => staging::announce(call, arguments),
        Request::Profile => profile::define(call, arguments).await,
        Request::DropViews => drop::views(call).await,
        Request::System(collection) => system_collections::run(call, collection, arguments).await,
        Request::Staging(collection) => staging::run(call, collection, arguments).await,
        Request::Buckets(series) => buckets::run(call, series, arguments).await,
    }
}
