//! Restores one database into a scratch directory. If the wanted database or collection no longer exists, finds its last state.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;

use coffer_archive::{
    ArchiveError, Catalog, Chain, Cmks, LogReader, Manifest, RestorePlan, SecretOpener, Target, time_text,
};
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{Effects, EntryKind, TenantRecord};
use coffer_storage::{Engine, StorageError, TEMPORARY_PREFIX, TenantRecords};

use crate::changes::catalog_change;
use crate::error::{BackupError, Result};
use crate::scratch::{Loaded, Scratch, ScratchHost};

/// The most drops between two backups that a search for the last state tries, newest first. The newest drop
/// is the right entry, unless that command found nothing to drop.
const MAX_DROPS: usize = 16;

/// Why the restore of a database is refused or cancelled after `coffer tenant erase`.
pub(crate) const ERASURE_ORDERED: &str = "the database is of a tenant whose erasure was ordered";

/// A request to restore one database, or one of its collections, from the backups.
pub struct Extract<'a> {
    /// The backups to search.
    pub catalog: &'a Catalog,
    /// The customer keys that may decrypt the backups.
    pub cmks: &'a Cmks,
    /// Where scratch directories are created.
    pub parent: &'a Path,
    /// The database's name.
    pub database: &'a str,
    /// The name of the wanted collection; empty for all collections of the database.
    pub collection: &'a str,
    /// The member that does this work, whose keys decrypt the databases of tenants; `None` in a tool without a member.
    pub host: Option<&'a ScratchHost>,
}

/// A restored database that has the wanted collections.
pub struct Extracted {
    /// The scratch directory that has the database.
    pub scratch: Scratch,
    /// The database's id in that directory.
    pub database: DatabaseId,
    /// The tenant that owned the database then, or has converted it since.
    pub tenant: Option<TenantId>,
    /// The wanted collections; at least one.
    pub collections: Vec<String>,
    /// The log index of this state.
    pub index: u64,
    /// An explanation for the user, if this state is earlier than the one that was asked for.
    pub note: Option<String>,
}

/// The state at the log index `index` lacks the wanted database or collection.
struct Absent {
    /// "database" or "collection".
    what: &'static str,
    index: u64,
}

impl Extract<'_> {
    /// Restores `target`. For [`Target::Latest`], that is the last state in which the database or collection exists. Blocks.
    ///
    /// # Errors
    /// As [`replay`](crate::replay()), or the backups don't have the database or collection.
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
        let scratch = Scratch::on_host(self.parent, self.host)?;
        let chain =
            self.live().map_or_else(|| chain.clone(), |live| chain.with_tenant_keys(secret_opener(live)));
        let Loaded { state, erased } = scratch.load(plan, &chain, |_, name, _| name == self.database)?;
        let engine = scratch.restoration.engine();
        let index = state.index;
        let Some(database) = engine.databases().id(self.database) else {
            return Ok(Err(Absent {
                what: if self.collection.is_empty() { "database" } else { "collection" },
                index,
            }));
        };
        if erased.contains(&database) {
            return Err(ArchiveError::Refused(ERASURE_ORDERED.to_owned()).into());
        }
        let tenant = self.tenant_of(&chain, &scratch, database)?;
        if state.needing_tenant_key.contains(&database) {
            let why = "the database has become a tenant's, so its backups need that tenant's key, which only a member can use: \
                       use `coffer restore`, after `cofferd restore` if the replica set is lost";
            return Err(ArchiveError::Refused(why.to_owned()).into());
        } else if state.lacking.contains(&database) {
            let why = "the database was shredded, or dropped while this backup was taken";
            return Err(ArchiveError::Refused(why.to_owned()).into());
        }
        match self.live() {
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

    /// The tenant of a restored database. Refuses the database if that tenant was removed, or its erasure was ordered.
    fn tenant_of(&self, chain: &Chain, scratch: &Scratch, database: DatabaseId) -> Result<Option<TenantId>> {
        let restored = scratch.restoration.engine();
        let noted =
            restored.databases().tenant_of(database).or(chain.converter_of(database.0)?.map(TenantId));
        let Some(live) = self.live() else { return Ok(noted) };
        let records = live.system().tenants()?;
        // The backups of a converted database may not be under the tenant's key yet.
        let tenant =
            noted.or_else(|| Some(TenantId(records.converter_of(scratch.identify(database).live()?)?.id)));
        let why = match tenant.map(|id| records.with_id(id.0).map(|(tenant, _)| tenant)) {
            Some(Some(tenant)) if tenant.erasure.is_some() => ERASURE_ORDERED.to_owned(),
            Some(Some(tenant)) if tenant.is_removed => removed_tenant_advice(tenant),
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

    /// Finds the last state before the log index `absent_at` that has the wanted collections. Searches one backup with its log at a time,
    /// the newest first.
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
            // If the log has a gap before the next backup, the collections may have existed up to the start of that gap.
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
                // If the drop came while `backup` was taken, the state before the drop needs an earlier backup.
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

    /// The indexes and times of the entries in `plan` that may have removed a wanted collection, the last entry first. Adds the ids of new
    /// databases with the wanted name to `ids`.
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
                        // A database's id is the index of the entry that creates the database.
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
                    // The entry is unreadable because its database was shredded. Restoring the state before the entry reports that.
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
        let Some(tenants) = self.live().map(|live| live.tenants()) else { return Ok(true) };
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
        self.host.map_or(Ok(()), ScratchHost::proceed)
    }

    /// Returns the storage engine of the member that runs this restore; `None` in a tool without a member.
    fn live(&self) -> Option<&Arc<Engine>> {
        self.host.map(|host| &host.engine)
    }
}

/// Why the database of a removed tenant can't be restored alone, and what the operator can do instead.
fn removed_tenant_advice(tenant: &TenantRecord) -> String {
    let name = TenantRecords::original_name(&tenant.name);
    if tenant.released_ms != 0 {
        format!(
            "the database is of a removed tenant {name}, which can no longer be restored, because its names were released: only a \
             restore of the whole replica set with `cofferd restore` has its data"
        )
    } else {
        format!(
            "the database is of the removed tenant {name}: bring it back with `coffer tenant restore {name}`"
        )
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
