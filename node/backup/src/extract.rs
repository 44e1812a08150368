//! Restores one database into a scratch directory. If what is wanted no longer exists, finds its last state.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;

use coffer_archive::{
    ArchiveError, Catalog, Chain, Cmks, LogReader, Manifest, RestorePlan, SecretOpener, Target, time_text,
};
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{Effects, EntryKind};
use coffer_storage::{Engine, StorageError, TEMPORARY_PREFIX};

use crate::changes::catalog_change;
use crate::error::{BackupError, Result};
use crate::replay::replay;
use crate::scratch::Scratch;

/// Most drops between two backups that are tried. The last one is the right one, unless it found nothing to drop.
const MAX_DROPS: usize = 16;

/// What to take out of the backups.
pub struct Extract<'a> {
    /// The backups.
    pub catalog: &'a Catalog,
    /// Their keys.
    pub cmks: &'a Cmks,
    /// Where scratch directories are created.
    pub parent: &'a Path,
    /// The database's name.
    pub database: &'a str,
    /// Empty: all its collections.
    pub collection: &'a str,
    /// The member whose keys decrypt the databases of tenants, if this is one.
    pub live: Option<&'a Arc<Engine>>,
    /// Asked often: whether the work has lost its purpose.
    pub is_cancelled: &'a dyn Fn() -> bool,
}

/// A restored database that has what was wanted.
pub struct Extracted {
    /// Where it is.
    pub scratch: Scratch,
    /// Its id there.
    pub database: DatabaseId,
    /// The tenant whose database it was then, or has become since.
    pub tenant: Option<TenantId>,
    /// The wanted collections; at least one.
    pub collections: Vec<String>,
    /// The log index of this state.
    pub index: u64,
    /// For the user, if this is not the state that was asked for.
    pub note: Option<String>,
}

/// Why a state doesn't have what is wanted.
struct Absent {
    what: &'static str,
    index: u64,
}

