//! Handles operators' requests on the leader: each changes the targets with compare-and-set.

use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::MemberKeysRecord;
use coffer_proto::v1;
use coffer_replica::system_records::{PutError, put};
use coffer_replica::{Deadline, Refusal, ServiceError, Serving, linearize};
use coffer_storage::SystemKind;

use super::observe::{ONLY, ObserveError, observe, read_targets};
use super::plan::{Situation, date, members_text, next_due, notices, tasks};
use super::targets::TargetsError;
use super::{KeyTargets, Rotator};

/// The limit on attempts to change the targets. A conflict means that another write has succeeded.
const TRIES: u32 = 20;

/// The timeout for writing the targets.
const WRITE_LIMIT: Duration = Duration::from_secs(10);

/// How often a request checks for the first settings of a new replica set, with `SETTINGS_PAUSE` between the checks.
const SETTINGS_POLLS: u32 = 50;
const SETTINGS_PAUSE: Duration = Duration::from_millis(100);

/// An upper bound on the requested days of a deferral. The limit in the settings is shorter.
const MAX_DEFERRAL_DAYS: u32 = 3650;

const DAY_MS: i64 = 24 * 3600 * 1000;

/// The requested operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRequest {
    /// Rotate the master key of one member or of all members.
    Master {
        /// The member's id; `None` for all members.
        member: Option<u64>,
    },
    /// Rotate a database's key on all members.
    Database {
        /// The database's name.
        name: String,
    },
    /// Encrypt or decrypt all data.
    Encryption {
        /// Whether encryption is to be on.
        enabled: bool,
    },
}

/// Validates a request and records it in the targets. Returns the request's round, without waiting for the operation.
///
/// # Errors
/// This member is not the leader, or the request is refused.
pub async fn request(
    rotator: &Arc<Rotator>,
    serving: &Arc<Serving>,
    request: KeyRequest,
    deadline: &Deadline,
) -> Result<u64, ServiceError> {
    if rotator.keys.access.cmk().is_none() {
        // This member may not have adopted the first settings yet, so the stored settings decide.
        current_situation(rotator, serving).await?;
    }
    let now = serving.now_ms();
    let database = match &request {
        KeyRequest::Master { member: Some(id) } => {
            check_member(serving, *id)?;
            0
        }
        KeyRequest::Master { member: None } => 0,
        KeyRequest::Database { name } => {
            linearize(&serving.raft, deadline).await?;
            let id = serving.engine.databases().id(name);
            id.ok_or_else(|| Refusal::namespace_not_found("the database does not exist"))?.0
        }
        KeyRequest::Encryption { enabled } => {
            if !enabled {
                crate::tenants::refuse_turning_off(serving).map_err(refuse)?;
            }
            check_encryption(&current_situation(rotator, serving).await?, *enabled)?;
            0
        }
    };
    edit(serving, deadline, |targets| match request {
        KeyRequest::Master { member } => targets.request_master_round(member, now),
        KeyRequest::Database { .. } => targets.request_database_round(database, now),
        KeyRequest::Encryption { enabled } => Ok(targets.request_encryption(enabled, now)),
    })
    .await
}

/// Defers scheduled rotations by `days` from now, within the limit of the settings, and returns the end of the
/// deferral. 0 days removes a deferral.
///
/// # Errors
/// As [`request`].
pub async fn defer(
    rotator: &Arc<Rotator>,
    serving: &Arc<Serving>,
    days: u32,
    deadline: &Deadline,
) -> Result<String, ServiceError> {
    let situation = current_situation(rotator, serving).await?;
    let Some((_, limit)) = next_due(&situation) else {
        return Err(refuse("there is no scheduled rotation of master keys to defer"));
    };
    let until = match days {
        0 => 0,
        days => serving.now_ms().saturating_add(i64::from(days.min(MAX_DEFERRAL_DAYS)) * DAY_MS).min(limit),
    };
    edit(serving, deadline, |targets| {
        targets.defer(until);
        Ok(())
    })
    .await?;
    Ok(date(until))
}

/// Returns the progress of key operations on all members, as the leader sees it now.
///
/// # Errors
/// This member does not lead.
pub async fn key_work(
    rotator: &Arc<Rotator>,
    serving: &Arc<Serving>,
) -> Result<v1::KeyWorkResponse, ServiceError> {
    let situation = current_situation(rotator, serving).await?;
    let name = |id| serving.engine.databases().name(coffer_keyring::DatabaseId(id));
    let members =
        situation.members.iter().map(|view| member_keys(view.id, view.report.as_ref(), view.answers()));
    Ok(v1::KeyWorkResponse {
        tasks: tasks(&situation, name),
        members: members.collect(),
        notices: notices(&situation),
    })
}

