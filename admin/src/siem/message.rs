//! An event as a SIEM gets it. Its fields are named as in the REST API.

use serde_json::{Value, json};

use crate::activity::Queued;
use crate::model::{Fact, Topic};

/// Of RFC 5424: the facility "log audit", and two severities.
const FACILITY: u8 = 13;
const WARNING: u8 = 4;
const INFORMATIONAL: u8 = 6;

/// The fields of an event. Printed, they take one line.
pub fn json(Queued { sequence, organization, event, audit_line, .. }: &Queued) -> Value {
    let source = event.source.as_ref();
    json!({
        "sequence": sequence,
        "id": event.id,
        "created": event.created,
        "topic": event.topic(),
        "eventTypeName": event.kind,
        "orgId": organization,
        "groupId": event.project,
        "clusterName": source.map(|source| &source.cluster_name),
        "memberId": source.map(|source| source.member),
        "username": event.author.name,
        "remoteAddress": event.author.address,
        "description": event.text,
        "auditLine": audit_line,
    })
}

/// A message of RFC 5424, after its length as RFC 5425 has it.
pub fn syslog_frame(queued: &Queued, own_host: &str) -> String {
    let event = &queued.event;
    let topic = queued.event.topic();
    let is_warning =
        matches!(topic, Topic::Revocations | Topic::Refusals) || event.fact == Some(Fact::Passed(false));
    let priority = FACILITY * 8 + if is_warning { WARNING } else { INFORMATIONAL };
    let message =
        format!("<{priority}>1 {} {own_host} coffer - {} - {}", event.created, topic.name(), json(queued));
    format!("{} {message}", message.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Author, Event, Id, Moment};

    #[test]
    fn a_name_can_neither_end_its_line_nor_its_frame() {
        let author = Author { name: "é\n12 <110>1 \"forged\"".to_owned(), address: None };
        let mut event = Event::new(&author, None, "LOGIN_FAILED", String::new()).about(Topic::Refusals);
        event.created = Moment(0);
        let queued =
            Queued { sequence: 7, recorded: Moment(0), organization: Id([1; 12]), event, audit_line: None };
        let frame = syslog_frame(&queued, "console");
        let (length, message) = frame.split_once(' ').unwrap();
        assert!(length == message.len().to_string() && !message.contains('\n'), "{frame}");
        let fields =
            message.strip_prefix("<108>1 1970-01-01T00:00:00Z console coffer - REFUSALS - ").unwrap();
        assert_eq!(serde_json::from_str::<serde_json::Value>(fields).unwrap()["username"], author.name);
    }
}
