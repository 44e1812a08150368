//! Loads a backup and replays its log. Every kind of restore, and the restore test, goes through this module.

use std::collections::BTreeSet;
use std::sync::mpsc;

use coffer_archive::{ArchiveError, Chain, LogReader, Manifest, RestorePlan};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::ArchivedDatabase;
use coffer_replica::set_time::MAX_CORRECTION_MS;
use coffer_storage::Features;
use coffer_storage::{ADMIN, Engine, Restoration, on_wiped_stack};

use crate::error::{BackupError, Result};

/// The most chunks that are queued between the decrypting thread and the writing thread.
const QUEUED_CHUNKS: usize = 64;

/// The state after a replay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// The term of the last entry in this state.
    pub term: u64,
    /// The index of the last entry in this state.
    pub index: u64,
    /// The time of the last replayed command, or of the backup if no command was replayed.
    pub time_ms: i64,
    /// The wanted databases that exist in this state, but whose data the backup lacks: the database was
    /// shredded, or was dropped while the backup was taken.
    pub lacking: BTreeSet<DatabaseId>,
    /// The databases in `lacking` that were converted to a tenant's key, which the chain could not get.
    pub needing_tenant_key: BTreeSet<DatabaseId>,
}

/// Restores `plan` from its opened `chain`. Blocks.
///
/// `wanted` says whether the entry with a given index is applied to a given database. With the index 0, it says whether that database is
/// loaded from the backup. The admin database is always loaded and replayed. `proceed` is called often, with the number of bytes read since
/// its last call, and ends the work by returning an error.
///
/// # Errors
/// `proceed` fails; the store or the disk fails; or an object is missing, corrupted, archived or of a newer version.
pub fn replay(
    plan: &RestorePlan<'_>,
    chain: &Chain,
    into: &Restoration,
    wanted: impl Fn(&Engine, DatabaseId, u64) -> bool,
    mut proceed: impl FnMut(usize) -> Result<()>,
) -> Result<Replayed> {
    let Manifest { head, databases } = Manifest::read(chain, plan.backup.id)?;
    Features::check_known(head.feature)?;
    let engine = into.engine();
    let wanted = |id, index| id == ADMIN || wanted(engine, id, index);
    let mut state = Replayed {
        term: head.term,
        index: head.log_index,
        time_ms: head.time_ms,
        lacking: BTreeSet::new(),
        needing_tenant_key: BTreeSet::new(),
    };
    into.skip_to(head.term, head.log_index);
    let mut loaded = BTreeSet::new();
    // The admin database comes first. Which of the other databases are wanted is known only once it is loaded.
    let (admin, others) = databases.split_at(databases.partition_point(|database| database.id == ADMIN.0));
    plan.chain.check_not_archived(admin, &plan.segments)?;
    for database in admin {
        load(chain, database, into, &mut proceed)?;
        loaded.insert(DatabaseId(database.id));
    }
    let is_wanted = |database: &&ArchivedDatabase| wanted(DatabaseId(database.id), 0);
    plan.chain.check_not_archived(others.iter().filter(is_wanted), &[])?;
    for database in others.iter().filter(is_wanted) {
        match load(chain, database, into, &mut proceed) {
            Err(BackupError::Archive(ArchiveError::Shredded(_))) => {}
            Err(BackupError::Archive(ArchiveError::NeedsTenantKey(id))) => {
                state.needing_tenant_key.insert(DatabaseId(id));
            }
            result => result.map(|()| loaded.insert(DatabaseId(database.id))).map(drop)?,
        }
    }
    state.lacking =
        engine.databases().ids().into_iter().filter(|id| wanted(*id, 0) && !loaded.contains(id)).collect();

    let mut log = LogReader::new(chain, plan.segments.clone());
    'log: while let Some(mut segment) = log.next_segment()? {
        let name = segment.name();
        if name.first > state.index + 1
            || segment.described(state.index).is_some_and(|last| last.term != state.term)
        {
            let name = chain.place().name(name);
            return Err(ArchiveError::Damaged { name, why: "does not continue the backup" }.into());
        }
        while let Some(entry) = segment.described(state.index + 1) {
            let index = state.index + 1;
            let term = entry.term;
            let time_ms = entry.time_ms;
            if index <= plan.to_index
                && time_ms > plan.to_ms.max(engine.now_ms().saturating_add(MAX_CORRECTION_MS))
            {
                return Err(ArchiveError::Refused(format!(
                    "a wrong clock has dated the log entry {index} in the future, so the entries up to that time can't be told: \
                     restore to a log index instead, such as --at {} for everything before that entry",
                    state.index
                ))
                .into());
            }
            if index > plan.to_index || time_ms > plan.to_ms {
                break 'log;
            }
            for (database, length) in segment.parts(index) {
                proceed(length)?;
                let database = DatabaseId(database);
                let is_applied = wanted(database, index) && !state.lacking.contains(&database);
                match is_applied.then(|| segment.entry(index, database.0)) {
                    Some(Ok(entry)) => into.apply(entry, database)?,
                    Some(Err(ArchiveError::Shredded(id))) if id != ADMIN.0 => {
                        state.lacking.insert(database);
                    }
                    Some(Err(ArchiveError::NeedsTenantKey(id))) if id != ADMIN.0 => {
                        state.lacking.insert(database);
                        state.needing_tenant_key.insert(database);
                    }
                    Some(Err(error)) => return Err(error.into()),
                    None => {}
                }
            }
            into.skip_to(term, index);
            state.term = term;
            state.index = index;
            state.time_ms = state.time_ms.max(time_ms);
        }
    }
    state.lacking.retain(|id| engine.databases().name(*id).is_some());
    state.needing_tenant_key.retain(|id| state.lacking.contains(id));
    Ok(state)
}

/// Loads one database of a backup. A second thread reads and decrypts the chunks meanwhile.
fn load(
    chain: &Chain,
    database: &ArchivedDatabase,
    into: &Restoration,
    proceed: &mut impl FnMut(usize) -> Result<()>,
) -> Result<()> {
    let mut loader = into.load(DatabaseId(database.id));
    std::thread::scope(|scope| {
        let (send, chunks) = mpsc::sync_channel(QUEUED_CHUNKS);
        let reader = scope.spawn(move || {
            on_wiped_stack(|| {
                chain.read_database(database, |chunk| send.send(chunk).map_err(|_| ArchiveError::Cancelled))
            })
        });
        for chunk in chunks {
            proceed(chunk.size())?;
            loader.write(chunk.entries())?;
        }
        Ok::<_, BackupError>(reader.join().map_err(|_| ArchiveError::Cancelled)??)
    })?;
    Ok(loader.finish()?)
}
