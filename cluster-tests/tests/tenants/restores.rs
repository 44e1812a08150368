//! `coffer tenant restore`.

use bson::{Document, doc};
use coffer_cluster_tests::Cluster;

use super::{builder, command, count, insert, moment, run, set_rule};
use crate::key_services::back_up;

/// The collections of a database with their options and indexes, without what differs between two copies.
async fn schema(cluster: &Cluster, database: &str) -> anyhow::Result<Vec<String>> {
    let listed = async |request: Document| {
        let batch = command(cluster, database, request)
            .await?
            .get_document("cursor")?
            .get_array("firstBatch")?
            .clone();
        anyhow::Ok(Vec::from_iter(batch.into_iter().filter_map(|one| one.as_document().cloned())))
    };
    let mut schema =
        Vec::from_iter(listed(doc! { "listIndexes": "c" }).await?.iter().map(ToString::to_string));
    for collection in listed(doc! { "listCollections": 1 }).await? {
        schema.push(format!("{} {}", collection.get_str("name")?, collection.get_document("options")?));
    }
    schema.sort();
    Ok(schema)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_with_a_single_name_goes_back_and_forth_and_returns_after_its_removal() -> anyhow::Result<()>
{
    let cluster = builder("tenant-restore").members(1).start().await?;
    insert(&cluster, "plain", vec![doc! {}]).await?;
    run(&cluster, &["tenant", "create", "acme", "--managed", "--databases", "acme"]).await?;
    let indexes = [
        doc! { "key": { "seen": 1 }, "name": "seen", "expireAfterSeconds": 3600 },
        doc! { "key": { "n": 1 }, "name": "n", "unique": true },
    ];
    for step in [
        doc! { "create": "c", "validator": { "n": { "$exists": true } } },
        doc! { "createIndexes": "c", "indexes": indexes.to_vec() },
        doc! { "create": "odd", "viewOn": "c", "pipeline": [{ "$match": { "n": 1 } }] },
        doc! { "create": "events", "capped": true, "size": 4096 },
        doc! { "create": "readings", "timeseries": { "timeField": "at" } },
        doc! { "insert": "readings", "documents": [{ "at": bson::DateTime::now() }] },
        doc! { "insert": "c", "documents": [{ "n": 1 }, { "n": 2 }] },
    ] {
        assert!(!command(&cluster, "acme", step.clone()).await?.contains_key("code"), "{step}");
    }
    back_up(&cluster).await?;
    let good = moment(&cluster).await?;
    let good_schema = schema(&cluster, "acme").await?;
    for step in [
        doc! { "insert": "c", "documents": [{ "n": 3 }] },
        doc! { "insert": "later", "documents": [{}] },
        doc! { "dropIndexes": "c", "index": "n" },
        doc! { "drop": "odd" },
    ] {
        command(&cluster, "acme", step).await?;
    }
    let later_schema = schema(&cluster, "acme").await?;
    let state =
        async |database| anyhow::Ok((count(&cluster, database).await?, schema(&cluster, database).await?));

    run(&cluster, &["tenant", "restore", "acme", "--at", &good, "--beside"]).await?;
    let without_ttl = good_schema.iter().map(|line| line.replace(r#", "expireAfterSeconds": 3600"#, ""));
    assert_eq!(state("acme~restored").await?, (Ok(2), without_ttl.collect()));
    let again =
        cluster.coffer(&["tenant", "restore", "acme", "--at", &good, "--beside"]).await?.ended_with(1)?;
    assert!(again.stderr.contains("choose another suffix"), "{again:?}");
    run(&cluster, &["db", "drop", "acme~restored", "--yes"]).await?;

    // Neither keeps a restore out.
    run(&cluster, &["tenant", "set", "acme", "--quota", "1B"]).await?;
    run(&cluster, &["tenant", "suspend", "acme"]).await?;
    let restored = cluster.cli().json(&["tenant", "restore", "acme", "--at", &good, "--yes"]).await?;
    run(&cluster, &["tenant", "resume", "acme"]).await?;
    run(&cluster, &["tenant", "set", "acme", "--quota", "none"]).await?;
    assert_eq!(state("acme").await?, (Ok(2), good_schema));
    for (collection, documents) in [("odd", 1), ("readings", 1)] {
        assert_eq!(command(&cluster, "acme", doc! { "count": collection }).await?.get_i32("n")?, documents);
    }
    run(&cluster, &["tenant", "restore", "acme", "--at", &restored["replaced_index"].to_string(), "--yes"])
        .await?;
    assert_eq!(state("acme").await?, (Ok(3), later_schema.clone()));

    run(&cluster, &["tenant", "remove", "acme", "--drop-databases", "--yes"]).await?;
    assert!(insert(&cluster, "acme", vec![doc! {}]).await.is_err(), "a late write");
    run(&cluster, &["tenant", "restore", "acme"]).await?;
    assert_eq!(state("acme").await?, (Ok(3), later_schema));
    insert(&cluster, "acme", vec![doc! { "n": 4 }]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_survives_a_power_loss_right_after_it() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-restore-power").members(1).chaos_build().start().await?;
    set_rule(&cluster).await?;
    insert(&cluster, "acme_shop", vec![doc! {}]).await?;
    back_up(&cluster).await?;
    let good = moment(&cluster).await?;
    for seed in 0..3 {
        insert(&cluster, "acme_shop", vec![doc! {}]).await?;
        run(&cluster, &["tenant", "restore", "acme", "--at", &good, "--yes"]).await?;
        cluster.member_mut(1).power_loss(seed).await?;
        cluster.start_all()?;
        assert_eq!(count(&cluster, "acme_shop").await?, Ok(1), "seed {seed}");
    }
    cluster.finish()
}
