//! `hello`, and `isMaster`, its older name. Some drivers require the exact BSON types of its fields.

use std::time::Duration;

use bson::oid::ObjectId;
use bson::{DateTime, Document, doc};
use coffer_document::{DocumentError, MAX_DOCUMENT_BYTES};
use coffer_proto::founding::Founding;
use coffer_proto::wire::{MAX_BATCH_BYTES, MAX_BATCH_DOCUMENTS};
use coffer_replica::{Refusal, ServiceError};
use tokio::time::timeout_at;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::read::applied_index;
use crate::reply::{Reply, long};
use crate::topology::{SetView, Standing};

/// The protocol of MongoDB 8.0, the first with `bulkWrite`.
const WIRE_VERSION: i32 = 25;

/// How long a silent session is remembered.
pub const SESSION_MINUTES: i32 = 30;

/// Drivers order primaries by `electionId` first, so this needn't change; a log index would overflow its 32 bits.
pub const SET_VERSION: i32 = 1;

/// Says what this member is in its replica set, and what it accepts. With the current `topologyVersion`, it first waits
/// for a change, for up to `maxAwaitTimeMS`.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    if call.caller.driver.is_none() {
        // Other clients go to the next member after this error.
        call.context.serving()?;
    }
    await_change(call, &mut arguments).await?;
    let limit = |limit: usize| i32::try_from(limit).unwrap_or(i32::MAX);
    let mut reply = describe(call, if call.spec.name == "hello" { "isWritablePrimary" } else { "ismaster" });
    reply.extend(doc! {
        "maxBsonObjectSize": limit(MAX_DOCUMENT_BYTES),
        "maxMessageSizeBytes": limit(MAX_BATCH_BYTES),
        "maxWriteBatchSize": limit(MAX_BATCH_DOCUMENTS),
        "localTime": DateTime::now(),
        "logicalSessionTimeoutMinutes": SESSION_MINUTES,
        "minWireVersion": 0,
        "maxWireVersion": WIRE_VERSION,
        "readOnly": false,
        "helloOk": true,
    });
    if let Some(connection) = call.caller.driver {
        reply.insert("connectionId", connection.id);
        reply.extend(super::logins::handshake(call, &mut arguments));
    }
    Reply::new(reply, 0)
}

async fn await_change(call: &Call, arguments: &mut Arguments<'_>) -> Result<(), Refusal> {
    let (known, limit) = match (arguments.decoded("topologyVersion")?, arguments.count("maxAwaitTimeMS")?) {
        (Some(known), Some(limit)) => (known, Duration::from_millis(limit)),
        (None, None) => return Ok(()),
        _ if call.caller.driver.is_none() => return Ok(()),
        _ => {
            let message = "'topologyVersion' and 'maxAwaitTimeMS' must be sent together";
            return Err(DocumentError::location(31368, message).into());
        }
    };
    let topology = &call.context.topology;
    let view = topology.current();
    // JavaScript may return the counter as another type of number.
    let counter = known.get_i64("counter").or_else(|_| known.get_i32("counter").map(i64::from)).ok();
    if known.get("processId") == topology.version(&view).get("processId") && counter == Some(view.counter) {
        let changed =
            timeout_at(call.deadline.within(limit).at(), topology.until(|now| now.counter > view.counter));
        call.context.member.draining().run_until_cancelled(changed).await;
    }
    Ok(())
}

/// The fields about the replica set. `primary_field` is the name of the one that says whether this member takes writes.
pub fn describe(call: &Call, primary_field: &str) -> Document {
    let topology = &call.context.topology;
    let member = &call.context.member;
    let view = topology.current();
    let is_primary = view.standing == Standing::Primary;
    let mut fields = doc! { "topologyVersion": topology.version(&view), primary_field: is_primary };
    if view.standing == Standing::Unavailable {
        // Drivers keep monitoring such a member, and send it nothing else.
        let info = match member.serving() {
            Ok(_) => "this member is not part of a replica set".to_owned(),
            Err(not_serving) => format!("this member is {}", not_serving.state),
        };
        fields.extend(doc! { "secondary": false, "isreplicaset": true, "info": info });
        return fields;
    }
    let address = |id: u64| topology.address(&view, call.caller.horizon(), id);
    let voters = view.hosts.iter().filter(|(_, host)| host.votes);
    let own_id = member.identity().member_id.0;
    let (op_time, date) = last_write(call, &view);
    fields.extend(doc! {
        "secondary": !is_primary,
        "setName": topology.set_name(),
        "setVersion": SET_VERSION,
        "hosts": voters.filter_map(|(id, _)| address(*id)).collect::<Vec<_>>(),
        "me": address(own_id).unwrap_or(&member.identity().address),
        "lastWrite": { "opTime": &op_time, "lastWriteDate": date, "majorityOpTime": &op_time, "majorityWriteDate": date },
    });
    if let Some(primary) = view.primary.and_then(address) {
        fields.insert("primary", primary);
    }
    if is_primary {
        fields.insert("electionId", election_id(member.founding().unwrap_or_default(), view.term));
    }
    let passives = view.hosts.iter().filter(|(_, host)| !host.votes && !host.is_hidden());
    let passives = Vec::from_iter(passives.filter_map(|(id, _)| address(*id)));
    if !passives.is_empty() {
        fields.insert("passives", passives);
    }
    if let Some(own) = view.hosts.get(&own_id) {
        if !own.votes {
            fields.insert(if own.is_hidden() { "hidden" } else { "passive" }, true);
        }
        if !own.tags.is_empty() {
            fields.insert("tags", own.tags_document());
        }
    }
    fields
}

/// The position of this member in the log, and the time up to which it has all writes: `maxStalenessSeconds` uses it.
pub fn last_write(call: &Call, view: &SetView) -> (Document, DateTime) {
    let applied = call.context.serving().map_or(0, |serving| applied_index(&serving));
    let date = match view.standing {
        Standing::Primary => DateTime::now(),
        _ => DateTime::from_millis(call.context.member.freshness().current_at_ms(applied)),
    };
    (op_time(call, applied, view), date)
}

/// A position in the log.
pub fn op_time(call: &Call, index: u64, view: &SetView) -> Document {
    doc! { "ts": call.context.time_of(index), "t": long(view.term) }
}

/// Drivers compare these as bytes, to recognize a former primary. A later founding has lower ids, so that a driver which has seen the real
/// replica set refuses the primary of a second, empty one. A recovery from a survivor raises the term instead.
fn election_id(founding: Founding, term: u64) -> ObjectId {
    // Steps of four seconds fit into 31 bits until the year 2242.
    let founded = i32::try_from(founding.founded_ms.max(0) / 4000).unwrap_or(i32::MAX);
    let mut bytes = [0; 12];
    bytes[..4].copy_from_slice(&(i32::MAX - founded).to_be_bytes());
    bytes[4..].copy_from_slice(&term.to_be_bytes());
    ObjectId::from_bytes(bytes)
}
