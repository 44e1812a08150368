//! Home Regions that owners chose during an outage, on the local disk until the records can take them.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::StateDir;
use crate::model::{Author, Id, Moment, Project, ProjectKey};
use crate::sync::lock;

const FILE: &str = "pending";

/// A project's key with other Regions.
#[derive(Clone, Serialize, Deserialize)]
pub struct PendingKey {
    pub organization: Id,
    pub key: ProjectKey,
    /// The revision of the key that it replaces. It never replaces a later one.
    pub revision: u64,
    pub author: Author,
    pub requested: Moment,
}

/// At most one for each project. Those who change it hold the project's turn.
pub struct PendingKeys {
    local: Arc<StateDir>,
    all: Mutex<HashMap<Id, PendingKey>>,
}

impl PendingKeys {
    pub fn load(local: Arc<StateDir>) -> Result<Self, String> {
        Ok(Self { all: Mutex::new(local.load(FILE)?.into_iter().collect()), local })
    }

    pub fn projects(&self) -> Vec<Id> {
        lock(&self.all).keys().copied().collect()
    }

    pub fn get(&self, project: Id) -> Option<PendingKey> {
        lock(&self.all).get(&project).cloned()
    }

    /// The key that waits to become that of `project`.
    pub fn key_of(&self, project: &Project) -> Option<ProjectKey> {
        let pending = self.get(project.id).filter(|pending| pending.revision == project.revisions.key);
        pending.map(|pending| pending.key)
    }

    /// Returns whether it will outlast a restart.
    pub async fn put(&self, project: Id, pending: PendingKey) -> bool {
        let write = self.local.save(FILE, project, &pending);
        lock(&self.all).insert(project, pending);
        write.await
    }

    pub fn remove(&self, project: Id) {
        lock(&self.all).remove(&project);
        self.local.remove(FILE, project);
    }
}
