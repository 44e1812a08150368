//! The adopted replica sets: connections to them, and what they last said. Pages read that, and never wait for a member.

pub mod checks;
mod contents;
mod denial;
mod findings;
mod history;
mod link;
mod long_list;
mod view;

use std::collections::HashMap;
use std::sync::Arc;

pub use denial::{Denial, region_help};
pub use findings::Findings;
pub use history::{Incident, Point};
pub use link::{Link, connect};
pub use long_list::TenantEntry;
#[cfg(test)]
pub use view::examples;
pub use view::{Health, MemberView, View, is_same_key};

use parking_lot::Mutex;

use crate::config::Config;
use crate::model::{Cluster, Id};
use crate::sync::lock;

pub struct Fleet {
    config: Arc<Config>,
    links: Mutex<HashMap<Id, Arc<Link>>>,
}

impl Fleet {
    pub fn new(config: Arc<Config>) -> Self {
        Self { config, links: Mutex::default() }
    }

    pub fn link(&self, cluster: &Cluster) -> Arc<Link> {
        lock(&self.links).entry(cluster.id).or_insert_with(|| Link::new(self.config.clone(), cluster)).clone()
    }

    pub fn view(&self, cluster: &Cluster) -> Arc<View> {
        self.link(cluster).view()
    }

    pub fn forget(&self, cluster: Id) {
        lock(&self.links).remove(&cluster);
    }

    pub fn count(&self) -> usize {
        lock(&self.links).len()
    }
}
