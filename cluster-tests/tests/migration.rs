//! `coffer migrate` between two replica sets. `make compare` runs the same program with MongoDB, and more documents.

use anyhow::Context;
use coffer_cluster_tests::ClusterBuilder;
use coffer_cluster_tests::stock_client::{Program, StockClient};

#[tokio::test]
async fn a_shop_moves_whole_while_it_is_written_and_the_command_and_both_leaders_are_killed()
-> anyhow::Result<()> {
    // Only for its directory: the program starts both sets itself.
    let place = ClusterBuilder::new("migration").members(1).prepare().await?;
    let directory = place.folder().to_str().context("a path")?.to_owned();
    StockClient::start_in(Program::Migration("live"), &place, vec![("TMPDIR", directory)])?
        .succeeded()
        .await?;

    let with_password =
        place.coffer(&["migrate", "check", "mongodb://ada:hunter2@127.0.0.1:1"]).await?.ended_with(2)?;
    assert!(with_password.stderr.contains("leave it out") && !with_password.stderr.contains("hunter2"));
    place.coffer(&["--timeout=200ms", "migrate", "run", &place.connection_string()]).await?.ended_with(3)?;
    place.finish()
}

#[tokio::test]
async fn no_schedule_of_pauses_repetitions_and_failures_loses_a_write() -> anyhow::Result<()> {
    let place = ClusterBuilder::new("migration-schedules").members(1).prepare().await?;
    let directory = place.folder().to_str().context("a path")?.to_owned();
    let program = Program::Migration("schedules");
    StockClient::start_in(program, &place, vec![("TMPDIR", directory)])?.succeeded().await?;
    place.finish()
}

#[tokio::test]
async fn shared_collections_are_split_by_tenant_while_they_are_written() -> anyhow::Result<()> {
    let place = ClusterBuilder::new("migration-split").members(1).prepare().await?;
    let directory = place.folder().to_str().context("a path")?.to_owned();
    StockClient::start_in(Program::Migration("split"), &place, vec![("TMPDIR", directory)])?
        .succeeded()
        .await?;
    place.finish()
}
