//! `planCacheClear`, `planCacheClearFilters` and `planCacheListFilters`. Each query is planned anew, and has no filter of indexes.

use bson::Document;
use coffer_document::{ErrorCode, Filter};
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::Reply;
use crate::subjects::collection;

/// Checks the command, and gives `reply`.
pub async fn run(call: &Call, mut arguments: Arguments<'_>, reply: Document) -> Result<Reply, ServiceError> {
    let name = collection(call, &mut arguments)?;
    let shape = |arguments: &mut Arguments<'_>, field| {
        arguments.decoded(field).map_err(|_| Refusal::argument(format!("'{field}' must be an object")))
    };
    let query = shape(&mut arguments, "query")?;
    for field in ["sort", "projection", "collation"] {
        if shape(&mut arguments, field)?.is_some() && query.is_none() {
            return Err(Refusal::argument(format!("'{field}' needs a 'query'")).into());
        }
    }
    query.as_ref().map(Filter::parse).transpose()?;
    if call.options_of(&call.database, &name).await?.view.is_some() {
        return Err(Refusal::new(
            ErrorCode::CommandNotSupportedOnView,
            "a view has no plans: name its collection",
        )
        .into());
    }
    Reply::new(reply, 0)
}
