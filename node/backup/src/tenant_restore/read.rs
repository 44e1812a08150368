//! Reads a tenant's databases from the backups into a scratch directory, and sends their collections to the
//! staging task.

use coffer_archive::{ArchiveError, Target};
use coffer_document::MAX_DATABASE_NAME_BYTES;
use coffer_keyring::{DatabaseId, TenantId};
use coffer_keys::tenants::copies::is_copy;
use coffer_proto::internal::v1::TenantRecord;
use coffer_storage::{Engine, TEMPORARY_PREFIX, TenantRecords};

use crate::backups::Backups;
use crate::error::{Result, refuse};
use crate::extract::secret_opener;
use crate::history::HistoricId;
use crate::record;
use crate::scratch::{Scratch, ScratchHost};
use crate::staging::PieceSender;

/// A tenant's databases as of one moment, in a scratch directory. Leaves out the copies that earlier restores
/// had made beside the tenant's databases.
pub(super) struct PastState {
    scratch: Scratch,
    /// The id of each database in the scratch directory, and the name to restore the database under.
    pub(super) databases: Vec<(DatabaseId, String)>,
    pub(super) log_index: u64,
}

impl PastState {
    /// Restores the tenant's state at `target` into a scratch directory. `suffix` is added to the names of the databases. Reads only this
    /// tenant's databases, the admin database and the log. Blocks.
    pub(super) fn read(
        backups: &Backups,
        host: &ScratchHost,
        tenant: &TenantRecord,
        target: Target,
        suffix: &str,
    ) -> Result<Self> {
        let live = &host.engine;
        let record = record::read(live)?;
        let catalog = backups.catalog_for(&record, target, &host.retries())?;
        let plan = catalog.plan(target)?;
        let chain = plan.chain.open(&backups.cmks(&record))?.with_tenant_keys(secret_opener(live));
        let scratch = Scratch::on_host(&live.databases().temporary_dir(), Some(host))?;
        // Select databases by their owner at the restored moment, because the tenant's patterns may have
        // changed since.
        let is_own = |id: HistoricId, owner: Option<TenantId>| {
            let is_converted = || id.live().is_some_and(|id| tenant.converted_databases.contains(&id.0));
            owner.map_or_else(is_converted, |owner| owner.0 == tenant.id)
        };
        // Release 0.2.0 did not list the databases that it converted. In a backup from before such a
        // conversion, only the name shows that a database may be the tenant's.
        let may_be_own = |id: HistoricId, name: &str, owner: Option<TenantId>| {
            is_own(id, owner) || (owner.is_none() && TenantRecords::covers(tenant, name))
        };
        let loaded = scratch.load(&plan, &chain, may_be_own)?;
        let log_index = loaded.state.index;

        let restored = scratch.restoration.engine();
        let past_records = restored.system().tenants()?;
        let past_tenant = past_records.with_id(tenant.id).map(|(past, _)| past);
        let mut past = Vec::new();
        for id in restored.databases().ids() {
            let Some(name) = restored.databases().name(id) else { continue };
            if past_tenant.is_some_and(|past| is_copy(past, id)) {
                continue;
            } else if loaded.erased.contains(&id) {
                if is_own(scratch.identify(id), scratch.owner(id, &name)?) {
                    return Err(ArchiveError::Cancelled.into());
                }
            } else if loaded.state.lacking.contains(&id) {
                return Err(refuse(format!(
                    "the backups lack the database {name} as of then, because it was shredded or dropped: choose another moment"
                )));
            } else if is_own(scratch.identify(id), restored.databases().tenant_of(id)) {
                past.push((id, name));
            }
        }
        if past.is_empty() {
            return Err(refuse(format!(
                "the tenant had no database at log index {log_index}: choose another moment"
            )));
        }
        if let Some((_, name)) =
            past.iter().find(|(_, name)| name.len() + suffix.len() > MAX_DATABASE_NAME_BYTES)
        {
            return Err(refuse(format!(
                "with this suffix, the name of the database {name} would have more than {MAX_DATABASE_NAME_BYTES} bytes: {}",
                match MAX_DATABASE_NAME_BYTES.saturating_sub(name.len()) {
                    0 => "restore in place, or give that database a shorter name of the tenant with `coffer restore --as`".to_owned(),
                    room => format!("choose a suffix of up to {room} bytes with --beside=SUFFIX"),
                }
            )));
        }
        let databases = past.into_iter().map(|(id, name)| (id, name + suffix)).collect();
        let state = Self { scratch, databases, log_index };
        if suffix.is_empty() {
            state.check_names(live, tenant)?;
        }
        Ok(state)
    }

    /// Checks that each database with collections can be restored in place: the tenant's patterns must still
    /// cover the name, and no restored copy may have taken the name.
    fn check_names(&self, live: &Engine, tenant: &TenantRecord) -> Result<()> {
        for (id, name) in &self.databases {
            let why = if !TenantRecords::covers(tenant, name) {
                "which its patterns no longer cover: add that name with `coffer tenant set --databases`, or restore with --beside"
            } else if live.databases().id(name).is_some_and(|present| is_copy(tenant, present)) {
                "whose name now belongs to a restored copy: drop that copy first"
            } else {
                continue;
            };
            if self.with_collections(*id, live, |collections| Ok(!collections.is_empty()))? {
                return Err(refuse(format!(
                    "at log index {} the tenant had the database {name}, {why}",
                    self.log_index
                )));
            }
        }
        Ok(())
    }

    /// Sends the collections of all databases to `pieces`, and then deletes the scratch directory. Blocks.
    pub(super) fn send(self, live: &Engine, pieces: &PieceSender) -> Result<()> {
        for (id, to_database) in &self.databases {
            self.with_collections(*id, live, |collections| {
                collections.iter().try_for_each(|name| {
                    pieces.send_collection(&self.scratch.restoration, (*id, name), (to_database, name))
                })
            })?;
        }
        Ok(())
    }

    /// Runs `read` with the names of a database's collections, while that database is unlocked.
    fn with_collections<T>(
        &self,
        database: DatabaseId,
        live: &Engine,
        read: impl FnOnce(&[String]) -> Result<T>,
    ) -> Result<T> {
        let restored = &self.scratch.restoration;
        restored.unlock(database, live)?;
        let all = restored.engine().catalogs().list_collections(database)?;
        let names = all.into_iter().map(|collection| collection.name);
        let result = read(&Vec::from_iter(names.filter(|name| !name.starts_with(TEMPORARY_PREFIX))))?;
        restored.lock(database)?;
        Ok(result)
    }
}
