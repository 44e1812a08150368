//! Checks a command against the table of rights, for the databases that it really touches.
//!
//! Handlers check what only they can know: the target of `$out` and `$merge`, `$currentOp`, the cursor of a `getMore`,
//! and which users are meant.

use std::collections::BTreeSet;

use bson::raw::RawBsonRef;
use coffer_access::{Right, right_of};
use coffer_replica::ServiceError;

use crate::arguments::Arguments;
use crate::call::Call;

/// Stages that read no collection, and that tools append to statistics.
const RESHAPING: [&str; 8] =
    ["$addFields", "$count", "$group", "$limit", "$match", "$project", "$set", "$sort"];

/// What a command needs on the database that it was sent to.
pub fn right_on_database(name: &str, arguments: &Arguments<'_>) -> Right {
    match (name, listed(name)) {
        ("bulkWrite" | "dataSize" | "renameCollection", _) | (_, Right::ListUsers | Right::ManageUsers) => {
            Right::Login
        }
        // It shows only the databases that its user may read.
        ("aggregate", _) if watches_all_databases(arguments) == Some(true) => Right::Login,
        ("aggregate", right) => of_statistics(arguments).unwrap_or(right),
        (_, right) => right,
    }
}

/// A command that the table lacks needs what no user has.
fn listed(name: &str) -> Right {
    right_of(name).map_or(Right::UnsealedPeer, |(_, right)| right)
}

fn watches_all_databases(arguments: &Arguments<'_>) -> Option<bool> {
    let stage = arguments.peek("pipeline")?.as_array()?.get_document(0).ok()?;
    stage.get_document("$changeStream").ok()?.get_bool("allChangesForCluster").ok()
}

/// The lesser right of a pipeline that returns no documents of users.
fn of_statistics(arguments: &Arguments<'_>) -> Option<Right> {
    let stages = arguments.peek("pipeline")?.as_array()?.into_iter();
    let mut names = stages.map(|stage| Some(stage.ok()?.as_document()?.iter().next()?.ok()?.0.as_str()));
    let right = match names.next()?? {
        "$collStats" | "$indexStats" => Right::Statistics,
        "$currentOp" => Right::Status,
        // They check the right for the sessions of others themselves.
        "$listLocalSessions" | "$listSessions" => Right::Login,
        _ => return None,
    };
    names.all(|name| name.is_some_and(|name| RESHAPING.contains(&name))).then_some(right)
}

/// Admits or refuses a command.
///
/// # Errors
/// As [`Call::require`].
pub async fn authorize(call: &Call, arguments: &Arguments<'_>) -> Result<(), ServiceError> {
    const BYPASS: &str = "bypassDocumentValidation";
    let bypass = arguments.only(BYPASS).flag(BYPASS).unwrap_or(true);
    if call.right == Right::Write {
        return call.require_write(&call.database, bypass).await;
    }
    call.require(call.right, &call.database).await?;
    match call.name {
        "bulkWrite" => {
            let mut databases = BTreeSet::new();
            for namespace in arguments.only("nsInfo").documents("nsInfo")?.unwrap_or_default() {
                databases.extend(database_of(Arguments::read("bulkWrite.nsInfo", &namespace)?.peek("ns")));
            }
            for database in databases {
                call.require_write(&database, bypass).await?;
            }
        }
        "dataSize" | "renameCollection" => {
            for field in arguments.first().into_iter().chain(["to"]) {
                if let Some(database) = database_of(arguments.peek(field)) {
                    call.require(listed(call.name), &database).await?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn database_of(namespace: Option<RawBsonRef<'_>>) -> Option<String> {
    Some(namespace?.as_str()?.split('.').next()?.to_owned())
}
