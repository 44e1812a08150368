//! Databases and collections, restored into a running replica set or shredded.

use anyhow::Context;
use bson::{DateTime, doc};
use coffer_cluster_tests::files::files_under;
use coffer_cluster_tests::{ClusterBuilder, wait_for};
use serde_json::Value;

use super::{SOON, alert, back_up, builder, finish, idle, newer, run};

const INDEX: &str =
    r#"{"createIndexes": "orders", "indexes": [{"key": {"n": 1}, "name": "n", "unique": true}]}"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drop_is_undone_until_it_is_shredded() -> anyhow::Result<()> {
    let mut cluster = builder("backup-partial").start().await?;
    run(&cluster, &["insert", "shop.orders", r#"{"_id": 1, "n": 1}"#]).await?;
    run(&cluster, &["run-command", "shop", INDEX]).await?;
    run(&cluster, &["run-command", "shop", r#"{"create": "people", "validator": {"age": {"$gte": 0}}}"#])
        .await?;
    run(&cluster, &["insert", "other.documents", r#"{"_id": 1}"#]).await?;
    let store = back_up(&cluster).await?;
    run(&cluster, &["insert", "shop.orders", r#"{"_id": 2, "n": 2}"#]).await?;
    let orders = run(&cluster, &["export", "shop.orders"]).await?;
    let before = cluster.client()?.backups().ship_log().await?.shipped_index.to_string();
    let dropped = cluster.coffer(&["db", "drop", "shop", "--yes"]).await?.succeeded()?;
    assert!(format!("{dropped:?}").contains("backup"), "{dropped:?}");

    run(&cluster, &["restore", "shop", "--as", "undone", "--at", &before]).await?;
    run(&cluster, &["restore", "shop.orders", "--as", "other.orders", "--at", &before]).await?;
    for restored in ["undone.orders", "other.orders"] {
        assert_eq!(run(&cluster, &["export", restored]).await?, orders);
        assert_ne!(
            cluster.coffer(&["insert", restored, r#"{"n": 1}"#]).await?.status,
            0,
            "its index is unique"
        );
    }
    assert_ne!(cluster.coffer(&["insert", "undone.people", r#"{"age": -1}"#]).await?.status, 0);
    for (source, name) in [("shop", "other"), ("shop.orders", "other.documents"), ("absent", "new")] {
        assert_ne!(cluster.coffer(&["restore", source, "--as", name, "--at", &before]).await?.status, 0);
    }
    assert_eq!(run(&cluster, &["count", "other.documents"]).await?.trim(), "1");

    assert_ne!(cluster.coffer(&["backup", "shred", "other", "--yes"]).await?.status, 0, "it is not dropped");
    run(&cluster, &["backup", "shred", "shop", "--yes"]).await?;
    let refused = cluster.coffer(&["restore", "shop", "--as", "again", "--at", &before]).await?;
    assert!(refused.status != 0 && refused.stderr.contains("shredded"), "{refused:?}");
    cluster.restore(&["--from", &store, "--at", &before]).await?;
    let names: Vec<_> = cluster.client()?.list_databases().await?.into_iter().map(|one| one.name).collect();
    assert_eq!(names, ["other"]);
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_latest_state_has_every_write_after_a_clock_was_ahead() -> anyhow::Result<()> {
    // With the default interval, the last write is in the store only if the restore has it shipped.
    let cluster = ClusterBuilder::new("backup-clock").members(1).clocks().start().await?;
    back_up(&cluster).await?;
    cluster.set_clock(1, 600)?;
    run(&cluster, &["insert", "shop.orders", "{}"]).await?;
    cluster.client()?.backups().ship_log().await?;
    cluster.set_clock(1, 0)?;
    run(&cluster, &["insert", "shop.orders", "{}"]).await?;
    run(&cluster, &["restore", "shop", "--as", "copy"]).await?;
    assert_eq!(run(&cluster, &["count", "copy.orders"]).await?.trim(), "2");
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_test_names_a_damaged_pack_and_a_full_backup_follows() -> anyhow::Result<()> {
    let cluster = builder("backup-damaged").members(1).start().await?;
    run(&cluster, &["insert", "shop.orders", "{}"]).await?;
    let store = back_up(&cluster).await?;
    let first = idle(&cluster).await?;
    run(&cluster, &["backup", "verify"]).await?;
    let mut packs = files_under(store.as_ref())?;
    packs.retain(|path| path.to_string_lossy().contains("/packs/"));
    let mut bytes = std::fs::read(&packs[0])?;
    bytes[70] ^= 1;
    std::fs::write(&packs[0], bytes)?;
    let name = packs[0].strip_prefix(&store)?.display().to_string();

    let offline = cluster.member(1).cofferd(&["backup", "verify", &store]).await?.ended_with(65)?;
    assert!(offline.stdout.contains(&name), "{offline:?}");
    let tested = cluster.coffer(&["backup", "verify"]).await?;
    assert!(tested.status != 0 && tested.stderr.contains(&name), "{tested:?}");
    alert(&cluster, "backup_damaged", true).await?;
    newer(&cluster, first).await?;
    run(&cluster, &["backup", "verify"]).await?;
    alert(&cluster, "backup_damaged", false).await?;
    finish(cluster, &["CK0082"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_time_restores_documents_that_expired_after_it() -> anyhow::Result<()> {
    let eager =
        builder("backup-expired").settings(|settings| _ = settings.text("storage.expiry_interval", "1s"));
    let cluster = eager.members(1).start().await?;
    let index = r#"{"createIndexes": "carts", "indexes": [{"key": {"end": 1}, "name": "end", "expireAfterSeconds": 0}]}"#;
    run(&cluster, &["run-command", "shop", index]).await?;
    back_up(&cluster).await?;
    let moment = DateTime::from_millis(DateTime::now().timestamp_millis() + 4000);
    let end = DateTime::from_millis(moment.timestamp_millis() + 1000);
    cluster.client()?.database("shop").collection("carts").insert_one(doc! { "end": end }).await?;
    wait_for("the document to expire", SOON, async || {
        let count = run(&cluster, &["count", "shop.carts"]).await.map_err(|error| format!("{error:#}"))?;
        if count.trim() == "0" { Ok(()) } else { Err(count) }
    })
    .await?;
    run(&cluster, &["restore", "shop.carts", "--as", "before", "--at", &moment.try_to_rfc3339_string()?])
        .await?;
    assert_eq!(run(&cluster, &["count", "shop.before"]).await?.trim(), "1");
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_dropped_is_restored_as_it_was_last() -> anyhow::Result<()> {
    let cluster = builder("backup-dropped").members(1).start().await?;
    let restore = async |source, name: &str| {
        let said = cluster.coffer(&["restore", source, "--as", name]).await?.succeeded()?.stderr;
        let collection = if name.contains('.') { name.to_owned() } else { format!("{name}.orders") };
        anyhow::Ok((run(&cluster, &["count", &collection]).await?.trim().parse::<u32>()?, said))
    };
    for collection in ["shop.orders", "shop.carts", "other.carts", "paused.orders"] {
        run(&cluster, &["insert", collection, "{}"]).await?;
    }
    let store = back_up(&cluster).await?;
    for collection in ["shop.carts", "brief.orders"] {
        run(&cluster, &["insert", collection, "{}"]).await?;
    }
    for drop in
        [["collection", "drop", "shop.carts"], ["collection", "drop", "other.carts"], ["db", "drop", "brief"]]
    {
        run(&cluster, &[&drop[..], &["--yes"]].concat()).await?;
    }
    run(&cluster, &["backup", "now", "--full"]).await?;
    let last = idle(&cluster).await?;
    run(&cluster, &["backup", "pause"]).await?;
    run(&cluster, &["db", "drop", "paused", "--yes"]).await?;
    run(&cluster, &["backup", "resume"]).await?;
    newer(&cluster, last).await?;
    let before = DateTime::now().try_to_rfc3339_string()?;
    let orders = cluster.client()?.database("shop").collection("orders");
    for _ in 0..60 {
        orders.insert_one(doc! {}).await?;
    }
    run(&cluster, &["db", "drop", "shop", "--yes"]).await?;

    let near = cluster.cli().json(&["backup", "list", "--around", &before]).await?;
    let writes = near["writes"].as_array().context("a list")?;
    for (kind, collection) in [("dropDatabase", ""), ("drop", "carts"), ("insert", "")] {
        let is_listed = |write: &Value| {
            write["kind"] == kind && write["database"] == "shop" && write["collection"] == collection
        };
        assert!(writes.iter().any(is_listed), "{kind}: {near:#}");
    }
    for (source, name, documents, note) in [
        ("shop", "back", 61, "was dropped"),
        ("shop.orders", "saved.orders", 61, "was dropped"),
        ("shop.carts", "saved.carts", 2, "was dropped"),
        ("brief", "brief", 1, "was dropped"),
        ("paused", "paused", 1, "no longer exists"),
    ] {
        let (count, said) = restore(source, name).await?;
        assert!(count == documents && said.contains(note), "{source}: {count}, {said}");
    }
    let printed = cluster.member(1).cofferd(&["backup", "cat", &store, "shop.carts"]).await?.succeeded()?;
    assert_eq!(printed.stdout.lines().count(), 2);
    let refused = cluster.coffer(&["restore", "shop.typo", "--as", "saved.typo"]).await?.ended_with(1)?;
    assert!(refused.stderr.contains("no backup has a collection"), "{refused:?}");
    finish(cluster, &[])
}
