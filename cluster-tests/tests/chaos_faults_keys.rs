//! Each fault of the keys is active on real members, stops none, fails no unrelated call, and ends when it is lifted.

use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_cluster_tests::faults::keys::{KeyChange, RegionFault, Rotation};
use coffer_cluster_tests::faults::{ClusterUnderTest, Fault, Injection, run_settings};
use coffer_cluster_tests::keystore_file::KeystoreFile;
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_proto::v1::EncryptionStatus;
use coffer_testkit::seeded;

const SOON: Duration = Duration::from_secs(30);

/// A few writers, which leave processor time for members and other tests.
fn light() -> LoadOptions {
    LoadOptions { writers: 3, ..LoadOptions::default() }
}

fn installed(injection: &Injection) -> anyhow::Result<()> {
    ensure!(matches!(injection, Injection::Installed(_)), "{injection:?}");
    Ok(())
}

fn at_home(key: &EncryptionStatus) -> bool {
    !key.failed_over
        && key.verdict == "accessible"
        && key.regions.iter().all(|row| row.verdict == "accessible")
}

/// A member's report during a fault.
fn shows(name: &str, key: &EncryptionStatus) -> bool {
    match name {
        "kms-out-home" | "kms-black-hole-home" | "kms-error-500" => key.failed_over,
        "kms-out-other" => key.regions.iter().any(|row| !row.home && row.verdict == "unreachable"),
        "kms-out-all" | "kms-black-hole-all" => key.verdict == "unreachable" && !key.failed_over,
        "kms-throttled" => key.verdict == "throttled",
        // Otherwise there is a probe every second.
        "kms-slow" => key.last_probe_age_ms > 1500 && key.verdict == "accessible",
        other => panic!("what does {other} show?"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outages_of_regions_are_noticed_and_stop_nobody() -> anyhow::Result<()> {
    let mut rng = seeded();
    let cluster = ClusterBuilder::new("chaos-faults-kms").settings(run_settings).start().await?;
    let load = Load::start(&cluster.client()?, &light(), &mut rng);
    load.progress(20, SOON).await?;
    let mut field = ClusterUnderTest::new(cluster);
    let mut errors = Vec::new();

    for mut fault in RegionFault::all() {
        installed(&fault.install(&mut field, &mut rng).await?)?;
        let name = fault.name();
        if name == "kms-slow" {
            // Each member separately: they don't probe at the same time.
            for id in field.cluster.ids() {
                wait_for("a slow probe", SOON, async || {
                    let key = field.cluster.member(id).key().await?;
                    if shows(name, &key) { Ok(()) } else { Err(format!("{key:?}")) }
                })
                .await?;
            }
        } else {
            field.cluster.wait_keys(&format!("{name} to show"), SOON, |key| shows(name, key)).await?;
        }
        let starts = ["kms-out-home", "kms-out-other", "kms-black-hole-home", "kms-slow", "kms-error-500"];
        ensure!(field.may_start() == starts.contains(&name), "a start under {name}");
        load.progress(10, SOON).await?;
        fault.lift(&mut field).await?;
        field.cluster.wait_keys(&format!("{name} to be over"), SOON, at_home).await?;
        errors.extend(fault.expected_errors());
    }

    // Faults that leave a member sealed don't affect a member that is down.
    field.cluster.member_mut(3).kill();
    for mut fault in RegionFault::all() {
        let injection = fault.install(&mut field, &mut rng).await?;
        let skipped = matches!(injection, Injection::Skipped(_));
        ensure!(skipped == !matches!(injection, Injection::Installed(_)), "{injection:?}");
        ensure!(field.may_start(), "{} would keep member 3 sealed: {injection:?}", fault.name());
        fault.lift(&mut field).await?;
    }
    field.cluster.member_mut(3).start()?;

    let mut cluster = field.cluster;
    let ledger = load.stop().await?;
    let options = light();
    ensure!(ledger.counts[1..] == [0, 0], "calls failed: {:?}", ledger.counts);
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish_expecting(&errors)
}

/// The readable keystore content of all members, to detect changes.
fn keystores(cluster: &Cluster) -> anyhow::Result<Vec<KeystoreFile>> {
    cluster.members().iter().map(|member| KeystoreFile::read(&member.keystore())).collect()
}

/// The material that wraps each member's master key.
async fn material(cluster: &Cluster) -> Result<Vec<String>, String> {
    let mut all = Vec::new();
    for member in cluster.members() {
        let keys = member.keys().await.map_err(|error| format!("{error:#}"))?.keys;
        let master = keys.into_iter().find(|key| key.level == "master" && key.current);
        all.push(master.ok_or("no master key")?.key_material_id);
    }
    Ok(all)
}

/// The number of members that have completed a change.
async fn past(
    change: KeyChange,
    cluster: &Cluster,
    before: &[KeystoreFile],
    material_before: &[String],
    home_before: &str,
) -> Result<usize, String> {
    let now = keystores(cluster).map_err(|error| format!("{error:#}"))?;
    let material = material(cluster).await?;
    let mut past = 0;
    for (place, member) in cluster.members().iter().enumerate() {
        let before = &before[place];
        let now = &now[place];
        past += usize::from(match change {
            KeyChange::AllMasters | KeyChange::OneMaster => now.masters.last() > before.masters.last(),
            KeyChange::Database => now.databases.iter().any(|(id, versions)| {
                Some(&versions.last()) > before.databases.get(id).map(|old| old.last()).as_ref()
            }),
            KeyChange::Material => material[place] != material_before[place],
            KeyChange::Cmk => now.cmks.is_disjoint(&before.cmks),
            KeyChange::Region => member.key().await?.home_region != home_before,
        });
    }
    Ok(past)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_key_changes_and_no_call_fails() -> anyhow::Result<()> {
    let mut rng = seeded();
    let cluster = ClusterBuilder::new("chaos-faults-rotation").settings(run_settings).start().await?;
    let load = Load::start(&cluster.client()?, &light(), &mut rng);
    load.progress(20, SOON).await?;
    let mut field = ClusterUnderTest::new(cluster);

    for change in KeyChange::ALL {
        let before = keystores(&field.cluster)?;
        let old_material = material(&field.cluster).await.map_err(anyhow::Error::msg)?;
        let home = field.cluster.member(1).key().await.map_err(anyhow::Error::msg)?.home_region;
        let mut fault = Rotation(change);
        installed(&fault.install(&mut field, &mut rng).await?)?;
        let all = if change == KeyChange::OneMaster { 1 } else { 3 };
        wait_for(&format!("{change:?} to be done"), SOON, async || {
            let past = past(change, &field.cluster, &before, &old_material, &home).await?;
            if past == all { Ok(()) } else { Err(format!("{past} of {all} members are past it")) }
        })
        .await
        .with_context(|| field.cluster.log_tails())?;
        load.progress(10, SOON).await?;
        fault.lift(&mut field).await?;
    }

    let mut cluster = field.cluster;
    let ledger = load.stop().await?;
    let options = light();
    ensure!(ledger.counts[1..] == [0, 0], "calls failed: {:?}", ledger.counts);
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish()
}
