//! Search indexes with `coffer search-index` and `coffer migrate`.

use std::time::Duration;

use anyhow::{Context, Result};
use coffer_client::InsertManyOptions;
use coffer_client::bson::{Document, doc};
use coffer_cluster_tests::binaries::Binaries;
use coffer_cluster_tests::process::ChildProcess;
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(60);

const REFUSED: i32 = 1;
const USAGE: i32 = 2;

/// More than the command that creates an index adds by itself, so that a build runs in the background.
const DOCUMENTS: i32 = 3000;

const TEXT: &str = r#"{"mappings": {"dynamic": true}}"#;
const ENGLISH: &str = r#"{"analyzer": "lucene.english", "mappings": {"dynamic": true}}"#;
const VECTORS: &str =
    r#"{"fields": [{"type": "vector", "path": "v", "numDimensions": 2, "similarity": "euclidean"}]}"#;

/// One member with the collection `shop.items`, whose last document has a vector of the wrong length.
async fn shop(name: &str) -> Result<Cluster> {
    let cluster = ClusterBuilder::new(name).members(1).start().await?;
    let item = |id: i32| -> Document {
        let vector = vec![id; if id == DOCUMENTS { 3 } else { 2 }];
        doc! { "_id": id, "owner": if id % 2 == 0 { "even" } else { "odd" }, "title": format!("cups n{id}"), "v": vector }
    };
    let items = cluster.client()?.database("shop").collection("items");
    items.insert_many((1..=DOCUMENTS).map(item), InsertManyOptions::default()).await?;
    Ok(cluster)
}

async fn define(cluster: &Cluster, verb: &str, name: &str, definition: &str) -> Result<Value> {
    cluster.cli().json(&["search-index", verb, "shop.items", definition, "--name", name]).await
}

/// The name, definition and status of each index, by name.
async fn indexes(cluster: &Cluster, collection: &str) -> Result<Value> {
    let listed = cluster.cli().json(&["search-index", "list", collection]).await?;
    let entry = |index: &Value| {
        Some((index["name"].as_str()?.to_owned(), json!([index["definition"], index["status"]])))
    };
    Ok(Value::Object(listed["indexes"].as_array().context("the indexes")?.iter().filter_map(entry).collect()))
}

/// The `_id` of the best match in the index `words`, as text.
async fn best_match(cluster: &Cluster, collection: &str, query: &str) -> Result<String> {
    let search = json!({ "index": "words", "text": { "path": "title", "query": query } });
    let pipeline = json!([{ "$search": search }, { "$limit": 1 }, { "$project": { "_id": 1 } }]);
    Ok(cluster
        .coffer(&["aggregate", collection, &pipeline.to_string()])
        .await?
        .succeeded()?
        .stdout
        .trim()
        .to_owned())
}

