//! The calls that change the backup store and the backup policy, and that start a backup or a restore test on
//! demand.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coffer_archive::store::Location;
use coffer_keyring::kms::Region;
use coffer_proto::internal::v1::{BackupRecord, JobRecord, StoreRecord, TryStoreRequest};
use coffer_proto::v1::{
    BackupJob, BackupStatus, BackupStore, ObjectLock, SetBackupsRequest, SetBackupsResponse,
    StartBackupRequest,
};
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};
use coffer_storage::Feature;
use futures::future::join_all;

use super::status::{public_job, require_running, status};
use super::{leading, take_turn};
use crate::backups::Backups;
use crate::error::{BackupError, Result, blocking, refuse};
use crate::leader::schedule::{self, Moment};
use crate::leader::wanted_cmk;
use crate::policy::{HOUR_MS, Policy, check_keep, millis};
use crate::record::{self, edit, next_id, open_chains, plain_chains, policy, require_store};
use crate::{ledger, peers};

/// The most stores that the backup record can name at a time, including the current store.
const MAX_STORES: usize = 4;

/// The maximum length of a backup's description, in bytes.
const MAX_DESCRIPTION: usize = 256;

/// How long [`set`] waits for the remaining log to be shipped before it sets a store or pauses backups.
const LAST_SHIPMENT: Duration = Duration::from_secs(5);

pub(super) fn invalid(message: impl Into<String>) -> BackupError {
    ServiceError::from(Refusal::argument(message)).into()
}

/// Changes the backup store or the backup policy, or forgets a former store.
///
/// # Errors
/// This member does not lead, a setting is invalid, or a member can't use the store. Nothing is changed then.
pub async fn set(
    backups: &Arc<Backups>,
    request: SetBackupsRequest,
    deadline: &Deadline,
) -> Result<SetBackupsResponse> {
    let serving = leading(backups)?;
    let _turn = take_turn(backups, deadline).await?;
    let before = record::latest(&serving).await?;
    let changed = policy(&before).with(request.policy).check().map_err(invalid)?;
    let forgotten = Some(&request.forget_store)
        .filter(|url| !url.is_empty())
        .map(|url| Location::parse(url))
        .transpose()?;
    let (store, mut warnings) = match request.store {
        Some(store) => {
            let store = complete(backups, &serving, store)?;
            let mut warnings = try_everywhere(backups, &store, changed.expire).await?;
            let identity = identify(backups, &serving, &before, &store).await?;
            warnings.extend(lock_warning(&before, &store));
            // `enter` gives the store its number.
            (Some(StoreRecord { id: 0, location: Some(store), identity }), warnings)
        }
        None => (require_store(&before).map(|()| None)?, Vec::new()),
    };
    let cmk = wanted_cmk(backups, &serving)?.map(|cmk| cmk.to_string()).unwrap_or_default();
    if cmk.is_empty() {
        warnings.push(
            "encryption is off: anybody who can read the store can read the backups (CK0067)".to_owned(),
        );
    }
    if open_chains(&before).next().is_some() && (changed.paused || store.is_some()) {
        if let Some(store) = &store {
            edit(&serving, |record| announce_move(record, store)).await?;
        }
        let shipped = backups.ship_now(&deadline.within(LAST_SHIPMENT)).await;
        warnings.extend(
            shipped.err().map(|error| format!("the previous store may lack the last writes: {error}")),
        );
    }
    for former in before.stores.iter().rev().skip(1) {
        if forgotten.as_ref().is_some_and(|url| url.to_string() == address(former).0) {
            ledger::note_leaving_store(backups, &serving, former).await?;
        }
    }
    let replaced = before.stores.iter().find(|known| store.iter().any(|store| replaces(store, known)));
    if let Some(replaced) = replaced {
        ledger::note_leaving_store(backups, &serving, replaced).await?;
        warnings.push(format!(
            "another store is at {} than before, so the earlier backups there are forgotten: erasures stay pending until that \
             store is back, or is attested as destroyed",
            address(replaced).0
        ));
    }
    let change = |record: &mut BackupRecord| {
        if record.stores.is_empty() {
            // Schedule the first restore test soon, so that backups that can't be restored are noticed on the
            // first day.
            record.next_test_ms = serving.now_ms() + HOUR_MS;
        }
        let needed_ms = |policy: Policy| policy.every_ms + policy.keep_ms.max(policy.window_ms);
        if schedule::store_lock(record) != ObjectLock::None && needed_ms(changed) > needed_ms(policy(record))
        {
            // A chain's object locks end at dates that were fixed when the chain began. Start a new chain, or
            // later backups would be unlocked before their longer retention ends.
            record.chains.iter_mut().for_each(schedule::end_increments);
        }
        record.policy = Some(changed.into());
        record.next_store = None;
        record.next_store_identity.clear();
        forgotten.iter().try_for_each(|url| forget(record, &url.to_string()))?;
        store.iter().try_for_each(|store| enter(record, store))?;
        schedule::advance(record, Moment { now_ms: serving.now_ms(), cmk: &cmk });
        Ok(())
    };
    let (record, ()) = edit(&serving, change).await?;
    if forgotten.is_some() || replaced.is_some() {
        // Record the store's departure in the ledger now, so that the store doesn't count as a holder of
        // tenants that are created later. If this update fails, the leader's next round retries.
        drop(ledger::update(backups, &serving).await);
    }
    if plain_chains(&record).count() < plain_chains(&before).count() && forgotten.is_some() {
        warnings.push(
            "the forgotten store had backups without encryption: if it still exists, delete them there (CK0088)"
                .to_owned(),
        );
    }
    // Leave out the status warnings: the last scan of the store may have used other credentials.
    let status = BackupStatus { warnings: Vec::new(), ..status(backups, &serving, record)? };
    backups.audit(format!(
        "stored in {} with {changed:?}",
        status.store.as_ref().map_or("", |store| &store.url)
    ));
    backups.leading.survey.notify_one();
    backups.leading.look_for_hidden.send_replace(());
    Ok(SetBackupsResponse { status: Some(status), warnings })
}

