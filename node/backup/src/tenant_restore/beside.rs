//! Creates and removes the *copies* that a restore puts beside a tenant's present databases.

use coffer_commands::tenants::await_opening;
use coffer_keyring::DatabaseId;
use coffer_keys::tenants::{copies, store};
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::{Deadline, Serving};
use coffer_storage::TEMPORARY_PREFIX;

use crate::backups::Backups;
use crate::error::{Result, refuse};
use crate::staging::{ENTRY_LIMIT, Staging};

/// Creates empty databases with these `names` under the tenant's key, records them as the tenant's copies, and returns their ids.
/// `ordered_index` is the log index at which the restore was ordered.
pub(super) async fn create_copies(
    (backups, serving): (&Backups, &Serving),
    staging: &Staging,
    tenant: &TenantRecord,
    names: &[String],
    ordered_index: u64,
) -> Result<Vec<DatabaseId>> {
    copies::claim_names(serving, tenant, names).await?;
    for name in names {
        await_opening(&backups.commands, name, &Deadline::after(ENTRY_LIMIT)).await?;
        let Some(existing) = serving.engine.databases().id(name) else { continue };
        // An earlier leader may have created the database for this restore. An older one is the tenant's own, even while it is empty.
        let may_be_copy = existing.0 > ordered_index || copies::is_copy(tenant, existing);
        if !may_be_copy || has_collections(serving, existing)? {
            return Err(refuse(format!(
                "the database {name} exists: choose another suffix, or drop it first"
            )));
        }
    }
    let mut created = Vec::with_capacity(names.len());
    for name in names {
        created.push(staging.database_or_new(name).await?);
    }
    copies::mark(serving, tenant, &created, true).await?;
    Ok(created)
}

fn has_collections(serving: &Serving, database: DatabaseId) -> Result<bool> {
    let collections = serving.engine.catalogs().list_collections(database)?;
    Ok(collections.iter().any(|collection| !collection.name.starts_with(TEMPORARY_PREFIX)))
}

/// Removes the names of dropped copies from all tenants' records. No restore of a tenant may be running.
pub(super) async fn forget_dropped(backups: &Backups, serving: &Serving) -> Result<()> {
    let records = store::read(serving)?;
    let outdated = records
        .with_history()
        .map(|(tenant, _)| tenant)
        .filter(|tenant| copies::has_dropped(serving, tenant));
    for tenant in Vec::from_iter(outdated) {
        copies::forget_dropped(&*backups.commands.access, serving, tenant).await?;
    }
    Ok(())
}
