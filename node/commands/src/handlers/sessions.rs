//! `startSession`, `refreshSessions`, `endSessions`, `killSessions`, `killAllSessions`, and the stages that list sessions.
//!
//! A session is a user, and an id that its client chose. A member stores its cursors, which end with it. Retry records are kept
//! for half an hour, regardless of these commands.

use std::collections::{BTreeSet, HashSet};

use bson::spec::BinarySubtype;
use bson::{Binary, DateTime, Document, doc};
use coffer_access::{Resource, Right, UserName};
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_replica::{Refusal, ServiceError};

use super::hello::SESSION_MINUTES;
use crate::arguments::Arguments;
use crate::call::{Call, session_id};
use crate::cursors::Client;
use crate::reply::Reply;
use crate::user_documents::qualified_names;

/// Makes an id for a session. Drivers make their own.
pub fn start(mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    arguments.ignore(&["startSession"]);
    arguments.finish()?;
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| ServiceError::internal("create a session id", &error))?;
    // A random UUID (RFC 9562, 5.4).
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    let id = Binary { subtype: BinarySubtype::Uuid, bytes: bytes.to_vec() };
    Reply::new(doc! { "id": { "id": id }, "timeoutMinutes": SESSION_MINUTES }, 0)
}

/// Extends the timeout of cursors opened with `noCursorTimeout`.
pub fn refresh(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let sessions = read(call, &mut arguments, "refreshSessions")?;
    arguments.finish()?;
    call.context.open_cursors.refresh_sessions(&sessions);
    Reply::new(doc! {}, 0)
}

/// Closes the cursors of ended sessions.
pub fn end(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let sessions = read(call, &mut arguments, "endSessions")?;
    arguments.finish()?;
    call.context.open_cursors.end_sessions(|client| client.session.is_some_and(|id| sessions.contains(&id)));
    Reply::new(doc! {}, 0)
}

/// Closes the cursors of sessions, aborts their transactions and interrupts their reads; none are all of the caller's.
pub fn kill(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let sessions = read(call, &mut arguments, "killSessions")?;
    arguments.finish()?;
    let is_named =
        |client: &Client| sessions.is_empty() || client.session.is_some_and(|id| sessions.contains(&id));
    kill_sessions(call, |client| client.user == call.client.user && is_named(client))
}

/// The same for all sessions of users; none are all.
pub fn kill_all(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let users = arguments.take("killAllSessions");
    let users = qualified_names(
        &call.database,
        "killAllSessions",
        "user",
        arguments.required("killAllSessions", users)?,
        ErrorCode::TypeMismatch,
    )?;
    arguments.finish()?;
    let users: HashSet<_> =
        users.into_iter().map(|(database, name)| UserName::new(database, name).fingerprint()).collect();
    kill_sessions(call, |client| users.is_empty() || client.user.is_some_and(|user| users.contains(&user)))
}

/// Replaces a leading `$listLocalSessions` or `$listSessions` by the sessions that have a command, a cursor or a transaction
/// on this member. It knows of no others.
///
/// # Errors
/// `InvalidNamespace` in a wrong place; `Unauthorized` for those of other users.
pub fn expand_stage(
    call: &Call,
    collection: &mut Option<String>,
    pipeline: &mut [Document],
) -> Result<(), ServiceError> {
    let Some(stage) = pipeline.first_mut().filter(|stage| stage.len() == 1) else { return Ok(()) };
    let Some(name) =
        ["$listLocalSessions", "$listSessions"].into_iter().find(|name| stage.contains_key(name))
    else {
        return Ok(());
    };
    if !matches!(
        (name, call.database.as_str(), collection.take().as_deref()),
        ("$listLocalSessions", _, None) | ("$listSessions", "config", Some("system.sessions"))
    ) {
        return Err(DocumentError::invalid_namespace(
            "run $listLocalSessions with {aggregate: 1}, and $listSessions on config.system.sessions",
        )
        .into());
    }
    let options = stage.get_document(name).ok().and_then(|options| options.to_vec().ok());
    let options =
        options.ok_or_else(|| DocumentError::type_mismatch(format!("{name} takes an object")))?.into();
    let mut options = Arguments::read(name, &options)?;
    let named = options
        .take("users")
        .map(|users| qualified_names(&call.database, "users", "user", users, ErrorCode::BadValue))
        .transpose()?;
    let mut users: Vec<_> = named
        .into_iter()
        .flatten()
        .map(|(database, name)| Some(UserName::new(database, name).fingerprint()))
        .collect();
    users.extend(users.is_empty().then_some(call.client.user));
    let takes_all = options.flag("allUsers")?;
    options.finish()?;
    if (takes_all || users != [call.client.user]) && !call.may(Right::ListSessions, Resource::SET) {
        return Err(Refusal::new(
            ErrorCode::Unauthorized,
            "the sessions of other users need the role clusterMonitor",
        )
        .into());
    }
    let mut clients = call.context.open_cursors.clients();
    clients.extend(call.context.transactions.open().iter().map(|open| open.client));
    clients.extend(call.context.activity.running().values().map(|command| command.client));
    clients.retain(|client| takes_all || users.contains(&client.user));
    let sessions: BTreeSet<_> = clients
        .iter()
        .filter_map(|client| Some((client.session?, client.user.unwrap_or_default())))
        .collect();
    let binary = |subtype, bytes: &[u8]| Binary { subtype, bytes: bytes.to_vec() };
    let shown = sessions.iter().map(|(id, user)| {
        let id = doc! { "id": binary(BinarySubtype::Uuid, id), "uid": binary(BinarySubtype::Generic, user) };
        doc! { "_id": id, "lastUse": DateTime::now() }
    });
    *stage = doc! { "$documents": { "$literal": shown.collect::<Vec<_>>() } };
    Ok(())
}

fn kill_sessions(call: &Call, is_meant: impl Fn(&Client) -> bool) -> Result<Reply, ServiceError> {
    call.context.open_cursors.end_sessions(&is_meant);
    call.context.transactions.kill(&is_meant);
    for command in call.context.activity.running().values() {
        if command.client.session.is_some() && is_meant(&command.client) {
            command.kill();
        }
    }
    Reply::new(doc! {}, 0)
}

fn read(call: &Call, arguments: &mut Arguments<'_>, field: &str) -> Result<HashSet<[u8; 16]>, Refusal> {
    let sessions = arguments.documents(field)?;
    let sessions = arguments.required(field, sessions)?;
    sessions.iter().map(|session| Ok(call.caller.identity.session(session_id(field, session)?))).collect()
}