impl Extract<'_> {
    /// Restores `target`. For [`Target::Latest`], that is the last state in which the database or collection exists. Blocks.
    ///
    /// # Errors
    /// As [`replay`], or the backups don't have it.
    pub fn at(&self, target: Target) -> Result<Extracted> {
        let plan = self.catalog.plan(target)?;
        let Absent { what, index } = match self.restore(&plan)? {
            Ok(extracted) => return Ok(extracted),
            Err(absent) => absent,
        };
        let why = match (target == Target::Latest).then(|| self.last_state(plan.to_index)) {
            Some(Ok(Some(extracted))) => return Ok(extracted),
            Some(Ok(None)) => format!("no backup has a {what} of this name"),
            Some(Err(BackupError::Archive(
                error @ (ArchiveError::Kms { .. } | ArchiveError::Unaccepted(_)),
            ))) => {
                format!(
                    "there is no such {what} at log index {index}, and older backups can't be searched: {error}"
                )
            }
            Some(Err(error)) => return Err(error),
            None => format!("there is no such {what} at log index {index}: choose another time with --at"),
        };
        Err(ArchiveError::Refused(why).into())
    }

    fn restore(&self, plan: &RestorePlan<'_>) -> Result<Result<Extracted, Absent>> {
        let chain = plan.chain.open(self.cmks)?;
        let scratch = Scratch::new(self.parent)?;
        let chain =
            self.live.map_or_else(|| chain.clone(), |live| chain.with_tenant_keys(secret_opener(live)));
        let reserve = self.live.map_or(0, |live| live.databases().space().reserve());
        let proceed = |_| self.proceed().and_then(|()| scratch.check_room(reserve));
        let wanted = |engine: &Engine, id, _| engine.databases().id(self.database) == Some(id);
        let state = replay(plan, &chain, &scratch.restoration, wanted, proceed)?;
        let engine = scratch.restoration.engine();
        let index = state.index;
        let Some(database) = engine.databases().id(self.database) else {
            return Ok(Err(Absent {
                what: if self.collection.is_empty() { "database" } else { "collection" },
                index,
            }));
        };
        let tenant = self.tenant_of(&chain, engine, database)?;
        if state.needing_tenant_key.contains(&database) {
            let why = "the database has become a tenant's, so its backups need that tenant's key, which only a member can use: \
                       use `coffer restore`, after `cofferd restore` if the replica set is lost";
            return Err(ArchiveError::Refused(why.to_owned()).into());
        } else if state.lacking.contains(&database) {
            let why = "the database was shredded, or dropped while this backup was taken";
            return Err(ArchiveError::Refused(why.to_owned()).into());
        }
        match self.live {
            Some(live) => match scratch.restoration.unlock(database, live) {
                Err(error @ StorageError::DamagedImage(_)) => {
                    let earlier = self.earlier_plan(plan, scratch.restoration.last_write(database)?);
                    drop(scratch);
                    return self.restore(&earlier.ok_or(error)?);
                }
                unlocked => unlocked?,
            },
            None if engine.databases().tenant_of(database).is_some() => {
                let why = "the database is a tenant's, which only a member can open: use `coffer restore`, after \
                           `cofferd restore` if the replica set is lost";
                return Err(ArchiveError::Refused(why.to_owned()).into());
            }
            None => {}
        }
        let names =
            engine.catalogs().list_collections(database)?.into_iter().map(|collection| collection.name);
        let collections: Vec<_> = names.filter(|name| self.wants(name)).collect();
        if collections.is_empty() {
            return Ok(Err(Absent { what: "collection", index }));
        }
        Ok(Ok(Extracted { scratch, database, tenant, collections, index, note: None }))
    }

    /// Whose a restored database is. Refuses that of a tenant that is no longer there.
    fn tenant_of(&self, chain: &Chain, restored: &Engine, database: DatabaseId) -> Result<Option<TenantId>> {
        let noted =
            restored.databases().tenant_of(database).or(chain.converter_of(database.0)?.map(TenantId));
        let Some(live) = self.live else { return Ok(noted) };
        let records = live.system().tenants()?;
        // Its backups may not be under the tenant's key yet.
        let tenant = noted.or_else(|| records.converter_of(database).map(|tenant| TenantId(tenant.id)));
        let why = match tenant.map(|id| records.with_id(id.0).map(|(tenant, _)| tenant)) {
            Some(Some(tenant)) if tenant.erasure.is_some() => {
                format!("the database is of the tenant {}, whose erasure was ordered", tenant.name)
            }
            Some(Some(tenant)) if tenant.is_removed => {
                format!(
                    "the database is of the removed tenant {0}: bring it back with `coffer tenant restore {0}`",
                    tenant.name
                )
            }
            Some(None) => {
                "the database is of a tenant that was removed, and whose key this replica set no longer has"
                    .to_owned()
            }
            _ => return Ok(tenant),
        };
        Err(ArchiveError::Refused(why).into())
    }

    /// A plan that gives the database the same state as `plan`, from an earlier backup and its log up to the entry `last_write`.
    fn earlier_plan(&self, plan: &RestorePlan<'_>, last_write: u64) -> Option<RestorePlan<'_>> {
        let mut earlier = self.catalog.backups().rev().filter(|(_, backup)| backup.id < plan.backup.id);
        earlier.find_map(|(listed, backup)| {
            RestorePlan::longest(listed, backup).to(Target::Index(last_write.max(backup.whole_index)))
        })
    }

    /// Goes back from `absent_at`, one backup with its log at a time.
    fn last_state(&self, mut absent_at: u64) -> Result<Option<Extracted>> {
        let mut lacked_at = None;
        for (listed, backup) in self.catalog.backups().rev() {
            let chain = listed.open(self.cmks)?;
            let longest = RestorePlan::longest(listed, backup);
            let to_index = longest.to_index.min(absent_at);
            let plan = longest.clone().to(Target::Index(to_index)).or(longest.to(Target::Backup(backup.id)));
            let Some(plan) = plan else { continue };
            let stored = Manifest::read(&chain, backup.id)?
                .databases
                .into_iter()
                .find(|one| one.name == self.database);
            let mut ids: BTreeSet<u64> = stored.iter().map(|database| database.id).collect();
            let drops = self.drops(&chain, &plan, &mut ids)?;
            // Without the log up to the next backup, it can have existed to the end of what there is.
            let state = stored.map(|database| (database.id, database.writes_end));
            let is_known_to_lack = plan.segments.is_empty() && lacked_at == Some(state);
            if plan.to_index < absent_at && !ids.is_empty() && !is_known_to_lack {
                if let Ok(extracted) = self.restore(&plan)? {
                    let time = time_text(RestorePlan::longest(listed, backup).to_ms);
                    let note = format!(
                        "it no longer exists: this is the last state that the backups have of it, from {time}"
                    );
                    return Ok(Some(Extracted { note: Some(note), ..extracted }));
                }
                lacked_at = plan.segments.is_empty().then_some(state);
            }
            for (index, time_ms) in drops {
                // Another backup than this one, if the drop came while this one was taken.
                let Ok(before) = self.catalog.plan(Target::Index(index - 1)) else { continue };
                if let Ok(extracted) = self.restore(&before)? {
                    let note = format!(
                        "it was dropped or renamed at {}, at log index {index}: this is its last state before that",
                        time_text(time_ms)
                    );
                    return Ok(Some(Extracted { note: Some(note), ..extracted }));
                }
            }
            absent_at = absent_at.min(backup.log_index);
        }
        self.catalog.problems.iter().chain(&self.catalog.archived).next().map_or(Ok(None), |error| {
            Err(ArchiveError::Refused(format!("no readable backup has it: {error}")).into())
        })
    }

    /// The entries of `plan` that may have removed what is wanted, with their times, the last one first. Adds the
    /// databases that get the wanted name to `ids`.
    fn drops(
        &self,
        chain: &Chain,
        plan: &RestorePlan<'_>,
        ids: &mut BTreeSet<u64>,
    ) -> Result<VecDeque<(u64, i64)>> {
        let mut log = LogReader::new(chain, plan.segments.clone());
        let mut next = plan.backup.log_index + 1;
        let mut drops = VecDeque::new();
        while let Some(mut segment) = log.next_segment()? {
            self.proceed()?;
            let end = segment.name().end.min(plan.to_index + 1);
            for index in next..end {
                let is_drop = match catalog_change(&mut segment, index)? {
                    Some(Action::CreateDatabase(new)) if new.name == self.database => {
                        // Its id is the index of its entry.
                        ids.insert(index);
                        false
                    }
                    Some(Action::DropDatabase(drop)) => drop.name == self.database,
                    Some(Action::DropCollection(drop)) => {
                        ids.contains(&drop.database_id) && self.wants(&drop.name)
                    }
                    Some(Action::RenameCollection(rename)) => {
                        ids.contains(&rename.database_id) && rename.name == self.collection
                    }
                    Some(Action::Effects(effects)) => self.may_remove_wanted(&effects, ids)?,
                    // The database was shredded, which restoring it will report.
                    None => segment.described(index).is_some_and(|entry| {
                        entry.kind() == EntryKind::DropCollection && ids.contains(&entry.database_id)
                    }),
                    Some(_) => false,
                };
                if is_drop {
                    drops.push_front((index, segment.described(index).map_or(0, |entry| entry.time_ms)));
                    drops.truncate(MAX_DROPS);
                }
            }
            next = next.max(end);
        }
        Ok(drops)
    }

    /// Whether a tenant's entry drops or renames a wanted collection in one of the databases `ids`. An entry that can't be
    /// decrypted counts too, so that restoring it reports the missing key instead of an earlier state.
    fn may_remove_wanted(&self, effects: &Effects, ids: &BTreeSet<u64>) -> Result<bool> {
        let Some(section) = effects.sections.iter().find(|section| ids.contains(&section.database_id)) else {
            return Ok(false);
        };
        let Some(tenants) = self.live.map(|live| live.tenants()) else { return Ok(true) };
        let Some(tenant) = tenants.of_name(self.database) else { return Ok(true) };
        let removed = tenants.removed_collections(tenant, section)?;
        Ok(removed.is_none_or(|names| names.iter().any(|name| self.wants(name))))
    }

    fn wants(&self, collection: &str) -> bool {
        match self.collection {
            "" => !collection.starts_with(TEMPORARY_PREFIX),
            wanted => collection == wanted,
        }
    }

    fn proceed(&self) -> Result<()> {
        if (self.is_cancelled)() { Err(ArchiveError::Cancelled.into()) } else { Ok(()) }
    }
}

/// Decrypts the backups of converted databases with the tenants' keys that a member can get.
pub(crate) fn secret_opener(live: &Arc<Engine>) -> SecretOpener {
    let live = live.clone();
    Arc::new(move |sealed| {
        let refused = |error: StorageError| ArchiveError::Refused(error.to_string());
        let records = live.system().tenants().map_err(refused)?;
        match records.with_id(sealed.tenant_id).is_some_and(|(tenant, _)| !tenant.is_removed) {
            true => live.tenants().open_secret(sealed).map_err(refused),
            false => Ok(None),
        }
    })
}
