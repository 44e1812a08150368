//! `commitTransaction` and `abortTransaction`.

use bson::Document;
use coffer_document::ErrorCode;
use coffer_replica::{Refusal, RetryToken, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::Reply;

/// Commits the command's transaction, or confirms that it has.
pub async fn commit(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let id = read(call, arguments)?;
    let index = call.context.transactions.commit(&call.context, id, &call.deadline).await?;
    Reply::new(Document::new(), index)
}

/// Aborts it.
pub async fn abort(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let id = read(call, arguments)?;
    call.context.transactions.abort(&call.context, id, &call.deadline).await?;
    Reply::new(Document::new(), 0)
}

fn read<'a>(call: &'a Call, mut arguments: Arguments<'_>) -> Result<&'a RetryToken, ServiceError> {
    // The token is for sharded clusters.
    arguments.ignore(&[call.spec.name, "recoveryToken"]);
    arguments.finish()?;
    let (code, why) = match (&call.transaction, &call.token) {
        (Some((id, _)), _) if call.database == "admin" => {
            call.note_write();
            return Ok(id);
        }
        (Some(_), _) => (ErrorCode::Unauthorized, "may only be run against the admin database"),
        (None, Some(_)) => (ErrorCode::NotARetryableWriteCommand, "needs 'autocommit: false'"),
        (None, None) => (ErrorCode::CommandFailed, "must be run within a transaction"),
    };
    Err(Refusal::new(code, format!("{} {why}", call.spec.name)).into())
}
