//! Views, time series, clustered collections, and text, geospatial and wildcard indexes, into a store and back.

use std::time::Duration;

use bson::{Bson, DateTime, Document, doc};
use coffer_cluster_tests::Cluster;
use coffer_cluster_tests::invariants::identical_members;

use super::{back_up, builder, finish, run};

const COLLECTIONS: [&str; 3] = ["places", "series", "clustered"];

async fn insert(cluster: &Cluster, numbers: std::ops::Range<i32>) -> anyhow::Result<()> {
    let document = |n: i32| doc! { "_id": -n, "at": DateTime::from_millis(n.into()), "of": { "room": n % 2 }, "text": "open doors", "place": [n, 0] };
    let documents: Vec<Document> = numbers.clone().map(document).collect();
    for name in COLLECTIONS {
        cluster
            .client()?
            .database("shop")
            .run_command(&doc! { "insert": name, "documents": &documents })
            .await?;
    }
    // Enough to be stored in buckets.
    let many = (50 * numbers.start..50 * numbers.end)
        .map(|n| doc! { "at": DateTime::from_millis((100 + n).into()), "of": { "room": 2 } });
    let command = doc! { "insert": "series", "documents": Vec::from_iter(many) };
    cluster.client()?.database("shop").run_command(&command).await?;
    Ok(())
}

async fn answers(cluster: &Cluster, database: &str) -> anyhow::Result<Vec<Vec<Bson>>> {
    let database = cluster.client()?.database(database);
    let mut answers = Vec::new();
    for command in [
        doc! { "find": "doors" },
        doc! { "find": "places", "filter": { "place": { "$nearSphere": [3.1, 0] } } },
        doc! { "find": "places", "filter": { "of.room": 1 }, "hint": { "of.$**": 1 } },
        doc! { "find": "series", "filter": { "of.room": 1 } },
        doc! { "find": "series", "filter": { "of.room": 2 }, "batchSize": 1000 },
        doc! { "find": "clustered" },
        doc! { "listIndexes": "series" },
    ] {
        answers.push(
            database.run_command(&command).await?.get_document("cursor")?.get_array("firstBatch")?.clone(),
        );
    }
    for name in COLLECTIONS {
        assert!(database.run_command(&doc! { "validate": name }).await?.get_bool("valid")?, "{name}");
    }
    Ok(answers)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_is_restored_and_sent_in_a_snapshot() -> anyhow::Result<()> {
    let mut cluster = builder("backup-kinds").members(1).start().await?;
    let shop = cluster.client()?.database("shop");
    shop.run_command(&doc! { "create": "series", "timeseries": { "timeField": "at", "metaField": "of" } })
        .await?;
    shop.run_command(
        &doc! { "create": "clustered", "clusteredIndex": { "key": { "_id": 1 }, "unique": true } },
    )
    .await?;
    shop.run_command(&doc! { "create": "doors", "viewOn": "places", "pipeline": [{ "$match": { "$text": { "$search": "door" } } }] }).await?;
    insert(&cluster, 0..4).await?;
    let indexes = [doc! { "text": "text" }, doc! { "place": "2dsphere" }, doc! { "of.$**": 1 }]
        .map(|key| doc! { "key": key });
    shop.run_command(&doc! { "createIndexes": "places", "indexes": indexes.to_vec() }).await?;
    let store = back_up(&cluster).await?;
    insert(&cluster, 4..8).await?;
    let before = answers(&cluster, "shop").await?;
    assert_eq!(before.iter().map(Vec::len).collect::<Vec<_>>(), [8, 8, 4, 4, 400, 8, 1]);

    run(&cluster, &["restore", "shop", "--as", "copy"]).await?;
    assert_eq!(answers(&cluster, "copy").await?, before);
    cluster.client()?.backups().ship_log().await?;
    cluster.restore(&["--from", &store]).await?;
    assert_eq!(answers(&cluster, "shop").await?, before);
    // No log has the restored data.
    cluster.join(2).await?;
    identical_members(&mut cluster, Duration::from_secs(30)).await?;
    finish(cluster, &[])
}
