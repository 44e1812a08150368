//! What requests and background tasks share.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use crate::activity::Activity;
use crate::alerts::{Books, Inventory};
use crate::config::Config;
use crate::fleet::Fleet;
use crate::login::{Buckets, Passwords};
use crate::model::{Cluster, Id, Project, ProjectKey};
use crate::notices::Mailer;
use crate::records::{Database, PendingKeys, Records, RecordsKey, StateDir, UsedCodes};
use crate::siem::Siem;
use crate::sync::lock;

pub struct App {
    pub config: Arc<Config>,
    pub key: RecordsKey,
    pub records: Records,
    pub pending: PendingKeys,
    pub fleet: Fleet,
    pub books: Books,
    pub activity: Arc<Activity>,
    pub used_codes: UsedCodes,
    pub mailer: Option<Mailer>,
    pub siems: Vec<Siem>,
    pub passwords: Passwords,
    /// By cluster. A verification reads whole logs, and every reader of a report can cause one.
    pub verifications: Buckets,
    /// By address: each visit of a tenant's page asks all members.
    pub link_visits: Buckets,
    /// By tenant: each test or setup has members call its key service.
    pub link_calls: Buckets,
    turns: Mutex<HashMap<Id, Weak<tokio::sync::Mutex<()>>>>,
}

impl App {
    /// Reads the local files, and contacts nobody.
    pub fn open(config: Config) -> Result<Arc<Self>, String> {
        let key = RecordsKey::load(&config.records.key_file)?;
        let config = Arc::new(config);
        let local = Arc::new(StateDir::open(&config.state_dir, key.clone())?);
        let database =
            Database::connect(&config, key.clone()).map_err(|problem| format!("[records]: {problem}"))?;
        let siems = Siem::all(&config)?;
        let names = siems.iter().map(|siem| siem.name.clone()).collect();
        let activity = Arc::new(Activity::new(&config.state_dir, key.clone(), names));
        let follower = activity.clone();
        Ok(Arc::new(Self {
            records: Records::new(database, Some(local.clone()))?
                .followed_by(move |changed| follower.follow(changed)),
            activity,
            used_codes: UsedCodes::load(local.clone())?,
            fleet: Fleet::new(config.clone()),
            pending: PendingKeys::load(local.clone())?,
            books: Books::load(local)?,
            mailer: config.smtp.as_ref().map(|smtp| Mailer::new(smtp, config.host())).transpose()?,
            siems,
            passwords: Passwords::default(),
            verifications: Buckets::new(10, Duration::from_secs(60)),
            link_visits: Buckets::new(120, Duration::from_millis(500)),
            link_calls: Buckets::new(20, Duration::from_secs(15)),
            turns: Mutex::default(),
            config,
            key,
        }))
    }

    /// A project's key as its owner last set it, which the records may not have yet.
    pub fn key_of(&self, project: &Project) -> Option<ProjectKey> {
        self.pending.key_of(project).or_else(|| project.key.clone())
    }

    /// The members that were denied the key when they last said how they are.
    pub fn denied_members(&self, project: &Project, cluster: &Cluster) -> BTreeSet<u64> {
        // After a restart, only the alert remembers why a member stopped.
        let witnesses: BTreeSet<u64> = self.books.with(project.id, |book| {
            book.denials(cluster.id).flat_map(|alert| alert.condition.members()).collect()
        });
        let view = self.fleet.view(cluster);
        let denied = view.members.iter().filter(|member| {
            let is_unexplained = member.status.is_none() || member.awaits_first_probe();
            member.was_denied() || (is_unexplained && witnesses.contains(&member.id))
        });
        denied.map(|member| member.id).collect()
    }

    pub fn is_denied(&self, project: &Project) -> bool {
        project.clusters.values().any(|cluster| !self.denied_members(project, cluster).is_empty())
    }

    /// What can open a cluster's data, as its members last said.
    pub fn inventory(&self, project: &Project, cluster: &Cluster) -> Option<Inventory> {
        self.books.with(project.id, |book| book.inventory(cluster.id).cloned())
    }

    /// Held from the test of a project's key to its storing, so that what is stored was tested on all its clusters.
    pub fn turn(&self, project: Id) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = lock(&self.turns);
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(&project).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(project, Arc::downgrade(&turn));
        turn
    }
}
