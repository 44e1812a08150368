//! The restore test: restores the newest backup with its log, and compares the result with this member's own
//! data.
//!
//! Each live database is hashed first, and then replayed up to the last write that its hash includes. So the test needs no
//! view of all databases at once, and room only for the largest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use backon::{BackoffBuilder, ExponentialBuilder};
use coffer_archive::{ArchiveError, Catalog, Chain, Target};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::BackupRecord;
use coffer_storage::{Cancel, DatabaseSummary, Engine, StateHash, StorageError};

use super::pace::{Pace, in_background};
use crate::error::{BackupError, Result, blocking};
use crate::history::HistoricId;
use crate::replay::replay;
use crate::scratch::{Scratch, ScratchHost};

/// The size up to which small databases are restored together as a group. Grouping saves time, because each
/// group reads the log again.
const GROUP_BYTES: u64 = 1 << 30;

/// The number of groups above which groups grow beyond [`GROUP_BYTES`], as far as a quarter of the free disk
/// space allows.
const MAX_GROUPS: u64 = 16;

/// How long the log may take to be shipped and listed.
const SHIPPING_TIMEOUT: Duration = Duration::from_secs(60);

/// The pause between two checks of how far the log is shipped.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The result of a restore test that has found nothing wrong.
pub(super) struct PassedTest {
    pub(super) backup: u64,
    /// The number of databases of locked tenants. The objects of these databases are complete, but the
    /// documents could not be compared.
    pub(super) untested_databases: u64,
}

/// A group of databases in which a test has found nothing wrong.
struct TestedGroup {
    chain: Chain,
    backup: u64,
    /// The databases whose tenants are locked, so that their documents could not be compared.
    locked: BTreeSet<DatabaseId>,
}

/// Tests the newest backup, and marks it as tested in its store. Leaves out the tenants whose erasure was ordered.
pub(super) async fn rehearse(pace: Pace, record: BackupRecord) -> Result<PassedTest> {
    let record = Arc::new(record);
    let live = pace.serving.engine.clone();
    let groups = blocking(move || {
        let space = live.databases().space();
        let room = space.free().saturating_sub(space.reserve());
        Ok(groups(live.catalogs().list_databases()?, room))
    });
    let mut tested = None;
    let mut locked = BTreeSet::new();
    for group in groups.await? {
        let passed = test_group(&pace, &record, &group).await?;
        locked.extend(passed.locked);
        tested = Some((passed.chain.with_retries(pace.retries(None)), passed.backup));
    }
    let (chain, backup) = tested.expect("there is at least one group");
    in_background(move || {
        for names in chain.place().tenant_wraps()?.values() {
            names.last().map(|newest| chain.tenant_wrap(newest)).transpose()?;
        }
        for DatabaseId(id) in &locked {
            pace.backups.audit(format!("the test leaves out the database #{id}, whose tenant is locked"));
        }
        chain.place().mark_tested(backup)?;
        Ok(PassedTest { backup, untested_databases: locked.len() as u64 })
    })
    .await
}

/// Tests one group. If an erasure cancels the test, the test starts over without the databases of that tenant.
async fn test_group(job: &Pace, record: &Arc<BackupRecord>, group: &[DatabaseId]) -> Result<TestedGroup> {
    while !job.cancel.is_cancelled() {
        let cancel = job.cancel.child_token();
        let hashing = Cancel::default();
        let work = in_background({
            let pace = Pace::new(job.backups.clone(), job.serving.clone(), cancel.clone());
            let record = record.clone();
            let group = group.to_vec();
            let hashing = hashing.clone();
            move || restore_and_compare(pace, &record, &group, &hashing)
        });
        let result = cancel.run_until_cancelled(work).await;
        hashing.cancel();
        if let Some(result) = result.filter(|_| !cancel.is_cancelled()) {
            return result;
        }
    }
    Err(ArchiveError::Cancelled.into())
}

/// Divides the databases into groups that are restored together, given `room` bytes of free disk space. There is at least one group, so
/// that the admin database is always tested.
fn groups(databases: Vec<DatabaseSummary>, room: u64) -> Vec<Vec<DatabaseId>> {
    let total: u64 = databases.iter().map(|database| database.size_on_disk).sum();
    let limit = (total / MAX_GROUPS).min(room / 4).max(GROUP_BYTES);
    let mut groups = Vec::new();
    let mut group = Vec::new();
    let mut bytes = 0;
    for database in databases {
        bytes += database.size_on_disk;
        if bytes > limit && !group.is_empty() {
            groups.push(std::mem::take(&mut group));
            bytes = database.size_on_disk;
        }
        group.push(database.id);
    }
    groups.push(group);
    groups
}

