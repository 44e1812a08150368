//! `compact`.

use bson::doc;
use coffer_proto::v1::ReadConcern;
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::{Call, collection};
use crate::read::{self, in_database};
use crate::reply::{Reply, long};

/// Compacts a collection on the member that answers, as in MongoDB. Reads and writes go on.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let (collection, database) = (collection(call, &mut arguments)?, call.database.clone());
    arguments.ignore(&["force", "freeSpaceTargetMB"]);
    arguments.refuse("dryRun", "the space that a compaction frees is not known before it")?;
    arguments.finish()?;
    let freed = read::run(
        &call.context,
        &call.deadline,
        ReadConcern::Local,
        "the collection was compacted",
        move |serving| {
            in_database(serving, &database, "compact a collection", |database| {
                serving.engine.databases().compact(database, &collection)
            })
        },
    );
    let freed = freed.await?.ok_or_else(|| Refusal::namespace_not_found("collection does not exist"))?;
    Reply::new(doc! { "bytesFreed": long(freed) }, 0)
}
