//! A new member catches up over a slow link, beside writes and drops, and although both sides restart.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::Context;
use bson::doc;
use coffer_client::Client;
use coffer_cluster_tests::network::LinkState;
use coffer_cluster_tests::tenant_set::{SOON, TenantSet, size, tenant};
use coffer_cluster_tests::write_load::bulk;
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_testkit::seeded;
use tokio::time::interval;

const NEW: u64 = 4;
const DOCUMENT_BYTES: usize = 32 << 10;
const LONG: Duration = Duration::from_mins(15);

/// Writes at half the link's rate, and drops a database in each interval, until `is_done`. Returns the bytes of the documents.
async fn write_and_drop(
    client: &Client,
    large: &[String; 2],
    rate: usize,
    drops: Duration,
    is_done: &Cell<bool>,
) -> anyhow::Result<usize> {
    let writes = async {
        let mut random = seeded();
        let mut ticks = interval(Duration::from_secs_f64(2.0 * DOCUMENT_BYTES as f64 / rate as f64));
        let mut count = 0;
        while !is_done.get() {
            ticks.tick().await;
            let collection = client.database(&large[count % 2]).collection("later");
            bulk(&collection, count as i64, 1, DOCUMENT_BYTES, &mut random).await?;
            count += 1;
        }
        anyhow::Ok(count * DOCUMENT_BYTES)
    };
    let dropping = async {
        let mut ticks = interval(drops);
        while !is_done.get() {
            ticks.tick().await;
            client.database("passing").drop().await?;
            client.database("passing").collection("c").insert_one(doc! {}).await?;
        }
        anyhow::Ok(())
    };
    Ok(tokio::try_join!(writes, dropping)?.0)
}

/// Waits until the leader's status shows that so many percent were sent.
async fn wait_for_percent(cluster: &Cluster, percent: u32) -> anyhow::Result<u64> {
    wait_for("the progress of the copy", LONG, async || {
        let leader = cluster.leader().await.map_err(|error| error.to_string())?;
        let notices = cluster.member(leader).status().await.map_err(|error| error.to_string())?.notices;
        let prefix = format!("copying the data to member {NEW}: ");
        let sent =
            notices.iter().find_map(|notice| notice.strip_prefix(&prefix)?.split_once(" %")?.0.parse().ok());
        if sent < Some(percent) {
            return Err(format!("{notices:?}"));
        }
        eprintln!("{notices:?}");
        Ok(leader)
    })
    .await
}

/// Half of the data is in one plain database, and half in one tenant's. `rate` is the link's, in bytes a second.
async fn catch_up(name: &str, data_mib: usize, rate: usize, drops: Duration) -> anyhow::Result<()> {
    let builder = ClusterBuilder::new(name).network(1).default_clocks().settings(|settings| {
        // Less than is written during the copy.
        settings.text("storage.max_log_size", &format!("{}MiB", data_mib / 2));
        settings.text("storage.max_replay_size", &format!("{}MiB", data_mib / 8));
    });
    let set = TenantSet::start(builder).await?;
    set.add_tenants(0..1, &set.new_key()?).await?;
    let TenantSet { mut cluster, client, .. } = set;
    let large = ["plain".to_owned(), tenant(0)];
    let data = data_mib << 20;
    for name in &large {
        let documents = (data / 2 / DOCUMENT_BYTES) as i64;
        bulk(&client.database(name).collection("large"), 0, documents, DOCUMENT_BYTES, &mut seeded()).await?;
    }
    for member in cluster.members() {
        wait_for("a purge", SOON, async || match member.status().await {
            Ok(status) if status.purged_index > 0 => Ok(()),
            _ => Err("the log is whole".to_owned()),
        })
        .await?;
    }
    cluster.network().context("a network")?.set_quality(Some(NEW), LinkState::narrow(rate as u64));

    let began = Instant::now();
    let is_done = Cell::new(false);
    let joining = async {
        cluster.join(NEW).await?;
        let leader = wait_for_percent(&cluster, 30).await?;
        cluster.member_mut(leader).kill();
        cluster.member_mut(leader).start()?;
        wait_for_percent(&cluster, 80).await?;
        cluster.member_mut(NEW).kill();
        cluster.member_mut(NEW).start()?;
        wait_for("a promotion", LONG, async || {
            client.admin().promote_member(NEW).await.map_err(|error| error.to_string())
        })
        .await?;
        is_done.set(true);
        anyhow::Ok(began.elapsed())
    };
    let (took, written) = tokio::try_join!(joining, write_and_drop(&client, &large, rate, drops, &is_done))?;
    for name in &large {
        invariants::hashes_agree(&mut cluster, name, SOON).await?;
    }
    let network = cluster.network().context("a network")?;
    let sent: u64 = (1..NEW).map(|id| network.counts(id, NEW).bytes).sum();
    let ratio = (sent as f64 - written as f64) / data as f64;
    eprintln!(
        "{data_mib} MiB of data, {} written in {took:.0?}, {} sent: the writes and {ratio:.2} times the data",
        written >> 20,
        sent >> 20
    );
    assert!(ratio <= 1.2);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_continues_after_a_restart_of_each_side() -> anyhow::Result<()> {
    catch_up("slow-link-small", 64, 4 << 20, Duration::from_secs(2)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `make scale STEP=slow_link`"]
async fn a_copy_that_takes_minutes_is_sent_once() -> anyhow::Result<()> {
    catch_up("slow-link", size("DATA_MIB", 256)?, size("LINK_KIB", 2048)? << 10, Duration::from_secs(10))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_misses_a_drop_and_a_change_of_leader_needs_no_copy() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("missed-drop").quick_elections().start().await?;
    let client = cluster.client()?;
    client.database("passing").collection("c").insert_one(doc! {}).await?;
    cluster.wait_converged(SOON).await?;
    let leader = cluster.leader().await?;
    let absent = leader % 3 + 1;
    let generation = cluster.member(absent).status().await?.generation;
    cluster.member_mut(absent).kill();
    client.database("passing").drop().await?;
    let wait_for_shredding = async |pending: &[u64]| {
        wait_for("the state of the shredding", SOON, async || {
            let work = client.key_admin().key_work().await.map_err(|error| error.to_string())?;
            let found = work.tasks.iter().filter(|task| task.kind == "shred").flat_map(|task| &task.pending);
            if found.eq(pending) { Ok(()) } else { Err(format!("{:?}", work.tasks)) }
        })
        .await
    };
    wait_for_shredding(&[1, 2, 3]).await?;
    cluster.stop_all().await?;
    for id in [leader, absent % 3 + 1] {
        cluster.member_mut(id).start()?;
    }
    wait_for_shredding(&[1, 2, 3]).await?;

    cluster.member_mut(absent).start()?;
    wait_for_shredding(&[]).await?;
    assert_eq!(cluster.member(absent).status().await?.generation, generation);
    cluster.finish()
}