fn member_keys(id: u64, report: Option<&MemberKeysRecord>, reachable: bool) -> v1::MemberKeys {
    let Some(report) = report.cloned() else {
        return v1::MemberKeys { member_id: id, reachable, ..v1::MemberKeys::default() };
    };
    let dropped = |shredded: bool| {
        let states = report.dropped.iter().filter(|state| state.shredded == shredded);
        states.map(|state| state.database_id).collect()
    };
    v1::MemberKeys {
        member_id: id,
        reported: date(report.reported_ms),
        reachable,
        master_version: report.master_version,
        raft_version: report.raft_version,
        encryption_enabled: report.encryption_enabled,
        settings_version: report.settings_version,
        shredded: dropped(true),
        not_shredded: dropped(false),
        may_turn_encryption_off: report.may_turn_encryption_off,
        cmk_arn: report.cmk_arn,
        active_region: report.active_region,
        master_created: report.master_created,
    }
}

async fn current_situation(
    rotator: &Arc<Rotator>,
    serving: &Arc<Serving>,
) -> Result<Situation, ServiceError> {
    // A new replica set gets its first settings shortly after the start, so wait for them.
    for _ in 0..SETTINGS_POLLS {
        if let Some(observation) = observe(rotator, serving).await? {
            return Ok(observation.situation);
        }
        if rotator.keys.access.cmk().is_none() {
            return Err(refuse(
                "the replica set has never had a customer key, so its data is not encrypted: set a key with `coffer kms set-cmk`",
            ));
        }
        tokio::time::sleep(SETTINGS_PAUSE).await;
    }
    Err(refuse("the replica set has no key settings yet: retry in a few seconds"))
}

/// Changes the targets, and retries after conflicts.
async fn edit<T>(
    serving: &Arc<Serving>,
    deadline: &Deadline,
    change: impl Fn(&mut KeyTargets) -> Result<T, TargetsError>,
) -> Result<T, ServiceError> {
    for _ in 0..TRIES {
        linearize(&serving.raft, deadline).await?;
        let (mut targets, seen) = read_targets(&serving.engine)?;
        let answer = change(&mut targets).map_err(|error| refuse(error.to_string()))?;
        let limit = deadline.left().min(WRITE_LIMIT);
        let kind = SystemKind::Targets.number();
        match put(&serving.raft, kind, ONLY, seen, targets.encode(), limit).await {
            Ok(_) => return Ok(answer),
            Err(PutError::Conflict { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(refuse("the key operations were changed concurrently: retry (CK0047)"))
}

fn check_member(serving: &Serving, id: u64) -> Result<(), ServiceError> {
    let known = serving.view().membership().get_node(&id).is_some();
    known.then_some(()).ok_or_else(|| refuse(format!("the replica set has no member {id} (CK0047)")))
}

fn check_encryption(situation: &Situation, enabled: bool) -> Result<(), ServiceError> {
    if enabled {
        return match situation.settings.cmk_arn.as_str() {
            "" => Err(refuse(
                "the replica set has no customer key: set one first, with `coffer kms set-cmk ARN` (CK0047)",
            )),
            _ => Ok(()),
        };
    }
    let members = |wanted: &dyn Fn(Option<&MemberKeysRecord>) -> bool| {
        let ids = situation.members.iter().filter(|member| wanted(member.report.as_ref()));
        ids.map(|member| member.id).collect::<Vec<_>>()
    };
    let unknown = members(&|report| report.is_none());
    if !unknown.is_empty() {
        return Err(refuse(format!(
            "{} has not reported whether it allows disabling encryption (CK0046)",
            members_text(&unknown)
        )));
    }
    let forbid = members(&|report| report.is_some_and(|report| !report.may_turn_encryption_off));
    if !forbid.is_empty() {
        return Err(refuse(format!(
            "the configuration of {} doesn't allow disabling encryption: set encryption.allow_off = true \
             there, and restart (CK0046)",
            members_text(&forbid)
        )));
    }
    Ok(())
}

fn refuse(message: impl Into<String>) -> ServiceError {
    Refusal::not_now(message).into()
}

impl From<ObserveError> for ServiceError {
    fn from(error: ObserveError) -> Self {
        match error {
            ObserveError::Service(error) => error,
            other => Self::internal("look at the members' keys", &other),
        }
    }
}
