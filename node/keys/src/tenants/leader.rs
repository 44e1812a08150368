//! The work that a leader does for tenants during its term: converting the databases that are older than their tenant, probing the
//! keys of idle tenants, and checking that tenants' roles require their external IDs.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::TenantId;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{ConversionSecret, ConvertDatabase, TenantRecord};
use coffer_proto::v1::TenantState;
use coffer_replica::jobs::{Failures, Job, Jobs, Next, Step};
use coffer_replica::system_records::Expect;
use coffer_replica::{PausePoint, ServiceError, Serving, propose_system};
use coffer_verdict::Policy;
use tokio::task::spawn_blocking;

use super::create::random;
use super::external_id::recheck_in_turn;
use super::idle::rewrap_idle;
use super::peer_news::PEER_INTERVAL;
use super::remove::note_converted;
use super::report::list;
use super::store;
use crate::Keys;

/// Starts the leader's jobs for the keys of tenants.
pub fn lead(jobs: &Jobs, keys: &Arc<Keys>, serving: &Arc<Serving>, policy: Policy) {
    let pause = PEER_INTERVAL.min(policy.interval);
    let job = Job::new("tenant_conversions").first_after(pause);
    jobs.start(job, (keys.clone(), serving.clone(), pause), |(keys, serving, pause)| {
        Box::pin(maintain_records(keys, serving, *pause))
    });
    rewrap_idle(jobs, keys, serving, policy.interval);
    recheck_in_turn(jobs, keys, serving, policy.interval);
}

/// Advances conversions, and deletes the records that release 0.2.0 has left. The next step is due after `pause`.
async fn maintain_records(keys: &Keys, serving: &Serving, pause: Duration) -> Step {
    let records = store::read(serving)?;
    let mut failures = Failures::default();
    for (tenant, revision) in records.with_history() {
        let result = if tenant.is_converting && !tenant.is_removed {
            advance_conversion(keys, serving, tenant, *revision).await
        } else if lacks_conversion_secret(serving, tenant) {
            prepare_conversion(serving, tenant).await
        } else if is_left_by_earlier_release(tenant)
            && serving.trusted_now_ms().is_some_and(|now_ms| tenant.kept_until_ms <= now_ms)
        {
            store::delete(serving, &tenant.name, *revision).await
        } else {
            continue;
        };
        failures.note_tenant(&tenant.name, result);
    }
    failures.then(Next::After(pause))
}

/// Release 0.2.0 keeps the record of a removed tenant only while writes to its databases can be retried.
fn is_left_by_earlier_release(tenant: &TenantRecord) -> bool {
    store::is_gone(tenant) && tenant.removed_ms == 0 && tenant.login_seed.is_empty()
}

/// Whether release 0.2.0 has converted the tenant's databases, and this member has the key to protect their earlier backups with.
fn lacks_conversion_secret(serving: &Serving, tenant: &TenantRecord) -> bool {
    tenant.converted_ms != 0
        && !tenant.had_conversion_secret
        && !tenant.is_removed
        && serving.engine.tenants().status(TenantId(tenant.id)).key_version.is_some()
}

/// Records which databases are converted, and the secret that their earlier backups will need.
async fn prepare_conversion(serving: &Serving, tenant: &TenantRecord) -> Result<(), ServiceError> {
    let id = TenantId(tenant.id);
    let engine = serving.engine.clone();
    let secret = random::<32>()?;
    let sealed = spawn_blocking(move || engine.tenants().seal_secret(id, &secret)).await;
    let sealed = sealed.map_err(|error| ServiceError::internal("prepare a conversion", &error))?;
    let sealed = sealed.map_err(|error| ServiceError::from_storage("prepare a conversion", &error))?;
    let prepare = |tenant: &mut TenantRecord| {
        let tenants = serving.engine.tenants();
        let mut databases = Vec::from_iter(tenants.unconverted(tenant).into_iter().map(|(_, id)| id));
        databases.extend(tenants.converted(id));
        note_converted(tenant, &databases);
        let new = ConversionSecret {
            secret: secret.to_vec().into(),
            sealed: Some(sealed.clone()),
            last_chain: None,
        };
        tenant.conversion_secret.get_or_insert(new).last_chain = None;
        tenant.had_conversion_secret = true;
        Ok(())
    };
    store::edit(serving, tenant, prepare).await.map(drop)
}

fn is_prepared(serving: &Serving, tenant: &TenantRecord) -> bool {
    let mut unconverted = serving.engine.tenants().unconverted(tenant).into_iter();
    tenant.conversion_secret.as_ref().is_some_and(|secret| secret.last_chain.is_none())
        && unconverted.all(|(_, id)| tenant.converted_databases.contains(&id.0))
}

async fn advance_conversion(
    keys: &Keys,
    serving: &Serving,
    tenant: &TenantRecord,
    revision: u64,
) -> Result<(), ServiceError> {
    let members = list(keys, serving, &tenant.name).await?.pop().unwrap_or_default().members;
    let all_are = |states: &[TenantState]| {
        !members.is_empty()
            && members.iter().all(|member| member.key_version > 0 && states.contains(&member.state()))
    };
    // A conversion can't be undone, so it waits until all members have the key. Otherwise a member would stop serving the database.
    if !all_are(&[TenantState::Open, TenantState::Converting]) {
        return Ok(());
    } else if !is_prepared(serving, tenant) {
        prepare_conversion(serving, tenant).await?;
    } else if all_are(&[TenantState::Open]) {
        let done = TenantRecord { is_converting: false, converted_ms: serving.now_ms(), ..tenant.clone() };
        store::put(serving, &done, Expect::Revision(revision)).await?;
        store::audit(keys, &tenant.name, "no member can read its earlier databases without its key any more");
        return Ok(());
    }
    let records = store::read(serving)?;
    let Some((tenant, _)) = records.named(&tenant.name).filter(|(now, _)| is_prepared(serving, now)) else {
        return Ok(());
    };
    serving.reach(PausePoint::ConversionPrepared).await;
    for (name, id) in serving.engine.tenants().unconverted(tenant) {
        let conversion = ConvertDatabase { name, database_id: id.0, tenant_id: tenant.id, time_ms: 0 };
        coffer_replica::check(
            propose_system(serving, Action::ConvertDatabase(conversion), store::RAFT_LIMIT).await?,
        )?;
        serving.reach(PausePoint::DatabaseConverted).await;
    }
    Ok(())
}
