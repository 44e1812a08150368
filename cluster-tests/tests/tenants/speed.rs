//! What tenants cost in time. `make tenants` runs these.

use std::fs::{File, FileTimes};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Context;
use bson::doc;
use coffer_client::{Client, Collection, FindOptions, InsertManyOptions, UpdateOptions};
use coffer_cluster_tests::ClusterBuilder;
use coffer_cluster_tests::binaries::Binaries;
use coffer_cluster_tests::files::files_under;
use futures::future::try_join_all;
use rand::RngExt;
use tokio::sync::Notify;

use super::{builder, create, insert, run, set_rule, with_defaults};
use crate::key_services::back_up;

/// Many short turns, because a machine's speed changes within seconds.
const TURNS: usize = 41;
const TURN: Duration = Duration::from_millis(250);

/// Calls of eight clients in a second.
async fn throughput(collection: &Collection, kind: &str) -> anyhow::Result<f64> {
    let began = Instant::now();
    let document = || doc! { "text": "x".repeat(200) };
    let client = async |own: i32| {
        let mut calls = 0.0;
        let filter = doc! { "_id": own };
        while began.elapsed() < TURN {
            match kind {
                "finds" => drop(collection.find_one(&filter, FindOptions::default()).await?),
                "inserts" => drop(collection.insert_one(document()).await?),
                "batches" => {
                    drop(collection.insert_many(vec![document(); 100], InsertManyOptions::default()).await?)
                }
                _ => drop(
                    collection
                        .update_one(&filter, &doc! { "$inc": { "n": 1 } }, UpdateOptions::default())
                        .await?,
                ),
            }
            calls += 1.0;
        }
        anyhow::Ok(calls)
    };
    Ok(try_join_all((0..8).map(client)).await?.iter().sum::<f64>() / began.elapsed().as_secs_f64())
}

