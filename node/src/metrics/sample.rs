//! The gauges, read from the member on each request.

use std::collections::BTreeSet;

use coffer_commands::monitor::{DISK_BYTES, FREE_DISK_BYTES};
use coffer_disk::DiskActivity;
use coffer_keys::Keys;
use coffer_keys::alerts::AlertKind;
use coffer_keys::cmk::{RegionStatus, VERDICTS, since, until};
use coffer_proto::v1::RaftRole;
use coffer_replica::scheduler::WorkKind;
use coffer_replica::{MemberState, Serving, jobs};
use coffer_storage::raft::LogId;
use coffer_storage::{APPLY_STALLS, CopyProgress, Features};
use metrics::{counter, gauge};
use parking_lot::Mutex;

use super::{DISK_SYNCS, DISK_WRITTEN_BYTES, LOG_LINES_DROPPED};

const STANDBY_BEHIND: &str = "coffer_standby_behind_seconds";

/// Every gauge and what it says.
pub(super) const GAUGES: [(&str, &str); 47] = [
    ("coffer_build_info", "Always 1; the version is a label"),
    ("coffer_release_in_force", "1 for the release by whose rules the replica set works, 0 for the others"),
    ("coffer_uptime_seconds", "Seconds since the process started"),
    ("coffer_member_state", "1 for the current state of the member, 0 for the others"),
    ("coffer_incarnation", "Number of starts of this member"),
    (DISK_BYTES, "Size of the file system with the data directory"),
    (FREE_DISK_BYTES, "Its free space"),
    ("coffer_disk_reserve_bytes", "The free space below which writes that add data are refused"),
    ("coffer_open_databases", "Databases that are open"),
    ("coffer_database_descriptors", "File descriptors that they use"),
    ("coffer_work_overdue_seconds", "How long the most overdue background work has waited; label work"),
    (
        "coffer_copy_sent_bytes",
        "On a leader: the size of its files that a member's copy has so far; label member",
    ),
    ("coffer_copy_total_bytes", "The size of all its files, or 0 if the member gets no copy; label member"),
    ("coffer_copy_seconds_left", "The time that the rest of the copy takes, or 0 if unknown; label member"),
    ("coffer_jobs", "Background jobs, by state"),
    ("coffer_warnings", "Current warnings"),
    ("coffer_alerts", "Open alerts on this member, by kind and severity"),
    ("coffer_encryption_enabled", "1 if encryption is on"),
    ("coffer_kms_verdict", "1 for the last verdict on the customer key, 0 for the others"),
    ("coffer_kms_last_probe_age_seconds", "Seconds since the last probe of the customer key"),
    ("coffer_kms_denied_in_a_row", "Consecutive denials"),
    ("coffer_kms_verdict_age_seconds", "Seconds since the last change of the verdict"),
    ("coffer_kms_next_probe_seconds", "Seconds until the next probe of the customer key"),
    ("coffer_kms_failed_over", "1 if another Region than the home Region is in use"),
    (
        "coffer_kms_region_verdict",
        "1 for the last verdict in a Region, 0 for the others; labels region and verdict",
    ),
    ("coffer_kms_region_active", "1 for the active Region, 0 for the others; label region"),
    ("coffer_kms_settings_version", "Version of the customer key settings used by this member"),
    ("coffer_raft_role", "1 for the current Raft role of the member, 0 for the others"),
    ("coffer_raft_term", "The current term"),
    ("coffer_raft_leader_id", "The leader's member id, 0 if unknown"),
    ("coffer_raft_last_log_index", "Index of the last log entry"),
    ("coffer_raft_flushed_index", "Index of the last log entry on stable storage"),
    ("coffer_raft_committed_index", "Index of the last committed log entry"),
    ("coffer_raft_applied_index", "Index of the last applied log entry"),
    ("coffer_raft_purged_index", "Index of the last purged log entry"),
    ("coffer_raft_log_bytes", "Bytes of the log"),
    ("coffer_checkpoint_index", "Index up to which all entries are in database files"),
    ("coffer_raft_quorum_age_seconds", "On a leader: seconds since a majority answered"),
    ("coffer_request_memory_bytes", "Memory that requests and idle cursors hold"),
    ("coffer_request_memory_limit_bytes", "Their part of the memory budget"),
    ("coffer_request_memory_waiting", "Requests that wait for memory"),
    (coffer_front::mongo::CONNECTIONS, "Open connections of MongoDB clients"),
    ("coffer_open_cursors", "Open cursors; each keeps a snapshot of a database"),
    ("coffer_raft_peer_lag_entries", "On a leader: entries that a member is missing; label member"),
    (STANDBY_BEHIND, "On a leader: seconds of writes that a takeover by a standby would lose; label member"),
    (coffer_backup::BACKUP_LAG, "On a leader: age of the oldest write that may not be in the backup store"),
    (coffer_backup::BACKUP_TIME, "On a leader: time of the newest backup, in seconds since 1970"),
];

