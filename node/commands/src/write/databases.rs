//! Drops databases.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::DropDatabase;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::{ServiceError, check};

use super::Write;

/// What became of a database that was to be dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DroppedDatabase {
    /// Whether it was there.
    pub dropped: bool,
    /// The log index of the change.
    pub applied_index: u64,
}

/// Drops a database. The command contains its id, so that one created concurrently under the same name isn't affected.
pub async fn run(mut write: Write, database: String) -> Result<DroppedDatabase, ServiceError> {
    // With a retry token, an earlier attempt may have dropped it: the log decides.
    let id = match write.existing_database(&database).await? {
        Some(id) => id,
        None if write.token.is_some() => DatabaseId(0),
        None => return Ok(DroppedDatabase::default()),
    };
    let mut action =
        DropDatabase { name: database, database_id: id.0, keep_sessions: true, ..DropDatabase::default() };
    let mut result = check(write.next_part(Action::DropDatabase(action.clone())).await?)?;
    // The first try may have had a second part, whose answer is on record. Where it had none, there is no database 0 to drop.
    if result.deleted == 0 && result.replayed {
        action.database_id = 0;
        let second = check(write.next_part(Action::DropDatabase(action)).await?)?;
        return Ok(DroppedDatabase { dropped: second.deleted > 0, applied_index: second.applied_index });
    }
    // The name may have belonged to another database already: a member that was elected just now can lag.
    if result.deleted == 0
        && id != DatabaseId(0)
        && let Some(latest) = write.latest_database(&action.name).await?.filter(|latest| *latest != id)
    {
        action.database_id = latest.0;
        result = check(write.next_part(Action::DropDatabase(action)).await?)?;
    }
    Ok(DroppedDatabase { dropped: result.deleted > 0, applied_index: result.applied_index })
}
