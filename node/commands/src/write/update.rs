//! Changes documents.

use bytes::Bytes;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{CommandResult, ScanWindow, UpdateDocuments};
use coffer_replica::{LeaderHint, ServiceError, Uncertainty, check, database_is_gone};

use super::{Write, in_collection};

/// Updates documents of `database`, with as many entries as necessary; returns their combined result. `position` is
/// that of the update in its call, from which an `_id` is generated.
///
/// # Errors
/// Those of the commands.
pub async fn run(
    write: &mut Write,
    database: &str,
    mut action: UpdateDocuments,
    position: usize,
) -> Result<CommandResult, ServiceError> {
    let mut total = CommandResult::default();
    let Some(id) = find_database(write, database, &action).await? else {
        return Ok(total);
    };
    action.database_id = id.0;
    if action.upsert {
        action.generated_id = Bytes::copy_from_slice(&write.upsert_ids().id(position).bytes());
    }
    let mut looked_up_again = false;
    loop {
        let result = write.next_part(Action::Update(action.clone())).await;
        let result = result.map_err(|error| partly(error, total.modified, "changed"))?;
        if database_is_gone(&result) {
            // Dropped under this call: what is left to be done is in the database that has the name now, if any.
            if looked_up_again {
                return if action.upsert {
                    Err(ServiceError::OutcomeUnknown(Uncertainty::Interrupted(LeaderHint::default())))
                } else {
                    Ok(total)
                };
            }
            looked_up_again = true;
            let Some(id) = find_database(write, database, &action).await? else {
                return Ok(total);
            };
            // Another database: restart the scan.
            (action.database_id, action.window) = (id.0, None);
            continue;
        }
        let modified = total.modified + result.modified;
        let result = check(result).map_err(|error| {
            partly(in_collection(error, database, &action.collection), modified, "changed")
        })?;
        total.matched += result.matched;
        total.modified += result.modified;
        // That of the last change, not of a later window without one.
        if result.modified > 0 || total.modified == 0 {
            total.applied_index = result.applied_index;
        }
        total.document = result.document;
        if !result.upserted_id.is_empty() {
            total.upserted_id = result.upserted_id;
        }
        if result.resume_after.is_empty() || (!action.multi && total.matched > 0) {
            return Ok(total);
        }
        // Inserting is for a scan that came to the end and matched nothing on its way.
        action.upsert &= total.matched == 0;
        action.window = Some(ScanWindow { after: result.resume_after, max_documents: 0, max_bytes: 0 });
    }
}

async fn find_database(
    write: &mut Write,
    database: &str,
    action: &UpdateDocuments,
) -> Result<Option<DatabaseId>, ServiceError> {
    if action.upsert {
        write.database_or_new(database).await.map(Some)
    } else {
        write.database_of_collection(database, &action.collection).await
    }
}

/// If one document of a multi-document write fails, the others stay changed: the caller must know.
pub(super) fn partly(error: ServiceError, documents: u64, what: &str) -> ServiceError {
    match error {
        ServiceError::Refused(refusal) if documents > 0 => {
            refusal.within(format_args!("after {documents} documents were {what}")).into()
        }
        other => other,
    }
}
