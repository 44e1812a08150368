//! Runs the queued tenant restores on the leader.

use std::sync::Arc;
use std::time::Duration;

use coffer_archive::{ArchiveError, Target};
use coffer_commands::tenants::await_opening;
use coffer_keyring::{DatabaseId, TenantId};
use coffer_keys::tenants::copies::{self, is_copy};
use coffer_keys::tenants::{drop_databases, mark_removed, no_tenant, require_encryption, store};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{DropDatabase, TenantRecord, TenantRestoreJob};
use coffer_proto::v1::{RestoreTenantRequest, TenantRestore};
use coffer_replica::jobs::{Job, Jobs, Next, Step};
use coffer_replica::{Deadline, PausePoint, ServiceError, Serving, propose_system};
use coffer_storage::sequencer::{Switch, SwitchKind};
use tokio::time::timeout_at;

use super::read::PastState;
use super::saved_state::{back_up_present_state, current_chains};
use super::{beside, check_state, queue};
use crate::backups::{Backups, lock};
use crate::error::{Result, refuse};
use crate::record::{self, RAFT_LIMIT, short};
use crate::scratch::ScratchHost;
use crate::staging::{ENTRY_LIMIT, PieceSender, Staging, applied_switch};
use crate::worker::in_background;

/// The pause after the outcome of a restore, or the drop of a copy, could not be recorded.
const RETRY: Duration = Duration::from_secs(1);

/// One leader's attempt at a queued restore.
struct Attempt<'a> {
    backups: &'a Arc<Backups>,
    serving: &'a Arc<Serving>,
    term: u64,
    tenant_id: u64,
    target: Target,
    request: RestoreTenantRequest,
    restore: TenantRestore,
    staging: Staging,
    /// The log index at which the restore was ordered. Databases with higher ids are newer.
    ordered_index: u64,
    /// The tenant's `removed_ms` when the restore was ordered; `None` if release 0.3.0 has stored the job.
    ordered_removed_ms: Option<i64>,
}

/// Starts the background job that runs the queued tenant restores one at a time, for the leader of `term`.
pub(crate) fn start(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>, term: u64) {
    let job = Job::new("tenant_restores")
        .wake_on(serving.engine.system().changes())
        .retry_after(RETRY)
        .sleep_through_backoff()
        .stuck_after(Duration::from_hours(24));
    jobs.start(job, (backups.clone(), serving.clone(), term), |(backups, serving, term)| {
        Box::pin(step(backups, serving, *term))
    });
}

/// Frees the names of copies that were dropped, and runs the next restore.
async fn step(backups: &Arc<Backups>, serving: &Arc<Serving>, term: u64) -> Step {
    let forgotten = Box::pin(beside::forget_dropped(backups, serving)).await;
    let (queued, _) = queue::read(serving)?;
    let Some(job) = queued.into_iter().find(queue::is_unfinished) else {
        return Ok(forgotten.map(|()| Next::OnWake)?);
    };
    Box::pin(Attempt::new(backups, serving, term, job).run()).await?;
    Ok(Next::Now)
}

impl<'a> Attempt<'a> {
    fn new(backups: &'a Arc<Backups>, serving: &'a Arc<Serving>, term: u64, job: TenantRestoreJob) -> Self {
        let restore = job.restore.unwrap_or_default();
        let request = restore.request.clone().unwrap_or_default();
        let mut staging = Staging::new(backups.clone(), serving.clone(), term);
        // A copy beside the present databases is for looking at old documents, which a TTL would delete.
        staging.keeps_expiry = !request.without_expiry && request.suffix.is_empty();
        staging.whole_tenant = Some(TenantId(job.tenant_id));
        Self {
            backups,
            serving,
            term,
            tenant_id: job.tenant_id,
            target: job.target.into(),
            request,
            restore,
            staging,
            ordered_index: match job.ordered_index {
                0 => serving.engine.databases().published_index(),
                index => index,
            },
            ordered_removed_ms: (job.ordered_index != 0).then_some(job.removed_ms),
        }
    }

