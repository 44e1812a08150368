//! Somebody who holds every key but a tenant's: reads the files and the memory of members.

use std::sync::Arc;

use coffer_cluster_tests::Cluster;
use coffer_cluster_tests::files::files_under;
use coffer_cluster_tests::live_keys::LiveKeys;
use coffer_cluster_tests::memory_scan::{Found, Needles};
use coffer_storage::sealed_fs::direct::Files;
use coffer_storage::sealed_fs::{KeySource, SealingKey};

/// One key, whatever version a file asks for.
struct AnyVersion([u8; 32]);

impl KeySource for AnyVersion {
    fn current(&self) -> Option<Arc<SealingKey>> {
        None
    }

    fn version(&self, version: u32) -> Option<Arc<SealingKey>> {
        SealingKey::new(version, self.0.into()).ok().map(Arc::new)
    }
}

/// Whether any file of a member has `marker`, as it is or under any key of that member.
pub async fn is_in_files(cluster: &Cluster, member: u64, marker: &str) -> anyhow::Result<bool> {
    let dir = cluster.member(member).data_dir();
    let keys = LiveKeys::read(&dir, cluster.kms().dir()).await?;
    let mut readers = Vec::new();
    for key in keys.master.iter().chain(&keys.raft).chain(&keys.databases) {
        let disk = coffer_storage::StorageOptions::new(&dir).disk;
        readers.push(Files::new(disk, Some(Arc::new(AnyVersion(key.as_slice().try_into()?)))));
    }
    let has_marker = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(marker);
    for path in files_under(&dir)? {
        // The member may just have deleted it.
        let Ok(mut bytes) = std::fs::read(&path) else { continue };
        if has_marker(&bytes) {
            return Ok(true);
        }
        for mut file in readers.iter().filter_map(|reader| reader.stream(&path).ok()) {
            // What precedes an error counts too.
            for piece in bytes.chunks_mut(4096) {
                if !file.read(piece).is_ok_and(|length| length > 0) {
                    break;
                }
            }
            if has_marker(&bytes) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Where the memory of a member has `marker`.
pub fn in_memory(cluster: &mut Cluster, member: u64, marker: &str) -> anyhow::Result<Vec<Found>> {
    let mut needles = Needles::default();
    needles.add("marker", marker.as_bytes());
    needles.scan(cluster.member_mut(member).process_id()?)
}
