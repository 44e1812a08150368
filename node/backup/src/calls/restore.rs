//! Restores a database or a collection into the running replica set.
//!
//! The leader restores the database into a scratch directory, and copies it into hidden collections. When all are complete, one log
//! entry gives them their names. A restore never replaces an existing collection.

use std::sync::Arc;

use coffer_archive::{ArchiveError, Target};
use coffer_commands::tenants::await_opening;
use coffer_commands::write::validate_target;
use coffer_document::{validate_database_name, validate_namespace};
use coffer_proto::internal::v1::{BackupRecord, RestoreRecord};
use coffer_proto::v1::{RestoreJob, StartRestoreRequest};
use coffer_replica::system_records::{Expect, remove};
use coffer_replica::{Deadline, PausePoint, ServiceError, Serving};
use coffer_storage::sequencer::{Switch, SwitchKind};
use coffer_storage::{StorageError, SystemKind, TEMPORARY_PREFIX, UNACCEPTED_RESTORE};

use super::leading;
use super::settings::invalid;
use crate::backups::Backups;
use crate::error::{BackupError, Result, refuse};
use crate::extract::{ERASURE_ORDERED, Extract, Extracted};
use crate::record::{self, RAFT_LIMIT, edit, next_id, open_chains, require_store, short};
use crate::scratch::ScratchHost;
use crate::staging::{ENTRY_LIMIT, PieceSender, Staging, applied_switch};
use crate::tenant_restore::check_reaches_present;
use crate::worker::in_background;

/// How many restores the backup record keeps, including the running restore.
const MAX_RECORDED_RESTORES: usize = 8;

/// The placeholder that the backup record stores instead of the name of a tenant's collection.
const HIDDEN_NAME: &str = "(hidden)";

const WITHOUT_EXPIRY: &str = "TTL indexes were restored without expireAfterSeconds: set it with collMod";

/// Starts a restore, whose outcome appears in the status.
///
/// # Errors
/// This member does not lead, a name is invalid or taken, or another restore is running.
pub async fn start_restore(backups: &Arc<Backups>, mut request: StartRestoreRequest) -> Result<RestoreJob> {
    let serving = leading(backups)?;
    if request.to_collection.is_empty() {
        request.to_collection.clone_from(&request.collection);
    } else if request.collection.is_empty() {
        return Err(invalid("a database can't be restored as a collection"));
    }
    for (database, collection) in
        [(&request.database, &request.collection), (&request.to_database, &request.to_collection)]
    {
        let valid = if collection.is_empty() {
            validate_database_name(database)
        } else {
            validate_namespace(database, collection)
        };
        valid.map_err(ServiceError::from)?;
    }
    if !request.to_collection.is_empty() {
        validate_target(&request.to_database, &request.to_collection).map_err(ServiceError::from)?;
    }
    await_opening(&backups.commands, &request.to_database, &Deadline::after(ENTRY_LIMIT)).await?;
    let term = serving.term();
    let change = |record: &mut BackupRecord| {
        require_store(record)?;
        check_free(&serving, &request)?;
        let mut jobs =
            record.restores.iter().filter(|restore| restore.term == term).flat_map(|restore| &restore.job);
        if let Some(running) = jobs.find(|job| job.finished_ms == 0) {
            return Err(refuse(format!("restore {} is running: retry when it is done", running.id)));
        }
        let id = next_id(record, serving.now_ms());
        let request = Some(recorded_request(&serving, &request));
        let job = RestoreJob { id, request, started_ms: serving.now_ms(), ..RestoreJob::default() };
        record.restores.drain(..record.restores.len().saturating_sub(MAX_RECORDED_RESTORES - 1));
        record.restores.push(RestoreRecord { job: Some(job.clone()), term });
        Ok(job)
    };
    let (record, job) = edit(&serving, change).await?;
    let answer = RestoreJob { request: Some(request.clone()), ..job.clone() };
    let staging = Staging::new(backups.clone(), serving.clone(), term);
    let restore = Restore { backups: backups.clone(), serving, term, request, job, staging };
    tokio::spawn(backups.member.draining().clone().run_until_cancelled_owned(restore.run(record)));
    Ok(answer)
}

