//! Reads: linearizable from the leader by default, or local from any member.

mod query;
mod scope;
mod snapshots;

use std::sync::Arc;

use coffer_document::ErrorCode;
use coffer_document::{DocumentError, RESERVED_DATABASES, validate_database_name, validate_namespace};
use coffer_proto::v1::ReadConcern;
use coffer_replica::{Deadline, Permit, ServiceError, Serving, blocking};
use coffer_storage::DatabaseSummary;

use crate::services::Services;

pub use query::{NOT_YET_KNOWN, hint, in_database, optional, read_error, variables};
pub use scope::{Query, Scope};
pub use snapshots::KeptSnapshots;

/// Runs a read with this consistency where it may block. `what` describes it for a timeout error.
///
/// # Errors
/// Those of the read; the required consistency can't be reached, or this member is overloaded.
pub async fn run<T: Send + 'static>(
    services: &Services,
    deadline: &Deadline,
    concern: ReadConcern,
    what: &'static str,
    read: impl FnOnce(&Arc<Serving>) -> Result<T, ServiceError> + Send + 'static,
) -> Result<T, ServiceError> {
    let (serving, place) = begin(services, deadline, concern).await?;
    blocking(what, place, deadline, move || read(&serving)).await
}

/// Waits until this member can serve a read with the required consistency.
///
/// # Errors
/// It can't, or this member is overloaded.
pub async fn begin(
    services: &Services,
    deadline: &Deadline,
    concern: ReadConcern,
) -> Result<(Arc<Serving>, Permit), ServiceError> {
    let serving = services.serving()?;
    let place = services.reads.enter(0, deadline).await?;
    match concern {
        ReadConcern::Linearizable => serving.linearize_read(deadline).await?,
        ReadConcern::Local => {}
    }
    Ok((serving, place))
}

/// The index of the last entry that this member has applied.
pub fn applied_index(serving: &Serving) -> u64 {
    serving.engine.databases().applied().map_or(0, |id| id.index)
}

/// The databases that there are: the replica set's own has their list. Blocks.
///
/// # Errors
/// This member stops, or fails.
pub fn all_databases(serving: &Serving) -> Result<Vec<DatabaseSummary>, ServiceError> {
    in_database(serving, "admin", "list databases", |_| serving.engine.catalogs().list_databases())
}

/// Checks the names that a command reads. Tools look into MongoDB's reserved databases and `system.` collections, which
/// can't be written here, and are empty.
///
/// # Errors
/// `InvalidNamespace`.
pub(crate) fn validate_names(database: &str, collection: Option<&str>) -> Result<(), DocumentError> {
    let database = if RESERVED_DATABASES.contains(&database) { "reserved" } else { database };
    match collection {
        None => validate_database_name(database),
        Some(name) => validate_namespace(database, name.strip_prefix("system.").unwrap_or(name)),
    }
}

/// Refuses to read the documents of MongoDB's oplog: a tool that tails an empty one would wait for ever.
///
/// # Errors
/// `CommandNotSupported`.
pub(crate) fn refuse_oplog(database: &str, collection: &str) -> Result<(), DocumentError> {
    if (database, collection) != ("local", "oplog.rs") {
        return Ok(());
    }
    let message = "Coffer has no oplog: follow changes with change streams, which drivers open with watch()";
    Err(DocumentError::new(ErrorCode::CommandNotSupported, message))
}