/// Starts `coffer migrate run`, and waits until its first copy is complete.
async fn start_migration(target: &Cluster, arguments: &[&str]) -> Result<ChildProcess> {
    let endpoints = target.endpoints().join(",");
    let arguments = [&["--endpoint", &endpoints, "migrate", "run"], arguments].concat();
    let run =
        ChildProcess::start(&Binaries::find()?.coffer, &arguments, target.folder().join("migrate.txt"))?;
    let follows = async || if run.output().contains("following") { Ok(()) } else { Err(run.output()) };
    wait_for("the first copy", SOON, follows).await?;
    Ok(run)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_indexes_are_created_updated_saved_and_dropped() -> Result<()> {
    let cluster = shop("search-command-line").await?;
    let created = define(&cluster, "create", "near", VECTORS).await?;
    let index = &created["indexes"][0];
    assert_eq!(
        json!([created["created"], index["type"], index["status"], index["processed"], index["not_indexed"]]),
        json!([["near"], "vectorSearch", "READY", DOCUMENTS, 1])
    );

    // As PowerShell saves a file for the Atlas CLI.
    let text = "\u{feff}{\r\n\"name\": \"words\", \"database\": \"a\", \"collectionName\": \"b\",\r\n\"mappings\": {\"dynamic\": true}}\r\n";
    let file = cluster.folder().join("index.json");
    std::fs::write(&file, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes)))?;
    let file = file.to_str().context("a path")?;
    let without_at =
        cluster.coffer(&["search-index", "create", "shop.items", file]).await?.ended_with(USAGE)?;
    assert!(without_at.stderr.contains(&format!("write @{file}")), "{without_at:?}");
    let said =
        cluster.coffer(&["search-index", "create", "shop.items", &format!("@{file}")]).await?.succeeded()?;
    assert_eq!(said.stdout, "created search index words on shop.items: ready, 3,000 documents\n");
    assert_eq!(best_match(&cluster, "shop.items", "n2999").await?, r#"{"_id":2999}"#);

    assert_eq!(best_match(&cluster, "shop.items", "cup").await?, "");
    define(&cluster, "update", "words", ENGLISH).await?;
    assert_ne!(best_match(&cluster, "shop.items", "cup").await?, "");

    // A list is a file from which the same indexes can be created.
    let saved = cluster.cli().json(&["search-index", "list", "shop.items"]).await?.to_string();
    cluster.coffer(&["collection", "create", "shop.copy"]).await?.succeeded()?;
    cluster
        .cli()
        .input(saved)
        .run(&["search-index", "create", "shop.copy", "-", "--no-wait"])
        .await?
        .succeeded()?;
    assert_eq!(indexes(&cluster, "shop.copy").await?, indexes(&cluster, "shop.items").await?);

    for (arguments, reason) in [
        (&["create", "shop.items", TEXT, "--name", "words"][..], "another definition"),
        (&["create", "shop.items", r#"{"mappings": {}, "synonyms": [{}]}"#], "synonyms"),
        (&["update", "shop.items", TEXT], "no search index 'default'"),
        (&["drop", "shop.items", "none"], "no search index 'none'"),
    ] {
        let output = cluster.coffer(&[&["search-index"], arguments].concat()).await?.ended_with(REFUSED)?;
        assert!(output.stdout.is_empty() && output.stderr.contains(reason), "{output:?}");
    }
    cluster.coffer(&["search-index", "drop", "shop.items", "words"]).await?.succeeded()?;
    let table = cluster.coffer(&["search-index", "list", "shop.items"]).await?.succeeded()?.stdout;
    assert!(table.contains("near") && !table.contains("words"), "{table}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_copies_follows_and_verifies_search_indexes() -> Result<()> {
    let source = shop("search-migration-source").await?;
    let target = ClusterBuilder::new("search-migration-target").members(1).lock_held().start().await?;
    let uri = source.connection_string();
    for (name, definition) in [("words", TEXT), ("retyped", TEXT), ("dropped", VECTORS)] {
        define(&source, "create", name, definition).await?;
    }
    let checked = async |options: &[&str]| {
        let found = target.cli().json(&[&["migrate", "check", &uri], options].concat()).await?;
        let objects = found["objects"].as_array().into_iter().flatten();
        anyhow::Ok(
            objects.filter(|item| item["kind"] == "search index" && item["verdict"] == "moves").count(),
        )
    };
    assert_eq!([checked(&[]).await?, checked(&["--skip-search-indexes"]).await?], [3, 0]);

    // These changes have no events.
    let run = start_migration(&target, &[&uri]).await?;
    define(&source, "update", "words", ENGLISH).await?;
    for name in ["retyped", "dropped"] {
        source.coffer(&["search-index", "drop", "shop.items", name]).await?.succeeded()?;
    }
    define(&source, "create", "retyped", VECTORS).await?;
    let wanted = indexes(&source, "shop.items").await?;
    let has_followed = async || match indexes(&target, "shop.items").await {
        Ok(present) if present == wanted => Ok(()),
        other => Err(format!("{other:?}\n{}", run.output())),
    };
    wait_for("the changes of the search indexes", SOON, has_followed).await?;

    // `finish` creates what `run` has missed, and hands over only when it is built.
    drop(run);
    define(&source, "create", "late", TEXT).await?;
    target.coffer(&["migrate", "finish", &uri]).await?.succeeded()?;
    assert_eq!(indexes(&target, "shop.items").await?, indexes(&source, "shop.items").await?);
    assert_eq!(best_match(&target, "shop.items", "n2999").await?, r#"{"_id":2999}"#);

    define(&target, "update", "words", TEXT).await?;
    let verified = target.coffer(&["migrate", "verify", &uri]).await?.ended_with(REFUSED)?;
    assert!(verified.stdout.contains("the search index words has another definition"), "{verified:?}");
    target.coffer(&["migrate", "verify", &uri, "--skip-search-indexes"]).await?.succeeded()?;
    source.finish().and(target.finish())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_gives_each_tenant_the_search_indexes() -> Result<()> {
    let cluster = shop("search-split").await?;
    define(&cluster, "create", "words", TEXT).await?;
    let uri = cluster.connection_string();
    let split = [&uri, "--include", "shop", "--split-by", "owner", "--into", "t_{tenant}"];
    let run = start_migration(&cluster, &split).await?;
    cluster
        .coffer(&["insert", "shop.items", r#"{"_id": 0, "owner": "new", "title": "n0"}"#])
        .await?
        .succeeded()?;
    cluster.coffer(&[&["migrate", "finish"][..], &split].concat()).await?.succeeded()?;
    drop(run);
    for (collection, id) in [("t_odd.items", 2999), ("t_even.items", 2998), ("t_new.items", 0)] {
        assert_eq!(best_match(&cluster, collection, &format!("n{id}")).await?, format!(r#"{{"_id":{id}}}"#));
    }
    assert_eq!(best_match(&cluster, "t_even.items", "n2999").await?, "");

    cluster.coffer(&["search-index", "drop", "t_odd.items", "words"]).await?.succeeded()?;
    let verified =
        cluster.coffer(&[&["migrate", "verify"][..], &split].concat()).await?.ended_with(REFUSED)?;
    assert!(verified.stdout.contains("t_odd.items: the search index words is missing"), "{verified:?}");
    cluster.finish()
}
