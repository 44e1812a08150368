//! A replica set of an older release is upgraded by stopping all members and starting today's program on their directories.
//!
//! `cluster-tests/released/make-set.sh` has made the directories with each release's own program. Member 1 led, and its log
//! ends with a write that is not committed. Member 2 lacks only that write. Member 3 lags so far that it needs a copy.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_cluster_tests::files::{copy_folder, replace_folder};
use coffer_cluster_tests::keystore_file::KeystoreFile;
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_storage::Features;

const SOON: Duration = Duration::from_secs(60);

const FORMER_LEADER: u64 = 1;
const LAGGING: u64 = 3;

/// The log of this build has commands, which each member evaluates. A copy can't carry commands.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_an_early_build_of_0_1_0() -> anyhow::Result<()> {
    upgrades("dc668db").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_0_1_0() -> anyhow::Result<()> {
    upgrades("a85e853").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_0_2_0() -> anyhow::Result<()> {
    upgrades("99b7a349").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_0_3_0() -> anyhow::Result<()> {
    upgrades("7ea94d0e").await
}

/// Upgrades the set that the release `commit` has left, twice. The second time, member 2 starts late, so the leader can
/// commit nothing until the lagging member has its copy.
async fn upgrades(commit: &str) -> anyhow::Result<()> {
    let set = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/sets").join(commit);
    for first in [&[FORMER_LEADER, 2, LAGGING][..], &[FORMER_LEADER, LAGGING]] {
        upgrade(&set, first).await.with_context(|| format!("starting members {first:?} first"))?;
    }
    Ok(())
}

/// Starts the members `first`, which must serve reads and writes, and then the others.
async fn upgrade(set: &Path, first: &[u64]) -> anyhow::Result<()> {
    let mut cluster = prepare(set).await?;
    for id in first {
        cluster.member_mut(*id).start()?;
    }
    cluster.wait_converged(SOON).await?;
    // Each copy that a member installs is a new generation of its data.
    let generation = cluster.member(LAGGING).status().await?.generation;
    ensure!(generation > 1, "the lagging member has caught up without a copy");

    let collections = acknowledged_documents(set)?;
    for (collection, documents) in &collections {
        let exported = cluster.coffer(&["export", collection]).await?.succeeded()?.stdout;
        assert_eq!(&exported, documents, "{collection}");
        cluster.coffer(&["insert", collection, r#"{"_id": "today"}"#]).await?.succeeded()?;
    }
    if !first.contains(&2) {
        // Only the former leader could be elected, so the last entry of its log is committed now.
        let found = cluster.coffer(&["count", "shop.unacknowledged"]).await?.succeeded()?.stdout;
        assert_eq!(found.trim(), "1");
    }

    cluster.start_all()?;
    wait_for("today's release to be in force", SOON, async || {
        for member in cluster.members() {
            let in_force = member.status().await.map_err(|error| format!("{error:#}"))?.release_in_force;
            if in_force != Features::OWN.release() {
                return Err(format!("member {} has {in_force} in force", member.id()));
            }
        }
        Ok(())
    })
    .await
    .with_context(|| cluster.log_tails())?;
    for (collection, _) in &collections {
        let (database, _) = collection.split_once('.').context("the name of a database")?;
        invariants::hashes_agree(&mut cluster, database, SOON).await?;
        cluster.coffer(&["validate", collection]).await?.succeeded()?;
    }
    cluster.finish()
}

/// Gives three members copies of the directories in `set`, and starts none.
async fn prepare(set: &Path) -> anyhow::Result<Cluster> {
    let mut cluster = ClusterBuilder::new("stop-all-upgrade").prepare().await?;
    let kms = cluster.folder().join("released-kms");
    copy_folder(&set.join("kms"), &kms)?;
    let identity: serde_json::Value = serde_json::from_slice(&fs::read(set.join("member-1/identity.json"))?)?;
    let cluster_id = identity["cluster_id"].as_str().context("an id of the replica set")?;
    let cmks = KeystoreFile::read(&set.join("member-1/keyring/keystore.json"))?.cmks;
    let cmk = cmks.first().context("a CMK")?;

    for id in cluster.ids() {
        // The stored membership has the addresses of the members that made the data. Routes lead to today's ports and leave
        // the membership unchanged, as it is in a real upgrade.
        let peers = cluster.members().iter().filter(|peer| peer.id() != id);
        let routes: Vec<_> = peers.map(|peer| format!("{} = \"{}\"", peer.id(), peer.address())).collect();
        let member = cluster.member_mut(id);
        replace_folder(&set.join(format!("member-{id}")), &member.data_dir())?;
        member.configure(|settings| {
            settings
                .text("cluster.id", cluster_id)
                .raw("cluster.routes", format!("{{ {} }}", routes.join(", ")))
                .text("encryption.cmk_arn", cmk)
                .text("encryption.local_dir", &kms.display().to_string());
        })?;
    }
    Ok(cluster)
}

/// The name of each collection in `set`, with the documents that the release has exported from it.
fn acknowledged_documents(set: &Path) -> anyhow::Result<Vec<(String, String)>> {
    let mut collections = Vec::new();
    for entry in fs::read_dir(set)? {
        let entry = entry?;
        if let Some(collection) = entry.file_name().to_string_lossy().strip_suffix(".jsonl") {
            collections.push((collection.to_owned(), fs::read_to_string(entry.path())?));
        }
    }
    ensure!(!collections.is_empty(), "{} has no exported collection", set.display());
    Ok(collections)
}
