//! Each fault of leadership and membership takes effect on real members, and loses nothing.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use coffer_cluster_tests::checkers::Verdict;
use coffer_cluster_tests::faults::membership::{AddRemove, Replace, StartWithout, Transfer};
use coffer_cluster_tests::faults::{ClusterUnderTest, Fault, Injection, run_settings};
use coffer_cluster_tests::history::{Event, EventKind, Value};
use coffer_cluster_tests::workloads::{Clients, ClientsOptions, Members, Session};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants};
use coffer_testkit::seeded;
use rand::RngExt as _;

const SOON: Duration = Duration::from_secs(30);

fn installed(injection: &Injection) -> anyhow::Result<()> {
    ensure!(matches!(injection, Injection::Installed(_)), "{injection:?}");
    Ok(())
}

/// The voters, as the leader reports them.
async fn voters(cluster: &Cluster) -> anyhow::Result<Vec<u64>> {
    let leader = cluster.leader().await?;
    let members = cluster.member(leader).status().await?.members;
    let mut voters: Vec<u64> =
        members.into_iter().filter(|member| member.voter).map(|member| member.id).collect();
    voters.sort_unstable();
    Ok(voters)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_and_members_change_and_nothing_is_lost() -> anyhow::Result<()> {
    let mut rng = seeded();
    let cluster = ClusterBuilder::new("chaos-faults-membership").settings(run_settings).start().await?;
    let options = LoadOptions { writers: 3, ..LoadOptions::default() };
    let load = Load::start(&cluster.client()?, &options, &mut rng);
    load.progress(20, SOON).await?;
    let mut field = ClusterUnderTest::new(cluster);

    let before = field.cluster.wait_serving(SOON).await?;
    installed(&Transfer.install(&mut field, &mut rng).await?)?;
    ensure!(field.cluster.wait_serving(SOON).await? != before, "member {before} leads on");
    load.progress(10, SOON).await?;

    let mut fault = AddRemove::default();
    installed(&fault.install(&mut field, &mut rng).await?)?;
    ensure!(voters(&field.cluster).await? == [1, 2, 3, 4]);
    ensure!(!field.free().contains(&4), "other faults may take member 4");
    load.progress(10, SOON).await?;
    fault.lift(&mut field).await?;
    ensure!(voters(&field.cluster).await? == [1, 2, 3]);
    ensure!(field.cluster.ids() == [1, 2, 3] && field.is_quiet());

    // Clients that read each member separately switch to the current ones.
    let own = |field: &ClusterUnderTest| {
        let members = field.cluster.members().iter();
        members.map(|member| (member.id(), member.address().to_owned())).collect::<Vec<_>>()
    };
    let members = Members::from(own(&field));
    let sessions = ClientsOptions::new(rng.random(), members.clone());
    let mut sessions = Clients::start(Arc::new(Session::default()), sessions).await?;

    // All initial members are replaced, one after the other: the last new one has never known any of them.
    for round in 0..4 {
        let before = field.cluster.ids();
        installed(&Replace.install(&mut field, &mut rng).await?)?;
        let now = field.cluster.ids();
        ensure!(now.len() == 3 && now.last() == Some(&(5 + round)), "{before:?} became {now:?}");
        ensure!(voters(&field.cluster).await? == now);
        members.set(own(&field).into_iter().collect());
        load.progress(10, SOON).await?;
    }
    let history = sessions.finish().await?;
    for id in field.cluster.ids() {
        let of_member = |event: &&Event| {
            let items = event.value.as_list().unwrap_or_default();
            event.function == "read"
                && event.kind == EventKind::Ok
                && items.get(2).and_then(Value::as_int) == Some(id as i64)
        };
        let reads = history.events.iter().filter(of_member).count();
        ensure!(reads > 3, "{reads} reads of member {id}");
    }
    for checker in sessions.workload().checkers() {
        let verdict = checker.check(&history);
        ensure!(matches!(verdict, Verdict::Holds { .. }), "{}: {verdict:?}", checker.name());
    }

    // With a member down, membership can't change.
    let victim = field.free()[0];
    ensure!(field.hold(victim, "test"));
    field.cluster.member_mut(victim).kill();
    ensure!(matches!(Replace.install(&mut field, &mut rng).await?, Injection::Skipped(_)));
    ensure!(matches!(fault.install(&mut field, &mut rng).await?, Injection::Skipped(_)));
    field.cluster.member_mut(victim).start()?;
    field.release("test");
    field.settle().await?;

    let mut cluster = field.cluster;
    let ledger = load.stop().await?;
    ensure!(ledger.counts[2] == 0, "calls failed: {:?}", ledger.counts);
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    ensure!(cluster.departed().len() == 5);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_that_starts_without_a_member_commits_transactions() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut field =
        ClusterUnderTest::new(ClusterBuilder::new("chaos-faults-absent").quick_elections().start().await?);
    // A replica set has its version in the log before its first write.
    field.cluster.client()?.database("first").collection("rows").insert_one(bson::doc! {}).await?;
    for (mut fault, members) in [(StartWithout::follower(), 3), (StartWithout::learner(), 4)] {
        let before = field.cluster.wait_serving(SOON).await?;
        // It is installed only after a commit.
        installed(&fault.install(&mut field, &mut rng).await?)?;
        let running =
            field.cluster.members_mut().iter_mut().filter_map(|member| member.is_running().then_some(()));
        ensure!(running.count() == members - 1 && field.cluster.ids().len() == members);
        ensure!(field.cluster.wait_serving(SOON).await? != before, "member {before} leads on");
        ensure!(voters(&field.cluster).await? == [1, 2, 3]);
        fault.lift(&mut field).await?;
        field.settle().await?;
        ensure!(field.is_whole() && field.cluster.ids() == [1, 2, 3]);
    }
    invariants::identical_members(&mut field.cluster, SOON).await?;
    field.cluster.finish()
}
