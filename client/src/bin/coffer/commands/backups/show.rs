//! Prints what the leader says of backups.

use std::fmt::Write;

use coffer_client::backups::{
    BackupInfo, BackupStatus, ListBackupKeysResponse, ListBackupsResponse, ObjectLock, RestoreJob,
};
use coffer_keyring::Timestamp;
use coffer_proto::check::Outcome;
use serde_json::{Value, json};

use super::checks::{self, check};
use super::{Context, warn};
use crate::failure::Failure;
use crate::table::{bytes, counted, documents, table};

/// Milliseconds since 1970 as RFC 3339; empty for 0.
pub fn time(time_ms: i64) -> String {
    Timestamp::from_unix(time_ms / 1000)
        .filter(|_| time_ms != 0)
        .map(|time| time.to_string())
        .unwrap_or_default()
}

/// The same with its milliseconds, which `--at` takes too.
fn exact(time_ms: i64) -> String {
    time(time_ms).replace('Z', &format!(".{:03}Z", time_ms % 1000))
}

pub(super) fn backup_json(backup: &BackupInfo) -> Value {
    json!({
        "id": backup.id, "chain": backup.chain, "time": exact(backup.time_ms), "log_index": backup.log_index,
        "full": backup.full, "on_demand": backup.on_demand, "tested": backup.tested, "description": backup.description,
        "data_bytes": backup.data_bytes, "stored_bytes": backup.stored_bytes, "kept_until": time(backup.kept_until_ms),
        "cmk_arn": backup.cmk_arn, "left_out": backup.left_out, "locked_until": time(backup.locked_until_ms),
        "key_check": (!backup.cmk_arn.is_empty()).then(|| check(backup.key_check.as_ref())),
    })
}

pub(super) fn restore_json(job: &RestoreJob) -> Value {
    json!({
        "id": job.id, "started": time(job.started_ms), "finished": time(job.finished_ms), "failure": job.failure,
        "log_index": job.log_index, "collections": job.collections, "documents": job.documents, "notes": job.notes,
    })
}

pub(super) fn status(cx: &mut Context, status: &BackupStatus) -> Result<(), Failure> {
    let policy = status.policy.unwrap_or_default();
    let json = json!({
        "store": status.store.as_ref().map(|store| json!({
            "url": store.url, "endpoint": store.endpoint, "region": store.region, "profile": store.profile,
            "role_arn": store.role_arn, "lock": lock(store.lock()),
        })),
        "policy": {
            "every_seconds": policy.every_seconds, "keep_seconds": policy.keep_seconds, "window_seconds": policy.window_seconds,
            "keep_weekly_seconds": policy.keep_weekly_seconds, "keep_monthly_seconds": policy.keep_monthly_seconds,
            "expire": policy.expire, "paused": policy.paused,
        },
        "newest": status.newest.as_ref().map(backup_json),
        "job": status.job.as_ref().map(|job| json!({ "id": job.id, "test": job.test, "member_id": job.member_id, "read_bytes": job.read_bytes })),
        "next_backup": time(status.next_backup_ms), "shipped_index": status.shipped_index, "shipped_until": time(status.shipped_ms),
        "tested": time(status.tested_ms), "test_failure": status.test_failure, "problems": status.problems,
        "warnings": status.warnings,
        "restores": status.restores.iter().map(restore_json).collect::<Vec<_>>(),
        "former_stores": status.former_stores, "restored_from": status.restored_from,
        "keys": checks::keys_json(&status.keys), "store_check": check(status.store_check.as_ref()),
        "unencrypted_chains": status.unencrypted_chains, "deleting_chains": status.deleting_chains,
    });
    Ok(cx.output.print(status_text(status), &json)?)
}

fn lock(lock: ObjectLock) -> &'static str {
    match lock {
        ObjectLock::None => "none",
        ObjectLock::Governance => "governance",
        ObjectLock::Compliance => "compliance",
    }
}

/// As it is typed: `7d`, `1h 30m`.
fn span(seconds: u64) -> String {
    match seconds % 86_400 {
        0 => format!("{}d", seconds / 86_400),
        _ => humantime::format_duration(std::time::Duration::from_secs(seconds)).to_string(),
    }
}