    /// Carries out the restore, and records its outcome. Fails only if the outcome can't be recorded, and the job is then tried again.
    async fn run(mut self) -> Result<()> {
        let mut failure = None;
        if self.applied_switch().await?.is_none() {
            failure = self.restore().await.err();
        }
        match self.applied_switch().await? {
            Some(index) => self.restore.replaced_index = if self.is_in_place() { index } else { 0 },
            None => {
                self.restore.failure = short(
                    &failure.map_or_else(|| "it has changed nothing".to_owned(), |error| error.to_string()),
                );
                self.staging.discard().await;
            }
        }
        if let Err(error) = self.drop_empty_databases().await {
            tracing::warn!(tenant = self.request.name, %error, "a restore has left empty databases");
        }
        self.end_return().await?;
        self.restore.finished_ms = self.serving.now_ms();
        self.save().await?;
        let outcome = if self.restore.failure.is_empty() { "is complete" } else { "has failed" };
        store::audit(
            &self.backups.keys,
            &self.request.name,
            format!("its restore {} {outcome}", self.restore.id),
        );
        Ok(())
    }

    /// Drops the databases that the switch has emptied, or those that a failed restore has created. A database into which a client has
    /// written stays. After a failure, such a database no longer counts as a copy.
    async fn drop_empty_databases(&self) -> Result<()> {
        let tenant = self.tenant()?;
        let has_failed = !self.restore.failure.is_empty();
        let is_left_over = |id: DatabaseId| match has_failed {
            true => id.0 > self.ordered_index,
            false => self.is_in_place() && !is_copy(&tenant, id),
        };
        let mut databases = store::databases(self.serving, &tenant);
        databases.retain(|(_, id)| is_left_over(*id));
        if has_failed {
            copies::mark(self.serving, &tenant, &Vec::from_iter(databases.iter().map(|(_, id)| *id)), false)
                .await?;
        }
        for (name, id) in databases {
            let is_empty =
                || self.serving.engine.catalogs().list_collections(id).is_ok_and(|all| all.is_empty());
            if !is_empty() {
                continue;
            }
            // The sequencer checks once more, because a client can write meanwhile.
            let drop = DropDatabase {
                name,
                database_id: id.0,
                keep_sessions: true,
                only_if_empty: true,
                ..DropDatabase::default()
            };
            match propose_system(self.serving, Action::DropDatabase(drop), RAFT_LIMIT).await {
                Err(error) if is_empty() => return Err(error.into()),
                _ => {}
            }
        }
        Ok(())
    }

    fn is_in_place(&self) -> bool {
        self.request.suffix.is_empty()
    }

    /// The undo index of this job's switch; `None` if the switch was not applied.
    async fn applied_switch(&self) -> Result<Option<u64>> {
        record::latest(self.serving).await?;
        // A step that has failed because of a lost election must not be recorded as a failure of the job.
        if self.serving.term() != self.term {
            return Err(refuse("the leader changed"));
        }
        applied_switch(self.serving, self.switch_kind(0), self.restore.id)
    }

    fn switch_kind(&self, undo_index: u64) -> SwitchKind {
        match self.is_in_place() {
            true => SwitchKind::Tenant { tenant: TenantId(self.tenant_id), undo_index },
            false => SwitchKind::TenantCopy,
        }
    }

    fn tenant(&self) -> Result<TenantRecord> {
        let records = store::read(self.serving)?;
        Ok(records.with_id(self.tenant_id).ok_or_else(|| ServiceError::from(no_tenant()))?.0.clone())
    }

    /// Fails once the tenant is being removed, or its erasure was ordered.
    fn check_wanted(&self, name: &str) -> Result<()> {
        match store::read(self.serving)?
            .named(name)
            .filter(|(tenant, _)| tenant.id == self.tenant_id && !tenant.is_removed)
        {
            Some((tenant, _)) => check_state(tenant, self.serving.now_ms()),
            None => Err(refuse("the tenant was removed meanwhile")),
        }
    }

