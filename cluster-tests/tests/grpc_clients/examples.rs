//! The example clients in `proto/examples`, with TLS and a password.

use std::fs;

use coffer_cluster_tests::stock_client::{Program, StockClient};
use coffer_cluster_tests::{Cluster, ClusterBuilder};

use super::{SOON, all_members, finish, follower_of, progress};

const README: &str = include_str!("../../../proto/examples/README.md");

/// The name has both characters that a login must escape.
const USER: &str = "ada:%3A";

const PASSWORD: &str = "p@ss:wörd of ada";

/// A name in the certificates of all members. It is never resolved.
const TLS_NAME: &str = "coffer.example.com";

fn log_in(program: Program, cluster: &Cluster, target: &str) -> anyhow::Result<StockClient> {
    let environment = vec![
        ("COFFER_TARGET", target.to_owned()),
        ("COFFER_TLS_NAME", TLS_NAME.to_owned()),
        ("COFFER_CA_FILE", cluster.pem("ca")),
        ("COFFER_USER", USER.to_owned()),
        ("COFFER_PASSWORD", PASSWORD.to_owned()),
    ];
    StockClient::start_in(program, cluster, environment)
}

async fn start_secured() -> anyhow::Result<Cluster> {
    let mut cluster =
        ClusterBuilder::new("grpc-examples").quick_elections().default_probes().prepare_secured().await?;
    for id in cluster.ids() {
        fs::remove_file(cluster.pem(&format!("member-{id}")))?;
        cluster.certs(&["create-member", &id.to_string(), "127.0.0.1", TLS_NAME]).await?;
    }
    cluster.start_secured().await?;
    let create = ["user", "create", USER, "readWrite@example", "readWrite@python", "readWrite@node"];
    cluster.cli().env("COFFER_NEW_PASSWORD", PASSWORD).run(&create).await?.succeeded()?;
    cluster.wait_converged(SOON).await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_examples_work_through_a_follower_and_outlive_members() -> anyhow::Result<()> {
    let mut cluster = start_secured().await?;
    let follower = follower_of(&cluster, cluster.leader().await?);
    for example in [Program::PythonExample, Program::TypeScriptExample] {
        let output = log_in(example, &cluster, cluster.member(follower).address())?.output().await?;
        assert!(README.contains(&format!("```text\n{output}```")), "{example:?} printed:\n{output}");
    }

    let target = all_members(&cluster);
    let mut watchers = [
        log_in(Program::GrpcPython("grpc_watcher.py"), &cluster, &target)?,
        log_in(Program::Node("grpc_watcher.js"), &cluster, &target)?,
    ];
    progress(&mut watchers).await?;
    // One of the members serves each stream, and one leads.
    for id in cluster.ids() {
        cluster.member_mut(id).kill();
        progress(&mut watchers).await?;
        cluster.member_mut(id).start()?;
        cluster.wait_converged(SOON).await?;
    }
    finish(watchers).await?;
    cluster.finish()
}
