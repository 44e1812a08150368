//! `killCursors`.

use bson::raw::RawBsonRef;
use bson::{Bson, doc};
use coffer_document::DocumentError;
use coffer_proto::wire::MAX_BATCH_DOCUMENTS;
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::Reply;
use crate::subjects::unchecked_collection;

/// Closes cursors, also those of which a batch is being read.
pub fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    // The ids alone count: drivers don't always name the collection that a cursor reports.
    unchecked_collection(&mut arguments)?;
    let ids = read_ids(&mut arguments)?;
    arguments.finish()?;
    let (killed, not_found): (Vec<i64>, Vec<i64>) =
        ids.into_iter().partition(|id| call.context.open_cursors.kill(*id, call.client.user));
    let list = |ids: Vec<i64>| ids.into_iter().map(Bson::Int64).collect::<Vec<_>>();
    let reply = doc! {
        "cursorsKilled": list(killed), "cursorsNotFound": list(not_found), "cursorsAlive": [], "cursorsUnknown": [],
    };
    Reply::new(reply, 0)
}

fn read_ids(arguments: &mut Arguments<'_>) -> Result<Vec<i64>, Refusal> {
    let cursors = match arguments.take("cursors") {
        Some(RawBsonRef::Array(cursors)) => cursors,
        Some(other) => return Err(arguments.wrong_type("cursors", other, "array")),
        None => return arguments.required("cursors", None),
    };
    let mut ids = Vec::new();
    for id in cursors {
        match id {
            Ok(RawBsonRef::Int64(id)) if ids.len() < MAX_BATCH_DOCUMENTS => ids.push(id),
            Ok(RawBsonRef::Int64(_)) => return Err(Refusal::argument("too many cursors")),
            _ => {
                return Err(
                    DocumentError::type_mismatch("the ids in 'cursors' must have the type 'long'").into()
                );
            }
        }
    }
    Ok(ids)
}