/// Returns a warning if `store` changes the object lock mode while chains exist. The warning says which
/// backups the new mode applies to.
fn lock_warning(before: &BackupRecord, store: &BackupStore) -> Option<String> {
    let old = schedule::store_lock(before);
    if before.chains.is_empty() || old == store.lock() {
        return None;
    }
    let text = match (old, store.lock()) {
        (_, ObjectLock::None) => "new backups are no longer locked; existing backups keep their locks",
        (ObjectLock::None, _) => {
            "existing backups stay unlocked and can be deleted: the lock holds from the next full backup on, which is due now"
        }
        _ => {
            "existing backups keep their locks: the new one holds from the next full backup on, which is due now"
        }
    };
    Some(text.to_owned())
}

/// Normalizes the URL of `store`, and fills in a missing Region for a bucket in S3. Refuses a directory inside this
/// member's data directory.
fn complete(backups: &Backups, serving: &Serving, mut store: BackupStore) -> Result<BackupStore> {
    let location = Location::parse(&store.url)?;
    store.url = location.to_string();
    match location {
        Location::S3(..) if store.region.is_empty() => {
            let home = backups.keys.access.regions().into_iter().find(Region::is_of_aws);
            store.region = home.map(String::from).unwrap_or_default();
        }
        Location::Directory(path)
            if std::path::absolute(serving.engine.databases().data_dir())
                .is_ok_and(|own| path.starts_with(own)) =>
        {
            return Err(invalid("the backup store must be outside of the members' data directories"));
        }
        Location::S3(..) | Location::Google(..) | Location::Azure(..) | Location::Directory(_) => {}
    }
    Ok(store)
}

