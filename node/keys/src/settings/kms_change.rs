//! Changes the replica set's settings after every member has tested the new settings.
//!
//! Invariants:
//! - Only the leader replaces settings, only the revision that was tested, and only if every reachable member reports
//!   no problems; absent members must be allowed by id.
//! - An unresolved denial on any member prevents changes of key, Regions and role.

use std::collections::BTreeSet;
use std::time::Duration;

use coffer_proto::internal::v1::{CheckKmsRequest, SettingsRecord};
use coffer_proto::v1::kms_change_request::Change;
use coffer_proto::v1::{
    ChangeAccessRequest, KmsAccessSettings, KmsChangeRequest, KmsChangeResponse, MemberFindings,
};
use coffer_replica::system_records::PutError;
use coffer_replica::{
    Deadline, LeaderHint, PeerCall, PeerCallError, ServiceError, Serving, Uncertainty, linearize,
};
use futures::future::join_all;
use tokio::time::timeout;

use super::change::{access_of, apply, concerns_kms, replace_access};
use super::key_settings::public;
use super::store::Stored;
use super::{CHECK_LIMIT, Finding, KeySettings, ReadError, all_warnings, check_kms, codes, store};
use crate::Keys;

/// The network time for a member, in addition to its test.
const ROUND_TRIP: Duration = Duration::from_secs(2);

/// The part of a request's deadline that is reserved for storing the change.
const WRITE_TIME: Duration = Duration::from_secs(1);

/// The limit on members that may be named as absent: more than a replica set has.
const MAX_ABSENT: usize = 100;

/// A request to change the settings, from either `KmsChange` or `ChangeAccess`.
pub struct ChangeRequest {
    /// The requested change; `None` tests the current settings.
    change: Option<Edit>,
    expected_version: u64,
    allow_absent: Vec<u64>,
    validate_only: bool,
}

enum Edit {
    Part(Change),
    Access(KmsAccessSettings),
}

impl From<KmsChangeRequest> for ChangeRequest {
    fn from(request: KmsChangeRequest) -> Self {
        let KmsChangeRequest { change, expected_version, allow_absent, validate_only } = request;
        Self { change: change.map(Edit::Part), expected_version, allow_absent, validate_only }
    }
}

impl From<ChangeAccessRequest> for ChangeRequest {
    fn from(request: ChangeAccessRequest) -> Self {
        let ChangeAccessRequest { access, expected_version, allow_absent, validate_only } = request;
        Self {
            change: Some(Edit::Access(access.unwrap_or_default())),
            expected_version,
            allow_absent,
            validate_only,
        }
    }
}

/// Makes a change, or only tests it. The answer contains the problems by member.
///
/// # Errors
/// This member isn't the leader, or the outcome of the change is unknown.
pub async fn change(
    keys: &Keys,
    serving: &Serving,
    request: ChangeRequest,
    deadline: &Deadline,
) -> Result<KmsChangeResponse, ServiceError> {
    linearize(&serving.raft, deadline).await?;
    let stored = store::read(&serving.engine).await.map_err(unreadable)?;
    let (revision, current) = match stored {
        Some(Stored { revision, record }) => (revision, record),
        // No settings are stored yet, so start from the leader's configuration, which may lack a key if encryption is
        // off.
        None => (0, SettingsRecord::clone(&keys.access.settings())),
    };
    let mut answer = KmsChangeResponse { settings: Some(public(&current)), ..KmsChangeResponse::default() };
    let next = match proposed_settings(&request, &current, serving.now_ms()) {
        Ok(next) => next,
        Err(findings) => {
            answer.findings = into_public(findings);
            return Ok(answer);
        }
    };
    let record = next.to_record();
    let is_test = match request.change {
        None => true,
        Some(Edit::Access(_)) => request.validate_only,
        Some(Edit::Part(_)) => false,
    };
    if is_test || concerns_kms(&current, &record) {
        let allowed: BTreeSet<u64> = request.allow_absent.iter().copied().collect();
        let found = ask_members(keys, serving, &current, &next, &allowed, deadline).await?;
        let accepted = found.iter().all(|found| all_warnings(&found.findings));
        answer.members = found.into_iter().map(MemberFindings::from).collect();
        if !accepted {
            return Ok(answer);
        }
    }
    answer.accepted = true;
    if request.validate_only || next.version() == current.version {
        return Ok(answer);
    }
    match store::write(&serving.raft, &next, revision).await {
        Ok(_) => {}
        Err(PutError::Conflict { .. }) => {
            answer.accepted = false;
            answer.findings = into_public(vec![changed_meanwhile()]);
            return Ok(answer);
        }
        Err(PutError::NotLeader(hint)) => return Err(ServiceError::NotLeader(hint)),
        Err(PutError::Unknown(_)) => {
            return Err(ServiceError::OutcomeUnknown(Uncertainty::Interrupted(LeaderHint::default())));
        }
        Err(PutError::Refused(why)) => {
            answer.accepted = false;
            answer.findings = into_public(vec![Finding::error(codes::BAD_VALUE, why)]);
            return Ok(answer);
        }
    }
    tracing::info!(version = next.version(), "changing the customer key settings");
    request_masters(serving, &current, &next).await;
    // Wait until this member has applied the change, so that the caller's next read shows it. A timeout is harmless,
    // because the change is already stored.
    let mut changes = keys.access.changes();
    let adopted =
        async { while keys.access.settings().version < next.version() && changes.changed().await.is_ok() {} };
    let _ = timeout(deadline.left().saturating_sub(WRITE_TIME), adopted).await;
    answer.settings = Some(next.to_public());
    Ok(answer)
}

