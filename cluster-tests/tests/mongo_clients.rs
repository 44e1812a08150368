//! MongoDB's own clients work with three members. The assertions are in the programs in `clients/`.

use std::time::Duration;

use coffer_cluster_tests::stock_client::{Program, StockClient};
use coffer_cluster_tests::{ClusterBuilder, invariants};

const SOON: Duration = Duration::from_secs(60);

async fn passes(program: Program) -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("mongo-client").start().await?;
    StockClient::start(program, &cluster)?.succeeded().await?;
    invariants::identical_members(&mut cluster, SOON).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pymongo_does_everyday_work() -> anyhow::Result<()> {
    passes(Program::Python("everyday.py")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn async_pymongo_does_everyday_work() -> anyhow::Result<()> {
    passes(Program::Python("everyday_async.py")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pymongo_manages_search_indexes_as_the_specification_says() -> anyhow::Result<()> {
    passes(Program::Python("search_indexes.py")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_driver_does_everyday_work() -> anyhow::Result<()> {
    passes(Program::Node("driver.js")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mongoose_does_everyday_work() -> anyhow::Result<()> {
    passes(Program::Node("mongoose.js")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pymongo_uses_transactions_and_snapshots() -> anyhow::Result<()> {
    passes(Program::Python("transactions.py")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_driver_and_mongoose_use_transactions_and_snapshots() -> anyhow::Result<()> {
    passes(Program::Node("transactions.js")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pymongo_watches_changes_and_tails_capped_collections() -> anyhow::Result<()> {
    passes(Program::Python("streams.py")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_driver_and_mongoose_watch_changes_and_tail_capped_collections() -> anyhow::Result<()> {
    passes(Program::Node("streams.js")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mongosh_does_everyday_work() -> anyhow::Result<()> {
    passes(Program::Mongosh("mongosh.js")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rust_driver_does_everyday_work() -> anyhow::Result<()> {
    passes(Program::Rust).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tools_can_inspect_the_replica_set() -> anyhow::Result<()> {
    passes(Program::Python("administration.py")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rarely_used_options_work_or_are_refused_with_the_expected_code() -> anyhow::Result<()> {
    passes(Program::Python("edge_cases.py")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dump_is_restored_byte_for_byte() -> anyhow::Result<()> {
    passes(Program::Python("dump_restore.py")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_equal_those_recorded_from_mongodb() -> anyhow::Result<()> {
    passes(Program::RecordedCases).await
}