const ROLES: [(&str, RaftRole); 4] = [
    ("leader", RaftRole::Leader),
    ("follower", RaftRole::Follower),
    ("candidate", RaftRole::Candidate),
    ("learner", RaftRole::Learner),
];

/// The values of a label at the last scrape. The recorder keeps a series that has ended, so it must be reset.
pub(super) struct Series<T>(Mutex<BTreeSet<T>>);

impl<T: Ord> Series<T> {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(BTreeSet::new()))
    }

    /// Returns those that have ended.
    pub(super) fn replace(&self, now: impl IntoIterator<Item = T>) -> Vec<T> {
        let mut shown = self.0.lock();
        let before = std::mem::replace(&mut *shown, now.into_iter().collect());
        before.into_iter().filter(|value| !shown.contains(value)).collect()
    }
}

/// Numbers on the page are floating point; an index past 2^53 would lose its last digits, which takes centuries.
#[allow(clippy::cast_precision_loss)]
fn number(value: u64) -> f64 {
    value as f64
}

fn flag(value: bool) -> f64 {
    if value { 1.0 } else { 0.0 }
}

fn index(id: Option<&LogId>) -> f64 {
    number(id.map_or(0, |id| id.index))
}

/// Sets every gauge to what the member is now.
pub(super) fn take(keys: &Keys) {
    let member = &keys.member;
    gauge!("coffer_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    gauge!("coffer_uptime_seconds").set(member.uptime().as_secs_f64());
    counter!(LOG_LINES_DROPPED).absolute(crate::logging::dropped_lines());
    let state = member.state();
    for each in MemberState::ALL {
        gauge!("coffer_member_state", "state" => each.name()).set(flag(each == state));
    }
    gauge!("coffer_incarnation").set(number(member.incarnation()));
    gauge!("coffer_warnings").set(number(member.warnings().len() as u64));
    let memory = member.requests().memory();
    let usage = member.requests().memory().usage();
    gauge!("coffer_request_memory_bytes").set(number(usage.bytes as u64));
    gauge!("coffer_request_memory_limit_bytes").set(number(memory.limit() as u64));
    gauge!("coffer_request_memory_waiting").set(number(usage.waiting as u64));
    let reports = member.runner().reports();
    for state in jobs::State::ALL {
        let count = reports.iter().filter(|report| report.state() == state).count();
        gauge!("coffer_jobs", "state" => state.name()).set(number(count as u64));
    }
    take_alerts(keys);
    take_kms(keys);
    if let Some(log) = member.log() {
        gauge!("coffer_raft_last_log_index").set(index(log.last_log_id().as_ref()));
        gauge!("coffer_raft_flushed_index").set(index(log.flushed().as_ref()));
        gauge!("coffer_raft_committed_index").set(index(log.committed().as_ref()));
        gauge!("coffer_raft_purged_index").set(index(log.purged().as_ref()));
        gauge!("coffer_raft_log_bytes").set(number(log.bytes()));
    }
    if let Ok(serving) = member.serving() {
        take_raft(&serving);
        take_standbys(&serving);
        take_capacity(&serving);
    }
}

fn take_capacity(serving: &Serving) {
    let activity = DiskActivity::now();
    counter!(DISK_SYNCS).absolute(activity.syncs);
    counter!(DISK_WRITTEN_BYTES).absolute(activity.written_bytes);
    // A rate needs the series before its first event.
    counter!(APPLY_STALLS).increment(0);
    let databases = serving.engine.databases();
    gauge!("coffer_disk_reserve_bytes").set(number(databases.space().reserve()));
    gauge!("coffer_open_databases").set(number(databases.open_count() as u64));
    gauge!("coffer_database_descriptors").set(number(databases.descriptors() as u64));
    for kind in WorkKind::ALL {
        gauge!("coffer_work_overdue_seconds", "work" => kind.name())
            .set(serving.scheduler.overdue(kind).as_secs_f64());
    }
}

fn take_alerts(keys: &Keys) {
    let open = keys.alerts.open();
    for kind in AlertKind::ALL {
        let severity = if kind.is_critical() { "critical" } else { "warning" };
        let count = open.iter().filter(|alert| alert.kind == kind.name()).count();
        gauge!("coffer_alerts", "kind" => kind.name(), "severity" => severity).set(number(count as u64));
    }
}

fn take_kms(keys: &Keys) {
    let kms = keys.kms_status();
    gauge!("coffer_encryption_enabled").set(flag(kms.enabled));
    for verdict in VERDICTS {
        gauge!("coffer_kms_verdict", "verdict" => verdict).set(flag(verdict == kms.verdict));
    }
    // Without any probe, 0 would read as "just checked".
    let probe_age = match kms.last_probe {
        None if kms.enabled => keys.member.uptime().as_secs_f64(),
        _ => number(kms.last_probe_age_ms()) / 1000.0,
    };
    gauge!("coffer_kms_last_probe_age_seconds").set(probe_age);
    gauge!("coffer_kms_denied_in_a_row").set(f64::from(kms.denied_in_a_row));
    gauge!("coffer_kms_verdict_age_seconds").set(number(since(kms.verdict_since)) / 1000.0);
    gauge!("coffer_kms_next_probe_seconds").set(number(until(kms.next_probe)) / 1000.0);
    gauge!("coffer_kms_failed_over").set(flag(kms.failed_over));
    gauge!("coffer_kms_settings_version").set(number(keys.access.settings().version));
    forget_regions(&kms.regions);
    // Regions are few and their names the owner's, so they may be labels.
    for known in &kms.regions {
        for verdict in VERDICTS {
            let labels = [("region", known.region.clone()), ("verdict", verdict.to_owned())];
            gauge!("coffer_kms_region_verdict", &labels).set(flag(verdict == known.verdict));
        }
        gauge!("coffer_kms_region_active", "region" => known.region.clone()).set(flag(known.active));
    }
}

/// Resets the series of Regions that are no longer probed.
fn forget_regions(known: &[RegionStatus]) {
    static SHOWN: Series<String> = Series::new();
    for region in SHOWN.replace(known.iter().map(|known| known.region.clone())) {
        for verdict in VERDICTS {
            let labels = [("region", region.clone()), ("verdict", verdict.to_owned())];
            gauge!("coffer_kms_region_verdict", &labels).set(0.0);
        }
        gauge!("coffer_kms_region_active", "region" => region).set(0.0);
    }
}

fn show_release(in_force: Features) {
    for release in Features::SUPPORTED.map(Features::release) {
        gauge!("coffer_release_in_force", "release" => release).set(flag(release == in_force.release()));
    }
}

fn take_raft(serving: &Serving) {
    let raft = serving.view();
    show_release(serving.features());
    for (name, role) in ROLES {
        gauge!("coffer_raft_role", "role" => name).set(flag(raft.role() == role));
    }
    gauge!("coffer_raft_term").set(number(raft.term()));
    gauge!("coffer_raft_leader_id").set(number(serving.confirmed_leader().id.unwrap_or(0)));
    gauge!("coffer_raft_applied_index").set(index(serving.engine.databases().applied().as_ref()));
    gauge!("coffer_checkpoint_index").set(number(serving.engine.databases().checkpoint_index()));
    let unanswered = if raft.is_leader() { serving.since.elapsed().as_secs_f64() } else { 0.0 };
    let age = raft.quorum_age().map(|age| age.as_secs_f64());
    gauge!("coffer_raft_quorum_age_seconds").set(age.unwrap_or(unanswered));
    let last = raft.last_index().unwrap_or(0);
    static PEERS: Series<u64> = Series::new();
    for peer in PEERS.replace(raft.progress().map(|(peer, _)| peer)) {
        gauge!("coffer_raft_peer_lag_entries", "member" => peer.to_string()).set(0.0);
        show_copy(peer, None);
    }
    let copies = serving.engine.copies().all();
    // Members are few and their ids fixed, so they may be labels.
    for (peer, matched) in raft.progress() {
        let lag = last.saturating_sub(matched.unwrap_or(0));
        gauge!("coffer_raft_peer_lag_entries", "member" => peer.to_string()).set(number(lag));
        show_copy(peer, copies.get(&peer));
    }
}

fn take_standbys(serving: &Serving) {
    static STANDBYS: Series<u64> = Series::new();
    let raft = serving.view();
    let ids =
        Vec::from_iter(serving.tags().standbys(raft.membership()).into_keys().filter(|_| raft.is_leader()));
    for id in STANDBYS.replace(ids.iter().copied()) {
        gauge!(STANDBY_BEHIND, "member" => id.to_string()).set(0.0);
    }
    for id in ids {
        gauge!(STANDBY_BEHIND, "member" => id.to_string())
            .set(serving.behind_seconds(id).map_or(f64::INFINITY, number));
    }
}

fn show_copy(peer: u64, copy: Option<&CopyProgress>) {
    let labels = [("member", peer.to_string())];
    gauge!("coffer_copy_sent_bytes", &labels).set(number(copy.map_or(0, |copy| copy.copied_bytes)));
    gauge!("coffer_copy_total_bytes", &labels).set(number(copy.map_or(0, |copy| copy.total_bytes)));
    gauge!("coffer_copy_seconds_left", &labels)
        .set(copy.and_then(CopyProgress::time_left).unwrap_or_default());
}
