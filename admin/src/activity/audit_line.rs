//! A line of a member's audit log as an event. `docs/audit-log.md` has the format.

use coffer_client::status::EncryptionStatus;
use coffer_keyring::audit::{TENANT_GRANTED_AGAIN, TENANT_REVOKED};
use serde_json::Value;

use crate::model::{Author, Event, Fact, Id, Source, Topic, listed};

/// The kind of a peer's denial, which the member's log has as a change of its verdict. Events have it in capitals.
pub const DENIAL_REPORTED: &str = "denial_reported";

/// A member's longest line has 128 KiB.
const MAX_TEXT_BYTES: usize = 2000;

/// With its line, an event stays within the 8 KiB that syslog servers take by default.
const MAX_EXPORTED_LINE_BYTES: usize = 3000;

/// `None` for a damaged line, which a verification reports. `key` says which Regions the member depends on.
pub fn to_event(line: &str, project: Id, source: Source, key: Option<&EncryptionStatus>) -> Option<Event> {
    let parsed: Value = serde_json::from_str(line).ok()?;
    let fields = &parsed["event"];
    let failure = parsed["outcome"]["failed"].as_str();
    let what = match fields["what"].as_str()? {
        // A peer's denial is not this member's.
        "verdict_changed" if parsed["who"].as_str()?.starts_with("member ") => DENIAL_REPORTED,
        what => what,
    };
    // A denial in a spare Region stops nobody.
    let is_spare = key
        .iter()
        .flat_map(|key| &key.regions)
        .any(|one| fields["region"] == one.region && !one.home && !one.active);
    let fact = match (what, fields["from"].as_str(), fields["to"].as_str()) {
        ("verdict_changed", _, Some("denied")) if !is_spare => Some(Fact::Denied),
        ("verdict_changed", Some("denied"), Some("accessible")) if !is_spare => Some(Fact::Granted),
        ("shut_down_on_revocation", ..) => Some(Fact::Stopped),
        ("backup_tested", ..) => Some(Fact::Passed(failure.is_none())),
        _ => None,
    };
    let (topic, pattern) = wording(what, fields);
    let topic = if matches!(fact, Some(Fact::Denied | Fact::Granted)) { Topic::Revocations } else { topic };
    let mut text = fill(pattern, fields);
    if let Some(count) = fields["count"].as_u64().filter(|count| *count > 1 && !pattern.contains("{count}")) {
        text += &format!(", {count} times");
    }
    match failure {
        // It names the request for CloudTrail.
        Some(request) if what == "verdict_changed" => text += &format!(", {request}"),
        Some(why) => text += &format!(". It failed: {why}"),
        None => {}
    }
    text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
    let name = match parsed["who"].as_str()? {
        "member" => "The member",
        // Lines that early releases have stored say this for every caller.
        "operator" if what.starts_with("override_") => "An operator or an owner",
        who => who,
    };
    let author = Author {
        name: name.replace(char::is_control, " "),
        address: fields["address"].as_str().and_then(|address| address.parse().ok()),
    };
    let mut event =
        Event::new(&author, Some(project), &what.to_uppercase(), text.replace(char::is_control, " "))
            .about(topic);
    // The same line has the same id, and those of one second keep their order.
    let member = project.derive(&format!("{} {}", source.cluster, source.member));
    event.id = Id([&member.0[..3], &parsed["seq"].as_u64()?.to_be_bytes()[4..], &member.derive(line).0[..5]]
        .concat()
        .try_into()
        .ok()?);
    event.created = parsed["time"].as_str()?.parse().ok()?;
    event.audit_line = (line.len() <= MAX_EXPORTED_LINE_BYTES).then(|| line.to_owned());
    Some(event.on(source, fact))
}

