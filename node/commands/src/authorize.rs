//! Checks a command against the table of rights, for the collections that it really touches.
//!
//! Handlers check what only they can know: what a pipeline joins and writes, what an `explain`, a rename, a view or an
//! oplog entry is about, the cursor of a `getMore`, and which users are meant.

use std::collections::BTreeSet;

use bson::raw::RawBsonRef;
use bytes::Bytes;
use coffer_access::{Resource, Right};
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::{Arguments, whole};
use crate::call::Call;
use crate::internal_collections::checks_own_rights;
use crate::kinds::Kind;
use crate::needs::right_of_source;
use crate::spec::Form;
use crate::spec::Spec;
use crate::spec::Trait;

/// What a command needs on its own collection or database.
pub fn own_right(spec: &Spec, database: &str, arguments: &Arguments<'_>) -> Right {
    match spec.name {
        "aggregate" => of_pipeline(database, arguments).unwrap_or(Right::Find),
        "currentOp" if is_set(arguments, "$ownOps") => Right::Login,
        "listCollections" if is_set(arguments, "authorizedCollections") && is_set(arguments, "nameOnly") => {
            Right::Login
        }
        "profile" if only_reads_profile(arguments) => Right::DbStats,
        name if spec.has(Trait::ChecksRights) || checks_own_rights(name, database, arguments) => Right::Login,
        _ => spec.right,
    }
}

/// What a pipeline needs for its first stage; `None` if it has no valid one. The handler checks what the others read and write.
fn of_pipeline(database: &str, arguments: &Arguments<'_>) -> Option<Right> {
    let stages = arguments.only("pipeline").documents("pipeline").ok()??;
    let mut fields = bson::RawDocument::from_bytes(stages.first()?).ok()?.iter();
    let (name, options) = fields.next()?.ok().filter(|_| fields.next().is_none())?;
    let is_on =
        |option| options.as_document().is_some_and(|options| options.get_bool(option).unwrap_or(false));
    // With a name, even an error would reveal whether that is a view.
    let has_no_collection = arguments.peek("aggregate").and_then(RawBsonRef::as_str).is_none();
    Some(match name.as_str() {
        // It shows only what its user may watch, which `tail` checks.
        "$changeStream" if is_on("allChangesForCluster") && database == "admin" && has_no_collection => {
            Right::Login
        }
        "$changeStream" => Right::ChangeStream,
        "$currentOp" if is_on("allUsers") => Right::Inprog,
        "$documents" if has_no_collection => Right::Login,
        // They refuse a wrong place before they read, and show only what their user may see.
        "$currentOp" | "$listLocalSessions" | "$listSessions" => Right::Login,
        other => right_of_source(Some(other)),
    })
}

/// The collection that a command names in its first field.
pub fn own_collection<'a>(spec: &Spec, arguments: &Arguments<'a>) -> Option<&'a str> {
    let field = arguments.first()?;
    arguments
        .peek(field)
        .filter(|_| spec.first == Kind::Collection || matches!(spec.form, Form::Pipeline))?
        .as_str()
}

/// Admits or refuses a command.
///
/// # Errors
/// As [`Call::require`].
pub async fn authorize(call: &Call, arguments: &Arguments<'_>) -> Result<(), ServiceError> {
    if call.context.access.settings.is_open() {
        return Ok(());
    }
    let own = call.resource(own_collection(call.spec, arguments).unwrap_or_default());
    // Not one of its `Needs`: a cursor keeps this right itself.
    call.context.access.authorize(&call.caller.identity, call.spec.name, call.right, own).await?;
    authorize_arguments(call, call.spec.name, call.right, own, arguments).await
}

/// Admits the `explain` of a command for those who may run it.
///
/// # Errors
/// As [`Call::require`].
pub async fn authorize_explained(
    call: &Call,
    spec: &Spec,
    arguments: &Arguments<'_>,
) -> Result<(), ServiceError> {
    let right = own_right(spec, &call.database, arguments);
    let own = call.resource(own_collection(spec, arguments).unwrap_or_default());
    call.require(right, own).await?;
    authorize_arguments(call, spec.name, right, own, arguments).await
}

