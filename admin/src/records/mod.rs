//! The organizations: stored in a replica set, read from memory, and copied to the local disk without their secrets.
//!
//! Invariants:
//! - A change starts from the stored record, never from the local copy, and replaces exactly that revision.
//! - A change and its events are stored together.
//! - A record is never rolled back behind the local copy: that would restore revoked rights.

mod database;
mod pending;
mod seal;
mod state_dir;
mod used_codes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use database::{Database, EventFilter};
pub use pending::{PendingKey, PendingKeys};
pub use seal::RecordsKey;
pub use state_dir::StateDir;
pub use used_codes::UsedCodes;

use parking_lot::Mutex;

use crate::model::{Account, Event, Id, Organization};
use crate::problem::{Problem, Result};
use crate::sync::lock;

/// The kind of the files with the local copies.
pub const COPY: &str = "organization";

pub struct Records {
    pub database: Database,
    /// Gets each revision that is read or written.
    follower: Box<dyn Fn(&Organization) + Send + Sync>,
    /// `None` on the command line, which runs beside the server.
    local: Option<Arc<StateDir>>,
    organizations: Mutex<BTreeMap<Id, Arc<Organization>>>,
    reads: AtomicU64,
    /// Why the last refresh failed.
    outage: Mutex<Option<Problem>>,
    /// Held during a refresh or a change.
    progress: tokio::sync::Mutex<BTreeMap<Id, Progress>>,
}

/// What was done with the revision of an organization that is in memory.
#[derive(Clone, Copy, Default)]
struct Progress {
    revision: i64,
    is_copied: bool,
    is_logged: bool,
}

impl Records {
    pub fn new(database: Database, local: Option<Arc<StateDir>>) -> Result<Self, String> {
        let copies = local.as_ref().map(|local| local.load(COPY)).transpose()?.unwrap_or_default();
        Ok(Self {
            database,
            local,
            organizations: Mutex::new(copies.into_iter().map(|(id, copy)| (id, Arc::new(copy))).collect()),
            outage: Mutex::default(),
            reads: AtomicU64::new(0),
            follower: Box::new(|_| {}),
            progress: tokio::sync::Mutex::default(),
        })
    }

    pub fn followed_by(self, follower: impl Fn(&Organization) + Send + Sync + 'static) -> Self {
        Self { follower: Box::new(follower), ..self }
    }

    /// How many revisions were read that this process has not written.
    pub fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    pub fn all(&self) -> Vec<Arc<Organization>> {
        lock(&self.organizations).values().cloned().collect()
    }

    pub fn get(&self, id: Id) -> Option<Arc<Organization>> {
        lock(&self.organizations).get(&id).cloned()
    }

    /// The first account that is `wanted`, with its organization.
    pub fn account(&self, wanted: impl Fn(&Account) -> bool) -> Option<(Arc<Organization>, Account)> {
        self.all().into_iter().find_map(|organization| {
            let account = organization.accounts.values().find(|account| wanted(account))?.clone();
            Some((organization, account))
        })
    }

    /// Fails with the reason if what is in memory may be outdated or incomplete, and can't be changed.
    pub fn available(&self) -> Result<()> {
        lock(&self.outage).clone().map_or(Ok(()), Err)
    }

    /// Takes in what the command line has changed, and finds out whether the replica set serves.
    pub async fn refresh(&self) -> Result<()> {
        self.catch_up(&mut *self.progress.lock().await).await
    }

    /// Changes or creates an organization. Changes run one at a time, so `edit` can check other organizations.
    pub async fn change(
        &self,
        id: Id,
        edit: &mut (dyn FnMut(&mut Organization) -> Result<()> + Send),
    ) -> Result<Arc<Organization>> {
        self.available()?;
        let mut progress = self.progress.lock().await;
        // Those who queued behind a change that timed out must not each time out too.
        self.available()?;
        self.catch_up(&mut progress).await?;
        let mut next = self.get(id).map_or_else(|| Organization::new(id), Arc::unwrap_or_clone);
        next.events.clear();
        edit(&mut next)?;
        next.check()?;
        next.revision += 1;
        let written = self.database.write(&next).await;
        written.inspect_err(|problem| tracing::warn!(%problem, problem.cause, "can't store a change"))?;
        let next = self.take(next, &mut progress);
        // The change is stored with its events. The next refresh does what fails here.
        drop(self.settle(&mut progress).await);
        Ok(next)
    }

    pub async fn events(
        &self,
        organization: Id,
        filter: &EventFilter,
        skip: usize,
        limit: usize,
    ) -> Result<(Vec<Event>, usize)> {
        self.available()?;
        self.database.events(organization, filter, skip, limit).await
    }

    async fn catch_up(&self, progress: &mut BTreeMap<Id, Progress>) -> Result<()> {
        let result = self.read_changes(progress).await;
        let before = std::mem::replace(&mut *lock(&self.outage), result.clone().err());
        match (&result, before) {
            (Ok(()), Some(_)) => tracing::info!("the records are available again"),
            (Err(problem), before)
                if before.as_ref().is_none_or(|before| before.detail != problem.detail) =>
            {
                tracing::warn!(%problem, problem.cause, "the console is read-only");
            }
            _ => {}
        }
        result
    }

    async fn read_changes(&self, progress: &mut BTreeMap<Id, Progress>) -> Result<()> {
        let rolled_back = |id| {
            Problem::unavailable(format!(
                "The record of organization {id} is missing or older than its local copy. If a backup was restored, \
                 an operator must run `coffer-admin recover`."
            ))
        };
        let stored = self.database.revisions().await?;
        if let Some(lost) = self.all().iter().find(|known| !stored.contains_key(&known.id)) {
            return Err(rolled_back(lost.id));
        }
        for (id, revision) in stored {
            if progress.get(&id).is_none_or(|known| known.revision != revision) {
                let organization = self.database.read(id).await?;
                if self.get(id).is_some_and(|known| known.revision > organization.revision) {
                    return Err(rolled_back(id));
                }
                self.take(organization, progress);
                self.reads.fetch_add(1, Ordering::Relaxed);
            }
        }
        self.settle(progress).await
    }

    fn take(&self, organization: Organization, progress: &mut BTreeMap<Id, Progress>) -> Arc<Organization> {
        progress.insert(organization.id, Progress { revision: organization.revision, ..Progress::default() });
        (self.follower)(&organization);
        let organization = Arc::new(organization);
        lock(&self.organizations).insert(organization.id, organization.clone());
        organization
    }

    /// Writes the local copies and the events that are due.
    async fn settle(&self, progress: &mut BTreeMap<Id, Progress>) -> Result<()> {
        for organization in self.all() {
            let Some(progress) = progress.get_mut(&organization.id) else { continue };
            if let Some(local) = self.local.as_ref().filter(|_| !progress.is_copied) {
                progress.is_copied = local.save(COPY, organization.id, &organization.without_secrets()).await;
            }
            if !progress.is_logged {
                for event in &organization.events {
                    self.database.log(organization.id, event).await?;
                }
                progress.is_logged = true;
            }
        }
        Ok(())
    }
}
