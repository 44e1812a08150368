//! Takes a backup from a pinned view of this member's databases.

use coffer_archive::{ArchiveError, Chain, Manifest, ManifestHead, SnapshotWriter};
use coffer_keys::tenants::store::is_gone;
use coffer_proto::internal::v1::{BackupRecord, DetachedCustomData, JobRecord, TenantRecord};
use coffer_proto::v1::BackupInfo;
use coffer_storage::{
    ADMIN, Features, PinnedDatabase, PinnedDatabases, SnapshotSource, StorageError, detach_stored,
    detach_stored_wrap,
};

use super::pace::{Pace, in_background};
use crate::error::{BackupError, Result};
use crate::record::open_chains;

/// The number of attempts that a member with a damaged database leaves to other members. Later attempts store the damaged files,
/// because one tenant's damage must not stop the backups of all.
const ATTEMPTS_WITHOUT_DAMAGE: u32 = 2;

/// Stores the backup that `job` orders, and returns its description.
pub(super) async fn take(mut pace: Pace, record: BackupRecord, job: JobRecord) -> Result<BackupInfo> {
    // Raft's snapshot is a view of all databases, pinned between two entries.
    let snapshot = pace.serving.raft.get_snapshot().await.ok().flatten();
    let Some(SnapshotSource::Pinned(view)) = snapshot.map(|snapshot| snapshot.snapshot) else {
        return Err(ArchiveError::Cancelled.into());
    };
    let view = in_background(move || Ok(view.with_images()?)).await?;
    view.check_exact()?;
    if view.has_damaged_image()
        && job.attempt <= ATTEMPTS_WITHOUT_DAMAGE
        && !pace.backups.member.peers().is_empty()
    {
        return Err(ArchiveError::Refused("its copy of a tenant's database is damaged".to_owned()).into());
    }
    let last = view.meta().last_log_id.ok_or(ArchiveError::Cancelled)?;
    let time_ms = pace.serving.now_ms();
    let head = ManifestHead {
        term: *last.leader_id,
        log_index: last.index,
        time_ms,
        whole_index: last.index,
        whole_ms: time_ms,
        // The data has no feature beyond the version in force.
        feature: pace.serving.features().version(),
        kept_until_ms: job.kept_until_ms,
        on_demand: job.on_demand,
        description: job.description.clone(),
        ..ManifestHead::default()
    };
    in_background(move || {
        let chain = pace.backups.chain(&record, job.chain)?.until(pace.cancel.clone());
        // An earlier attempt may have stored the backup without any leader recording the outcome.
        if ManifestHead::read(chain.place(), job.id)?.is_none() {
            // Outages are waited out only after the store has answered once, so that a member that can't reach the store leaves the job
            // to another member.
            let chain = chain.with_retries(pace.retries(Some(view.clone())));
            let open = open_chains(&record).find(|(chain, open)| chain.id == job.chain && open.backups > 0);
            let previous = open.map(|(_, open)| Manifest::read(&chain, open.last_backup)).transpose()?;
            let wraps = DetachedWraps {
                chain: &chain,
                features: Features::of(head.feature),
                taken: Vec::new(),
                custom_data: Vec::new(),
            };
            match write(&mut pace, &view, SnapshotWriter::new(chain.clone(), job.id, previous), head, wraps) {
                Ok(()) | Err(BackupError::Archive(ArchiveError::Exists(_))) => {}
                Err(error) => return Err(error),
            }
        }
        drop(view);
        stored(&chain.with_retries(pace.retries(None)), job.id)
    })
    .await
}

/// The wraps of tenants' keys, which a backup leaves out of its admin database, so that they can be destroyed later.
struct DetachedWraps<'a> {
    chain: &'a Chain,
    /// The feature version of the backup.
    features: Features,
    /// The records whose wraps were left out, each with its wrap and its revision.
    taken: Vec<(TenantRecord, u64)>,
    /// The users' `customData` and the roles' privileges on collections, which are stored in separate objects so that an erasure can
    /// destroy them later.
    custom_data: Vec<DetachedCustomData>,
}

impl DetachedWraps<'_> {
    /// Takes the wrap out of a value of the admin database. Returns the rest of the value; `None` if the value is stored unchanged.
    fn take(&mut self, key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        if let Some((rest, detached)) = detach_stored(key, value, self.features) {
            self.custom_data.push(detached);
            return Some(rest);
        }
        let (rest, tenant, revision) = detach_stored_wrap(key, value)?;
        // A removed tenant has no data in this backup.
        self.taken.extend((!is_gone(&tenant)).then_some((tenant, revision)));
        Some(rest)
    }

    /// Stores the detached wraps and `customData` that the chain lacks, as separate objects.
    fn store(self, pace: &mut Pace) -> Result<()> {
        self.chain.complete_custom_data(self.custom_data)?;
        if self.taken.is_empty() {
            return Ok(());
        }
        let listing = self.chain.place().tenant_wraps()?;
        for (tenant, revision) in &self.taken {
            if !listing.get(&tenant.id).into_iter().flatten().any(|name| name.is_as_new_as(tenant, *revision))
            {
                self.chain.put_tenant_wrap(tenant, *revision)?;
                pace.count(tenant.wrapped_key.len())?;
            }
        }
        Ok(())
    }
}

fn stored(chain: &Chain, id: u64) -> Result<BackupInfo> {
    Ok(Manifest::read(chain, id)?.head.info(chain.head(), false))
}

fn write(
    pace: &mut Pace,
    view: &PinnedDatabases,
    mut writer: SnapshotWriter,
    mut head: ManifestHead,
    mut wraps: DetachedWraps<'_>,
) -> Result<()> {
    let engine = pace.serving.engine.clone();
    for database in view.databases()? {
        let id = database.id;
        match write_database(pace, view, &mut writer, database, &mut wraps) {
            // Leave out a database that was dropped during the backup. A closing member reports all databases
            // as missing, but then `view.databases()` fails too, because the admin database is gone.
            Err(BackupError::Storage(StorageError::DatabaseNotFound(_)))
                if engine.databases().name(id).is_none() && view.databases().is_ok() =>
            {
                head.left_out += 1;
                // The entry that drops the database may not be published yet, so count one more index.
                head.whole_index = engine.databases().published_index() + 1;
                head.whole_ms = engine.now_ms();
            }
            result => result?,
        }
        view.release(id)?;
    }
    wraps.store(pace)?;
    Ok(writer.finish(head).map(drop)?)
}

fn write_database(
    pace: &mut Pace,
    view: &PinnedDatabases,
    writer: &mut SnapshotWriter,
    database: PinnedDatabase,
    wraps: &mut DetachedWraps<'_>,
) -> Result<()> {
    let PinnedDatabase { id, name } = database;
    let writes_end = view.writes_end(id)?;
    if writer.reuse(id.0, writes_end) {
        return Ok(());
    }
    let mut database = writer.database(id.0, name, writes_end)?;
    view.scan(id, |key, value| {
        let without_wrap = if id == ADMIN { wraps.take(key, value) } else { None };
        database.add(key, without_wrap.as_deref().unwrap_or(value))?;
        pace.count(key.len() + value.len())
    })?;
    Ok(database.finish()?)
}