    /// Whether the restore replaces data that an undo would have to bring back.
    fn replaces_data(&self, tenant: &TenantRecord) -> bool {
        self.is_in_place() && !tenant.is_removed && !tenant.is_returning
    }

    async fn restore(&mut self) -> Result<()> {
        let tenant = self.tenant()?;
        check_state(&tenant, self.serving.now_ms())?;
        if self.replaces_data(&tenant) {
            // The switch ships the log again. Shipping here too makes a restore that could not be undone fail
            // before any data is copied.
            self.backups.despite_outage(|| self.back_up_present_state()).await?;
        } else {
            self.ship_target().await?;
        }
        let tenant = self.bring_back(tenant).await?;
        if let Err(error) = self.stage(&tenant).await {
            // An erasure cancels the staging. Report the erasure in that case, which explains more than the
            // cancellation does.
            self.check_wanted(&tenant.name)?;
            return Err(error);
        }
        // Save the counts before the switch, so that the next leader can report them if the switch is already
        // applied.
        self.save().await?;
        // Each attempt lets the tenant's writes go on when it fails, so they don't wait for the end of an outage.
        self.backups.despite_outage(|| self.switch(&tenant)).await?
    }

    /// Copies the tenant's past state into staged collections.
    async fn stage(&mut self, tenant: &TenantRecord) -> Result<()> {
        let cancel = self.backups.member.draining().child_token();
        // Ends the threads, and so deletes the scratch directory, if this future fails or is dropped.
        let _cancel_on_return = cancel.clone().drop_guard();
        let host = ScratchHost::new(self.backups, self.serving, cancel.clone())?;
        let backups = self.backups.clone();
        let record = tenant.clone();
        let target = self.target;
        let suffix = self.request.suffix.clone();
        let past = in_background(move || PastState::read(&backups, &host, &record, target, &suffix)).await?;
        if !self.is_in_place() {
            super::check_reaches_present(&self.serving.engine, target, past.log_index)?;
        }
        let names = Vec::from_iter(past.databases.iter().map(|(_, name)| name.clone()));
        self.restore.databases = names.len() as u32;
        self.restore.log_index = past.log_index;
        let (sender, mut pieces) = PieceSender::channel(cancel);
        let live = self.serving.engine.clone();
        let sent = tokio::spawn(in_background(move || past.send(&live, &sender)));
        if !self.is_in_place() {
            let copies = beside::create_copies(
                (self.backups, self.serving),
                &self.staging,
                tenant,
                &names,
                self.ordered_index,
            )
            .await?;
            self.staging.only_into = Some(copies);
        }
        while let Some(piece) = pieces.recv().await {
            self.check_wanted(&tenant.name)?;
            self.staging.add(piece).await?;
            self.restore.collections = self.staging.collections.len() as u64;
            self.restore.documents = self.staging.documents;
            *lock(&self.backups.leading.tenant_restore) = Some(self.restore.clone());
        }
        sent.await.map_err(|_| ArchiveError::Cancelled)?
    }

    /// Ships the log, because the target may be later than the last shipment.
    async fn ship_target(&self) -> Result<()> {
        if current_chains(&self.serving.engine)?.is_empty() {
            return Ok(());
        }
        self.backups.ship_for_restore(self.target).await
    }

    /// Ships all acknowledged writes, and returns a log index at which the backups can restore them.
    async fn back_up_present_state(&self) -> Result<u64> {
        let saved = back_up_present_state(self.backups, self.serving, &Deadline::after(RAFT_LIMIT)).await?;
        saved.map(|saved| saved.index).ok_or_else(|| {
            refuse("backups are paused, or the first is not complete, so the present state would be lost: resume them, or restore beside it")
        })
    }

