//! Collects the leader's input for a decision: the reports of all members, and the system records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_proto::internal::v1::{BackupRecord, MemberKeysRecord, ReportKeysRequest, SettingsRecord};
use coffer_replica::jobs::JobError;
use coffer_replica::system_records::Expect;
use coffer_replica::{Deadline, LeaderHint, PeerCall, ServiceError, Serving, linearize};
use coffer_storage::raft::wire::WireError;
use coffer_storage::raft::{Membership, wire};
use coffer_storage::{Engine, StorageError, SystemKind};
use futures::future::join_all;

use super::plan::{MemberView, Situation, is_same_key};
use super::report::report;
use super::{KeyTargets, Rotator};

/// The timeout for a member's report. A report is cheap to create, so a slower member counts as unreachable.
const REPORT_LIMIT: Duration = Duration::from_secs(2);

/// The timeout for confirming that this member is the leader.
const LEADER_LIMIT: Duration = Duration::from_secs(5);

/// The id of a system record that exists only once, such as the settings or the targets.
pub const ONLY: &str = "";

/// The state of the members and of the system records, as read by the leader in one cycle.
pub(super) struct Observation {
    /// The input for a decision.
    pub(super) situation: Situation,
    /// The leader's term at the time of the observation.
    pub(super) term: u64,
    /// The revision that the targets' record must have to be replaced.
    pub(super) targets: Expect,
    /// The reports of the members that answered, except members that are rebuilding their data.
    pub(super) reports: Vec<MemberKeysRecord>,
    /// The stored reports, by member id.
    pub(super) stored: BTreeMap<u64, MemberKeysRecord>,
}