/// Restores the databases of `group` into a scratch directory, and compares them with this member's. Blocks.
fn restore_and_compare(
    mut pace: Pace,
    record: &BackupRecord,
    group: &[DatabaseId],
    hashing: &Cancel,
) -> Result<TestedGroup> {
    let live = pace.serving.engine.clone();
    let host = ScratchHost::new(&pace.backups, &pace.serving, pace.cancel.clone())?;
    let scratch = Scratch::on_host(&live.databases().temporary_dir(), Some(&host))?;
    let mut admitted = Vec::new();
    for id in group {
        if scratch.admit(HistoricId::Live(*id), live.databases().tenant_of(*id))? {
            admitted.push(*id);
        }
    }
    let group = admitted.as_slice();
    let mut locked = BTreeSet::new();
    let mut hashes = BTreeMap::<DatabaseId, StateHash>::new();
    for id in group {
        match live.integrity().state_hash(*id, None, hashing) {
            Err(StorageError::DatabaseNotFound(_)) => {}
            Err(StorageError::Locked(_)) => note_locked(&live, *id, &mut locked)?,
            hash => drop(hashes.insert(*id, hash?)),
        }
    }
    // An entry is readable a moment before its index is published, so a hash can be ahead of the published index.
    let index =
        hashes.values().map(|hash| hash.database_index).fold(live.databases().published_index(), u64::max);
    let catalog = shipped_catalog(&pace, record, index)?;
    let plan = catalog.plan(Target::Index(index))?;
    let chain = plan.chain.open(&pace.backups.cmks(record))?;
    // Loading a locked database needs no tenant key, and shows whether its objects and files are intact.
    let unhashed: BTreeSet<_> = group.iter().filter(|id| locked.contains(id)).collect();
    let wanted = |_: &_, id, index| {
        unhashed.contains(&id) || hashes.get(&id).is_some_and(|hash| index <= hash.database_index)
    };
    replay(&plan, &chain, &scratch.restoration, wanted, |bytes| {
        scratch.proceed().and_then(|()| pace.count(bytes))
    })?;
    let restoration = &scratch.restoration;
    group.iter().try_for_each(|id| restoration.check_intact(*id))?;
    for (id, expected) in &hashes {
        let restored = restoration
            .unlock(*id, &live)
            .and_then(|()| restoration.engine().integrity().state_hash(*id, None, hashing));
        let closed = restoration.lock(*id);
        restoration.check_intact(*id)?;
        let is_equal = match restored.and_then(|hash| closed.map(|()| hash)) {
            Err(StorageError::Locked(_)) => {
                note_locked(&live, *id, &mut locked)?;
                continue;
            }
            Err(StorageError::DatabaseNotFound(_)) => live.databases().name(*id).is_none(),
            restored => restored?.collections == expected.collections,
        };
        if !is_equal {
            return Err(BackupError::Differs(format!(
                "backup {} and its log restore other data than this member has, in the database with id {id}",
                plan.backup.id
            )));
        }
    }
    Ok(TestedGroup { chain, backup: plan.backup.id, locked })
}

/// Adds a database that doesn't open to `locked`, if the cause is a missing tenant key. Any other cause, such as damage, fails this
/// attempt, and another member then tries the test.
fn note_locked(live: &Engine, id: DatabaseId, locked: &mut BTreeSet<DatabaseId>) -> Result<()> {
    let Some(name) = live.databases().name(id) else { return Ok(()) };
    if live.tenants().refusal(&name).is_none() {
        let why = format!("the database with id {id} doesn't open, although its tenant is not locked");
        return Err(ArchiveError::Refused(why).into());
    }
    locked.insert(id);
    Ok(())
}

/// Waits until the catalog of the stores lists the newest backup and its log up to `index`, and returns that catalog. Blocks.
fn shipped_catalog(pace: &Pace, record: &BackupRecord, index: u64) -> Result<Catalog> {
    let backups = &pace.backups;
    let newest = record.newest.as_ref().map_or(0, |backup| backup.id);
    let deadline = Instant::now() + SHIPPING_TIMEOUT + backups.limits.ship_interval;
    while *backups.shipped_index.borrow() < index {
        if Instant::now() > deadline {
            return Err(ArchiveError::Refused("the log is not being shipped".to_owned()).into());
        }
        pace.wait(Instant::now() + POLL_INTERVAL)?;
    }
    let backoff = ExponentialBuilder::new().with_min_delay(POLL_INTERVAL).without_max_times().build();
    let mut pauses = backoff.take_while(|pause| *pause <= SHIPPING_TIMEOUT / 4);
    loop {
        let catalog = backups.catalog_for(record, Target::Index(index), &pace.retries(None))?;
        if catalog.plan(Target::Index(index)).is_ok_and(|plan| plan.backup.id == newest) {
            return Ok(catalog);
        }
        let Some(pause) = pauses.next() else {
            let why = format!("the store lacks backup {newest}, or a part of its log before index {index}");
            let mut problems = catalog.problems.into_iter().chain(catalog.archived);
            return Err(problems.next().map_or(BackupError::Differs(why), Into::into));
        };
        pace.wait(Instant::now() + pause)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terabyte_is_tested_in_few_groups_if_the_disk_has_room() {
        let database = |id| DatabaseSummary {
            id: DatabaseId(id),
            name: String::new(),
            collections: 1,
            documents: 1,
            size_on_disk: 128 << 20,
            is_locked: false,
        };
        let count = |databases, room| groups((1..=databases).map(database).collect(), room).len();
        assert_eq!([count(8, u64::MAX), count(8192, u64::MAX), count(8192, 64 << 30)], [1, 16, 64]);
    }
}
