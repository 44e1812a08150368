//! All members have identical databases.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail};
use coffer_proto::v1::CollectionHash;

use super::hashes_agree::compare;
use crate::cluster::Cluster;

/// Waits until all members have applied the leader's current log, and compares the hash of every collection of every
/// database. There must be no concurrent writes. Returns the hashes by database and collection.
///
/// # Errors
/// If a member doesn't run or doesn't catch up within `deadline`; if one has other databases than the leader, or a
/// different collection.
pub async fn identical_members(
    cluster: &mut Cluster,
    deadline: Duration,
) -> anyhow::Result<BTreeMap<(String, String), CollectionHash>> {
    for member in cluster.members_mut() {
        if !member.is_running() {
            bail!("member {} is not running and can't be compared", member.id());
        }
    }
    let target = cluster.wait_converged(deadline).await?;
    let databases = cluster.client()?.list_databases().await.context("listing the databases")?;
    let mut collections = BTreeMap::new();
    for database in &databases {
        let hashes = compare(cluster, &database.name, target, deadline).await?;
        collections
            .extend(hashes.into_iter().map(|hash| ((database.name.clone(), hash.collection.clone()), hash)));
    }
    for member in cluster.members() {
        let own = member.status().await?.databases;
        if own != databases.len() as u64 {
            let id = member.id();
            let listed = databases.len();
            bail!("member {id} has {own} databases, the replica set lists {listed}");
        }
    }
    Ok(collections)
}
