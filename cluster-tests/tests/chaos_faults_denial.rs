//! Revoking the customer key and disabling encryption on real members: those that must stop do, the others don't, and
//! afterwards all serve again.

use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_client::ClientOptions;
use coffer_cluster_tests::faults::keys::{Denial, EncryptionOff};
use coffer_cluster_tests::faults::{ClusterUnderTest, Fault, Injection, run_settings};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_proto::v1::MemberState;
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

fn processes(cluster: &mut Cluster) -> anyhow::Result<Vec<u32>> {
    cluster.members_mut().iter_mut().map(coffer_cluster_tests::Member::process_id).collect()
}

/// Whether a member's process has seen a denial.
fn saw_a_denial(cluster: &Cluster) -> bool {
    cluster.members().iter().any(|member| member.output().contains("\"verdict\":\"denied\""))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_is_taken_away_stops_everybody_and_a_moment_stops_nobody() -> anyhow::Result<()> {
    let mut rng = seeded();
    let cluster = ClusterBuilder::new("chaos-faults-denial").settings(run_settings).start().await?;
    // Short, so that writers soon notice that no member serves.
    let short = ClientOptions { deadline: Duration::from_secs(2), ..ClientOptions::default() };
    let load = Load::start(&cluster.client_with(short)?, &light(), &mut rng);
    load.progress(20, SOON).await?;
    let mut field = ClusterUnderTest::new(cluster);
    let mut errors = Vec::new();

    for mut fault in Denial::all() {
        let before = processes(&mut field.cluster)?;
        errors.extend(fault.expected_errors());
        if fault.name().ends_with("-long") {
            installed(&fault.install(&mut field, &mut rng).await?)?;
            ensure!(field.free().is_empty(), "other faults may touch members that are sealed");
            for id in field.cluster.ids() {
                field.cluster.member(id).wait_state(MemberState::Sealed, SOON).await?;
            }
            fault.lift(&mut field).await?;
            field.cluster.wait_serving(SOON).await?;
            let now = processes(&mut field.cluster)?;
            ensure!(before.iter().all(|process| !now.contains(process)), "a member never stopped");
        } else {
            // Members probe every second, so this must be shorter.
            let earlier = saw_a_denial(&field.cluster);
            for _ in 0..8 {
                installed(&fault.install(&mut field, &mut rng).await?)?;
                fault.lift(&mut field).await?;
                if saw_a_denial(&field.cluster) {
                    break;
                }
            }
            ensure!(!earlier && saw_a_denial(&field.cluster), "no member has noticed {}", fault.name());
            for id in field.cluster.ids() {
                wait_for("the denial to be over", SOON, async || {
                    let key = field.cluster.member(id).key().await?;
                    let over = key.verdict == "accessible" && key.denied_in_a_row == 0;
                    if over { Ok(()) } else { Err(format!("{key:?}")) }
                })
                .await?;
            }
            ensure!(processes(&mut field.cluster)? == before && field.all_run(), "a member has stopped");
        }
        ensure!(field.is_quiet() && field.may_start());
        load.progress(10, SOON).await?;
        field.cluster.kill_all()?;
        field.cluster.start_all()?;
        field.cluster.wait_serving(SOON).await?;
    }

    let mut cluster = field.cluster;
    let ledger = load.stop().await?;
    let options = light();
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish_expecting(&errors)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encryption_goes_off_and_comes_back_and_no_call_fails() -> anyhow::Result<()> {
    let mut rng = seeded();
    let cluster = ClusterBuilder::new("chaos-faults-encryption").settings(run_settings).start().await?;
    let load = Load::start(&cluster.client()?, &light(), &mut rng);
    load.progress(20, SOON).await?;
    let mut field = ClusterUnderTest::new(cluster);

    for mut fault in EncryptionOff::all() {
        installed(&fault.install(&mut field, &mut rng).await?)?;
        ensure!(field.free().is_empty(), "a second member may be taken down");
        let all = fault.name() == "encryption-off";
        wait_for("members to go over to the clear", SOON, async || {
            let mut clear = 0;
            for member in field.cluster.members() {
                clear += usize::from(member.keys().await.is_ok_and(|keys| !keys.encryption_enabled));
            }
            // The other one is lifted during the members' work.
            if clear >= if all { 3 } else { 1 } { Ok(()) } else { Err(format!("{clear} have")) }
        })
        .await
        .with_context(|| field.cluster.log_tails())?;
        load.progress(10, SOON).await?;
        fault.lift(&mut field).await?;
        for member in field.cluster.members() {
            ensure!(member.keys().await?.encryption_enabled, "member {} is in the clear", member.id());
        }
        ensure!(field.is_quiet());
        load.progress(10, SOON).await?;
    }

    let mut cluster = field.cluster;
    let ledger = load.stop().await?;
    let options = light();
    ensure!(ledger.counts[1..] == [0, 0], "calls failed: {:?}", ledger.counts);
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish()
}
