//! `compact`.

use bson::doc;
use coffer_proto::v1::ReadConcern;
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::read::{self, in_database};
use crate::reply::{Reply, long};
use crate::subjects::collection;

/// Compacts a collection on the member that answers, as in MongoDB. Reads and writes go on.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let collection = collection(call, &mut arguments)?;
    let database = call.database.clone();
    arguments.ignore(&["force"]);
    if arguments.count("freeSpaceTargetMB")? == Some(0) {
        return Err(Refusal::argument("'freeSpaceTargetMB' must be at least 1").into());
    }
    let is_dry_run = arguments.flag("dryRun")?;
    arguments.finish()?;
    let freed = read::run(
        &call.context,
        &call.deadline,
        ReadConcern::Local,
        "the collection was compacted",
        move |serving| {
            in_database(serving, &database, "compact a collection", |database| {
                if !is_dry_run {
                    return serving
                        .engine
                        .databases()
                        .compactions()
                        .compact_collection(database, &collection);
                }
                // What its documents take beyond their own size.
                let stats = serving.engine.statistics().collection_stats(
                    database,
                    &collection,
                    &Default::default(),
                )?;
                Ok(stats.map(|stats| stats.storage_size.saturating_sub(stats.size)))
            })
        },
    );
    let freed = freed.await?.ok_or_else(|| Refusal::namespace_not_found("collection does not exist"))?;
    let field = if is_dry_run { "estimatedBytesFreed" } else { "bytesFreed" };
    Reply::new(doc! { field: long(freed) }, 0)
}
