//! Deletes documents.

use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{CommandResult, DeleteDocuments, ScanWindow};
use coffer_replica::{ServiceError, check, database_is_gone};

use super::Write;
use super::update::partly;

/// Deletes documents of `database`, over as many entries as it takes; answers what all of them gave together.
///
/// # Errors
/// Those of the commands.
pub async fn run(
    write: &mut Write,
    database: &str,
    mut action: DeleteDocuments,
) -> Result<CommandResult, ServiceError> {
    let mut total = CommandResult::default();
    let mut looked_up_again = false;
    let Some(id) = write.database_of_collection(database, &action.collection).await? else {
        return Ok(total);
    };
    action.database_id = id.0;
    loop {
        let result = write.next_part(Action::Delete(action.clone())).await;
        let result = result.map_err(|error| partly(error, total.deleted, "deleted"))?;
        if database_is_gone(&result) {
            // Dropped under this call: what is left to be done is in the database that has the name now, if any.
            if looked_up_again {
                return Ok(total);
            }
            looked_up_again = true;
            match write.database_of_collection(database, &action.collection).await? {
                // Another database: restart the scan.
                Some(id) => (action.database_id, action.window) = (id.0, None),
                None => return Ok(total),
            }
            continue;
        }
        let deleted = total.deleted + result.deleted;
        let result = check(result).map_err(|error| partly(error, deleted, "deleted"))?;
        total.deleted = deleted;
        // That of the last change, not of a later window without one.
        if result.deleted > 0 || total.deleted == 0 {
            total.applied_index = result.applied_index;
        }
        total.document = result.document;
        if result.resume_after.is_empty() || (!action.multi && total.deleted > 0) {
            return Ok(total);
        }
        action.window = Some(ScanWindow { after: result.resume_after, max_documents: 0, max_bytes: 0 });
    }
}