/// Validates the request, and returns the current settings with the requested change applied.
fn proposed_settings(
    request: &ChangeRequest,
    current: &SettingsRecord,
    now_ms: i64,
) -> Result<KeySettings, Vec<Finding>> {
    let mut findings = Vec::new();
    if request.allow_absent.len() > MAX_ABSENT {
        findings.push(Finding::error(codes::BAD_VALUE, format!("the limit is {MAX_ABSENT} absent members")));
    }
    if request.expected_version != 0 && request.expected_version != current.version {
        findings.push(changed_meanwhile());
    }
    let next = match &request.change {
        Some(Edit::Part(change)) => apply(current, change, now_ms),
        Some(Edit::Access(access)) => replace_access(current, access, now_ms),
        None => KeySettings::parse(&public(current), current.changed_ms)
            .map(|same| same.with_access(&access_of(current))),
    };
    match next {
        Ok(next) if findings.is_empty() => Ok(next),
        Ok(_) => Err(findings),
        Err(more) => {
            findings.extend(more);
            Err(findings)
        }
    }
}

/// Records a replaced customer key in the targets, so that the key is listed as needed until every member has a new
/// master key. A failure is only logged, because the new settings alone make the members rotate.
async fn request_masters(serving: &Serving, current: &SettingsRecord, next: &KeySettings) {
    let Ok(current) = KeySettings::from_record(current) else { return };
    if current.cmk().is_same_key(next.cmk()) {
        return;
    }
    let old = current.cmk();
    let new = next.cmk();
    if let Err(error) =
        store::request_masters(&serving.engine, &serving.raft, old, new, serving.now_ms()).await
    {
        tracing::warn!(%error, %old, "can't record that members still depend on the replaced key");
    }
}

/// The result of a member's test of the settings.
struct TestResult {
    member: u64,
    absent: bool,
    findings: Vec<Finding>,
}

impl From<TestResult> for MemberFindings {
    fn from(found: TestResult) -> Self {
        Self { member_id: found.member, absent: found.absent, findings: into_public(found.findings) }
    }
}

/// Has all members test the settings concurrently.
async fn ask_members(
    keys: &Keys,
    serving: &Serving,
    current: &SettingsRecord,
    next: &KeySettings,
    allowed: &BTreeSet<u64>,
    deadline: &Deadline,
) -> Result<Vec<TestResult>, ServiceError> {
    let own = keys.member.identity().member_id.0;
    let members: BTreeSet<u64> = serving.view().membership().nodes().map(|(id, _)| *id).collect();
    let limit = (CHECK_LIMIT + ROUND_TRIP).min(deadline.left().saturating_sub(WRITE_TIME));
    if limit < WRITE_TIME {
        return Err(ServiceError::Deadline("the members could be asked"));
    }
    let request = CheckKmsRequest { settings: Some(next.to_record()), current: Some(current.clone()) };
    let asked = members.into_iter().map(|id| {
        let request = request.clone();
        async move {
            if id == own {
                return (id, Ok(check_kms(keys, &request).await));
            }
            (id, ask(keys, id, request, limit).await)
        }
    });
    let mut found = Vec::new();
    for (id, answer) in join_all(asked).await {
        found.push(match answer {
            Ok(findings) => TestResult { member: id, absent: false, findings },
            Err(error) => {
                let denied = denial_was_pending(serving, id).await?;
                TestResult {
                    member: id,
                    absent: true,
                    findings: absent(id, &error, allowed.contains(&id), denied),
                }
            }
        });
    }
    Ok(found)
}

async fn ask(
    keys: &Keys,
    id: u64,
    request: CheckKmsRequest,
    limit: Duration,
) -> Result<Vec<Finding>, PeerCallError> {
    let answer = PeerCall::new(&keys.member, id, limit)?.check_kms(request).await?;
    Ok(answer.problems.into_iter().map(Finding::from).collect())
}

/// Whether an unreachable member last reported a denial, which may still be unresolved.
async fn denial_was_pending(serving: &Serving, id: u64) -> Result<bool, ServiceError> {
    let reports = store::member_reports(&serving.engine).await.map_err(unreadable)?;
    Ok(reports.iter().any(|report| report.member_id == id && report.denial_pending))
}

fn absent(id: u64, error: &PeerCallError, allowed: bool, denied: bool) -> Vec<Finding> {
    let problem = format!(
        "member {id} did not respond ({error}), so it can't confirm that it can use the key: restart it, \
         or allow it to be absent"
    );
    let mut findings = vec![Finding { warning: allowed, ..Finding::error(codes::ABSENT, problem) }];
    if denied {
        let problem =
            "access to the customer key was denied to this member at its last report, and it may still be";
        findings.push(Finding::error(codes::DENIAL_PENDING, problem));
    }
    findings
}

fn changed_meanwhile() -> Finding {
    let problem = "the settings were changed concurrently: check them (`coffer kms show`) and retry";
    Finding::error(codes::CHANGED_MEANWHILE, problem)
}

fn into_public<T: From<Finding>>(findings: Vec<Finding>) -> Vec<T> {
    findings.into_iter().map(T::from).collect()
}

fn unreadable(error: ReadError) -> ServiceError {
    ServiceError::internal("the customer key settings", &error)
}