    /// Reverts the removal of `tenant`, and marks the tenant as returning. The tenant's requests stay refused
    /// until the data is restored. Does nothing for a tenant that is not removed.
    async fn bring_back(&self, tenant: TenantRecord) -> Result<TenantRecord> {
        if !tenant.is_removed {
            return Ok(tenant);
        }
        require_encryption(self.serving)?;
        let revive = |tenant: &mut TenantRecord| {
            check_state(tenant, self.serving.now_ms())?;
            if !self.is_in_place()
                || self.ordered_removed_ms.is_some_and(|ordered| ordered != tenant.removed_ms)
            {
                return Err(refuse(
                    "the tenant was removed after this restore was ordered: to bring it back, order another",
                ));
            }
            tenant.is_removed = false;
            tenant.removed_ms = 0;
            tenant.is_returning = true;
            Ok(())
        };
        Ok(store::edit(self.serving, &tenant, revive).await?.0)
    }

    /// Lets a tenant that was brought back serve requests. If the restore has failed, removes that tenant again.
    async fn end_return(&self) -> Result<()> {
        let Some(tenant) = self.tenant().ok().filter(|tenant| tenant.is_returning) else { return Ok(()) };
        let has_failed = !self.restore.failure.is_empty();
        if has_failed {
            drop_databases(self.serving, &tenant).await?;
        }
        let end = |tenant: &mut TenantRecord| {
            if has_failed {
                mark_removed(self.serving, tenant);
            } else if !tenant.is_removed {
                tenant.is_returning = false;
                tenant.removed_index = 0;
                tenant.removal_chain = 0;
            }
            Ok(())
        };
        Ok(store::edit(self.serving, &tenant, end).await.map(drop)?)
    }

    /// Renames the staged collections of all databases to their final names, atomically in one log entry. After an outer error
    /// the switch can be tried again. After an inner error the restore is no longer wanted, or the entry may be in the log.
    async fn switch(&self, tenant: &TenantRecord) -> Result<Result<()>> {
        let mut staged = self.staging.names();
        let replaced = || {
            let present = store::databases(self.serving, tenant).into_iter();
            present.filter(|(_, id)| self.is_in_place() && !is_copy(tenant, *id))
        };
        for (name, _) in replaced() {
            await_opening(&self.backups.commands, &name, &Deadline::after(ENTRY_LIMIT)).await?;
        }
        if self.replaces_data(tenant) {
            // The staged collections are shipped now, so that the tenant's writes wait only for a short shipment below.
            self.back_up_present_state().await?;
        }
        let deadline = Deadline::after(RAFT_LIMIT);
        let turn = timeout_at(deadline.at(), self.backups.commands.new_databases.lock()).await;
        let _no_new_databases =
            turn.map_err(|_| ServiceError::Deadline("another new database was entered in the log"))?;
        // Databases that are newer than the restored state become empty, and are dropped after the switch.
        for (_, id) in replaced() {
            staged.entry(id).or_default();
        }
        let paused =
            self.serving.pause_writes(staged.keys().copied().collect(), self.term, &deadline).await?;
        // No write can come between this shipment and the switch, so an undo loses none, even if backups stop right afterwards.
        let undo_index = if self.replaces_data(tenant) { self.back_up_present_state().await? } else { 0 };
        if let Err(error) = self.check_wanted(&tenant.name) {
            return Ok(Err(error));
        }
        let switch =
            Switch { id: self.restore.id, term: self.term, staged, kind: self.switch_kind(undo_index) };
        if let Err(error) = paused.switch(switch).await {
            return Ok(Err(error.into()));
        }
        self.serving.reach(PausePoint::RestoreSwitched).await;
        Ok(Ok(()))
    }

    /// Stores the progress or the outcome in the queue.
    async fn save(&self) -> Result<()> {
        let replace = |jobs: &mut Vec<TenantRestoreJob>| {
            let own = jobs
                .iter_mut()
                .flat_map(|job| &mut job.restore)
                .filter(|one| one.id == self.restore.id && one.finished_ms == 0);
            own.for_each(|stored| stored.clone_from(&self.restore));
            Ok(())
        };
        queue::edit(self.serving, replace).await?;
        self.serving.reach(PausePoint::RestoreSaved).await;
        Ok(())
    }
}
