//! Members are killed with SIGKILL under load, one or all at once, and restart: every acknowledged write exists, none
//! took effect twice, and the members agree.

use std::time::Duration;

use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{ClusterBuilder, invariants};
use coffer_testkit::seeded;
use rand::seq::{IndexedRandom, SliceRandom};

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillAll,
    KillLeader,
    RestartAny,
    FreezeAny,
}

/// How often each fault happens.
const ROUNDS: usize = 3;

/// Acknowledged writes between two faults, so that each affects a busy replica set.
const WORK: u64 = 150;

const SOON: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_write_is_lost_by_kills() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("kill").quick_elections().start().await?;
    let client = cluster.client()?;
    let options = LoadOptions::default();
    let load = Load::start(&client, &options, &mut rng);
    load.progress(WORK, SOON).await?;

    let mut faults = [Fault::KillAll, Fault::KillLeader, Fault::RestartAny, Fault::FreezeAny].repeat(ROUNDS);
    faults.shuffle(&mut rng);
    for fault in &faults {
        match fault {
            Fault::KillAll => {
                // All at once: a power failure of the site.
                cluster.kill_all()?;
                cluster.start_all()?;
            }
            Fault::KillLeader => {
                let leader = cluster.leader().await?;
                cluster.member_mut(leader).kill();
                // The others continue without it.
                load.progress(WORK, SOON).await?;
                cluster.member_mut(leader).start()?;
            }
            Fault::RestartAny => {
                let any = *cluster.ids().choose(&mut rng).expect("three members");
                cluster.member_mut(any).kill();
                cluster.member_mut(any).start()?;
            }
            Fault::FreezeAny => {
                let any = *cluster.ids().choose(&mut rng).expect("three members");
                cluster.member_mut(any).freeze()?;
                load.progress(WORK, SOON).await?;
                cluster.member_mut(any).thaw()?;
            }
        }
        cluster.wait_serving(SOON).await?;
        load.progress(WORK, SOON).await?;
    }

    let ledger = load.stop().await?;
    eprintln!(
        "{} faults {faults:?}; writes acknowledged, unknown, refused: {:?}",
        faults.len(),
        ledger.counts
    );
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;

    // The data in memory equals the data on disk.
    cluster.kill_all()?;
    cluster.start_all()?;
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish()
}