fn status_text(status: &BackupStatus) -> String {
    let mut text = String::new();
    let mut line = |label: &str, value: String| _ = writeln!(text, "{label:<10}{value}");
    if !status.restored_from.is_empty() {
        line(
            "restored",
            format!("from {}; `coffer restore accept` lets documents expire again", status.restored_from),
        );
    }
    let Some(store) = &status.store else {
        return text + "backups are not set up: use `coffer backup set --to URL`";
    };
    let locked = if store.lock() == ObjectLock::None {
        String::new()
    } else {
        format!(", {} lock", lock(store.lock()))
    };
    line("store", format!("{}{locked}", store.url));
    status.former_stores.iter().for_each(|url| line("former", url.clone()));
    let policy = status.policy.unwrap_or_default();
    let next = if policy.paused() {
        "PAUSED".to_owned()
    } else {
        format!("next at {}", time(status.next_backup_ms))
    };
    line("schedule", format!("every {}, {next}", span(policy.every_seconds())));
    let [each, weekly, monthly, window] = [
        policy.keep_seconds(),
        policy.keep_weekly_seconds(),
        policy.keep_monthly_seconds(),
        policy.window_seconds(),
    ]
    .map(span);
    let deletes = if policy.expire() { "" } else { "; members delete nothing" };
    line(
        "kept",
        format!(
            "each for {each}, weekly for {weekly}, monthly for {monthly}, every moment for {window}{deletes}"
        ),
    );
    line(
        "newest",
        status
            .newest
            .as_ref()
            .map_or("none yet".to_owned(), |one| format!("backup {} of {}", one.id, time(one.time_ms))),
    );
    if status.shipped_ms != 0 {
        line(
            "log",
            format!("shipped through index {}, at {}", status.shipped_index, time(status.shipped_ms)),
        );
    } else if !policy.paused() {
        line("log", "UNKNOWN: this leader has not shipped it yet".to_owned());
    }
    line("tested", test_text(status));
    line("contents", checks::text(status.store_check.as_ref(), "nothing was missing in the listings"));
    for key in &status.keys {
        line("key", format!("{}: {}", key.cmk_arn, checks::text(key.check.as_ref(), "opened its backups")));
    }
    if !status.unencrypted_chains.is_empty() {
        let chains = counted(status.unencrypted_chains.len() as u64, "chain");
        line("PLAIN", format!("anybody who can read the store can read {chains} of backups"));
    }
    status.deleting_chains.iter().for_each(|chain| line("deleting", format!("in chain {chain}")));
    if let Some(job) = &status.job {
        let place = match job.member_id {
            0 => "starts".to_owned(),
            id => format!("on member {id}, {} read", bytes(job.read_bytes)),
        };
        line("running", format!("{} {} {place}", if job.test { "test" } else { "backup" }, job.id));
    }
    for job in &status.restores {
        let outcome = match (job.finished_ms, job.failure.as_str()) {
            (0, _) => "running".to_owned(),
            (_, "") => format!("restored {}", documents(job.documents)),
            (_, failure) => format!("failed: {failure}"),
        };
        line("restore", format!("{} of {}: {outcome}", job.id, time(job.started_ms)));
    }
    status.problems.iter().for_each(|problem| line("PROBLEM", problem.clone()));
    status.warnings.iter().for_each(|warning| line("warning", warning.clone()));
    text
}

fn test_text(status: &BackupStatus) -> String {
    let at = time(status.tested_ms);
    match status.test_failure.as_str() {
        _ if status.tested_ms == 0 => "never".to_owned(),
        "" if status.newest.as_ref().is_some_and(|newest| newest.tested) => format!("{at}: passed"),
        "" => format!("{at}: passed, with another backup than the newest"),
        failure => format!("{at}: {failure}"),
    }
}

pub(super) fn list(cx: &mut Context, listed: &ListBackupsResponse) -> Result<(), Failure> {
    let mut rows =
        table(&["BACKUP", "TIME", "KIND", "LOG INDEX", "DATA", "STORED", "KEPT UNTIL", "NOTES"], &[3, 4, 5]);
    for backup in &listed.backups {
        let lacks = format!("lacks {} dropped meanwhile", counted(backup.left_out, "database"));
        let key = (!backup.cmk_arn.is_empty()).then(|| check(backup.key_check.as_ref()).outcome());
        let notes = [
            (key.is_none(), "NOT ENCRYPTED"),
            (key == Some(Outcome::Bad), "KEY UNUSABLE"),
            (key == Some(Outcome::Unknown), "key not checked"),
            (backup.tested, "tested"),
            (backup.left_out > 0, &lacks),
        ];
        let notes = notes.into_iter().chain([(!backup.description.is_empty(), backup.description.as_str())]);
        rows.add_row([
            backup.id.to_string(),
            time(backup.time_ms),
            if backup.full { "full" } else { "increment" }.to_owned(),
            backup.log_index.to_string(),
            bytes(backup.data_bytes),
            bytes(backup.stored_bytes),
            time(backup.kept_until_ms),
            notes
                .filter_map(|(holds, note)| holds.then_some(note))
                .collect::<Vec<_>>()
                .join(", ")
                .replace(char::is_control, " "),
        ]);
    }
    let mut text = match (listed.backups.is_empty(), listed.problems.is_empty()) {
        (true, true) => "no backups\n".to_owned(),
        (true, false) => "it is unknown which backups there are\n".to_owned(),
        (false, _) => format!("{rows}\n"),
    };
    let mut ranges = Vec::new();
    for range in &listed.ranges {
        let from = exact(range.from_ms);
        let to = exact(range.to_ms);
        let _ = writeln!(
            text,
            "restorable: {from} to {to} (log index {} to {})",
            range.from_index, range.to_index
        );
        ranges.push(
            json!({ "from": from, "to": to, "from_index": range.from_index, "to_index": range.to_index }),
        );
    }
    let backups: Vec<_> = listed.backups.iter().map(backup_json).collect();
    let json = json!({
        "backups": backups, "ranges": ranges, "problems": listed.problems, "warnings": listed.warnings,
        "keys": checks::keys_json(&listed.keys),
    });
    cx.output.print(text, &json)?;
    warn(&listed.warnings);
    complete(&listed.problems, "the list is incomplete")
}

