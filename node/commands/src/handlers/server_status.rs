//! `serverStatus`: the sections that have a counterpart in Coffer.

use std::sync::atomic::Ordering::Relaxed;

use bson::{DateTime, Document, doc};
use coffer_replica::{Gate, ServiceError};

use super::build_info::version;
use super::hello::describe;
use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::{Reply, count, long};
use crate::spec::{OpClass, Trait};

/// Reports this member's counters. A section is left out if the command sets its name to 0.
pub fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let context = &call.context;
    let uptime = context.member.uptime();
    let traffic = &context.activity.traffic;
    let usage = context.activity.total();
    let operations = |class: OpClass| long(usage[class as usize].0);
    let open = traffic.open.load(Relaxed);
    let clients = |of: fn(&Gate) -> usize| {
        let readers = of(&context.reads) as u64;
        let writers = of(&context.writes) as u64;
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
    let failed = context.activity.by_command().values().map(|outcomes| outcomes.failed).sum();
    let with_histograms =
        arguments.peek("opLatencies").and_then(|options| options.as_document()?.get_bool("histograms").ok());
    let active =
        context.activity.running().values().filter(|command| command.caller.driver.is_some()).count();
    let sections = doc! {
        "asserts": { "user": count(failed) },
        "connections": {
            "current": count(open as u64),
            "available": count(traffic.limit.load(Relaxed).saturating_sub(open) as u64),
            "active": count(active as u64),
            "totalCreated": count(traffic.created.load(Relaxed)),
        },
        "extra_info": process(),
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
        "metrics": metrics(call),
        "opLatencies": context.activity.total_latencies().to_document(with_histograms.unwrap_or(false)),
        "repl": describe(call, "isWritablePrimary"),
        "transactions": transactions(call),
        "storageEngine": { "name": "rocksdb", "persistent": true, "supportsCommittedReads": true },
    };
    reply.extend(sections.into_iter().filter(|(name, _)| arguments.optional_flag(name) != Ok(Some(false))));
    Reply::new(reply, 0)
}

fn metrics(call: &Call) -> Document {
    let work = call.context.monitor.usage().work;
    let by_command = call.context.activity.by_command();
    let commands = call.table.specs().into_iter().filter(|spec| !spec.has(Trait::Handshake)).map(|spec| {
        let outcomes = by_command.get(spec.name).copied().unwrap_or_default();
        (spec.name.to_owned(), doc! { "failed": long(outcomes.failed), "total": long(outcomes.total) }.into())
    });
    doc! {
        "commands": commands.collect::<Document>(),
        "cursor": { "open": { "total": long(call.context.open_cursors.count()) } },
        "document": {
            "deleted": long(work.deleted),
            "inserted": long(work.inserted),
            "returned": long(work.returned),
            "updated": long(work.updated),
        },
        "operation": { "scanAndOrder": long(work.sorts) },
        "queryExecutor": {
            "scanned": long(work.keys_examined),
            "scannedObjects": long(work.documents_examined),
            "collectionScans": { "total": long(work.collection_scans) },
        },
    }
}

/// From proc_pid_stat(5), whose times are in hundredths of a second.
fn process() -> Document {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The second field is a name, which can have spaces.
    let field =
        |number: usize| stat.rsplit_once(')')?.1.split_whitespace().nth(number - 3)?.parse::<i64>().ok();
    [("page_faults", 12, 1), ("user_time_us", 14, 10_000), ("system_time_us", 15, 10_000), ("threads", 20, 1)]
        .into_iter()
        .filter_map(|(name, number, unit)| Some((name.to_owned(), (field(number)? * unit).into())))
        .collect()
}

fn transactions(call: &Call) -> Document {
    let open = call.context.transactions.open();
    let [started, committed, aborted] = call.context.transactions.totals();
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
