//! `currentOp`, the stage `$currentOp`, `killOp` and `top`: the commands of the member that answers.

use std::collections::BTreeMap;

use bson::{Document, doc};
use coffer_access::Right;
use coffer_document::{DocumentError, Filter, decode_document};
use coffer_replica::{Refusal, ServiceError};

use crate::activity::{OpClass, RunningCommand, Usage};
use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::{Reply, long};

/// Longer commands are shown by their name, as in MongoDB.
const MAX_SHOWN_BYTES: usize = 1024;

/// The oldest commands that are listed: more than the default limits admit, and less than a reply holds.
const MAX_LISTED: usize = 5000;

/// `currentOp`: the running commands that match its other fields.
pub fn current(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    arguments.ignore(&["currentOp", "$all", "$ownOps"]);
    let filter = Filter::parse(&arguments.rest()?)?;
    let mut matching = Vec::new();
    for command in running(call) {
        if filter.matches(&command)? {
            matching.push(command);
        }
    }
    Reply::new(doc! { "inprog": matching }, 0)
}

/// Replaces a leading `$currentOp` by its documents. Its options select idle connections, which are never listed.
///
/// # Errors
/// `InvalidNamespace` outside of `admin`.
pub fn expand_stage(call: &Call, pipeline: &mut [Document]) -> Result<(), Refusal> {
    let Some(stage) =
        pipeline.first_mut().filter(|stage| stage.len() == 1 && stage.contains_key("$currentOp"))
    else {
        return Ok(());
    };
    if call.database != "admin" {
        let message = "$currentOp must be run against the 'admin' database with {aggregate: 1}";
        return Err(DocumentError::invalid_namespace(message).into());
    }
    *stage = doc! { "$documents": { "$literal": running(call) } };
    Ok(())
}

fn running(call: &Call) -> Vec<Document> {
    let running = call.context.activity.running();
    let sees_all = call.may(Right::Status, "");
    running
        .iter()
        .filter(|(_, command)| sees_all || command.client.user == call.client.user)
        .take(MAX_LISTED)
        .map(|(id, command)| show(call, *id, command))
        .collect()
}

fn show(call: &Call, id: i32, command: &RunningCommand) -> Document {
    let elapsed = command.started.elapsed();
    // Commands contain documents, and some contain passwords.
    let database = command.namespace.split('.').next().unwrap_or_default();
    let is_own = command.client.user == call.client.user;
    let is_readable = is_own || (command.name != "bulkWrite" && call.may(Right::Read, database));
    let is_shown = is_readable && !command.name.ends_with("User") && command.body.len() <= MAX_SHOWN_BYTES;
    let body = is_shown.then(|| decode_document(&command.body).ok()).flatten();
    let class = match OpClass::of(command.name) {
        OpClass::Insert => "insert",
        OpClass::Query => "query",
        OpClass::Update => "update",
        OpClass::Remove => "remove",
        OpClass::GetMore => "getmore",
        OpClass::Command => "command",
    };
    let mut shown = doc! {
        "type": "op",
        "host": &call.context.member.identity().address,
        "client": command.caller.address().to_string(),
        "active": true,
        "opid": id,
        "secs_running": long(elapsed.as_secs()),
        "microsecs_running": long(elapsed.as_micros()),
        "op": class,
        "ns": &command.namespace,
        "command": body.unwrap_or_else(|| doc! { "$truncated": command.name }),
    };
    if let Some(login) = &command.caller.identity.login {
        shown.extend(doc! { "effectiveUsers": [{ "user": &login.name.name, "db": &login.name.database }] });
    }
    if let Some(connection) = command.caller.driver {
        shown.extend(doc! { "desc": format!("conn{}", connection.id), "connectionId": connection.id });
    }
    shown
}

/// `killOp`: interrupts a read. A write runs to its end.
pub fn kill(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let id = arguments.integer("op")?;
    let id = i32::try_from(arguments.required("op", id)?).unwrap_or(0);
    if let Some(command) = call.context.activity.running().get(&id) {
        command.killed.notify_one();
    }
    Reply::new(doc! { "info": "attempting to kill op" }, 0)
}

/// `top`: the number and duration of successful commands, by collection.
pub fn top(call: &Call) -> Result<Reply, ServiceError> {
    let mut totals = doc! { "note": "all times in microseconds" };
    let sorted: BTreeMap<String, Usage> = call.context.activity.by_namespace().into_iter().collect();
    totals.extend(sorted.into_iter().map(|(namespace, usage)| (namespace, show_usage(&usage).into())));
    Reply::new(doc! { "totals": totals }, 0)
}

fn show_usage(usage: &Usage) -> Document {
    use OpClass::{Command, GetMore, Insert, Query, Remove, Update};
    let sum = |classes: &[OpClass]| {
        let parts = || classes.iter().map(|class| usage[*class as usize]);
        doc! {
            "time": long(parts().map(|(_, time)| time.as_micros()).sum::<u128>()),
            "count": long(parts().map(|(count, _)| count).sum::<u64>()),
        }
    };
    doc! {
        "total": sum(&[Query, GetMore, Command, Insert, Update, Remove]),
        "readLock": sum(&[Query, GetMore, Command]),
        "writeLock": sum(&[Insert, Update, Remove]),
        "queries": sum(&[Query]),
        "getmore": sum(&[GetMore]),
        "insert": sum(&[Insert]),
        "update": sum(&[Update]),
        "remove": sum(&[Remove]),
        "commands": sum(&[Command]),
    }
}
