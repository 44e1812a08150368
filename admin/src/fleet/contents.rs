//! The databases of a cluster and their keys. These are names, so they stay in memory, and only while it has a leader.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use coffer_client::status::KeyInfo;
use coffer_client::{Client, DatabaseSummary};
use futures::future::join_all;
use tokio::time::timeout;

use super::View;
use super::link::STATUS_LIMIT;

/// What pages show.
const DATABASES: usize = 100;
const KEYS: usize = 5;

pub struct Contents {
    /// The largest first.
    pub databases: Excerpt<DatabaseSummary>,
    /// By member: the keys of databases, the oldest first.
    pub keys: BTreeMap<u64, Excerpt<KeyInfo>>,
}

/// The first of a list, and the number of the others.
pub struct Excerpt<T> {
    pub first: Vec<T>,
    pub more: usize,
}

impl<T> Excerpt<T> {
    fn of(all: Vec<T>, limit: usize) -> Self {
        let mut first = Vec::new();
        let more = all.len().saturating_sub(limit);
        first.extend(all.into_iter().take(limit));
        Self { first, more }
    }
}

impl Contents {
    /// `None` if the leader doesn't answer in time.
    pub async fn read(client: &Client, view: &View) -> Option<Self> {
        let answering = view.members.iter().filter(|member| member.current().is_some());
        let keys = join_all(answering.map(|member| async {
            let mut keys =
                timeout(STATUS_LIMIT, client.admin().keys(&member.endpoint)).await.ok()?.ok()?.keys;
            keys.retain(|key| key.level == "database");
            keys.sort_by(|one, other| one.created.cmp(&other.created));
            Some((member.id, Excerpt::of(keys, KEYS)))
        }));
        let (databases, keys) = tokio::join!(timeout(STATUS_LIMIT, client.list_databases()), keys);
        let mut databases = databases.ok()?.ok()?;
        databases.sort_by_key(|database| Reverse((database.size_on_disk, database.documents)));
        Some(Self {
            databases: Excerpt::of(databases, DATABASES),
            keys: keys.into_iter().flatten().collect(),
        })
    }
}
