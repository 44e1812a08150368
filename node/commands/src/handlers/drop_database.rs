//! `dropDatabase`.

use bson::{Document, doc};
use coffer_document::DocumentError;
use coffer_document::validate_database_name;
use coffer_replica::ServiceError;

use crate::arguments::{Arguments, as_double};
use crate::call::Call;
use crate::reply::Reply;
use crate::write::run_drop_database;

/// Drops a database with all of its collections, and destroys its keys on every member.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let is_meant = arguments.take("dropDatabase").and_then(as_double) == Some(1.0);
    arguments.finish()?;
    if !is_meant {
        let message = "Have to pass 1 as 'drop' parameter: {dropDatabase: 1} drops the database";
        return Err(DocumentError::location(5255100, message).into());
    }
    validate_database_name(&call.database)?;
    let database = call.database.clone();
    let answer = call.write(0, move |write| run_drop_database(write, database)).await?;
    // Also if it had nothing else.
    call.context.monitor.profiler.forget(&call.database);
    let reply = if answer.dropped {
        doc! { "dropped": call.database.as_str() }
    } else {
        Document::new()
    };
    Reply::new(reply, answer.applied_index)
}
