//! A table vanishes on the leader after its descriptor was closed: clients see no loss, and the member repairs itself.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::{Context, ensure};
use bson::doc;
use coffer_client::{ClientOptions, FindOptions};
use coffer_cluster_tests::binaries::Binaries;
use coffer_cluster_tests::damage::database_tables;
use coffer_cluster_tests::write_load::bulk;
use coffer_cluster_tests::{ClusterBuilder, invariants, wait_for};
use coffer_testkit::seeded;

const SOON: Duration = Duration::from_secs(60);

/// With this limit on open files, the databases share 32 descriptors.
const OPEN_FILES: u32 = 256;

/// Each of these databases takes two descriptors when it is read.
const OTHER_DATABASES: usize = 40;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_table_hides_no_document_and_admits_no_duplicate() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("missing-table").start().await?;
    let client = cluster.client_with(ClientOptions { deadline: SOON, ..ClientOptions::default() })?;
    let things = client.database("shop").collection("things");
    bulk(&things, 0, 20, 16 << 10, &mut seeded()).await?;
    let others =
        Vec::from_iter((0..OTHER_DATABASES).map(|n| client.database(format!("other{n}")).collection("c")));
    for other in &others {
        other.insert_one(doc! { "_id": 1 }).await?;
    }

    // The restart flushes the databases, and empties the caches.
    cluster.wait_converged(SOON).await?;
    cluster.stop_all().await?;
    let limited = cluster.folder().join("cofferd-with-few-files");
    let cofferd = Binaries::find()?.cofferd;
    fs::write(&limited, format!("#!/bin/sh\nulimit -n {OPEN_FILES}\nexec '{}' \"$@\"\n", cofferd.display()))?;
    fs::set_permissions(&limited, fs::Permissions::from_mode(0o700))?;
    cluster.members_mut().iter_mut().for_each(|member| member.set_program(limited.clone()));
    cluster.start_all()?;
    let leader = cluster.wait_serving(SOON).await?;
    let generation = cluster.member(leader).status().await?.generation;
    for collection in [&things].into_iter().chain(&others) {
        ensure!(collection.find_one(&doc! { "_id": 1 }, FindOptions::default()).await?.is_some());
    }
    let shop = client.list_databases().await?.into_iter().find(|database| database.name == "shop");
    let tables = database_tables(cluster.member(leader), shop.context("the database")?.id)?;
    ensure!(!tables.is_empty(), "the stop has flushed no table");
    tables.iter().try_for_each(fs::remove_file)?;

    let found = things.find_one(&doc! { "_id": 10_i64 }, FindOptions::default()).await?;
    ensure!(found.is_some(), "a document of the missing table is not found");
    let again = things.insert_one(doc! { "_id": 11_i64 }).await;
    ensure!(again.as_ref().is_err_and(|error| error.code() == Some(11000)), "a duplicate _id: {again:?}");
    wait_for("the repair", SOON, async || {
        let is_repaired = cluster.member(leader).output().contains("repaired a database");
        if is_repaired { Ok(()) } else { Err("the log reports none".to_owned()) }
    })
    .await?;
    ensure!(cluster.member(leader).status().await?.generation == generation, "all databases were replaced");
    cluster.wait_serving(SOON).await?;
    invariants::hashes_agree(&mut cluster, "shop", SOON).await?;
    cluster.finish_expecting(&["damage", ".sst"])
}