/// What the arguments of a command call for, besides its `right` on its `own` collection.
async fn authorize_arguments(
    call: &Call,
    name: &str,
    right: Right,
    own: Resource<'_>,
    arguments: &Arguments<'_>,
) -> Result<(), ServiceError> {
    let bypass = is_set(arguments, "bypassDocumentValidation");
    match name {
        "insert" | "delete" if right != Right::Login => call.require_write(&[], own, bypass).await,
        "update" => {
            let inserts = !call.may(Right::Insert, own) && has_upsert(arguments)?;
            call.require_write(if inserts { &[Right::Insert] } else { &[] }, own, bypass).await
        }
        "findAndModify" if is_set(arguments, "remove") => {
            call.require_write(&[Right::Remove], own, bypass).await
        }
        "findAndModify" => call.require_write(of_update(is_set(arguments, "upsert")), own, bypass).await,
        "bulkWrite" => authorize_bulk(call, arguments, bypass).await,
        "killOp" if !names_own_operation(call, arguments) => call.require(Right::KillOp, Resource::SET).await,
        "dataSize" => {
            let namespace = arguments.first().and_then(|field| arguments.peek(field)?.as_str());
            call.require(Right::Find, Resource::of_namespace(namespace.unwrap_or_default())).await
        }
        // As in MongoDB: an insert would create it too.
        "create"
            if arguments.peek("viewOn").is_none()
                && call.may(Right::Insert, own)
                && !call.may(Right::CreateCollection, own) =>
        {
            call.require(Right::Insert, own).await
        }
        "create" => call.require(Right::CreateCollection, own).await,
        _ => Ok(()),
    }
}

/// What an update needs.
pub fn of_update(is_upsert: bool) -> &'static [Right] {
    if is_upsert { &[Right::Update, Right::Insert] } else { &[Right::Update] }
}

async fn authorize_bulk(call: &Call, arguments: &Arguments<'_>, bypass: bool) -> Result<(), ServiceError> {
    const KINDS: [&[Right]; 4] =
        [&[Right::Insert], &[Right::Remove], &[Right::Update], &[Right::Update, Right::Insert]];
    let mut used = BTreeSet::new();
    for operation in documents(arguments, "ops")? {
        let fields = Arguments::read("bulkWrite.ops", &operation)?;
        let kind = match fields.first() {
            Some("insert") => 0,
            Some("delete") => 1,
            _ => 2 + usize::from(is_set(&fields, "upsert")),
        };
        let place = fields.first().and_then(|first| whole(fields.peek(first)?));
        used.insert((place.and_then(|place| usize::try_from(place).ok()), kind));
    }
    let namespaces = documents(arguments, "nsInfo")?;
    for (place, kind) in used {
        let entry = place
            .and_then(|place| namespaces.get(place))
            .map(|entry| Arguments::read("bulkWrite.nsInfo", entry));
        // Where it is unclear which is meant, all are.
        let namespace = entry.transpose()?.and_then(|entry| entry.peek("ns")).and_then(RawBsonRef::as_str);
        call.require_write(KINDS[kind], Resource::of_namespace(namespace.unwrap_or_default()), bypass)
            .await?;
    }
    Ok(())
}

fn has_upsert(arguments: &Arguments<'_>) -> Result<bool, Refusal> {
    for update in documents(arguments, "updates")? {
        if is_set(&Arguments::read("update.updates", &update)?, "upsert") {
            return Ok(true);
        }
    }
    Ok(false)
}

fn documents(arguments: &Arguments<'_>, field: &str) -> Result<Vec<Bytes>, Refusal> {
    Ok(arguments.only(field).documents(field)?.unwrap_or_default())
}

/// Any value but false, zero and null sets a flag.
pub fn is_set(arguments: &Arguments<'_>, flag: &str) -> bool {
    arguments.peek(flag).is_some() && arguments.only(flag).flag(flag).unwrap_or(true)
}

/// Whether the command only asks for the settings.
pub fn only_reads_profile(arguments: &Arguments<'_>) -> bool {
    arguments.peek("profile").and_then(whole).is_some_and(|level| !(0..=2).contains(&level))
        && ["slowms", "sampleRate", "filter"].iter().all(|field| arguments.peek(field).is_none())
}

/// Whether a `killOp` is about a command of its own user, which needs no right.
fn names_own_operation(call: &Call, arguments: &Arguments<'_>) -> bool {
    let id = arguments.peek("op").and_then(whole).and_then(|id| i32::try_from(id).ok());
    id.is_some_and(|id| {
        call.context.activity.running().get(&id).is_some_and(|named| named.client.user == call.client.user)
    })
}
