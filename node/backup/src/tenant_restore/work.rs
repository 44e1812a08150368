//! The leader's part of tenants' restores.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use coffer_archive::{ArchiveError, Target};
use coffer_commands::tenants::await_opening;
use coffer_keyring::TenantId;
use coffer_keys::tenants::{claim_names, drop_databases, mark_removed, no_tenant, require_encryption, store};
use coffer_proto::internal::v1::{TenantRecord, TenantRestoreJob};
use coffer_proto::v1::{RestoreTenantRequest, TenantRestore};
use coffer_replica::{Deadline, PausePoint, ServiceError, Serving};
use coffer_storage::sequencer::{LAST_SWITCH, Switch};
use coffer_storage::{SystemKind, TEMPORARY_PREFIX};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout_at};

use super::read::PastState;
use super::{check_state, queue};
use crate::backups::{Backups, lock};
use crate::error::{Result, refuse};
use crate::record::{self, RAFT_LIMIT, open_chains, short};
use crate::staging::{ENTRY_LIMIT, Staging};
use crate::worker::in_background;

/// The pause after the outcome of a restore could not be recorded.
const RETRY: Duration = Duration::from_secs(1);

/// One attempt of a job.
struct Attempt<'a> {
    backups: &'a Arc<Backups>,
    serving: &'a Arc<Serving>,
    term: u64,
    tenant_id: u64,
    target: Target,
    request: RestoreTenantRequest,
    restore: TenantRestore,
    staging: Staging,
}

pub(crate) async fn run(backups: &Arc<Backups>, serving: &Arc<Serving>, term: u64) -> Infallible {
    let mut changes = serving.engine.system().changes();
    loop {
        changes.mark_unchanged();
        let jobs = queue::read(serving).map(|(jobs, _)| jobs).unwrap_or_default();
        let Some(job) = jobs.into_iter().find(queue::is_unfinished) else {
            // The sender lives as long as this future.
            drop(changes.changed().await);
            continue;
        };
        if let Err(error) = Box::pin(Attempt::new(backups, serving, term, job).run()).await {
            tracing::debug!(%error, "can't complete the restore of a tenant now");
            sleep(RETRY).await;
        }
    }
}

impl<'a> Attempt<'a> {
    fn new(backups: &'a Arc<Backups>, serving: &'a Arc<Serving>, term: u64, job: TenantRestoreJob) -> Self {
        let restore = job.restore.unwrap_or_default();
        let request = restore.request.clone().unwrap_or_default();
        let mut staging = Staging::new(backups.clone(), serving.clone(), term);
        staging.keeps_expiry = !request.without_expiry;
        staging.is_of_whole_tenant = true;
        Self {
            backups,
            serving,
            term,
            tenant_id: job.tenant_id,
            target: job.target.into(),
            request,
            restore,
            staging,
        }
    }

