//! Takes a tenant's databases out of the backups.

use coffer_archive::{ArchiveError, Target};
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::Serving;
use coffer_storage::{Engine, TEMPORARY_PREFIX, TenantRecords};
use tokio::sync::mpsc;

use crate::backups::Backups;
use crate::error::{Result, refuse};
use crate::extract::secret_opener;
use crate::record;
use crate::replay::replay;
use crate::scratch::Scratch;
use crate::staging::{Piece, send_collection};

/// A tenant's databases as they were at one moment.
pub(super) struct PastState {
    scratch: Scratch,
    /// Each with the name that it is restored under. There is at least one.
    pub(super) databases: Vec<(DatabaseId, String)>,
    pub(super) log_index: u64,
}

impl PastState {
    /// Reads only this tenant's databases, the admin database and the log. Blocks.
    pub(super) fn read(
        backups: &Backups,
        serving: &Serving,
        tenant: &TenantRecord,
        (target, suffix): (Target, &str),
        is_cancelled: impl Fn() -> bool,
    ) -> Result<Self> {
        let live = &serving.engine;
        let record = record::read(&serving.engine)?;
        let catalog = backups.catalog(&record)?;
        let plan = catalog.plan(target)?;
        let chain = plan.chain.open(&backups.cmks(&record))?.with_tenant_keys(secret_opener(live));
        let scratch = Scratch::new(&live.databases().temporary_dir())?;
        // A restore beside the present databases leaves out the copies that an earlier one has made.
        let wanted_name = |engine: &Engine, id| {
            engine.databases().name(id).filter(|name| {
                TenantRecords::covers(tenant, name) && (suffix.is_empty() || !name.ends_with(suffix))
            })
        };
        let proceed = |_| match is_cancelled() {
            true => Err(ArchiveError::Cancelled.into()),
            false => scratch.check_room(live.databases().space().reserve()),
        };
        let state = replay(
            &plan,
            &chain,
            &scratch.restoration,
            |engine, id, _| wanted_name(engine, id).is_some(),
            proceed,
        )?;
        let restored = scratch.restoration.engine();
        let mut databases = Vec::new();
        for id in restored.databases().ids() {
            let Some(name) = wanted_name(restored, id) else { continue };
            if state.lacking.contains(&id) {
                return Err(refuse(format!(
                    "the backups lack the database {name} as of then, because it was shredded or dropped: choose another moment"
                )));
            }
            // The name may have been somebody else's then.
            let owner = restored.databases().tenant_of(id);
            if owner.map_or_else(
                || tenant.converted_databases.contains(&id.0),
                |owner| owner == TenantId(tenant.id),
            ) {
                databases.push((id, name + suffix));
            }
        }
        if databases.is_empty() {
            return Err(refuse(format!(
                "the tenant had no database at log index {}: choose another moment",
                state.index
            )));
        }
        Ok(Self { scratch, databases, log_index: state.index })
    }

    /// Sends all collections. Blocks.
    pub(super) fn send(&self, live: &Engine, pieces: &mpsc::Sender<Piece>) -> Result<()> {
        let restored = &self.scratch.restoration;
        for (id, to) in &self.databases {
            restored.unlock(*id, live)?;
            for collection in restored.engine().catalogs().list_collections(*id)? {
                if !collection.name.starts_with(TEMPORARY_PREFIX) {
                    send_collection(restored, (*id, &collection.name), (to, &collection.name), pieces)?;
                }
            }
            restored.lock(*id)?;
        }
        Ok(())
    }
}
