//! Loading one large database holds up no other.

use std::cell::Cell;
use std::time::{Duration, Instant};

use bson::spec::BinarySubtype;
use bson::{Binary, doc};
use coffer_client::{Client, InsertManyOptions};
use coffer_testkit::seeded;
use rand::{Rng, RngExt};

use coffer_cluster_tests::tenant_set::{TenantSet, size};

/// The first part of the load, beside which the neighbour's times are the standard.
const FIRST_MB: usize = 300;

/// Inserts megabytes of documents that don't compress, in an order that makes compactions rewrite them.
async fn load(client: &Client, megabytes: usize, random: &mut impl Rng) -> anyhow::Result<()> {
    let collection = client.database("large").collection("c");
    for _ in 0..megabytes {
        let documents = Vec::from_iter((0..250).map(|_| {
            let mut bytes = vec![0; 4000];
            random.fill_bytes(&mut bytes);
            doc! { "_id": random.random::<i64>(), "content": Binary { subtype: BinarySubtype::Generic, bytes } }
        }));
        collection.insert_many(documents, InsertManyOptions::default()).await?;
    }
    Ok(())
}

/// Loads, and returns the 99th percentile and the longest of a neighbour's inserts meanwhile.
async fn beside_load(
    client: &Client,
    megabytes: usize,
    random: &mut impl Rng,
) -> anyhow::Result<[Duration; 2]> {
    let is_loaded = Cell::new(false);
    let loading = async { load(client, megabytes, random).await.map(|()| is_loaded.set(true)) };
    let neighbour = async {
        let mut times = Vec::new();
        let mut ticks = tokio::time::interval(Duration::from_millis(10));
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !is_loaded.get() {
            ticks.tick().await;
            let began = Instant::now();
            client.database("plain").collection("c").insert_one(doc! {}).await?;
            times.push(began.elapsed());
        }
        anyhow::Ok(times)
    };
    let ((), mut times) = tokio::try_join!(loading, neighbour)?;
    times.sort();
    Ok([times[times.len() * 99 / 100], times[times.len() - 1]])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `make scale STEP=large_load`"]
async fn a_neighbour_is_as_quick_beside_gigabytes_as_at_their_start() -> anyhow::Result<()> {
    let megabytes = size("LOAD_MB", 10_000)?;
    let mut set = TenantSet::with_memory("large-load", size("MEMORY_MIB", 1024)?).await?;
    let mut random = seeded();
    let first = beside_load(&set.client, FIRST_MB, &mut random).await?;
    let began = Instant::now();
    let rest = beside_load(&set.client, megabytes - FIRST_MB, &mut random).await?;
    let stalls = set.meters.sum("coffer_apply_stalls_total").await?;
    let pauses = set.meters.sum("coffer_write_pauses_total").await?;
    eprintln!(
        "the neighbour's p99 and longest: {first:.0?} beside {FIRST_MB} MB, {rest:.0?} up to {megabytes} MB"
    );
    eprintln!("{stalls} stalls in apply, {pauses} pauses of the loader, {:.0?}", began.elapsed());
    set.peak_memory()?;
    assert!(stalls == 0.0 && rest[0] <= 2 * first[0]);
    set.cluster.finish()
}