pub(super) fn writes(cx: &mut Context, listed: &ListBackupsResponse) -> Result<(), Failure> {
    let mut rows = table(&["LOG INDEX", "TIME", "WRITE", "DATABASE"], &[0]);
    let mut writes = Vec::new();
    for write in &listed.around {
        let time = exact(write.time_ms);
        writes.push(json!({
            "log_index": write.log_index, "time": time, "kind": write.kind, "database_id": write.database_id,
            "database": write.database, "collection": write.collection,
        }));
        let name = match (write.database.as_str(), write.collection.as_str()) {
            ("", _) => format!("id {}", write.database_id),
            (database, "") => database.to_owned(),
            (database, collection) => format!("{database}.{collection}"),
        };
        rows.add_row([
            write.log_index.to_string(),
            time,
            write.kind.clone(),
            name.replace(char::is_control, " "),
        ]);
    }
    let text = match (writes.is_empty(), listed.problems.is_empty() && listed.warnings.is_empty()) {
        (true, true) => "the log has no writes near this time".to_owned(),
        (true, false) => "found no writes near this time in the log that could be read".to_owned(),
        (false, _) => rows.to_string(),
    };
    cx.output.print(
        text,
        &json!({ "writes": writes, "problems": listed.problems, "warnings": listed.warnings }),
    )?;
    warn(&listed.warnings);
    complete(&listed.problems, "the list is incomplete")
}

pub(super) fn keys(cx: &mut Context, listed: &ListBackupKeysResponse) -> Result<(), Failure> {
    let mut text = String::new();
    let mut keys = Vec::new();
    for key in &listed.keys {
        let name = if key.cmk_arn.is_empty() { "no key: NOT ENCRYPTED" } else { &key.cmk_arn };
        let state = if key.current {
            " (current)"
        } else if key.cmk_arn.is_empty() {
            ""
        } else {
            " (replaced: keep it)"
        };
        let ids: Vec<_> = key.backups.iter().map(u64::to_string).collect();
        let ids = if ids.is_empty() { "unknown, or not complete yet".to_owned() } else { ids.join(", ") };
        let _ = writeln!(text, "{name}{state}\n  backups: {ids}");
        if key.kept_until_ms != 0 {
            let _ = writeln!(text, "  kept at least until {}", time(key.kept_until_ms));
        }
        let check = check(key.check.as_ref());
        if key.check.is_some() && check.outcome() != Outcome::Bad {
            let _ = writeln!(text, "  {}", checks::text(key.check.as_ref(), "opened them"));
        } else if !key.problem.is_empty() {
            let _ = writeln!(text, "  PROBLEM: {} (CK0083)", key.problem);
        }
        keys.push(json!({
            "cmk_arn": key.cmk_arn, "current": key.current, "backups": key.backups,
            "kept_until": time(key.kept_until_ms), "problem": key.problem, "check": check,
        }));
    }
    text += match (keys.is_empty(), listed.problems.is_empty()) {
        (true, _) => "no backup needs a key",
        (false, true) => {
            "no backup needs another key of the replica set; for a tenant's key, run `coffer kms can-retire`"
        }
        (false, false) => "backups may need other keys too",
    };
    cx.output.print(text, &json!({ "keys": keys, "problems": listed.problems }))?;
    complete(&listed.problems, "not all that backups need is known, so keep all listed keys")
}

fn complete(problems: &[String], consequence: &str) -> Result<(), Failure> {
    if problems.is_empty() {
        Ok(())
    } else {
        Err(Failure::Refused(format!("{consequence}: {}", problems.join("; "))))
    }
}
