//! `serverStatus`: the sections that have a counterpart in Coffer.

use std::sync::atomic::Ordering::Relaxed;

use bson::{DateTime, Document, doc};
use coffer_replica::{Gate, ServiceError};

use super::build_info::version;
use super::hello::describe;
use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::{Reply, count, long};
use crate::spec::OpClass;

/// Reports this member's counters. A section is left out if the command sets its name to 0.
pub fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let context = &call.context;
    let (uptime, traffic, usage) =
        (context.member.uptime(), &context.activity.traffic, context.activity.total());
    let operations = |class: OpClass| long(usage[class as usize].0);
    let open = traffic.open.load(Relaxed);
    let clients = |of: fn(&Gate) -> usize| {
        let (readers, writers) = (of(&context.reads) as u64, of(&context.writes) as u64);
        doc! { "total": count(readers + writers), "readers": count(readers), "writers": count(writers) }
    };
    let mut reply = doc! {
        "host": &context.member.identity().address,
        "version": version(3),
        "process": "cofferd",
        "pid": long(std::process::id()),
        "uptime": uptime.as_secs_f64().floor(),
        "uptimeMillis": long(uptime.as_millis()),
        "uptimeEstimate": long(uptime.as_secs()),
        "localTime": DateTime::now(),
    };
    let sections = doc! {
        "connections": {
            "current": count(open as u64),
            "available": count(traffic.limit.load(Relaxed).saturating_sub(open) as u64),
            "totalCreated": count(traffic.created.load(Relaxed)),
        },
        "globalLock": {
            "totalTime": long(uptime.as_micros()),
            "currentQueue": clients(Gate::waiting),
            "activeClients": clients(Gate::running),
        },
        "network": {
            "bytesIn": long(traffic.bytes_in.load(Relaxed)),
            "bytesOut": long(traffic.bytes_out.load(Relaxed)),
            "numRequests": long(traffic.requests.load(Relaxed)),
        },
        "opcounters": {
            "insert": operations(OpClass::Insert),
            "query": operations(OpClass::Query),
            "update": operations(OpClass::Update),
            "delete": operations(OpClass::Remove),
            "getmore": operations(OpClass::GetMore),
            "command": operations(OpClass::Command),
        },
        "mem": memory(),
        "metrics": { "cursor": { "open": { "total": long(context.open_cursors.count()) } } },
        "repl": describe(call, "isWritablePrimary"),
        "transactions": transactions(call),
        "storageEngine": { "name": "rocksdb", "persistent": true, "supportsCommittedReads": true },
    };
    reply.extend(sections.into_iter().filter(|(name, _)| arguments.optional_flag(name) != Ok(Some(false))));
    Reply::new(reply, 0)
}

fn transactions(call: &Call) -> Document {
    let (open, [started, committed, aborted]) =
        (call.context.transactions.open(), call.context.transactions.totals());
    let active = open.iter().filter(|open| open.is_active()).count();
    doc! {
        "currentActive": long(active),
        "currentInactive": long(open.len() - active),
        "currentOpen": long(open.len()),
        "totalAborted": long(aborted),
        "totalCommitted": long(committed),
        "totalStarted": long(started),
    }
}

/// The memory of this process in MiB (proc_pid_status(5)).
fn memory() -> Document {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mebibytes = |field: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(field))?;
        Some(count(line.split_whitespace().next()?.parse::<u64>().ok()? >> 10))
    };
    match (mebibytes("VmRSS:"), mebibytes("VmSize:")) {
        (Some(resident), Some(all)) => {
            doc! { "bits": 64, "resident": resident, "virtual": all, "supported": true }
        }
        _ => doc! { "supported": false },
    }
}
