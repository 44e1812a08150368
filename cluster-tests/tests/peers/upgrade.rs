//! A rolling upgrade from a release, with TLS and under load. `cluster-tests/released/README.md` says how to run it.

use std::path::Path;

use anyhow::{Context, ensure};
use coffer_cluster_tests::ClusterBuilder;
use coffer_cluster_tests::binaries::Binaries;
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_testkit::seeded;
use tonic::Code;

use super::thief::{Guise, Thief};
use super::{SOON, keys_required, nothing_failed, restart, run};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the programs of a release in COFFER_RELEASED_BIN_DIR"]
async fn a_released_set_is_upgraded_member_by_member_without_a_failed_call() -> anyhow::Result<()> {
    let dir = std::env::var("COFFER_RELEASED_BIN_DIR").context("COFFER_RELEASED_BIN_DIR")?;
    let (released, current) = (Binaries::in_dir(Path::new(&dir))?, Binaries::find()?);
    let mut cluster = ClusterBuilder::new("upgrade").programs(released.clone()).start_secured().await?;
    let store = cluster.folder().join("store").display().to_string();
    std::fs::create_dir(&store)?;
    run(&cluster, &["backup", "set", "--to", &store]).await?;
    let cluster_id = cluster.member(1).status().await?.cluster_id;
    let thief = Thief::new(&cluster, &cluster_id, 3, Guise::WithOwnKey)?;
    let load =
        Load::start(&cluster.client()?, &LoadOptions { writers: 4, ..LoadOptions::default() }, &mut seeded());

    // The first one goes back once, as after a trial.
    for (id, programs) in [(1, &current), (1, &released), (1, &current), (2, &current), (3, &current)] {
        let refused = thief.read_log(cluster.member(2)).await?;
        eprintln!("a certificate alone reads the log of member 2: {}", refused.is_none());
        restart(&mut cluster, id, |member| member.set_program(programs.cofferd.clone())).await?;
        for leader in cluster.ids() {
            cluster.client()?.admin().transfer_leader(Some(leader)).await?;
            load.progress(200, SOON).await?;
            run(&cluster, &["backup", "flush"]).await?;
        }
    }
    keys_required(&cluster).await?;
    for member in [1, 2].map(|id| cluster.member(id)) {
        let refused = thief.read_log(member).await?;
        ensure!(refused.is_some_and(|status| status.code() == Code::PermissionDenied));
    }
    nothing_failed(&mut cluster, load).await?;
    run(&cluster, &["backup", "verify"]).await?;
    cluster.finish()
}
