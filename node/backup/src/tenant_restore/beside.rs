//! Creates and removes the *copies* that a restore puts beside a tenant's present databases.

use coffer_commands::tenants::await_opening;
use coffer_keyring::DatabaseId;
use coffer_keys::tenants::{copies, store};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{DropDatabase, TenantRecord};
use coffer_replica::{Deadline, Serving, propose_system};
use coffer_storage::TEMPORARY_PREFIX;

use crate::backups::Backups;
use crate::error::{Result, refuse};
use crate::record::RAFT_LIMIT;
use crate::staging::{ENTRY_LIMIT, Staging};

/// The databases that one restore has created for its copies.
#[derive(Default)]
pub(super) struct NewCopies(Vec<DatabaseId>);

impl NewCopies {
    /// Creates empty databases with these `names` under the tenant's key, and records them as the tenant's copies.
    pub(super) async fn create(
        &mut self,
        (backups, serving): (&Backups, &Serving),
        staging: &Staging,
        tenant: &TenantRecord,
        names: &[String],
    ) -> Result<()> {
        copies::claim_names(serving, tenant, names).await?;
        for name in names {
            await_opening(&backups.commands, name, &Deadline::after(ENTRY_LIMIT)).await?;
            if let Some(existing) = serving.engine.databases().id(name)
                && has_collections(serving, existing)?
            {
                return Err(refuse(format!(
                    "the database {name} exists: choose another suffix, or drop it first"
                )));
            }
        }
        for name in names {
            self.0.push(staging.database_or_new(name).await?);
        }
        Ok(copies::mark(serving, tenant, &self.0, true).await?)
    }

    /// Drops the databases after a failed restore. A database into which a client has written stays, and is no longer a copy.
    pub(super) async fn discard(&self, serving: &Serving, tenant: &TenantRecord) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        copies::mark(serving, tenant, &self.0, false).await?;
        for id in &self.0 {
            if let Some(name) = serving.engine.databases().name(*id)
                && !has_collections(serving, *id)?
            {
                let drop =
                    DropDatabase { name, database_id: id.0, keep_sessions: true, ..DropDatabase::default() };
                propose_system(serving, Action::DropDatabase(drop), RAFT_LIMIT).await?;
            }
        }
        Ok(())
    }
}

fn has_collections(serving: &Serving, database: DatabaseId) -> Result<bool> {
    let collections = serving.engine.catalogs().list_collections(database)?;
    Ok(collections.iter().any(|collection| !collection.name.starts_with(TEMPORARY_PREFIX)))
}

/// Removes the names of dropped copies from all tenants' records. No restore of a tenant may be running.
pub(super) async fn forget_dropped(serving: &Serving) -> Result<()> {
    let records = store::read(serving)?;
    let outdated =
        records.all().map(|(tenant, _)| tenant).filter(|tenant| copies::has_dropped(serving, tenant));
    for tenant in Vec::from_iter(outdated) {
        copies::forget_dropped(serving, tenant).await?;
    }
    Ok(())
}
