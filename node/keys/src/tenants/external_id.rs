//! Checks that a tenant's role in AWS requires the tenant's external ID.
//!
//! Members assume all tenants' roles with one identity, and only the external ID tells AWS for which tenant a member acts. If a role
//! doesn't require that ID, any other tenant can name the role and use its key.
//!
//! Invariants:
//! - A tenant's key is wrapped through such a role only if an operator has named the role, and no other tenant has the role or the key.
//! - A check without a clear result admits no role and ends no alert.
//! - Only the leader checks, so only the leader has the alert.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_aws::{ExternalIdCheck, check_external_id};
use coffer_keyring::TenantId;
use coffer_keyring::kms::{IamArn, KeyName, KmsError, KmsErrorClass, PROBE_LIMIT};
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::Serving;
use coffer_replica::jobs::{Failures, Job, JobError, Jobs, Next, Step};
use tokio::time::{Instant, sleep, timeout};

use super::store;
use crate::Keys;
use crate::alerts::AlertKind;
use crate::cmk::{EncryptionSection, Provider};
use crate::rotation::plan::is_same_key;

/// The error code for a role that doesn't require the external ID. The console explains this code on the tenant's page.
const NOT_REQUIRED: &str = "ExternalIdNotRequired";

/// The most roles that the leader checks in one probe interval: one a second by default. A check takes up to three logins.
const CHECKS_PER_INTERVAL: u32 = 30;

/// Probe intervals between two checks of one role: a day by default.
const RECHECK_INTERVALS: u32 = 2880;

/// Probe intervals until a check is repeated that an outage or throttling has left without a result: an hour by default.
const RETRY_INTERVALS: u32 = 120;

/// Who has named a tenant's key and role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NamedBy {
    /// An operator, who can make sure that the role is the tenant's own.
    Operator,
    /// The holder of the tenant's link, who could name anybody's role.
    Link,
}

impl NamedBy {
    /// Who may have named a key that has not worked yet. The record doesn't say, so a tenant with a link is assumed to have used it.
    pub(super) fn of_pending_key(tenant: &TenantRecord) -> Self {
        if tenant.link_digest.is_empty() { Self::Operator } else { Self::Link }
    }
}

/// Whether the tenant may get its key only if its role requires the external ID. Sends no requests.
pub(super) fn is_mandatory(serving: &Serving, tenant: &TenantRecord, named_by: NamedBy) -> bool {
    let is_shared = || {
        let Ok(records) = store::read(serving) else { return true };
        shares_role_or_key(tenant, records.all().map(|(other, _)| other))
    };
    role_of(tenant).is_some() && (named_by == NamedBy::Link || is_shared())
}

/// Decides whether a tenant may get the key and the role in its record.
///
/// # Errors
/// The role must require the external ID, and either doesn't, or could not be checked.
pub(super) async fn admit(
    keys: &Keys,
    serving: &Serving,
    tenant: &TenantRecord,
    named_by: NamedBy,
) -> Result<(), KmsError> {
    if is_mandatory(serving, tenant, named_by) { check(keys, tenant).await } else { Ok(()) }
}

/// Whether `error` says that a role doesn't require the external ID.
pub(super) fn is_not_required(error: &KmsError) -> bool {
    error.code == NOT_REQUIRED
}

/// Checks the role of a tenant that has a key, and raises or ends the tenant's alert.
///
/// # Errors
/// The check has no result. The alert then stays as it is.
pub(super) async fn recheck(keys: &Keys, serving: &Serving, tenant: &TenantRecord) -> Result<(), KmsError> {
    let text = match check(keys, tenant).await {
        Ok(()) => None,
        Err(error) if is_not_required(&error) => {
            Some(format!("another tenant could use the key of the tenant {}: {}", tenant.name, error.message))
        }
        Err(error) => return Err(error),
    };
    let mut alerts = keys.tenants.alerts.lock();
    // A member that has stopped leading during the check would never end the alert.
    if serving.with_view(|raft| raft.leads()) {
        alerts.set(AlertKind::TenantRoleUnprotected, TenantId(tenant.id), &tenant.name, text);
        alerts.publish(&keys.alerts);
    }
    Ok(())
}

/// Starts the leader's job that checks each tenant's role once when the term begins or the role is new, and then daily. `interval` is the
/// probe interval.
pub(super) fn recheck_in_turn(jobs: &Jobs, keys: &Arc<Keys>, serving: &Arc<Serving>, interval: Duration) {
    let checks =
        RoleChecks { keys: keys.clone(), serving: serving.clone(), interval, schedule: Schedule::default() };
    jobs.start(Job::new("tenant_roles").stuck_after(Duration::from_hours(1)), checks, |checks| {
        Box::pin(checks.step())
    });
}

