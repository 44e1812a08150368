//! Data of every release opens completely and can be written to, and so does a restore of its backups. `cluster-tests/released` describes how its
//! directories are created.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use bson::{Timestamp, doc};
use coffer_client::tenants::receipt;
use coffer_cluster_tests::change_stream::{ChangeStream, Scope};
use coffer_cluster_tests::files::{copy_folder, replace_folder};
use coffer_cluster_tests::keystore_file::KeystoreFile;
use coffer_cluster_tests::{Cluster, ClusterBuilder};
use serde_json::Value;

const SOON: Duration = Duration::from_secs(30);

const VIEW: &str = "shop.nearby";

/// It fails without a `2dsphere` index.
const NEAR: &str =
    r#"{"at": {"$near": {"$geometry": {"type": "Point", "coordinates": [13.4, 52.5]}, "$maxDistance": 1}}}"#;

/// Every collection accepts it.
const NEW_DOCUMENT: &str = r#"{"_id": "today", "age": 1, "made": {"$date": "2100-01-01T00:00:00Z"}}"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_every_release_opens_whole() -> anyhow::Result<()> {
    let mut releases = 0;
    for entry in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/released"))? {
        let folder = entry?.path();
        // `sets` has the replica sets of `stop_all_upgrade.rs`.
        if folder.is_dir() && !folder.ends_with("sets") {
            opens(&folder).await.with_context(|| format!("the data of {}", folder.display()))?;
            releases += 1;
        }
    }
    ensure!(releases > 0, "there is no data of any release");
    Ok(())
}

async fn opens(release: &Path) -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("released-data").members(1).prepare().await?;
    let kms = cluster.folder().join("released-kms");
    copy_folder(&release.join("kms"), &kms)?;
    let identity = json(&release.join("data/identity.json"))?;
    let id = identity["cluster_id"].as_str().context("an id of the replica set")?;
    let cmks = KeystoreFile::read(&release.join("data/keyring/keystore.json"))?.cmks;
    let cmk = cmks.first().context("a CMK")?;

    let member = cluster.member_mut(1);
    replace_folder(&release.join("data"), &member.data_dir())?;
    member.configure(|settings| {
        settings
            .text("cluster.id", id)
            .text("encryption.cmk_arn", cmk)
            .text("encryption.local_dir", &kms.display().to_string());
    })?;
    member.start()?;
    cluster.wait_serving(SOON).await?;
    is_whole(&cluster, release).await?;

    if let Some(store) = release.join("store").to_str().filter(|store| Path::new(store).exists()) {
        cluster.restore(&["--from", store]).await?;
        cluster.member(1).cofferd(&["backup", "verify", store]).await?.succeeded()?;
        is_whole(&cluster, release).await.context("after a restore")?;
    }
    cluster.finish()
}

async fn is_whole(cluster: &Cluster, release: &Path) -> anyhow::Result<()> {
    let hashes = |said: &Value| {
        let mut all = said["members"][0]["collections"].clone();
        // The hashes cover the versions of a `2dsphere` index and of a text search index, which are rebuilt. Queries check those.
        let is_rebuilt = |one: &&mut Value| one["collection"] == "places" || one["collection"] == "passages";
        for one in all.as_array_mut().into_iter().flatten().filter(is_rebuilt) {
            one["hash"].take();
        }
        all
    };
    if release.join("shop.places.jsonl").exists() {
        let found = cluster.coffer(&["find", "shop.places", NEAR]).await?.succeeded()?.stdout;
        ensure!(found.lines().count() == 1 && found.contains("am Fluss"), "{found}");
    }
    assert_eq!(
        hashes(&cluster.cli().json(&["hash", "shop"]).await?),
        hashes(&json(&release.join("hash.json"))?),
        "documents or indexes differ"
    );
    let mut collections = 0;
    for entry in fs::read_dir(release)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let Some(collection) = name.strip_suffix(".jsonl") else { continue };
        let held = cluster.coffer(&["export", collection]).await?.succeeded()?;
        assert_eq!(held.stdout, fs::read_to_string(&path)?, "{collection}");
        if collection == VIEW {
            continue;
        }
        cluster.coffer(&["validate", collection]).await?.succeeded()?;
        cluster.coffer(&["insert", collection, NEW_DOCUMENT]).await?.succeeded()?;
        collections += 1;
    }
    ensure!(collections > 0, "it has no collection");
    for line in fs::read_to_string(release.join("answers.txt")).unwrap_or_default().lines() {
        let parts: Vec<_> = line.splitn(3, ' ').collect();
        assert_eq!(
            cluster.coffer(&["run-command", parts[0], parts[1]]).await?.succeeded()?.stdout.replace('\n', ""),
            parts[2]
        );
    }
    if let Ok(public_key) = fs::read_to_string(release.join("receipt.pem")) {
        let late = cluster.coffer(&["insert", "t_erased.documents", "{}"]).await?;
        ensure!(late.status != 0 && late.stderr.contains("was erased"), "{late:?}");
        let file = cluster.coffer(&["tenant", "receipt", "erased"]).await?.succeeded()?.stdout;
        ensure!(receipt::verify(&file, &public_key)?.is_some(), "another key has signed the receipt");
    }
    if release.join("shop.watched.jsonl").exists() {
        has_its_events(cluster).await?;
    }
    if let Ok(dropped) = std::fs::read_to_string(release.join("dropped.txt")) {
        let options = doc! { "startAtOperationTime": Timestamp { time: 1, increment: 1 } };
        let mut stream =
            ChangeStream::open(cluster.member(1).address(), Scope::Collection("shop", "large"), options)
                .await?;
        for line in dropped.lines() {
            let exported: bson::Document = serde_json::from_str(line)?;
            assert_eq!(stream.take(1).await?[0].get_document("fullDocument")?, &exported);
        }
    }
    Ok(())
}

/// Those from before the checkpoint, one from the log, and today's.
async fn has_its_events(cluster: &Cluster) -> anyhow::Result<()> {
    let start = Timestamp { time: 1, increment: 1 };
    let options = doc! { "startAtOperationTime": start, "fullDocumentBeforeChange": "required" };
    let mut stream =
        ChangeStream::open(cluster.member(1).address(), Scope::Collection("shop", "watched"), options)
            .await?;
    let events = stream.take(7).await?;
    let kinds: Vec<&str> = events.iter().flat_map(|event| event.get_str("operationType")).collect();
    assert_eq!(kinds, ["insert", "insert", "update", "update", "delete", "update", "insert"]);
    assert_eq!(events[4].get_document("fullDocumentBeforeChange")?, &doc! { "_id": 2, "version": 1 });
    Ok(())
}

fn json(path: &Path) -> anyhow::Result<Value> {
    let text = fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| format!("{} is no JSON", path.display()))
}