    /// Fails only if it can't record an outcome. The job is then tried again.
    async fn run(mut self) -> Result<()> {
        let mut failure = None;
        if self.switched_at().await?.is_none() {
            failure = self.restore().await.err();
        }
        match self.switched_at().await? {
            Some(index) => self.restore.replaced_index = if self.is_in_place() { index } else { 0 },
            None => {
                self.restore.failure = short(
                    &failure.map_or_else(|| "it has changed nothing".to_owned(), |error| error.to_string()),
                );
                self.staging.discard().await;
            }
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

    fn is_in_place(&self) -> bool {
        self.request.suffix.is_empty()
    }

    /// If the last entry of this job was applied: a log index of the state that it has replaced.
    async fn switched_at(&self) -> Result<Option<u64>> {
        record::latest(self.serving).await?;
        // What has failed for a lost election is no failure of the job.
        if self.serving.term() != self.term {
            return Err(refuse("the leader changed"));
        }
        let last = self.serving.engine.system().record(SystemKind::Backup, LAST_SWITCH)?;
        Ok(last.filter(|last| *last.value == self.restore.id.to_be_bytes()).map(|last| last.revision))
    }

    fn tenant(&self) -> Result<TenantRecord> {
        let records = store::read(self.serving)?;
        Ok(records.with_id(self.tenant_id).ok_or_else(|| ServiceError::from(no_tenant()))?.0.clone())
    }

    /// Stops the work once the tenant is being removed or erased.
    fn check_wanted(&self, name: &str) -> Result<()> {
        match store::read(self.serving)?
            .named(name)
            .filter(|(tenant, _)| tenant.id == self.tenant_id && !tenant.is_removed)
        {
            Some((tenant, _)) => check_state(tenant, self.serving.now_ms()),
            None => Err(refuse("the tenant was removed meanwhile")),
        }
    }

    async fn restore(&mut self) -> Result<()> {
        let tenant = self.tenant()?;
        check_state(&tenant, self.serving.now_ms())?;
        self.ship_log(&tenant).await?;
        let tenant = self.bring_back(tenant).await?;
        let _waiver = self.serving.engine.tenants().waive_quota(TenantId(tenant.id));
        // The receiver goes with this future, which ends the threads.
        let (send, mut pieces) = mpsc::channel(2);
        let backups = self.backups.clone();
        let serving = self.serving.clone();
        let own = tenant.clone();
        let watched = send.clone();
        let target = self.target;
        let suffix = self.request.suffix.clone();
        let past = in_background(move || {
            PastState::read(&backups, &serving, &own, (target, &suffix), || watched.is_closed())
        })
        .await?;
        let names = Vec::from_iter(past.databases.iter().map(|(_, name)| name.clone()));
        self.restore.databases = names.len() as u32;
        self.restore.log_index = past.log_index;
        let live = self.serving.engine.clone();
        let sender = tokio::spawn(in_background(move || past.send(&live, &send)));
        if !self.is_in_place() {
            self.claim(&tenant, &names).await?;
        }
        while let Some(piece) = pieces.recv().await {
            self.check_wanted(&tenant.name)?;
            self.staging.add(piece).await?;
            self.serving.reach(PausePoint::RestorePieceStaged).await;
            self.restore.collections = self.staging.collections.len() as u64;
            self.restore.documents = self.staging.documents;
            *lock(&self.backups.leading.tenant_restore) = Some(self.restore.clone());
        }
        sender.await.map_err(|_| ArchiveError::Cancelled)??;
        // The next leader reports these numbers if it finds the switch done.
        self.save().await?;
        self.switch(&tenant).await
    }

    /// Makes the latest state restorable: it may be the target, or be replaced.
    async fn ship_log(&self, tenant: &TenantRecord) -> Result<()> {
        let is_shipping = open_chains(&record::read(&self.serving.engine)?).any(|(_, open)| open.backups > 0);
        let replaces_data = self.is_in_place() && !tenant.is_removed && !tenant.is_returning;
        if !is_shipping && replaces_data {
            let why = "backups are paused, or the first is not complete, so the present state would be lost: resume them, or restore beside it";
            return Err(refuse(why));
        } else if is_shipping
            && let Err(error) = self.backups.leading.ship_now(&Deadline::after(RAFT_LIMIT)).await
            && (replaces_data || self.target == Target::Latest)
        {
            return Err(error);
        }
        Ok(())
    }

    /// Gives a removed tenant its key and its names again. Its requests stay refused until its data is back.
    async fn bring_back(&self, tenant: TenantRecord) -> Result<TenantRecord> {
        if !tenant.is_removed {
            return Ok(tenant);
        }
        require_encryption(self.serving)?;
        let revive = |tenant: &mut TenantRecord| {
            check_state(tenant, self.serving.now_ms())?;
            tenant.is_removed = false;
            tenant.removed_ms = 0;
            tenant.is_returning = true;
            Ok(())
        };
        Ok(store::edit(self.serving, &tenant, revive).await?.0)
    }

    /// Lets a tenant that was brought back serve. After a failure it is a removed one again.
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
            }
            Ok(())
        };
        Ok(store::edit(self.serving, &tenant, end).await.map(drop)?)
    }

    /// Makes the names beside the present ones the tenant's, so that the copies are under its key.
    async fn claim(&self, tenant: &TenantRecord, names: &[String]) -> Result<()> {
        claim_names(self.serving, tenant, names).await?;
        for name in names {
            await_opening(&self.backups.commands, name, &Deadline::after(ENTRY_LIMIT)).await?;
            let Some(id) = self.serving.engine.databases().id(name) else { continue };
            if self
                .serving
                .engine
                .catalogs()
                .list_collections(id)?
                .iter()
                .any(|one| !one.name.starts_with(TEMPORARY_PREFIX))
            {
                return Err(refuse(format!(
                    "the database {name} exists: choose another suffix, or drop it first"
                )));
            }
        }
        Ok(())
    }

    async fn switch(&self, tenant: &TenantRecord) -> Result<()> {
        let mut staged = BTreeMap::<_, Vec<_>>::new();
        for one in &self.staging.collections {
            staged.entry(one.database).or_default().push((one.temporary_name.clone(), one.name.clone()));
        }
        let present = || store::databases(self.serving, tenant).into_iter().filter(|_| self.is_in_place());
        for (name, _) in present() {
            await_opening(&self.backups.commands, &name, &Deadline::after(ENTRY_LIMIT)).await?;
        }
        let deadline = Deadline::after(RAFT_LIMIT);
        let turn = timeout_at(deadline.at(), self.backups.commands.new_databases.lock()).await;
        let _no_new_databases =
            turn.map_err(|_| ServiceError::Deadline("another new database was entered in the log"))?;
        self.check_wanted(&tenant.name)?;
        // Databases that are newer than the restored state become empty.
        for (_, id) in present() {
            staged.entry(id).or_default();
        }
        let switch = Switch { id: self.restore.id, term: self.term, staged, replaces: self.is_in_place() };
        self.serving.switch(&switch, &deadline).await?;
        self.serving.reach(PausePoint::RestoreSwitched).await;
        Ok(())
    }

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
