//! `currentOp`, the stage `$currentOp`, `killOp` and `top`: the commands of the member that answers.

use std::collections::{BTreeMap, HashMap};
use std::time::SystemTime;

use bson::spec::BinarySubtype;
use bson::{Binary, DateTime, Document, doc};
use coffer_access::{Resource, Right};
use coffer_document::{DocumentError, ErrorCode, Filter, decode_document};
use coffer_replica::{Refusal, ServiceError};

use crate::activity::{RunningCommand, Usage};
use crate::arguments::Arguments;
use crate::authorize::is_set;
use crate::call::Call;
use crate::cursors::Client;
use crate::reply::{Reply, long};
use crate::spec::OpClass;
use crate::spec::Trait;
use crate::transactions::{SessionTransaction, level_name};

/// Longer commands are shown by their name, as in MongoDB.
const MAX_SHOWN_BYTES: usize = 1024;

/// The oldest commands that are listed: more than the default limits admit, and less than a reply holds.
const MAX_LISTED: usize = 5000;

/// `currentOp`: the running commands and idle transactions that match its other fields.
pub fn current(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let of_all_users = !is_set(&arguments, "$ownOps");
    arguments.ignore(&["currentOp", "$all", "$ownOps"]);
    let filter = Filter::parse(&arguments.rest()?)?;
    let mut matching = Vec::new();
    for command in running(call, of_all_users, true) {
        if filter.matches(&command)? {
            matching.push(command);
        }
    }
    Reply::new(doc! { "inprog": matching }, 0)
}

/// Replaces a leading `$currentOp` by its documents. Idle connections are never listed, and idle sessions only in a transaction.
///
/// # Errors
/// `InvalidNamespace` outside of `admin`; `TypeMismatch`.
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
    let options = stage.get_document("$currentOp").ok().and_then(|options| options.to_vec().ok());
    let options = options.ok_or_else(|| DocumentError::type_mismatch("$currentOp takes an object"))?.into();
    let mut options = Arguments::read("$currentOp", &options)?;
    let listed =
        running(call, options.flag("allUsers")?, options.optional_flag("idleSessions")?.unwrap_or(true));
    *stage = doc! { "$documents": { "$literal": listed } };
    Ok(())
}

fn running(call: &Call, of_all_users: bool, with_idle: bool) -> Vec<Document> {
    let sees_all = of_all_users && call.may(Right::Inprog, Resource::SET);
    let transactions = call.context.transactions.open();
    let is_shown = |client: &Client| sees_all || client.user == call.client.user;
    let by_client: HashMap<_, _> =
        transactions.iter().map(|open| ((open.client.session, open.client.transaction), open)).collect();
    let running = call.context.activity.running();
    let commands = running.iter().filter(|(_, command)| is_shown(&command.client)).map(|(id, command)| {
        let mut shown = show(call, *id, command);
        let transaction = by_client.get(&(command.client.session, command.client.transaction));
        shown.extend(transaction.into_iter().flat_map(|open| show_transaction(call, open)));
        shown
    });
    let idle = transactions
        .iter()
        .filter(|open| with_idle && !open.is_active() && is_shown(&open.client))
        .map(|open| {
            let mut shown = doc! {
                "type": "idleSession",
                "host": &call.context.member.identity().address,
                "desc": "inactive transaction",
                "client": open.client.address.map(|address| address.to_string()),
                "active": false,
            };
            shown.extend(show_transaction(call, open));
            shown
        });
    commands.chain(idle).take(MAX_LISTED).collect()
}

fn show_transaction(call: &Call, open: &SessionTransaction) -> Document {
    let age = open.began.elapsed();
    let lifetime = call.context.member.limits().transaction_lifetime;
    let time =
        |time: SystemTime| DateTime::from_system_time(time).try_to_rfc3339_string().unwrap_or_default();
    let began = SystemTime::now() - age;
    doc! {
        "lsid": { "id": Binary { subtype: BinarySubtype::Uuid, bytes: open.session.to_vec() } },
        "transaction": {
            "parameters": {
                "txnNumber": long(open.id.sequence()),
                "autocommit": false,
                "readConcern": { "level": level_name(open.isolation) },
            },
            "startWallClockTime": time(began),
            "timeOpenMicros": long(age.as_micros()),
            "expiryTime": time(began + lifetime),
        },
    }
}

fn show(call: &Call, id: i32, command: &RunningCommand) -> Document {
    let elapsed = command.started.elapsed();
    // Commands contain documents, and some contain passwords.
    let database = command.namespace.split('.').next().unwrap_or_default();
    let is_own = command.client.user == call.client.user;
    let is_readable =
        is_own || (command.spec.name != "bulkWrite" && call.may(Right::Find, Resource::database(database)));
    let has_passwords =
        command.spec.has(Trait::HasPasswords) || (command.spec.name, database) == ("insert", "admin");
    let is_shown = is_readable && !has_passwords && command.body.len() <= MAX_SHOWN_BYTES;
    let body = is_shown.then(|| decode_document(&command.body).ok()).flatten();

    let mut shown = doc! {
        "type": "op",
        "host": &call.context.member.identity().address,
        "client": command.caller.address().to_string(),
        "active": true,
        "opid": id,
        "secs_running": long(elapsed.as_secs()),
        "microsecs_running": long(elapsed.as_micros()),
        "op": command.spec.class.name(),
        "ns": &command.namespace,
        "command": body.unwrap_or_else(|| doc! { "$truncated": command.spec.name }),
    };
    if let Some(login) = &command.caller.identity.login {
        shown.extend(doc! { "effectiveUsers": [{ "user": &login.name.name, "db": &login.name.database }] });
    }
    if let Some(connection) = command.caller.driver {
        shown.extend(doc! { "desc": format!("conn{}", connection.id), "connectionId": connection.id });
    }
    shown
}

/// `killOp`: interrupts a read, or a write of documents.
pub fn kill(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    if call.caller.driver.is_some() && call.database != "admin" {
        return Err(Refusal::new(
            ErrorCode::Unauthorized,
            "killOp may only be run against the admin database.",
        )
        .into());
    }
    let id = arguments.integer("op")?;
    let id = i32::try_from(arguments.required("op", id)?).unwrap_or(0);
    if let Some(command) = call.context.activity.running().get(&id) {
        command.kill();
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