/// The state of the job that checks the tenants' roles.
struct RoleChecks {
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    interval: Duration,
    schedule: Schedule,
}

impl RoleChecks {
    /// Checks the roles that are due in this interval.
    async fn step(&mut self) -> Step {
        let (began, interval) = (Instant::now(), self.interval);
        let records = store::read(&self.serving)?;
        let tenants: HashMap<TenantId, &TenantRecord> = records
            .all()
            .map(|(tenant, _)| (TenantId(tenant.id), tenant))
            .filter(|(_, tenant)| {
                tenant.key_version > 0 && !store::is_gone(tenant) && role_of(tenant).is_some()
            })
            .collect();
        end_alerts(&self.keys, |id| !tenants.contains_key(&id));
        let mut failures = Failures::default();
        for tenant in self.schedule.due(&tenants, began) {
            sleep(interval / CHECKS_PER_INTERVAL).await;
            let result = recheck(&self.keys, &self.serving, tenant).await;
            self.schedule.note(tenant, Instant::now() + interval * intervals_after(&result));
            // The monitor of the tenant's key uses the same role, and raises the alerts.
            failures
                .note_tenant(&tenant.name, result.map_err(|error| JobError::new(error).alerted_elsewhere()));
        }
        failures.then(Next::After(interval.saturating_sub(began.elapsed())))
    }
}

/// How many probe intervals lie between a check with this result and the next check of the same role.
fn intervals_after(result: &Result<(), KmsError>) -> u32 {
    match result {
        Err(error) if error.class != KmsErrorClass::Denied => RETRY_INTERVALS,
        // A denial is a revocation, which can last for months.
        _ => RECHECK_INTERVALS,
    }
}

/// Asks STS whether the tenant's role requires the external ID. Succeeds also for a tenant without a role.
async fn check(keys: &Keys, tenant: &TenantRecord) -> Result<(), KmsError> {
    let config = keys.access.config();
    let Some(role) = role_of(tenant).filter(|_| config.provider == Provider::Aws) else { return Ok(()) };
    let key = KeyName::parse(&tenant.key)
        .map_err(|error| KmsError::misconfigured("TenantMisconfigured", error.to_string()))?;
    let section = EncryptionSection {
        role_arn: role.to_owned(),
        external_id: tenant.external_id.clone(),
        require_private_network: keys.access.requires_private_network(),
        ..config.clone()
    };
    let shared = keys.tenants.shared_aws(section.require_private_network);
    let attempts = check_external_id(section.aws(keys.member.identity().member_id), shared, key.region());
    let timed_out = |_| KmsError::from_code("TimeoutError", "STS took too long to answer").of_credentials();
    let how = match timeout(PROBE_LIMIT, attempts).await.map_err(timed_out)?? {
        ExternalIdCheck::Required => return Ok(()),
        ExternalIdCheck::AcceptsNone => "without an external ID",
        ExternalIdCheck::AcceptsWrong => "with a wrong external ID",
    };
    let message = format!(
        "members can assume the role {role} {how}. Each statement of its trust policy that allows them sts:AssumeRole must require \
         the tenant's external ID, with StringEquals on sts:ExternalId"
    );
    Err(KmsError::misconfigured(NOT_REQUIRED, message))
}

/// The ARN of the tenant's role in AWS, if the tenant has a role.
pub(super) fn role_of(tenant: &TenantRecord) -> Option<&str> {
    tenant.login.as_ref().map(|login| login.aws_role_arn.as_str()).filter(|role| !role.is_empty())
}

/// Whether another tenant has named the role or the key of `tenant`. A former key counts too, because it may still decrypt backups.
fn shares_role_or_key<'a>(tenant: &TenantRecord, all: impl Iterator<Item = &'a TenantRecord>) -> bool {
    let parsed_role = |tenant: &TenantRecord| IamArn::parse_role(role_of(tenant)?).ok();
    let Some(role) = parsed_role(tenant) else { return false };
    all.filter(|other| other.id != tenant.id && !store::is_gone(other)).any(|other| {
        let mut keys = other.former_keys.iter().map(|former| &former.key).chain([&other.key]);
        parsed_role(other).is_some_and(|other| other.is_same_role(&role))
            || keys.any(|key| is_same_key(key, &tenant.key))
    })
}

/// Ends the alerts of the tenants that `is_over` selects.
fn end_alerts(keys: &Keys, is_over: impl Fn(TenantId) -> bool) {
    let mut alerts = keys.tenants.alerts.lock();
    for (id, _) in alerts.of_kind(AlertKind::TenantRoleUnprotected).into_iter().filter(|(id, _)| is_over(*id))
    {
        alerts.set(AlertKind::TenantRoleUnprotected, id, "", None);
    }
    alerts.publish(&keys.alerts);
}

