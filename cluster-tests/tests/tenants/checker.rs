//! Somebody who holds every key but a tenant's: reads the files, the backups and the memory of members.

#[path = "../../../node/src/tests/tenants/backup_contents.rs"]
mod backup_contents;

use std::path::Path;

use anyhow::Context;
use coffer_cluster_tests::Cluster;
use coffer_cluster_tests::files::files_under;
use coffer_cluster_tests::live_keys::LiveKeys;
use coffer_cluster_tests::memory_scan::{Found, Needles};

use self::backup_contents::{BackupContents, is_in_any, is_open_table};

/// Reads a store of backups with the replica set's key, and with every customer key that works now.
pub async fn read_backups(cluster: &Cluster, store: &str) -> anyhow::Result<BackupContents> {
    BackupContents::read(cluster.kms().dir(), cluster.kms().cmk(), Path::new(store)).await
}

/// Whether any file of a member has `marker`, as it is or under any key of that member.
pub async fn is_in_files(cluster: &Cluster, member: u64, marker: &str) -> anyhow::Result<bool> {
    let dir = cluster.member(member).data_dir();
    let keys = LiveKeys::read(&dir, cluster.kms().dir()).await?;
    is_in_any(&files_under(&dir)?, &[keys.master, keys.raft, keys.databases].concat(), marker)
}

/// How many tables of a database any key of a member decrypts. They are compressed, so no marker would be found in them.
pub async fn open_tables(cluster: &Cluster, member: u64, database: &str) -> anyhow::Result<usize> {
    let dir = cluster.member(member).data_dir();
    let id = id_of(cluster, database).await?;
    let keys = LiveKeys::read(&dir, cluster.kms().dir()).await?.databases;
    let own = files_under(&dir)?
        .into_iter()
        .filter(|path| path.to_string_lossy().contains(&format!("/{id:016x}/")));
    Ok(own.filter(|path| is_open_table(path, &keys)).count())
}

/// The id of a database.
pub async fn id_of(cluster: &Cluster, database: &str) -> anyhow::Result<u64> {
    let listed = cluster.client()?.list_databases().await?;
    Ok(listed.iter().find(|one| one.name == database).context("no such database")?.id)
}

/// Where the memory of a member has `marker`.
pub fn in_memory(cluster: &mut Cluster, member: u64, marker: &str) -> anyhow::Result<Vec<Found>> {
    let mut needles = Needles::default();
    needles.add("marker", marker.as_bytes());
    needles.scan(cluster.member_mut(member).process_id()?)
}
