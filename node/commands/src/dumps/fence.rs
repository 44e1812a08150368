//! The argument `migrationOwner`, with which `coffer migrate` has its own commands refused once it has been replaced.
//!
//! Invariant: when a command of the present owner has begun, no command of an earlier one changes a document any more.

use std::time::Duration;

use bson::oid::ObjectId;
use bson::{RawDocument, doc};
use coffer_document::ErrorCode;
use coffer_replica::{Refusal, ServiceError};

use crate::activity::RunningCommand;
use crate::arguments::Arguments;
use crate::call::Call;
use crate::fields::MIGRATION_OWNER;

/// Where `coffer migrate` names its owner.
const DATABASE: &str = "coffer_migration";
const COLLECTION: &str = "state";

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Takes the argument, and waits for the running commands of earlier owners. The command must be listed as running by now,
/// so that a later owner waits for it in turn.
///
/// # Errors
/// `IllegalOperation` if it doesn't name the present owner; the caller may not read who that is.
pub async fn admit(call: &Call, arguments: &mut Arguments<'_>) -> Result<(), ServiceError> {
    let Some(named) = arguments.take(MIGRATION_OWNER) else { return Ok(()) };
    let owner =
        named.as_object_id().ok_or_else(|| arguments.wrong_type(MIGRATION_OWNER, named, "objectId"))?;
    loop {
        // Anew each time: two that wait for each other can't both be the owner.
        let count = doc! { "count": COLLECTION, "query": { "_id": 1, "owner": owner } };
        if !call.run_inner(DATABASE, count, None).await?.get_i32("n").is_ok_and(|found| found == 1) {
            let message = "another `coffer migrate` has taken over, so this one may not write";
            return Err(Refusal::new(ErrorCode::IllegalOperation, message).into());
        }
        if !call.context.activity.running().values().any(|command| is_of_another(command, owner)) {
            return Ok(());
        }
        if call.deadline.is_over() {
            return Err(ServiceError::Deadline("the commands of an earlier `coffer migrate` had ended"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// A build can take hours, and changes no document.
fn is_of_another(command: &RunningCommand, owner: ObjectId) -> bool {
    let named = RawDocument::from_bytes(&command.body).and_then(|body| body.get_object_id(MIGRATION_OWNER));
    command.spec.name != "createIndexes" && named.is_ok_and(|named| named != owner)
}