/// Tests that all members reach the same store at `location`: the leader writes a probe object, and every
/// member reads the probe and writes its own. With `expire`, members must also be able to delete. Returns
/// warnings.
async fn try_everywhere(backups: &Arc<Backups>, location: &BackupStore, expire: bool) -> Result<Vec<String>> {
    let member = &backups.member;
    let store = backups.new_store(location)?;
    let probe = format!("{:016x}", rand::random::<u64>());
    let folder = format!("{}/probes/", member.identity().cluster_id);
    let marked = store.clone();
    let name = format!("{folder}{probe}");
    blocking(move || Ok(marked.mark().and_then(|()| marked.put(&name, Bytes::from_static(b"\n"), None))?))
        .await?;
    let request = TryStoreRequest { store: Some(location.clone()), probe };
    let ids = member.peers().into_keys().chain([member.identity().member_id.0]);
    let answers = join_all(ids.map(|id| {
        let request = request.clone();
        async move { (id, peers::try_store(backups, id, request).await) }
    }));
    let mut problems = Vec::new();
    let mut warnings = Vec::new();
    for (id, answer) in answers.await {
        match answer {
            Ok(answer) if !answer.problem.is_empty() => {
                problems.push(format!("member {id}: {}", answer.problem))
            }
            Ok(answer) if expire && !answer.delete_problem.is_empty() => problems.push(format!(
                "member {id}: {}; allow that, or use --expire false and delete with `cofferd backup expire`",
                answer.delete_problem
            )),
            Ok(_) => {}
            // An unreachable member causes only a warning, so that backups can be set up while a member is
            // down.
            Err(error) => warnings.push(format!("member {id} did not test the store: {error}")),
        }
    }
    let asked = store.clone();
    warnings.extend(blocking(move || Ok(asked.permission_warning()?)).await.ok().flatten());
    // Delete the probe objects. A probe under an object lock stays until a later test of the store deletes
    // it.
    let clean = move || {
        store.list(&folder)?.iter().for_each(|one| drop(store.delete(&format!("{folder}{}", one.name))));
        Ok(())
    };
    drop(blocking(clean).await);
    if problems.is_empty() {
        Ok(warnings)
    } else {
        Err(refuse(format!("can't use the store: {}", problems.join("; "))))
    }
}

/// Returns the id of the store at `location`, and writes a new id into a store that this replica set has never used. The id is empty for a
/// store that a release before 0.5.0 has set up.
async fn identify(
    backups: &Backups,
    serving: &Serving,
    record: &BackupRecord,
    location: &BackupStore,
) -> Result<String> {
    if !serving.features().has(Feature::StoreIds) {
        return Ok(String::new());
    }
    let store = backups.new_store(location)?;
    let cluster = backups.member.identity().cluster_id.clone();
    let known = record.stores.iter().find(|known| address(known) == (&location.url, &location.endpoint));
    let known_id = known.map(|known| known.identity.clone());
    blocking(move || {
        let mut ids = store.ids(&cluster)?;
        if let Some(id) = known_id.clone().filter(|id| ids.contains(id)).or_else(|| ids.pop()) {
            return Ok(id);
        }
        let has_chains =
            store.list(&format!("{cluster}/"))?.iter().any(|folder| folder.name.parse::<u64>().is_ok());
        // A store with chains and without an id is older than ids, or somebody has deleted its id.
        let id =
            if has_chains { known_id.unwrap_or_default() } else { format!("{:016x}", rand::random::<u64>()) };
        if !id.is_empty() {
            store.add_id(&cluster, &id)?;
        }
        Ok(id)
    })
    .await
}

/// The URL and the endpoint of `store`.
fn address(store: &StoreRecord) -> (&str, &str) {
    store.location.as_ref().map_or(("", ""), |location| (&location.url, &location.endpoint))
}

/// Whether `new` is another store than `known` at the same URL, such as an empty share where the earlier one was mounted.
fn replaces(new: &StoreRecord, known: &StoreRecord) -> bool {
    address(new) == address(known) && new.identity != known.identity
}

/// Notes that the backups will move to `store`, unless that is the current store. The current store gets no log after the move, so
/// only this note can tell a restore from that store about the later backups.
fn announce_move(record: &mut BackupRecord, store: &StoreRecord) -> Result<()> {
    let current_id = |record: &BackupRecord| record.stores.last().map(|store| store.id);
    let mut moved = record.clone();
    // A move that is refused for the limit on stores is refused later, when a forgotten store may have made room.
    if enter(&mut moved, store).is_err() || current_id(&moved) != current_id(record) {
        record.next_store.clone_from(&store.location);
        record.next_store_identity.clone_from(&store.identity);
    }
    Ok(())
}