/// Why the leader could not observe the members and records.
#[derive(Debug, thiserror::Error)]
pub(super) enum ObserveError {
    /// This member is not the leader, or can't confirm its leadership.
    #[error(transparent)]
    Service(#[from] ServiceError),
    /// Storage has failed or is closing.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A system record can't be decoded.
    #[error(transparent)]
    Record(#[from] WireError),
    /// A blocking task has panicked, or the runtime is shutting down.
    #[error("{0}")]
    Task(#[from] tokio::task::JoinError),
}

impl From<ObserveError> for JobError {
    fn from(error: ObserveError) -> Self {
        match error {
            ObserveError::Service(error) => error.into(),
            ObserveError::Storage(error) => error.into(),
            ObserveError::Record(error) => Self::new(error),
            ObserveError::Task(error) => error.into(),
        }
    }
}

/// The system records on which key operations depend.
struct Records {
    settings: Option<SettingsRecord>,
    targets: KeyTargets,
    revision: Expect,
    reports: BTreeMap<u64, MemberKeysRecord>,
    backups: BackupRecord,
}

/// Confirms this member's leadership, reads the records, and asks all members for reports. Returns `None` if the
/// replica set has no key settings yet.
pub(super) async fn observe(
    rotator: &Arc<Rotator>,
    serving: &Arc<Serving>,
) -> Result<Option<Observation>, ObserveError> {
    let before = serving.term();
    linearize(&serving.raft, &Deadline::after(LEADER_LIMIT)).await?;
    let raft = serving.view();
    let leader = raft.id();
    let term = raft.term();
    // Leadership was confirmed only for the term `before`. An order must not carry a later term, which may be another
    // leader's.
    if term != before || !raft.is_leader() {
        return Err(ServiceError::NotLeader(LeaderHint::default()).into());
    }
    rotator.memory().lead(term, Instant::now());
    let engine = serving.engine.clone();
    let Records { settings, targets, revision, reports: stored, backups } =
        tokio::task::spawn_blocking(move || read(&engine)).await??;
    let Some(settings) = settings else { return Ok(None) };
    let request = ReportKeysRequest {
        databases: targets.record().databases.iter().map(|database| database.database_id).collect(),
        term,
    };
    let membership = raft.membership();
    let mut answers = ask(rotator, serving, membership, leader, &request).await;
    answers.values_mut().for_each(|answer| restore_rotation(answer, &stored));
    let now = Instant::now();
    let members = view(rotator, membership, &answers, &stored, now);
    let situation = Situation {
        leader,
        settings,
        targets,
        members,
        databases: serving.keyring.databases().iter().map(|id| id.0).collect(),
        now_ms: serving.now_ms(),
        backups,
    };
    let reports = answers.into_values().filter(|report| !report.rebuilding).collect();
    Ok(Some(Observation { situation, term, targets: revision, reports, stored }))
}

/// Carries the time of the customer key's last rotation over from the stored report. A member that restarts forgets
/// when it saw new key material, and KMS reports only when the key was created.
fn restore_rotation(answer: &mut MemberKeysRecord, stored: &BTreeMap<u64, MemberKeysRecord>) {
    if let Some(before) =
        stored.get(&answer.member_id).filter(|before| is_same_key(&before.cmk_arn, &answer.cmk_arn))
    {
        answer.cmk_born_ms = answer.cmk_born_ms.max(before.cmk_born_ms);
    }
}

fn read(engine: &Engine) -> Result<Records, ObserveError> {
    let settings = read_settings(engine)?;
    let (targets, revision) = read_targets(engine)?;
    let mut reports = BTreeMap::new();
    for (_, record) in engine.system().records(SystemKind::MemberKeys)? {
        let report: MemberKeysRecord =
            wire::decode("the stored report of a member's keys", &record.value, |r: &MemberKeysRecord| {
                r.format
            })?;
        reports.insert(report.member_id, report);
    }
    Ok(Records { settings, targets, revision, reports, backups: read_backups(engine)?.0 })
}

/// Reads the targets from this member's local state. Also returns the revision for a compare-and-set of the record.
pub fn read_targets(engine: &Engine) -> Result<(KeyTargets, Expect), ObserveError> {
    Ok(match engine.system().record(SystemKind::Targets, ONLY)? {
        Some(record) => (KeyTargets::decode(&record.value)?, Expect::Revision(record.revision)),
        None => (KeyTargets::default(), Expect::Absent),
    })
}

/// Reads the settings of keys from this member's local state; `None` if none were stored yet.
///
/// # Errors
/// The member is stopping, its disk has failed, or the record can't be decoded.
pub fn read_settings(engine: &Engine) -> Result<Option<SettingsRecord>, StorageError> {
    let stored = engine.system().record(SystemKind::Settings, ONLY)?;
    let decoded = stored
        .map(|record| wire::decode("the stored settings", &record.value, |r: &SettingsRecord| r.format));
    decoded.transpose().map_err(|source| StorageError::Record { instance: "admin".to_owned(), source })
}

/// Reads the record of backups from this member's local state. Also returns the revision for a compare-and-set of the
/// record.
///
/// # Errors
/// The member is stopping, its disk has failed, or the record can't be decoded.
pub fn read_backups(engine: &Engine) -> Result<(BackupRecord, Expect), StorageError> {
    let Some(stored) = engine.system().record(SystemKind::Backup, ONLY)? else {
        return Ok((BackupRecord::default(), Expect::Absent));
    };
    let record = wire::decode("the record of backups", &stored.value, |r: &BackupRecord| r.format);
    let record = record.map_err(|source| StorageError::Record { instance: "admin".to_owned(), source })?;
    Ok((record, Expect::Revision(stored.revision)))
}

/// Whether encryption was last turned on or off; `None` if each member follows its configuration.
///
/// # Errors
/// The member stops, or its disk fails.
pub fn ordered_encryption(engine: &Engine) -> Result<Option<bool>, ServiceError> {
    Ok(read_targets(engine)?.0.encryption())
}

/// Asks all members for their reports concurrently. Members that don't answer are missing from the result.
async fn ask(
    rotator: &Arc<Rotator>,
    serving: &Serving,
    membership: &Membership,
    leader: u64,
    request: &ReportKeysRequest,
) -> BTreeMap<u64, MemberKeysRecord> {
    let others = membership.nodes().map(|(id, _)| *id).filter(|id| *id != leader);
    let calls = others.map(|id| async move {
        let answer = match PeerCall::new(&rotator.member, id, REPORT_LIMIT) {
            Ok(mut call) => call.report_keys(request.clone()).await,
            Err(error) => Err(error),
        };
        match answer {
            Ok(answer) => Some((id, answer.keys?)),
            Err(error) => {
                tracing::debug!(member = id, %error, "can't get a member's report of its keys");
                None
            }
        }
    });
    let mut answers: BTreeMap<_, _> = join_all(calls).await.into_iter().flatten().collect();
    answers.insert(leader, report(rotator, serving, request).await);
    answers
}

fn view(
    rotator: &Rotator,
    membership: &Membership,
    answers: &BTreeMap<u64, MemberKeysRecord>,
    stored: &BTreeMap<u64, MemberKeysRecord>,
    now: Instant,
) -> Vec<MemberView> {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let mut memory = rotator.memory();
    let ids: BTreeSet<u64> = membership.nodes().map(|(id, _)| *id).collect();
    memory.keep(|id| ids.contains(&id));
    let view = |id: u64| {
        let answer = answers.get(&id);
        if answer.is_some() {
            memory.heard(id, now);
        }
        let report = match answer {
            // A member that is rebuilding its data sends an incomplete report, so use the stored report.
            Some(answer) if answer.rebuilding => Some(MemberKeysRecord {
                busy: true,
                percent: answer.percent,
                ..stored.get(&id).unwrap_or(answer).clone()
            }),
            Some(answer) => Some(answer.clone()),
            None => stored.get(&id).cloned(),
        };
        let silent = memory.silent(id, now).as_millis();
        MemberView {
            id,
            voter: voters.contains(&id),
            report,
            silent_ms: answer.is_none().then(|| i64::try_from(silent).unwrap_or(i64::MAX)),
            refused: memory.refusal(id, now),
        }
    };
    ids.iter().copied().map(view).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rotation_in_kms_is_remembered_until_the_key_changes() {
        let report = |key: &str, cmk_born_ms| MemberKeysRecord {
            member_id: 1,
            cmk_arn: key.to_owned(),
            cmk_born_ms,
            ..Default::default()
        };
        let stored = BTreeMap::from([(1, report("kmip://hsm/1", 9))]);
        for (key, expected) in [("kmip://hsm/1", 9), ("kmip://hsm/2", 5)] {
            let mut answer = report(key, 5);
            restore_rotation(&mut answer, &stored);
            assert_eq!(answer.cmk_born_ms, expected);
        }
    }
}