/// Returns `request` as the backup record stores it. The names of a tenant's collections are hidden, because
/// the record can be read without the tenant's key.
fn recorded_request(serving: &Serving, request: &StartRestoreRequest) -> StartRestoreRequest {
    let mut recorded = request.clone();
    let is_of_tenant = |database: &str| serving.engine.tenants().of_name(database).is_some();
    if !request.collection.is_empty()
        && (is_of_tenant(&request.database) || is_of_tenant(&request.to_database))
    {
        HIDDEN_NAME.clone_into(&mut recorded.collection);
        HIDDEN_NAME.clone_into(&mut recorded.to_collection);
    }
    recorded
}

/// Refuses a target collection that exists, or a target database that has collections.
fn check_free(serving: &Serving, request: &StartRestoreRequest) -> Result<()> {
    let Some(database) = serving.engine.databases().id(&request.to_database) else { return Ok(()) };
    let is_taken = |name: &str| match request.to_collection.as_str() {
        "" => !name.starts_with(TEMPORARY_PREFIX),
        wanted => name == wanted,
    };
    if serving
        .engine
        .catalogs()
        .list_collections(database)?
        .iter()
        .any(|collection| is_taken(&collection.name))
    {
        return Err(refuse(
            "the target exists, and a restore never overwrites: choose another name, or drop it first",
        ));
    }
    Ok(())
}

/// A running restore of one database or collection.
struct Restore {
    backups: Arc<Backups>,
    serving: Arc<Serving>,
    term: u64,
    request: StartRestoreRequest,
    job: RestoreJob,
    staging: Staging,
}

impl Restore {
    async fn run(mut self, record: BackupRecord) {
        let failure = self.restore(record).await.err();
        // If this term ends first, the next leader records the outcome.
        while self.leads() && self.finish(failure.as_ref()).await.is_err() {
            tokio::time::sleep(RAFT_LIMIT / 10).await;
        }
    }

    fn leads(&self) -> bool {
        self.serving.term() == self.term
    }

    async fn restore(&mut self, record: BackupRecord) -> Result<()> {
        self.copy(record).await?;
        // The next leader reports these counts if it finds the switch applied.
        self.save().await?;
        let deadline = Deadline::after(ENTRY_LIMIT);
        await_opening(&self.backups.commands, &self.request.to_database, &deadline).await?;
        let staged = self.staging.names();
        let paused =
            self.serving.pause_writes(staged.keys().copied().collect(), self.term, &deadline).await?;
        self.serving
            .engine
            .databases()
            .gate()
            .admit(&self.request.to_database)
            .map_err(ServiceError::from)?;
        paused.switch(Switch { id: self.job.id, term: self.term, staged, kind: self.switch_kind() }).await?;
        self.serving.reach(PausePoint::RestoreSwitched).await;
        Ok(())
    }

    fn switch_kind(&self) -> SwitchKind {
        if self.request.collection.is_empty() { SwitchKind::Database } else { SwitchKind::Collection }
    }

    /// Records the outcome. The record of the switch decides, because a switch can take effect after its proposal has timed out.
    async fn finish(&mut self, failure: Option<&BackupError>) -> Result<()> {
        record::latest(&self.serving).await?;
        if let Some(failure) = failure
            && applied_switch(&self.serving, self.switch_kind(), self.job.id)?.is_none()
        {
            self.job.failure = short(&failure.to_string());
            self.staging.discard().await;
        }
        self.job.finished_ms = self.serving.now_ms();
        self.save().await?;
        let outcome = if self.job.failure.is_empty() { "is complete" } else { "has failed" };
        self.backups.audit(format!("the restore {} {outcome}", self.job.id));
        Ok(())
    }

