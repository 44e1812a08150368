//! Members give data only to peers that can use the customer key, and whose certificates are valid.

mod changes;
mod stolen_disk;
mod thief;
mod upgrade;

use std::time::Duration;

use anyhow::ensure;
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, Member, invariants, wait_for};

const SOON: Duration = Duration::from_secs(60);

/// Runs `coffer`, which must succeed.
async fn run(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<()> {
    cluster.coffer(arguments).await?.succeeded().map(drop)
}

/// Waits until the log of its last start has `text`.
async fn logged(member: &Member, text: &str) -> anyhow::Result<()> {
    wait_for(&format!("member {} to log `{text}`", member.id()), SOON, async || {
        if member.output().contains(text) { Ok(()) } else { Err(member.log_tail()) }
    })
    .await
}

/// Waits until members that have just met for the first time refuse a certificate alone.
async fn keys_required(cluster: &Cluster) -> anyhow::Result<()> {
    for member in cluster.members() {
        logged(member, "peers must show that they can use the customer key").await?;
    }
    Ok(())
}

/// Stops a member as an operator does, and starts it after `change`.
async fn restart(cluster: &mut Cluster, id: u64, change: impl FnOnce(&mut Member)) -> anyhow::Result<()> {
    let member = cluster.member_mut(id);
    member.terminate()?;
    ensure!(member.exited(SOON).await?.success());
    change(member);
    member.start()?;
    cluster.wait_converged(SOON).await.map(drop)
}

/// Ends a load, of which no call may have failed, and finds its writes on all members.
async fn nothing_failed(cluster: &mut Cluster, load: Load) -> anyhow::Result<()> {
    let ledger = load.stop().await?;
    ensure!(ledger.counts[1..] == [0, 0], "acknowledged, unknown, refused: {:?}", ledger.counts);
    eprintln!("{} writes, and none failed", ledger.acknowledged());
    let LoadOptions { database, collection, .. } = LoadOptions::default();
    invariants::settled(cluster, &ledger, &database, &collection, SOON).await
}
