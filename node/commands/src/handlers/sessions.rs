//! `startSession`, `refreshSessions`, `endSessions`, `killSessions` and `killAllSessions`.
//!
//! A session is a user, and an id that its client chose. A member stores its cursors, which end with it. Retry records are kept
//! for half an hour, regardless of these commands.

use std::collections::HashSet;

use bson::spec::BinarySubtype;
use bson::{Binary, doc};
use coffer_access::UserName;
use coffer_replica::{Refusal, ServiceError};

use super::hello::SESSION_MINUTES;
use super::users::qualified_names;
use crate::arguments::Arguments;
use crate::call::{Call, session_id};
use crate::cursors::Client;
use crate::reply::Reply;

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
    let users =
        qualified_names(call, "killAllSessions", "user", arguments.required("killAllSessions", users)?)?;
    arguments.finish()?;
    let users: HashSet<_> =
        users.into_iter().map(|(database, name)| UserName::new(database, name).fingerprint()).collect();
    kill_sessions(call, |client| users.is_empty() || client.user.is_some_and(|user| users.contains(&user)))
}

fn kill_sessions(call: &Call, is_meant: impl Fn(&Client) -> bool) -> Result<Reply, ServiceError> {
    call.context.open_cursors.end_sessions(&is_meant);
    call.context.transactions.kill(&is_meant);
    for command in call.context.activity.running().values() {
        if command.client.session.is_some() && is_meant(&command.client) {
            command.killed.notify_one();
        }
    }
    Reply::new(doc! {}, 0)
}

fn read(call: &Call, arguments: &mut Arguments<'_>, field: &str) -> Result<HashSet<[u8; 16]>, Refusal> {
    let sessions = arguments.documents(field)?;
    let sessions = arguments.required(field, sessions)?;
    sessions.iter().map(|session| Ok(call.caller.identity.session(session_id(field, session)?))).collect()
}
