//! Runs every command of `docs/on-call.md` as it is written, on a replica set with TLS and logins.

use std::time::Duration;

use anyhow::ensure;
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};

use crate::advice::start_with_roles;
use crate::shell::{Shell, blocks};

const PAGE: &str = include_str!("../../docs/on-call.md");
const SOON: Duration = Duration::from_secs(60);

async fn run(cluster: &Cluster, commands: &str, values: Vec<(&str, String)>) -> anyhow::Result<String> {
    Ok(Shell::of_operator(cluster, values)?.run(commands).await?.succeeded()?.stdout)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_procedure_works_as_written() -> anyhow::Result<()> {
    let [look, explain, grant, replace, make_room, confirm_time, set_address, transfer] = blocks(PAGE)?;
    let mut cluster =
        start_with_roles(ClusterBuilder::new("on-call").quick_elections().scheduled_work(), &[]).await?;
    for namespace in ["shop.orders", "scratch.rows"] {
        cluster.coffer(&["insert", namespace, "{}"]).await?.succeeded()?;
    }
    ensure!(run(&cluster, look, Vec::new()).await?.contains("led by"));
    ensure!(run(&cluster, explain, Vec::new()).await?.contains("disk"));
    run(&cluster, grant, Vec::new()).await?;

    cluster.member_mut(3).kill();
    cluster.forget(3);
    let address = cluster.new_member(4)?.address().to_owned();
    cluster.certify(4).await?;
    cluster.member_mut(4).start()?;
    wait_for("the new member", SOON, async || {
        cluster.member(4).status().await.map_err(|error| error.to_string())
    })
    .await?;
    run(&cluster, replace, vec![("db4:27101", address)]).await?;
    cluster.wait_converged(SOON).await?;
    let members = cluster.member(4).status().await?.members;
    ensure!(
        members.iter().map(|member| (member.id, member.voter)).eq([(1, true), (2, true), (4, true)]),
        "{members:?}"
    );

    run(&cluster, make_room, Vec::new()).await?;
    ensure!(!cluster.coffer(&["db", "list"]).await?.succeeded()?.stdout.contains("scratch"));
    run(&cluster, confirm_time, Vec::new()).await?;

    // The member keeps its port, and gets a host name instead of its IP address.
    let moved = cluster.member(2).address().replace("127.0.0.1", "localhost");
    std::fs::remove_file(cluster.pem("member-2"))?;
    cluster.certs(&["create-member", "2", "127.0.0.1", "localhost"]).await?;
    let member = cluster.member_mut(2);
    member.kill();
    member.configure(|settings| _ = settings.text("listen.advertise", &moved))?;
    member.start()?;
    cluster.wait_converged(SOON).await?;
    wait_for("the member to name its stored address", SOON, async || {
        let reason = cluster.member(2).status().await.map_err(|error| error.to_string())?.state_reason;
        if reason.contains("the replica set knows this member's address as") { Ok(()) } else { Err(reason) }
    })
    .await?;
    run(&cluster, set_address, vec![("db2:27101", moved.clone())]).await?;
    cluster.wait_converged(SOON).await?;
    ensure!(cluster.member(1).status().await?.members[1].address == moved);

    run(&cluster, transfer, Vec::new()).await?;
    ensure!(cluster.leader().await? == 1);
    ensure!(cluster.coffer(&["count", "shop.orders"]).await?.succeeded()?.stdout.trim() == "1");
    cluster.finish()
}
