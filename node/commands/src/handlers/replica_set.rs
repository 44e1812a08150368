//! `replSetGetStatus`, `replSetGetConfig` and `connPoolStats`.

use bson::{DateTime, Document, doc};
use coffer_replica::ServiceError;

use super::hello::{SET_VERSION, last_write, op_time};
use crate::call::Call;
use crate::reply::{Reply, count, long};

/// MongoDB's states of members.
const PRIMARY: (i32, &str) = (1, "PRIMARY");
const SECONDARY: (i32, &str) = (2, "SECONDARY");
const UNKNOWN: (i32, &str) = (6, "UNKNOWN");
const DOWN: (i32, &str) = (8, "(not reachable/healthy)");

/// The state of each member. Only the leader has contact with all; followers report each other as unknown.
pub fn status(call: &Call) -> Result<Reply, ServiceError> {
    let serving = call.context.serving()?;
    let topology = &call.context.topology;
    let raft = serving.view();
    let view = topology.current();
    let (own_time, own_date) = last_write(call, &view);
    let state = |id: u64| match id {
        _ if view.primary == Some(id) => PRIMARY,
        _ if id == raft.id() || raft.answers(id) => SECONDARY,
        _ if raft.is_leader() => DOWN,
        _ => UNKNOWN,
    };
    let members = view.hosts.iter().map(|(id, host)| {
        let mut member = doc! {
            "_id": count(*id),
            "name": topology.address(&view, call.caller.horizon(), *id).unwrap_or(&host.address),
            "state": state(*id).0,
            "stateStr": state(*id).1,
        };
        if state(*id) != UNKNOWN {
            member.insert("health", f64::from(state(*id) != DOWN));
        }
        if *id == raft.id() {
            let uptime = count(call.context.member.uptime().as_secs());
            member
                .extend(doc! { "uptime": uptime, "optime": &own_time, "optimeDate": own_date, "self": true });
        } else if let Some(matched) = raft.matched(*id) {
            // Monitors subtract these dates: it has all writes before the first that it lacks.
            let date = serving.date_after_ms(matched).map_or(own_date, |lacked_ms| own_date.min(DateTime::from_millis(lacked_ms)));
            member.extend(doc! { "optime": op_time(call, matched, &view), "optimeDate": date });
        } else if state(*id) == PRIMARY {
            member.extend(doc! { "optime": op_time(call, raft.committed_index().unwrap_or(0), &view), "optimeDate": DateTime::now() });
        }
        member.extend(doc! { "configVersion": SET_VERSION, "configTerm": long(view.term) });
        member
    });
    let voters = view.hosts.values().filter(|host| host.votes).count() as u64;
    let reply = doc! {
        "set": topology.set_name(),
        "date": DateTime::now(),
        "myState": state(raft.id()).0,
        "term": long(view.term),
        "heartbeatIntervalMillis": long(serving.heartbeat_interval().as_millis()),
        "votingMembersCount": count(voters),
        "majorityVoteCount": count(voters / 2 + 1),
        "writeMajorityCount": count(voters / 2 + 1),
        "writableVotingMembersCount": count(voters),
        // Members apply only what is committed and durable.
        "optimes": {
            "lastCommittedOpTime": &own_time,
            "readConcernMajorityOpTime": &own_time,
            "appliedOpTime": &own_time,
            "durableOpTime": &own_time,
        },
        "members": members.collect::<Vec<_>>(),
    };
    Reply::new(reply, 0)
}

/// The membership. Learners have no vote, and are hidden unless they have tags.
pub fn config(call: &Call) -> Result<Reply, ServiceError> {
    let serving = call.context.serving()?;
    let topology = &call.context.topology;
    let view = topology.current();
    let members = view.hosts.iter().map(|(id, host)| {
        doc! {
            "_id": count(*id),
            "host": topology.address(&view, call.caller.horizon(), *id).unwrap_or(&host.address),
            "arbiterOnly": false,
            "buildIndexes": true,
            "hidden": host.is_hidden(),
            "priority": f64::from(host.votes),
            "tags": host.tags_document(),
            "votes": i32::from(host.votes),
        }
    });
    let config = doc! {
        "_id": topology.set_name(),
        "version": SET_VERSION,
        "term": long(view.term),
        "members": members.collect::<Vec<Document>>(),
        "protocolVersion": 1_i64,
        "writeConcernMajorityJournalDefault": true,
        "settings": { "heartbeatIntervalMillis": count(serving.heartbeat_interval().as_millis() as u64) },
    };
    Reply::new(doc! { "config": config }, 0)
}

/// The members that this one replicates with now. It has no pools, so each counts as one connection in use.
pub fn contacts(call: &Call) -> Result<Reply, ServiceError> {
    let raft = call.context.serving()?.view();
    let view = call.context.topology.current();
    let others = view.hosts.iter().filter(|(id, _)| **id != raft.id());
    let in_use = |id: u64| i32::from(raft.answers(id) || view.primary == Some(id));
    let total: i32 = others.clone().map(|(id, _)| in_use(*id)).sum();
    let hosts: Document = others
        .map(|(id, host)| (host.address.clone(), doc! { "inUse": in_use(*id), "available": 0 }.into()))
        .collect();
    Reply::new(doc! { "totalInUse": total, "totalAvailable": 0, "hosts": hosts }, 0)
}
