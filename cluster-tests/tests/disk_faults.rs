//! Disks of members of a chaos build are full, fail and lose power under load: the replica set keeps serving, the
//! member continues or exits with the status for a failed disk, recovers with its disk, and no acknowledged write is
//! lost.

use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_cluster_tests::faults::{ClusterUnderTest, Fault, Injection, disk};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{ClusterBuilder, invariants, wait_for};
use coffer_testkit::seeded;
use rand::RngExt as _;

/// Acknowledged writes between two faults, so that each affects a busy replica set.
const WORK: u64 = 100;

const SOON: Duration = Duration::from_secs(45);

/// Expected log messages for a failing disk.
fn expected() -> Vec<&'static str> {
    disk::SickDisk::all().iter().flat_map(|kind| kind.expected_errors().iter().copied()).collect()
}

/// What a member under load does about a disk fault.
enum Reaction {
    Exits,
    /// Also after the repair, for a failure before it.
    MayExit,
    Continues,
}

/// The commands that inject disk faults.
const SICKNESSES: [(&str, Reaction); 5] = [
    ("disk enospc", Reaction::Exits),
    ("disk eio write", Reaction::Exits),
    ("disk eio sync", Reaction::Exits),
    // Most reads are served from memory.
    ("disk eio read", Reaction::MayExit),
    ("disk slow-sync 200ms", Reaction::Continues),
];

/// The exit status for a storage failure (docs/exit-status.md).
const STORAGE_FAILED: i32 = 74;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_set_outlives_the_disk_of_any_one_member() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("disk-faults").quick_elections().chaos_build().start().await?;
    let client = cluster.client()?;
    let options = LoadOptions::default();
    let load = Load::start(&client, &options, &mut rng);
    load.progress(WORK, SOON).await?;
    for (command, reaction) in SICKNESSES {
        for of_leader in [true, false] {
            let what = format!("{command} on the {}", if of_leader { "leader" } else { "follower" });
            eprintln!("{what}");
            let leader = cluster.wait_serving(SOON).await?;
            let victim = match of_leader {
                true => leader,
                false => cluster.ids().into_iter().find(|id| *id != leader).context("a follower")?,
            };
            cluster.member(victim).chaos(command).await?;
            load.progress(WORK, SOON)
                .await
                .with_context(|| format!("{what}: the others serve\n{}", cluster.log_tails()))?;
            let member = cluster.member_mut(victim);
            match reaction {
                Reaction::Exits => {
                    let status = member.exited(SOON).await.with_context(|| what.clone())?;
                    ensure!(status.code() == Some(STORAGE_FAILED), "{what}: {status}\n{}", member.log_tail());
                    // The disk fault ends with the process, so the restarted member has a working disk.
                    load.progress(WORK, SOON).await?;
                    cluster.member_mut(victim).start()?;
                }
                Reaction::MayExit => {
                    let status = disk::recover(&mut cluster, victim).await.with_context(|| what.clone())?;
                    ensure!(matches!(status, None | Some(0 | STORAGE_FAILED)), "{what}: {status:?}");
                }
                Reaction::Continues => {
                    member.chaos("disk heal").await.with_context(|| what.clone())?;
                }
            }
            cluster.wait_serving(SOON).await.with_context(|| format!("{what}: it recovers with its disk"))?;
            load.progress(WORK, SOON).await?;
        }
    }
    let ledger = load.stop().await?;
    eprintln!("writes acknowledged, unknown, refused: {:?}", ledger.counts);
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish_expecting(&expected())
}

/// Members that need to write to a full disk exit with the status for it, and start once there is space.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_finds_no_room_stops_and_starts_when_there_is() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("disk-full-idle").quick_elections().chaos_build().start().await?;
    let client = cluster.client()?;
    let options = LoadOptions::default();
    let load = Load::start(&client, &options, &mut rng);
    load.progress(WORK, SOON).await?;
    let ledger = load.stop().await?;
    // All disks are full at once: nothing can be acknowledged, and nothing acknowledged is lost.
    for member in cluster.members() {
        member.chaos("disk enospc").await?;
    }
    let refused = client.database("d").collection("c").insert_one(bson::doc! { "_id": 1 }).await;
    ensure!(refused.is_err(), "there is no room for it on any member: {refused:?}");
    // Members that had to write have exited with their status; the others still run, and serve reads.
    wait_for("a member to stop for want of room", SOON, async || {
        let stopped = cluster.members_mut().iter_mut().any(|member| !member.is_running());
        if stopped { Ok(()) } else { Err("all run".to_owned()) }
    })
    .await?;
    for id in cluster.ids() {
        let member = cluster.member_mut(id);
        if member.is_running() {
            // It may be about to end.
            let _ = member.chaos("disk heal").await;
            let _ = member.terminate();
        }
        let status = member.exited(SOON).await?;
        ensure!(
            [Some(0), Some(STORAGE_FAILED)].contains(&status.code()),
            "member {id}: {status}\n{}",
            member.log_tail()
        );
    }
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish_expecting(&expected())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_write_is_lost_by_power_losses() -> anyhow::Result<()> {
    let mut rng = seeded();
    let cluster = ClusterBuilder::new("power-loss").quick_elections().chaos_build().start().await?;
    let client = cluster.client()?;
    let options = LoadOptions::default();
    let load = Load::start(&client, &options, &mut rng);
    load.progress(WORK, SOON).await?;
    let mut field = ClusterUnderTest::new(cluster);
    let mut one = disk::PowerLoss::default();
    let mut all = disk::PowerLossOfAll;
    let mut lost = Vec::new();
    for round in 0..14 {
        let of_all = round % 2 == 1;
        let fault: &mut dyn Fault = if of_all { &mut all } else { &mut one };
        // Sometimes a kill comes first: data that the killed process had not synced is still lost with the power.
        if !of_all && rng.random_bool(0.5) {
            let id = field.cluster.leader().await?;
            field.cluster.member_mut(id).kill();
            field.cluster.member_mut(id).start()?;
            field.cluster.wait_serving(SOON).await?;
        }
        match fault.install(&mut field, &mut rng).await? {
            Injection::Installed(what) => lost.push(what),
            other => anyhow::bail!("{}: {other:?}", fault.name()),
        }
        if !of_all {
            load.progress(WORK, SOON).await.context("the others serve")?;
        }
        fault.lift(&mut field).await?;
        field.release(fault.name());
        field.cluster.wait_serving(SOON).await?;
        load.progress(WORK, SOON).await?;
    }
    let ledger = load.stop().await?;
    eprintln!("writes acknowledged, unknown, refused: {:?}\n{}", ledger.counts, lost.join("\n"));
    ensure!(lost.iter().any(|what| !what.contains(" 0 bytes")), "nothing was ever lost: {lost:?}");
    let mut cluster = field.cluster;
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_hangs_does_not_keep_a_member_from_ending() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("hanging-disk").members(1).chaos_build().start().await?;
    let orders = cluster.client()?.database("shop").collection("orders");
    orders.insert_one(bson::doc! { "_id": 1 }).await?;
    // The last checkpoint and the audit log then wait for longer than this test does.
    cluster.member(1).chaos("disk slow-sync 60000ms").await?;
    cluster.member_mut(1).terminate()?;
    ensure!(cluster.member_mut(1).exited(SOON).await?.success());
    cluster.member_mut(1).start()?;
    cluster.wait_serving(SOON).await?;
    ensure!(orders.find_one(&bson::doc! { "_id": 1 }, Default::default()).await?.is_some());
    cluster.finish_expecting(&expected())
}