/// Ends this member's alerts about roles when its term as leader ends. The next leader raises its own alerts.
impl Drop for RoleChecks {
    fn drop(&mut self) {
        end_alerts(&self.keys, |_| true);
    }
}

/// When each tenant's role is checked next.
#[derive(Default)]
struct Schedule(HashMap<TenantId, NextCheck>);

struct NextCheck {
    /// The role that was checked last. Another role is due at once.
    role: String,
    due: Instant,
}

impl Schedule {
    /// Returns the `tenants` to check in this interval, and forgets all tenants that are not listed. Unchecked roles come first, in the
    /// random order of the map, so that frequent elections don't leave out the same roles every time.
    fn due<'a>(
        &mut self,
        tenants: &HashMap<TenantId, &'a TenantRecord>,
        now: Instant,
    ) -> Vec<&'a TenantRecord> {
        self.0.retain(|id, next| {
            tenants.get(id).is_some_and(|tenant| role_of(tenant) == Some(next.role.as_str()))
        });
        let with_time = tenants.iter().map(|(id, tenant)| (self.0.get(id).map(|next| next.due), *tenant));
        let mut due = Vec::from_iter(with_time.filter(|(due, _)| due.is_none_or(|due| due <= now)));
        due.sort_by_key(|(due, _)| *due);
        due.into_iter().take(CHECKS_PER_INTERVAL as usize).map(|(_, tenant)| tenant).collect()
    }

    fn note(&mut self, tenant: &TenantRecord, due: Instant) {
        let role = role_of(tenant).unwrap_or_default().to_owned();
        self.0.insert(TenantId(tenant.id), NextCheck { role, due });
    }
}

#[cfg(test)]
mod tests {
    use coffer_proto::v1::{FormerTenantKey, TenantLogin};

    use super::*;

    const INTERVAL: Duration = Duration::from_secs(30);

    fn key(number: u64) -> String {
        format!("arn:aws:kms:eu-central-1:111122223333:key/mrk-{number:032x}")
    }

    fn tenant(id: u64, key_number: u64, role: &str) -> TenantRecord {
        let aws_role_arn = format!("arn:aws:iam::111122223333:role/{role}");
        let login = Some(TenantLogin { aws_role_arn, ..TenantLogin::default() });
        TenantRecord { id, key: key(key_number), login, ..TenantRecord::default() }
    }

    #[test]
    fn another_spelling_of_a_role_and_a_former_key_count_as_shared() {
        let former_keys = vec![FormerTenantKey { key: key(9), replaced_ms: 1 }];
        let all = [TenantRecord { former_keys, ..tenant(1, 1, "acme") }];
        for (new, is_shared) in [
            (tenant(1, 1, "acme"), false),
            (tenant(2, 2, "globex"), false),
            (tenant(2, 2, "path/ACME"), true),
            (tenant(2, 1, "globex"), true),
            (tenant(2, 9, "globex"), true),
        ] {
            assert_eq!(shares_role_or_key(&new, all.iter()), is_shared, "{} {:?}", new.key, role_of(&new));
        }
    }

    #[test]
    fn each_role_is_checked_once_a_day_few_at_a_time_and_a_changed_role_at_once() {
        let records = Vec::from_iter((0..100).map(|id| tenant(id, id, "first")));
        let mut tenants = HashMap::from_iter(records.iter().map(|tenant| (TenantId(tenant.id), tenant)));
        let mut schedule = Schedule::default();
        let mut now = Instant::now();
        let mut checks = vec![0; records.len()];
        for _ in 0..2 * RECHECK_INTERVALS {
            let due = schedule.due(&tenants, now);
            assert!(due.len() <= CHECKS_PER_INTERVAL as usize);
            for tenant in due {
                checks[tenant.id as usize] += 1;
                schedule.note(tenant, now + INTERVAL * intervals_after(&Ok(())));
            }
            now += INTERVAL;
        }
        assert!(checks.iter().all(|count| *count == 2), "{checks:?}");

        let changed = tenant(7, 7, "second");
        tenants.insert(TenantId(7), &changed);
        assert_eq!(
            Vec::from_iter(schedule.due(&tenants, now - INTERVAL).iter().map(|tenant| tenant.id)),
            [7]
        );
    }

    #[test]
    fn a_check_without_a_result_is_repeated_within_an_hour_unless_the_role_is_revoked() {
        let after = |code| INTERVAL * intervals_after(&Err(KmsError::from_code(code, "")));
        assert_eq!([after("Throttling"), after("TimeoutError")], [Duration::from_hours(1); 2]);
        assert_eq!(after("AccessDenied"), Duration::from_hours(24));
    }
}