/// For each kind of call, prints the quartiles of the first set's throughput / the second's. Returns the medians.
async fn compare(clients: [Client; 2]) -> anyhow::Result<Vec<f64>> {
    let both = clients.map(|client| client.database("acme_shop").collection("c"));
    for collection in &both {
        collection
            .insert_many(Vec::from_iter((0..8).map(|id| doc! { "_id": id })), InsertManyOptions::default())
            .await?;
    }
    let mut medians = Vec::new();
    for kind in ["finds", "updates", "inserts", "batches"] {
        let mut ratios = Vec::new();
        for turn in 0..TURNS {
            let first = throughput(&both[turn % 2], kind).await?;
            let second = throughput(&both[1 - turn % 2], kind).await?;
            ratios.push(if turn % 2 == 0 { first / second } else { second / first });
        }
        ratios.sort_by(f64::total_cmp);
        let [low, median, high] = [1, 2, 3].map(|quarter| ratios[TURNS * quarter / 4]);
        eprintln!("{kind}: {median:.2} ({low:.2} to {high:.2})");
        medians.push(median);
    }
    Ok(medians)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures times: `make tenants`"]
async fn a_tenant_has_nine_tenths_of_the_throughput_of_a_set_without_tenants() -> anyhow::Result<()> {
    let (with, client) = with_defaults(builder("tenant-speed")).await?;
    let (without, other) = with_defaults(ClusterBuilder::new("plain-speed").lock_held()).await?;
    create(&with, "acme").await?;
    assert!(compare([client, other]).await?.iter().all(|ratio| *ratio >= 0.9));
    without.finish()?;
    with.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures times: `make tenants BEFORE=DIR`"]
async fn a_set_without_tenants_is_as_fast_as_programs_from_before() -> anyhow::Result<()> {
    let dir = std::env::var("COFFER_TEST_BEFORE").context("COFFER_TEST_BEFORE")?;
    let earlier =
        ClusterBuilder::new("earlier-speed").lock_held().programs(Binaries::in_dir(Path::new(&dir))?);
    let (now, client) = with_defaults(ClusterBuilder::new("plain-speed")).await?;
    let (before, other) = with_defaults(earlier).await?;
    assert!(compare([client, other]).await?.iter().all(|ratio| *ratio >= 0.98));
    before.finish()?;
    now.finish()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

async fn seconds<T, E: Into<anyhow::Error>>(work: impl Future<Output = Result<T, E>>) -> anyhow::Result<f64> {
    let began = Instant::now();
    work.await.map_err(Into::into)?;
    Ok(began.elapsed().as_secs_f64())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures times: `make tenants`"]
async fn a_sign_up_takes_at_most_three_times_as_long_as_a_plain_database() -> anyhow::Result<()> {
    let (cluster, client) = with_defaults(builder("tenant-sign-up")).await?;
    set_rule(&cluster).await?;
    let first_write = async |database: String| {
        seconds(client.database(&database).collection("c").insert_one(doc! {})).await
    };
    let mut plain = Vec::new();
    let mut signed_up = Vec::new();
    for turn in 0..TURNS {
        plain.push(first_write(format!("plain{turn}")).await?);
        signed_up.push(first_write(format!("t{turn}_shop")).await?);
    }
    let [plain, signed_up] = [plain, signed_up].map(median);
    eprintln!(
        "sign-up: {:.1} ms, plain: {:.1} ms, ratio {:.2}",
        signed_up * 1e3,
        plain * 1e3,
        signed_up / plain
    );
    assert!(signed_up <= 3.0 * plain);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures times: `make tenants`"]
async fn beside_eighty_aggregations_a_neighbour_takes_at_most_five_times_as_long() -> anyhow::Result<()> {
    let (cluster, client) = with_defaults(builder("tenant-fair")).await?;
    set_rule(&cluster).await?;
    insert(&cluster, "greedy_shop", vec![doc! { "a": Vec::from_iter(0..100) }; 2000]).await?;
    insert(&cluster, "modest_shop", Vec::from_iter((0..1000).map(|n| doc! { "n": n, "group": n % 100 })))
        .await?;
    let modest = client.database("modest_shop");
    let greedy = cluster.client()?.database("greedy_shop");
    modest
        .run_command(&doc! { "createIndexes": "c", "indexes": [{ "key": { "group": 1 }, "name": "group" }] })
        .await?;
    let latency = async || {
        let mut times = Vec::new();
        for group in 0..2000 {
            times.push(
                seconds(modest.run_command(&doc! { "find": "c", "filter": { "group": group % 100 } }))
                    .await?,
            );
        }
        anyhow::Ok(median(times))
    };
    let heavy = doc! { "aggregate": "c", "cursor": {}, "pipeline": [
        { "$unwind": "$a" }, { "$group": { "_id": "$a", "n": { "$sum": 1 } } },
    ] };
    let mut ratios = Vec::new();
    for _ in 0..5 {
        let idle = latency().await?;
        let is_measured = AtomicBool::new(false);
        let answered = Notify::new();
        let aggregate = async |_| {
            let mut completed = 0;
            while !is_measured.load(Ordering::Relaxed) {
                greedy.run_command(&heavy).await?;
                completed += 1;
                answered.notify_one();
            }
            anyhow::Ok(completed)
        };
        let measure = async {
            answered.notified().await;
            let busy = latency().await;
            is_measured.store(true, Ordering::Relaxed);
            busy
        };
        let (completed, busy) = tokio::try_join!(try_join_all((0..80).map(aggregate)), measure)?;
        let completed: u32 = completed.iter().sum();
        eprintln!(
            "neighbour: {:.2} ms, idle: {:.2} ms, beside {completed} aggregations",
            busy * 1e3,
            idle * 1e3
        );
        ratios.push(busy / idle);
    }
    let ratio = median(ratios);
    eprintln!("ratio {ratio:.2}");
    assert!(ratio <= 5.0);
    cluster.finish()
}

/// Of the files under `store`, the bytes of those that were read while `work` ran, and of all.
async fn bytes_read(
    store: &str,
    work: impl Future<Output = anyhow::Result<String>>,
) -> anyhow::Result<(u64, u64)> {
    let files = files_under(Path::new(store))?;
    // Linux notes a read if the last one is older than the last change.
    for path in &files {
        File::open(path)?.set_times(FileTimes::new().set_accessed(UNIX_EPOCH))?;
    }
    work.await?;
    let mut read = 0;
    let mut all = 0;
    for metadata in files.iter().filter_map(|path| path.metadata().ok()) {
        all += metadata.len();
        read += if metadata.accessed()? > UNIX_EPOCH { metadata.len() } else { 0 };
    }
    Ok((read, all))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes 100 MB: `make tenants`"]
async fn a_restore_reads_its_own_tenant_and_not_the_whole_backup() -> anyhow::Result<()> {
    const TENANTS: u64 = 50;
    let (cluster, _) = with_defaults(builder("tenant-restore-reads").members(1)).await?;
    set_rule(&cluster).await?;
    let mut random = coffer_testkit::seeded();
    for tenant in 0..TENANTS {
        let mut noise = || Vec::from_iter((0..250).map(|_| random.random::<i64>()));
        insert(
            &cluster,
            &format!("t{tenant}_shop"),
            Vec::from_iter((0..1000).map(|_| doc! { "noise": noise() })),
        )
        .await?;
    }
    let store = back_up(&cluster).await?;
    let (read, all) =
        bytes_read(&store, run(&cluster, &["tenant", "restore", "t7", "--beside=_copy"])).await?;
    let shares = read as f64 * TENANTS as f64 / all as f64;
    eprintln!("restore: read {read} of {all} bytes, {shares:.2} times the share of one tenant");
    assert!((0.5..=1.5).contains(&shares));
    cluster.finish()
}
