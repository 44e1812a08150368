//! What shells and GUIs ask about a server when they connect.

use bson::raw::RawBsonRef;
use bson::{DateTime, Document, doc};
use coffer_access::login::{X509, mechanisms};
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_replica::{Refusal, ServiceError};
use serde_json::json;

use super::build_info::version;
use super::hello::SESSION_MINUTES;
use crate::arguments::Arguments;
use crate::call::Call;
use crate::log_level;
use crate::reply::{Reply, count, long};
use crate::spec::Spec;
use crate::spec::Trait;

/// The logs of `getLog`. Both contain the member's warnings; everything else goes to its standard error.
const LOGS: [&str; 2] = ["global", "startupWarnings"];

/// `hostInfo`.
pub fn host_info(call: &Call) -> Result<Reply, ServiceError> {
    let name = rustix::system::uname();
    let memory = rustix::system::sysinfo();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let reply = doc! {
        "system": {
            "currentTime": DateTime::now(),
            "hostname": &call.context.member.identity().address,
            "cpuAddrSize": count(usize::BITS.into()),
            "memSizeMB": long(memory.totalram).saturating_mul(memory.mem_unit.into()) >> 20,
            "numCores": count(cores as u64),
            "cpuArch": std::env::consts::ARCH,
        },
        "os": {
            "type": &*name.sysname().to_string_lossy(),
            "name": &*name.sysname().to_string_lossy(),
            "version": &*name.release().to_string_lossy(),
        },
        "extra": {},
    };
    Reply::new(reply, 0)
}

/// `getCmdLineOpts`: only what has a counterpart in MongoDB. The real arguments can name keys and roles.
pub fn options(call: &Call) -> Result<Reply, ServiceError> {
    let parsed = doc! { "replication": { "replSetName": call.context.topology.set_name() } };
    Reply::new(doc! { "argv": ["cofferd"], "parsed": parsed }, 0)
}

/// `getLog`. Lines are in MongoDB's JSON format, which mongosh parses.
pub fn log(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    match arguments.text("getLog")? {
        Some("*") => return Reply::new(doc! { "names": LOGS.to_vec() }, 0),
        Some(name) if LOGS.contains(&name) => {}
        _ => {
            return Err(Refusal::new(
                ErrorCode::OperationFailed,
                "the log must be global or startupWarnings",
            )
            .into());
        }
    }
    let member = &call.context.member;
    let started =
        DateTime::from_millis(DateTime::now().timestamp_millis() - long(member.uptime().as_millis()));
    let started = started.try_to_rfc3339_string().unwrap_or_default();
    let line = |text: &String| {
        json!({ "t": { "$date": started }, "s": "W", "c": "CONTROL", "id": 0, "ctx": "cofferd", "msg": text })
            .to_string()
    };
    let lines: Vec<String> = member.warnings().iter().map(line).collect();
    Reply::new(doc! { "totalLinesWritten": count(lines.len() as u64), "log": lines }, 0)
}

/// `getParameter`.
pub fn parameters(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let passwords = mechanisms(&call.context.access).iter().map(|mechanism| mechanism.name());
    let known = doc! {
        "authenticationMechanisms": Vec::from_iter([X509].into_iter().chain(passwords)),
        "cursorTimeoutMillis": long(call.context.member.limits().cursor_timeout.as_millis()),
        "featureCompatibilityVersion": { "version": version(2) },
        "localLogicalSessionTimeoutMinutes": SESSION_MINUTES,
        "logLevel": log_level::get(),
        "transactionLifetimeLimitSeconds": count(call.context.member.limits().transaction_lifetime.as_secs()),
    };
    let (all, details) = match arguments.take("getParameter") {
        Some(RawBsonRef::String("*")) => (true, false),
        Some(RawBsonRef::Document(options)) => {
            let options = arguments.bytes_of(options.as_bytes());
            let mut options = Arguments::read("getParameter", &options)?;
            (options.flag("allParameters")?, options.flag("showDetails")?)
        }
        _ => (false, false),
    };
    let mut reply: Document =
        known.into_iter().filter(|(name, _)| all || arguments.peek(name).is_some()).collect();
    if reply.is_empty() {
        return Err(DocumentError::invalid_options("no option found to get").into());
    }
    if details {
        for (name, value) in reply.iter_mut() {
            let is_settable = name == "logLevel";
            *value =
                doc! { "value": value.clone(), "settableAtRuntime": is_settable, "settableAtStartup": false }
                    .into();
        }
    }
    Reply::new(reply, 0)
}

/// `setParameter`, until this member restarts.
pub fn set_parameter(mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    arguments.ignore(&["setParameter"]);
    let level = arguments.count("logLevel")?.filter(|_| arguments.first().is_none());
    // MongoDB's highest.
    let before = level.and_then(|level| log_level::set(level.min(5) as i32));
    let refusal = || {
        DocumentError::invalid_options(
            "only logLevel can be set: other options are in the member's configuration file",
        )
    };
    Reply::new(doc! { "was": before.ok_or_else(refusal)? }, 0)
}

/// `listCommands`.
pub fn list_commands(call: &Call) -> Result<Reply, ServiceError> {
    let entry = |spec: &Spec| {
        (
            spec.name.to_owned(),
            doc! { "help": "", "adminOnly": false, "secondaryOk": !spec.has(Trait::Writes) }.into(),
        )
    };
    Reply::new(doc! { "commands": call.table.specs().into_iter().map(entry).collect::<Document>() }, 0)
}

/// `whatsmyuri`.
pub fn client_address(call: &Call) -> Result<Reply, ServiceError> {
    Reply::new(doc! { "you": call.caller.address().to_string() }, 0)
}