    /// Stores the job in the backup record, unless a later leader has ended the job.
    async fn save(&self) -> Result<()> {
        let replace = |record: &mut BackupRecord| {
            let jobs = record.restores.iter_mut().flat_map(|restore| &mut restore.job);
            let own = jobs.filter(|job| job.id == self.job.id && job.finished_ms == 0);
            own.for_each(|job| job.clone_from(&self.job));
            Ok(())
        };
        edit(&self.serving, replace).await?;
        self.serving.reach(PausePoint::RestoreSaved).await;
        Ok(())
    }

    /// Copies the requested collections into staged collections.
    async fn copy(&mut self, record: BackupRecord) -> Result<()> {
        let target = Target::from(self.request.target);
        if open_chains(&record).next().is_some() {
            self.backups.ship_for_restore(target).await?;
        }
        let cancel = self.backups.member.draining().child_token();
        // Ends the thread, and so deletes the scratch directory, if this future fails or is dropped.
        let _cancel_on_return = cancel.clone().drop_guard();
        let (sender, mut pieces) = PieceSender::channel(cancel.clone());
        let host = ScratchHost::new(&self.backups, &self.serving, cancel.clone())?;
        let backups = self.backups.clone();
        let request = self.request.clone();
        let reader = tokio::spawn(in_background(move || read(&backups, &host, &record, &request, &sender)));
        while let Some(piece) = pieces.recv().await {
            self.staging.add(piece).await?;
            self.job.collections = self.staging.collections.len() as u64;
            self.job.documents = self.staging.documents;
        }
        let outcome = reader.await.map_err(|_| ArchiveError::Cancelled)?;
        // Only an erasure cancels the work of a member that keeps running.
        if cancel.is_cancelled() && !self.backups.member.draining().is_cancelled() {
            return Err(refuse(ERASURE_ORDERED));
        }
        let (log_index, note) = outcome?;
        self.job.log_index = log_index;
        self.job.notes.extend(
            self.staging.has_removed_expiry.then(|| WITHOUT_EXPIRY.to_owned()).into_iter().chain(note),
        );
        Ok(())
    }
}

/// Restores the database into a scratch directory, and sends the requested collections. Returns the log index of the restored state, and
/// a note if that state is earlier than the requested one. Blocks.
fn read(
    backups: &Backups,
    host: &ScratchHost,
    record: &BackupRecord,
    request: &StartRestoreRequest,
    pieces: &PieceSender,
) -> Result<(u64, Option<String>)> {
    let extract = Extract {
        catalog: &backups.catalog_for(record, request.target.into(), &host.retries())?,
        cmks: &backups.cmks(record),
        parent: &host.engine.databases().temporary_dir(),
        database: &request.database,
        collection: &request.collection,
        host: Some(host),
    };
    let Extracted { scratch, database, tenant, collections, index, note } =
        extract.at(request.target.into())?;
    // With a note, the state is the last one before a drop, so no later write is missing.
    if note.is_none() {
        check_reaches_present(&host.engine, request.target.into(), index)?;
    }
    let tenants = host.engine.tenants();
    tenants
        .check_copy(tenant.or(tenants.of_name(&request.database)), &request.to_database)
        .map_err(StorageError::from)?;
    for collection in &collections {
        let name = if request.collection.is_empty() { collection } else { &request.to_collection };
        pieces.send_collection(&scratch.restoration, (database, collection), (&request.to_database, name))?;
    }
    Ok((index, note))
}

/// Lets documents expire again after a restore of the whole replica set. Returns false if no such restore awaits acceptance.
///
/// # Errors
/// This member does not lead.
pub async fn accept_restore(backups: &Backups) -> Result<bool> {
    let serving = leading(backups)?;
    record::latest(&serving).await?;
    let Some(origin) = serving.engine.system().unaccepted_restore()? else { return Ok(false) };
    let removed =
        remove(&serving.raft, SystemKind::Backup.number(), UNACCEPTED_RESTORE, Expect::Anything, RAFT_LIMIT);
    removed.await.map_err(ServiceError::from)?;
    backups.audit(format!("accepted the restore of {origin}"));
    Ok(true)
}
