//! `count`.

use bson::doc;
use coffer_replica::{GivenUp, ServiceError};
use coffer_storage::FindQuery;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::query::read_query;
use crate::reply::{Reply, count};

/// The parsed arguments of a count.
pub fn read(call: &Call, mut arguments: Arguments<'_>) -> Result<FindQuery, ServiceError> {
    let query = read_query(call, &mut arguments, "query")?;
    // As in MongoDB, a limit below zero is as good as one above, and 0 is none.
    let limit = arguments.integer("limit")?.unwrap_or(0).unsigned_abs();
    let skip = arguments.count("skip")?.unwrap_or(0);
    arguments.ignore(&["fields"]);
    arguments.finish()?;
    Ok(FindQuery { limit, skip, ..query })
}

/// Counts the documents that match a filter.
pub async fn run(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let query = read(call, arguments)?;
    let database = call.database.clone();
    let scope = call.scope();
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let counted = call.read("the documents were counted", move |serving| {
        scope.count(serving, &database, FindQuery { cancel, ..query })
    });
    let (counted, applied_index) = counted.await?;
    Reply::new(doc! { "n": count(counted) }, applied_index)
}
