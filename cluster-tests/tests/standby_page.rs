//! Follows `docs/standby.md` as it is written, with TLS, logins, a tenant, and round trips of 100 ms between the Regions. Prints the times
//! that the page states.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bson::doc;
use coffer_client::Client;
use coffer_client::status::MemberState;
use coffer_cluster_tests::cli::CliOutput;
use coffer_cluster_tests::network::LinkState;
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use coffer_keyring::kms::Region;

use crate::advice::start_with_roles;
use crate::shell::{Shell, blocks};

const PAGE: &str = include_str!("../../docs/standby.md");
const SOON: Duration = Duration::from_secs(60);
const ROUND_TRIP: Duration = Duration::from_millis(100);

/// The Regions of the page.
const HOME: &str = "eu-central-1";
const FAR: &str = "eu-west-1";

/// The exit status of `cofferd` for a revoked key.
const REVOKED: i32 = 77;

/// Runs commands of the page. Member 4 is the standby.
async fn follow(cluster: &Cluster, commands: &str) -> anyhow::Result<CliOutput> {
    let standby = cluster.member(4);
    let values = vec![
        ("/etc/coffer/cofferd.toml", standby.config().display().to_string()),
        ("db4:27101", standby.address().to_owned()),
    ];
    Shell::of_operator(cluster, values)?.run(commands).await
}

/// Inserts a document, and returns how long that took.
async fn insert(client: &Client) -> anyhow::Result<Duration> {
    let began = Instant::now();
    client.database("acme_shop").collection("c").insert_one(doc! {}).await?;
    Ok(began.elapsed())
}

async fn median_insert(client: &Client) -> anyhow::Result<Duration> {
    let mut times = Vec::new();
    for _ in 0..101 {
        times.push(insert(client).await?);
    }
    times.sort();
    Ok(times[50])
}

async fn count(cluster: &Cluster) -> anyhow::Result<usize> {
    Ok(cluster.coffer(&["count", "acme_shop.c"]).await?.succeeded()?.stdout.trim().parse()?)
}

/// Runs a `switch_over` while a client writes without a pause, and checks that no write fails or is lost.
async fn switch_under_load(cluster: &Cluster, switch_over: &str) -> anyhow::Result<()> {
    let before = count(cluster).await?;
    let client = cluster.client()?;
    let is_over = AtomicBool::new(false);
    let writer = async {
        let mut times = Vec::new();
        while !is_over.load(Ordering::Relaxed) {
            times.push(insert(&client).await?);
        }
        anyhow::Ok(times)
    };
    let switch = async {
        let began = Instant::now();
        let output = follow(cluster, switch_over).await;
        is_over.store(true, Ordering::Relaxed);
        output?.succeeded().map(|_| began.elapsed())
    };
    let (times, took) = tokio::try_join!(writer, switch)?;
    eprintln!("{} took {took:?}, and the slowest write {:?}", switch_over.trim(), times.iter().max());
    ensure!(count(cluster).await? == before + times.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_distant_standby_slows_no_write_is_switched_to_and_back_and_takes_over() -> anyhow::Result<()> {
    let [set_up, drill, switch_over, take_over] = blocks(PAGE)?;
    let mut cluster = start_with_roles(ClusterBuilder::new("standby").network(1), &["projectOwner"]).await?;
    ensure!(cluster.kms().cmk().region().as_str() == HOME);
    let key = cluster.kms().admin().create(&Region::parse("ap-south-1")?, false)?.to_string();
    let client = cluster.client()?;
    client.database("plain").collection("c").insert_one(doc! {}).await?;
    cluster
        .coffer(&["tenant", "create", "acme", "--key", &key, "--databases", "acme_*"])
        .await?
        .succeeded()?;
    let without_standby = median_insert(&client).await?;

    cluster.new_member(4)?;
    cluster.certify(4).await?;
    let network = cluster.network().context("a network")?;
    for (from, to) in (1..=3).flat_map(|home| [(home, 4), (4, home)]) {
        network.set(from, to, LinkState::slow(ROUND_TRIP / 2, Duration::ZERO));
    }
    cluster.member_mut(4).start()?;
    cluster.member(4).wait_state(MemberState::Serving, SOON).await?;
    follow(&cluster, set_up).await?.succeeded()?;
    wait_for("a drill that passes", SOON, async || {
        follow(&cluster, drill).await.and_then(CliOutput::succeeded).map_err(|error| format!("{error:#}"))
    })
    .await?;
    let with_standby = median_insert(&client).await?;
    eprintln!("the median insert took {without_standby:?} without the standby, and {with_standby:?} with it");
    ensure!(with_standby < without_standby + ROUND_TRIP / 2, "writes wait for the standby: {with_standby:?}");

    let refused =
        cluster.coffer(&["member", "replace", "4", "5", "db5:27101", "--yes"]).await?.ended_with(1)?;
    ensure!(refused.stderr.contains("its replacement would vote"), "{refused:?}");

    let replica = cluster.kms().cmk().in_region(&Region::parse(FAR)?)?;
    cluster.kms().admin().disable(&replica)?;
    follow(&cluster, drill).await?.ended_with(1)?;
    follow(&cluster, switch_over).await?.ended_with(1)?;
    cluster.kms().admin().enable(&replica)?;
    switch_under_load(&cluster, switch_over).await?;
    ensure!(cluster.leader().await? == 4);
    switch_under_load(&cluster, &switch_over.replace(FAR, HOME)).await?;

    let documents = count(&cluster).await?;
    cluster.wait_converged(SOON).await?;
    cluster.kill_all()?;
    (1..=3).for_each(|id| cluster.forget(id));
    cluster.kms().disable()?;
    follow(&cluster, take_over).await?.ended_with(REVOKED)?;
    cluster.kms().enable()?;
    // The standby remembers the denial, until the home Region has granted access again.
    cluster.kms().admin().outage(&Region::parse(HOME)?)?;
    follow(&cluster, take_over).await?.ended_with(REVOKED)?;
    cluster.kms().admin().restore(&Region::parse(HOME)?)?;
    follow(&cluster, &take_over.replace("--make-new-set", "")).await?.succeeded()?;

    cluster.kms().admin().outage(&Region::parse(HOME)?)?;
    let began = Instant::now();
    follow(&cluster, take_over).await?.succeeded()?;
    cluster.member_mut(4).start()?;
    let client = cluster.client()?;
    wait_for("a write", SOON, async || insert(&client).await.map_err(|error| error.to_string())).await?;
    eprintln!("the takeover took {:?} until the first write", began.elapsed());
    ensure!(count(&cluster).await? > documents);
    cluster.finish_expecting(&["Disabled", "disabled", "denie", "kms_unreachable"])
}