fn wording(what: &str, fields: &Value) -> (Topic, &'static str) {
    use Topic::{
        Access, AuditLogs, BackupTests, Backups, DatabaseLogins, Keys, Other, Refusals, Revocations,
        Rotations,
    };
    let first_key = &fields["keys"][0];
    let call = fields["call"].as_str().unwrap_or_default();
    match what {
        "keys_created" if first_key["level"] == "database" && first_key["version"] != 1 => {
            (Rotations, "Rotated to {keys}")
        }
        "keys_created" => (Keys, "Created {keys}"),
        "keys_destroyed" => (Keys, "Destroyed {keys}"),
        "master_wrapped" => (Keys, "Had KMS wrap the master key, version {version}"),
        "master_unwrapped" => (Keys, "Had KMS unwrap the master key, version {version}"),
        "keys_unwrapped" => (Keys, "Unwrapped {count} keys with the master key"),
        "master_rewrapped" => (Rotations, "Wrapped the master key under new key material"),
        "master_rotated" => (Rotations, "Rotated the master key from version {from} to {to}"),
        "settings_changed" if fields["detail"] == "nothing" => {
            (Rotations, "Took the key settings, version {version}, which equal those that it had")
        }
        "settings_changed" => (Rotations, "Took the key settings, version {version}: {detail}"),
        "encryption_turned_on" => (Rotations, "Turned encryption on"),
        "encryption_turned_off" => (Rotations, "Turned encryption off"),
        "form_change_ordered" => (Keys, "Will switch encryption at its next start"),
        "generation_switched" => (Keys, "Replaced all its data and their keys"),
        "database_dropped" => (Keys, "Dropped the database #{database}"),
        "database_shredded" => (Keys, "Made all data of the database #{database} unreadable"),
        "verdict_changed" if fields["code"] == "" => (Keys, "Found the key {to} in {region}"),
        "verdict_changed" => (Keys, "Found the key {to} in {region}: {code}"),
        DENIAL_REPORTED => (Keys, "Told this member of a denial in {region}, {code}"),
        "failed_over" => (Keys, "Failed over from {from} to {to}"),
        "failed_back" => (Keys, "Returned from {from} to {to}"),
        "override_set" => (Keys, "Overrode the settings of the member: {detail}"),
        "override_cleared" => (Keys, "Ended an override: {detail}"),
        "sealed" => (Keys, "Is sealed: {reason}"),
        "unsealed" => (Keys, "Was unsealed in {region}"),
        "shut_down_on_revocation" => (Revocations, "Shut down because the key was revoked: {code}"),
        "started" => (Other, "Started, version {version}"),
        "stopped" => (Other, "Stopped: {reason}"),
        "logged_in" => (DatabaseLogins, "Logged in with {mechanism}"),
        "login_failed" => (Refusals, "Failed to log in: {reason}"),
        "call_refused" if fields["enforced"] == false => {
            (Refusals, "Called {call} without the right, which is not enforced yet")
        }
        "call_refused" => (Refusals, "Was refused {call}"),
        "call_admitted" if call.starts_with("Backups/") => (Backups, "Called {call}"),
        "call_admitted"
            if ["KeyAdmin/", "KmsAccess/", "Tenants/", "TenantLifecycle/"]
                .iter()
                .any(|service| call.starts_with(service)) =>
        {
            (Keys, "Called {call}")
        }
        "call_admitted" => (Access, "Called {call}"),
        "user_changed" if fields["password_set"] == true => {
            (Access, "Ran {call} with a password for the database user {user}. Its roles: {roles}")
        }
        "user_changed" => (Access, "Ran {call} for the database user {user}. Its roles: {roles}"),
        "role_changed" => (Access, "Ran {call} for the database role {role}. It grants: {grants}"),
        "owner_granted" => (Access, "Gave control of the key: {detail}"),
        "tenant_changed" if is_of_revocation(&fields["detail"]) => {
            (Revocations, "The tenant {tenant}: {detail}")
        }
        "tenant_changed" => (Keys, "The tenant {tenant}: {detail}"),
        "recovered" => (Backups, "Became the survivor from which the replica set was recovered"),
        "backups_changed" => (Backups, "Backups: {detail}"),
        "backup_tested" => (BackupTests, "Tested a restore of the newest backup"),
        "segment_dropped" => (AuditLogs, "Deleted its audit log through line {through}, to free space"),
        "tail_healed" => (AuditLogs, "Removed an incomplete line after a crash"),
        "events_lost" => (AuditLogs, "Could not record {count} events"),
        _ => (Other, "Recorded {what}"),
    }
}

/// Whether the detail of a tenant's event says that a revocation has begun or ended.
fn is_of_revocation(detail: &Value) -> bool {
    detail.as_str().is_some_and(|detail| detail.starts_with(TENANT_REVOKED) || detail == TENANT_GRANTED_AGAIN)
}

/// Replaces each `{field}`.
fn fill(pattern: &str, fields: &Value) -> String {
    let key = |key: &Value| match (key["level"].as_str().unwrap_or_default(), &key["version"]) {
        ("database", version) => format!("version {version} of the key of the database #{}", key["database"]),
        ("raft", version) => format!("version {version} of the log key"),
        (level, version) => format!("version {version} of the {level} key"),
    };
    let value = |name: &str| match &fields[name] {
        Value::String(text) if text.is_empty() => "none".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(keys) => listed(keys.iter().map(key)),
        other => other.to_string(),
    };
    pattern
        .split(['{', '}'])
        .enumerate()
        .map(|(place, part)| if place % 2 == 0 { part.to_owned() } else { value(part) })
        .collect()
}

#[cfg(test)]
mod tests {
    use coffer_client::status::RegionStatus;
    use serde_json::json;

    use super::*;

    fn event(fields: Value) -> Event {
        event_by("member", fields)
    }

    fn event_by(who: &str, fields: Value) -> Event {
        let line = json!({ "seq": 7, "time": "2030-01-31T08:00:00Z", "who": who, "event": fields, "outcome": "done" });
        let key = EncryptionStatus {
            regions: vec![RegionStatus { region: "spare".into(), ..Default::default() }],
            ..Default::default()
        };
        let source = Source { cluster_name: "orders".into(), cluster: Id([1; 12]), member: 2 };
        to_event(&line.to_string(), Id([2; 12]), source, Some(&key)).unwrap()
    }

    #[test]
    fn only_a_denial_in_a_region_in_use_is_a_revocation() {
        let denial = |region| {
            event(json!({ "what": "verdict_changed", "region": region, "to": "denied", "code": "{to}" }))
        };
        assert_eq!((denial("home").fact, denial("spare").fact), (Some(Fact::Denied), None));
        assert_eq!(denial("home").text, "Found the key denied in home: {to}");
        assert_eq!(denial("home"), denial("home"));
        let of_a_peer = json!({ "what": "verdict_changed", "region": "home", "to": "denied" });
        assert_eq!(event_by("member 3", of_a_peer).fact, None);
    }

    #[test]
    fn every_documented_event_has_its_words() {
        let (_, events) = include_str!("../../../docs/audit-log.md").split_once("## Events").unwrap();
        let cells = events.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` |"));
        for what in cells.flat_map(|(names, _)| names.split("`, `")).filter(|what| *what != "what") {
            assert!(!event(json!({ "what": what })).text.starts_with("Recorded"), "{what}");
        }
    }
}
