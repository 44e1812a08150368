//! Removes a tenant.
//!
//! The tenant's record stays. The record keeps the tenant's database names refused, and contains the key with which a
//! restore can bring the tenant back.

use std::time::Duration;

use coffer_document::ErrorCode;
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{DropDatabase, TenantRecord};
use coffer_proto::v1::{RemoveTenantRequest, RemoveTenantResponse};
use coffer_replica::{Deadline, PausePoint, Refusal, ServiceError, Serving, propose_system};
use coffer_storage::TenantRecords;
use tokio::time::Instant;

use super::calls::find_listed;
use super::leaving_names::{self, Logins};
use super::store;
use crate::Keys;

/// How long drivers may retry a write: as long as a session lasts.
const RETRY_WINDOW_MS: i64 = 31 * 60 * 1000;

/// How long a removal waits for the databases of an idle tenant to open.
const OPENING_WAIT: Duration = Duration::from_secs(3);

/// Removes a tenant. A retry completes a removal that was interrupted.
///
/// # Errors
/// This member doesn't lead, or the tenant has databases that are not to be dropped.
pub async fn remove(
    keys: &Keys,
    logins: &dyn Logins,
    serving: &Serving,
    request: RemoveTenantRequest,
    deadline: &Deadline,
) -> Result<RemoveTenantResponse, ServiceError> {
    let (tenant, _) = find_listed(serving, &request.name, deadline).await?;
    if let Some((database, _)) =
        store::databases(serving, &tenant).first().filter(|_| !request.drop_databases)
    {
        let why = format!("the tenant has databases, such as {database}: drop them, or add --drop-databases");
        return Err(Refusal::not_now(why).into());
    }
    let (tenant, dropped_databases) = match request.drop_databases {
        true => drop_databases(serving, &tenant).await?,
        false => (tenant, Vec::new()),
    };
    let refused_until_ms = if tenant.kept_until_ms > serving.now_ms() { tenant.kept_until_ms } else { 0 };
    leaving_names::edit(logins, serving, &tenant, |tenant| {
        mark_removed(serving, tenant);
        Ok(())
    })
    .await?;
    store::audit(keys, &tenant.name, format!("removed, with {} databases", dropped_databases.len()));
    Ok(RemoveTenantResponse { dropped_databases, refused_until_ms })
}

/// Whether this member has locked a tenant because the tenant's key service has denied the key.
pub async fn is_revoked(serving: &Serving, tenant: &TenantRecord) -> bool {
    await_opening(serving, tenant).await;
    let refusal = |(name, _): &(String, DatabaseId)| serving.engine.tenants().refusal(name);
    store::databases(serving, tenant)
        .first()
        .and_then(refusal)
        .is_some_and(|error| error.code == ErrorCode::TenantKeyRevoked as i32)
}

async fn await_opening(serving: &Serving, tenant: &TenantRecord) {
    let until = Instant::now() + OPENING_WAIT;
    for (name, _) in store::databases(serving, tenant) {
        serving.engine.tenants().await_opening(&name, until).await;
    }
}

/// Refuses a tenant's requests permanently. No client's write follows in the log, so any later index has the tenant's
/// last state. Returns the tenant's record, and whether any of the tenant's databases is locked.
///
/// # Errors
/// This member doesn't lead.
pub async fn begin_removal(
    serving: &Serving,
    tenant: &TenantRecord,
) -> Result<(TenantRecord, bool), ServiceError> {
    await_opening(serving, tenant).await;
    // A locked database can't report which writes it has applied. Keep the name refused while drivers may retry, so
    // that no retried write reaches a new database of the same name.
    let is_locked = serving.engine.tenants().status(TenantId(tenant.id)).locked > 0;
    let close = |tenant: &mut TenantRecord| {
        tenant.is_removed = true;
        tenant.kept_until_ms =
            if is_locked { serving.now_ms() + RETRY_WINDOW_MS } else { tenant.kept_until_ms };
        Ok(())
    };
    Ok((store::edit(serving, tenant, close).await?.0, is_locked))
}

/// Refuses a tenant's requests permanently, and drops the tenant's databases. An erasure also drops the databases that
/// await conversion. Returns the tenant's record, and the names of the dropped databases.
///
/// # Errors
/// This member doesn't lead, or the tenant was locked meanwhile. A retry drops the rest.
pub async fn drop_databases(
    serving: &Serving,
    tenant: &TenantRecord,
) -> Result<(TenantRecord, Vec<String>), ServiceError> {
    let tenants = serving.engine.tenants();
    let (tenant, even_if_locked) = begin_removal(serving, tenant).await?;
    // An erasure also covers the tenant's databases that are not yet converted to the tenant's key.
    let is_being_erased = store::has_erasure_begun(&tenant);
    let plain =
        if is_being_erased && tenant.removed_ms == 0 { tenants.unconverted(&tenant) } else { Vec::new() };
    let converted = Vec::from_iter(
        tenants.converted(TenantId(tenant.id)).into_iter().chain(plain.iter().map(|(_, id)| *id)),
    );
    let note = |tenant: &mut TenantRecord| {
        note_last_state(serving, tenant);
        note_converted(tenant, &converted);
        Ok(())
    };
    let (tenant, _) = store::edit(serving, &tenant, note).await?;
    let mut dropped = Vec::new();
    for (name, id) in store::databases(serving, &tenant).into_iter().chain(plain) {
        let drop = DropDatabase {
            name: name.clone(),
            database_id: id.0,
            keep_sessions: true,
            state: None,
            even_if_locked,
            only_if_empty: false,
        };
        coffer_replica::check(propose_system(serving, Action::DropDatabase(drop), store::RAFT_LIMIT).await?)?;
        dropped.push(name);
        serving.reach(PausePoint::TenantDatabaseDropped).await;
    }
    Ok((tenant, dropped))
}

/// Completes the removal of a tenant that has no database left. A tenant that never had a key loses its patterns, unless it is erased.
pub fn mark_removed(serving: &Serving, tenant: &mut TenantRecord) {
    if tenant.removed_ms != 0 {
        return;
    }
    note_last_state(serving, tenant);
    tenant.is_removed = true;
    tenant.removed_ms = serving.now_ms();
    tenant.is_converting = false;
    tenant.is_returning = false;
    forget_unconverted(serving, tenant);
    // A tenant without a key never had data, so the names need not stay refused.
    if tenant.key_version == 0 && tenant.erasure.is_none() {
        tenant.databases.clear();
    }
}

/// Records the log index of the tenant's last state, unless an index is already set. After an interrupted removal or a
/// failed restore, the index from before the first drop must stay.
fn note_last_state(serving: &Serving, tenant: &mut TenantRecord) {
    if tenant.removed_index == 0 {
        tenant.removed_index = serving.engine.databases().published_index();
    }
}

pub(super) fn note_converted(tenant: &mut TenantRecord, databases: &[DatabaseId]) {
    tenant.converted_databases.extend(databases.iter().map(|id| id.0));
    tenant.converted_databases.sort_unstable();
    tenant.converted_databases.dedup();
}

/// Removes from a tenant's list of converted databases the databases whose conversion was planned, but will not happen.
pub(super) fn forget_unconverted(serving: &Serving, tenant: &mut TenantRecord) {
    let databases = serving.engine.databases();
    let mut converted = std::mem::take(&mut tenant.converted_databases);
    converted.retain(|id| {
        let is_claimed = |name: String| tenant.removed_ms == 0 && TenantRecords::covers(tenant, &name);
        databases.name(DatabaseId(*id)).is_none_or(is_claimed)
    });
    tenant.converted_databases = converted;
}
