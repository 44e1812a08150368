//! A collection that has been changed for a long time is as fast as a new one.

use bson::{Document, doc};
use coffer_client::InsertManyOptions;

use coffer_cluster_tests::tenant_set::{TenantSet, size};

/// The steps whose time is compared: the first so many, and the last.
const MEASURED: usize = 2000;

/// A score rises, and the best three are read.
fn leaderboard(step: i64) -> Vec<Document> {
    vec![
        doc! { "update": "c", "updates": [{ "q": { "_id": step % 100 }, "u": { "$inc": { "n": 1 } } }] },
        doc! { "find": "c", "sort": { "n": -1 }, "limit": 3, "projection": { "n": 1 } },
        doc! { "find": "c", "sort": { "n": 1 }, "limit": 3, "projection": { "n": 1 } },
    ]
}

/// A job is added, the oldest is removed, and those that wait are counted.
fn queue(step: i64) -> Vec<Document> {
    vec![
        doc! { "insert": "c", "documents": [{ "_id": step + 100, "n": (step * 7919) % 1000 }] },
        doc! { "delete": "c", "deletes": [{ "q": { "_id": step }, "limit": 1 }] },
        doc! { "count": "c", "query": { "n": { "$gte": 0 } } },
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `make scale STEP=aging`"]
async fn aged_workloads_cost_at_most_twice_the_young_ones() -> anyhow::Result<()> {
    let steps = size("STEPS", 50_000)?;
    let mut set = TenantSet::with_memory("aging", 1024).await?;
    let mut ratios = Vec::new();
    for (name, commands) in [("leaderboard", leaderboard as fn(i64) -> Vec<Document>), ("queue", queue)] {
        let database = set.client.database(name);
        database
            .run_command(&doc! { "createIndexes": "c", "indexes": [{ "key": { "n": 1 }, "name": "n" }] })
            .await?;
        let documents = Vec::from_iter((0..100_i64).map(|id| doc! { "_id": id, "n": 0 }));
        database.collection("c").insert_many(documents, InsertManyOptions::default()).await?;
        let mut micros = Vec::new();
        // The aged part is long, so that it has its share of compactions.
        for part in [0..MEASURED, MEASURED..steps - 5 * MEASURED, steps - 5 * MEASURED..steps] {
            let before = set.meters.usage(&mut set.cluster).await?;
            for command in part.clone().flat_map(|step| commands(step as i64)) {
                database.run_command(&command).await?;
            }
            let used = set.meters.usage(&mut set.cluster).await? - before;
            micros.push(used.cpu_seconds * 1e6 / part.len() as f64);
        }
        let ratio = micros[2] / micros[0];
        eprintln!(
            "{name}: {:.0} µs of CPU for a young step, {:.0} for an aged one: {ratio:.2} times",
            micros[0], micros[2]
        );
        ratios.push(ratio);
    }
    assert!(ratios.iter().all(|ratio| *ratio <= 2.0));
    set.cluster.finish()
}