/// Makes `new` the current store. A known store keeps its number and its chains, even if its credentials have changed. A store that
/// `new` [`replaces`] is forgotten.
fn enter(record: &mut BackupRecord, new: &StoreRecord) -> Result<()> {
    let mut id = record.stores.iter().map(|store| store.id + 1).max().unwrap_or(1);
    let known = record.stores.extract_if(.., |store| address(store) == address(new)).next();
    match known {
        Some(known) if replaces(new, &known) => forget_number(record, known.id),
        Some(known) => id = known.id,
        None => {}
    }
    record.stores.retain(|store| record.chains.iter().any(|chain| chain.store == store.id));
    if record.stores.len() >= MAX_STORES {
        return Err(refuse(format!(
            "{MAX_STORES} stores have backups, which is the limit: let those of one expire, or use `coffer backup forget URL`"
        )));
    }
    record.stores.push(StoreRecord { id, ..new.clone() });
    Ok(())
}

/// Removes the former store at `url` from `record`, with its chains and deletions. Deletes no object in the
/// store.
fn forget(record: &mut BackupRecord, url: &str) -> Result<()> {
    let former = record.stores.split_last().map_or(&[][..], |(_, former)| former);
    let found = former.iter().find(|store| store.location.as_ref().is_some_and(|store| store.url == url));
    let id = found.map(|store| store.id).ok_or_else(|| {
        invalid(format!("{url} is not a former store: `coffer backup progress` lists them"))
    })?;
    forget_number(record, id);
    Ok(())
}

/// Removes the store with the number `id` from `record`, with its chains, its deletions and its running job.
fn forget_number(record: &mut BackupRecord, id: u32) {
    record.stores.retain(|store| store.id != id);
    let chains =
        Vec::from_iter(record.chains.extract_if(.., |chain| chain.store == id).map(|chain| chain.id));
    record.job.take_if(|job| chains.contains(&job.chain));
    record.deletions.retain(|deletion| deletion.store != id);
}

/// Starts a backup on demand. The backup replaces a running restore test.
///
/// # Errors
/// This member does not lead, the request is invalid, backups are off, or another backup is running.
pub async fn start_backup(backups: &Backups, request: StartBackupRequest) -> Result<BackupJob> {
    check_keep(millis(request.keep_seconds)).map_err(invalid)?;
    if request.description.len() > MAX_DESCRIPTION || request.description.contains(char::is_control) {
        return Err(invalid(format!(
            "a description has at most {MAX_DESCRIPTION} bytes, and no control characters"
        )));
    }
    order(backups, |record| {
        let usual_ms = policy(record).keep_ms;
        let keep_ms = if request.keep_seconds == 0 { usual_ms } else { millis(request.keep_seconds) };
        Ok(JobRecord {
            // A backup with a longer retention must be full. An incremental backup would keep all earlier
            // backups of its chain alive for just as long.
            full: request.full || keep_ms > usual_ms,
            on_demand: true,
            kept_until_ms: backups.commands.member.now_ms() + keep_ms,
            description: request.description.clone(),
            ..JobRecord::default()
        })
    })
    .await
}

/// Starts a restore test of the newest backup.
///
/// # Errors
/// This member does not lead, backups are off, or a backup is running.
pub async fn start_test(backups: &Backups) -> Result<BackupJob> {
    backups.leading.look_for_hidden.send_replace(());
    order(backups, |_| Ok(JobRecord { test: true, ..JobRecord::default() })).await
}

/// Records the job that `job` builds as the current job, under a new id. Refuses while a backup is running.
async fn order(backups: &Backups, job: impl Fn(&BackupRecord) -> Result<JobRecord>) -> Result<BackupJob> {
    let change = |record: &mut BackupRecord| {
        require_running(record)?;
        if let Some(running) = record.job.as_ref().filter(|running| !running.test) {
            return Err(refuse(format!("backup {} is running: retry when it is done", running.id)));
        }
        let job = JobRecord { id: next_id(record, backups.commands.member.now_ms()), ..job(record)? };
        Ok(public_job(record.job.insert(job)))
    };
    Ok(edit(&*leading(backups)?, change).await?.1)
}
