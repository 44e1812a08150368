//! Each fault of the network, of processes and of clocks, and a hung disk, takes effect on real members, which recover
//! when the fault is lifted.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, ensure};
use bson::doc;
use coffer_cluster_tests::faults::disk::HungDisk;
use coffer_cluster_tests::faults::network::*;
use coffer_cluster_tests::faults::process::*;
use coffer_cluster_tests::faults::{ClockJump, ClockYear, ClusterUnderTest, Fault, Injection};
use coffer_cluster_tests::network::{LinkState, Passage};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{ClusterBuilder, invariants, wait_for};
use coffer_proto::v1::RaftRole;
use coffer_testkit::seeded;
use rand_chacha::ChaCha8Rng;

const SOON: Duration = Duration::from_secs(30);

/// A cluster under test, of real members, with helpers for the tests.
struct Field {
    field: ClusterUnderTest,
    rng: ChaCha8Rng,
    written: i32,
}

impl Field {
    async fn new(members: u64) -> anyhow::Result<Self> {
        let rng = seeded();
        let builder = ClusterBuilder::new("chaos-faults")
            .quick_elections()
            .members(members)
            .network(7)
            .chaos_build()
            .clocks();
        Ok(Self { field: ClusterUnderTest::new(builder.start().await?), rng, written: 0 })
    }

    /// Installs a fault; returns its description.
    async fn install(&mut self, fault: &mut dyn Fault) -> anyhow::Result<String> {
        match fault.install(&mut self.field, &mut self.rng).await? {
            Injection::Installed(what) => Ok(what),
            other => anyhow::bail!("{}: {other:?}", fault.name()),
        }
    }

    /// Lifts a fault, and waits until all members serve and a write is acknowledged.
    async fn lift(&mut self, fault: &mut dyn Fault) -> anyhow::Result<()> {
        fault.lift(&mut self.field).await?;
        ensure!(self.field.is_quiet(), "{} holds something", fault.name());
        ensure!(self.cuts().is_empty(), "{} left cuts: {:?}", fault.name(), self.cuts());
        self.field.cluster.wait_serving(SOON).await.with_context(|| format!("after {}", fault.name()))?;
        self.write().await.with_context(|| format!("after {}", fault.name()))
    }

    async fn write(&mut self) -> anyhow::Result<()> {
        let client = self.field.cluster.client()?;
        self.written += 1;
        client.database("db").collection("c").insert_one(doc! { "_id": self.written }).await?;
        Ok(())
    }

    /// The closed links between existing members.
    fn cuts(&self) -> BTreeSet<(u64, u64)> {
        let ids = self.field.cluster.ids();
        let network = self.field.cluster.network().expect("a network");
        let pairs = ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to)));
        pairs.filter(|(a, b)| a != b && network.state(*a, *b).passage != Passage::Open).collect()
    }

    /// Waits until the other members report a leader other than `old`.
    async fn replaced(&self, old: u64) -> anyhow::Result<u64> {
        wait_for(&format!("a leader after member {old}"), SOON, async || {
            for member in self.field.cluster.members().iter().filter(|member| member.id() != old) {
                let status = member.status().await.map_err(|error| format!("{error:#}"))?;
                if status.role() == RaftRole::Leader {
                    return Ok(member.id());
                }
            }
            Err("no leader".to_owned())
        })
        .await
    }

    async fn finish(self) -> anyhow::Result<()> {
        let mut cluster = self.field.cluster;
        invariants::hashes_agree(&mut cluster, "db", SOON).await?;
        cluster.finish()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_network_of_real_members_is_cut_slowed_and_healed() -> anyhow::Result<()> {
    let mut field = Field::new(3).await?;

    // All traffic between members goes through the network.
    field.write().await?;
    let leader = field.field.cluster.leader().await?;
    let network = field.field.cluster.network().context("a network")?;
    for other in field.field.cluster.ids().into_iter().filter(|id| *id != leader) {
        ensure!(network.counts(leader, other).bytes > 0 && network.counts(other, leader).bytes > 0);
    }

    let mut fault = NetworkIsolateLeader;
    field.install(&mut fault).await?;
    ensure!(!field.field.free().contains(&leader) && field.field.may_fall().is_empty());
    field.replaced(leader).await?;
    field.lift(&mut fault).await?;

    // An isolated leader doesn't acknowledge writes.
    let leader = field.field.cluster.leader().await?;
    let mut fault = NetworkIsolateLeader;
    field.install(&mut fault).await?;
    let alone = field.field.cluster.member(leader).client()?;
    let collection = alone.database("db").collection("c");
    let write = collection.insert_one(doc! { "_id": "alone" });
    ensure!(
        !matches!(tokio::time::timeout(Duration::from_secs(2), write).await, Ok(Ok(_))),
        "acknowledged alone"
    );
    field.lift(&mut fault).await?;

    let mut fault = NetworkCutOneWay;
    let what = field.install(&mut fault).await?;
    ensure!(field.cuts().len() == 1, "{what}: {:?}", field.cuts());
    let (from, to) = field.cuts().into_iter().next().context("a cut")?;
    let network = field.field.cluster.network().context("a network")?;
    let more_the_other_way = async || {
        let before = network.counts(to, from).bytes;
        wait_for("bytes the other way", SOON, async || {
            let bytes = network.counts(to, from).bytes;
            if bytes > before { Ok(()) } else { Err(format!("{bytes}")) }
        })
        .await
    };
    // Meanwhile, data that was written to a socket before the cut is counted.
    more_the_other_way().await?;
    let start = network.counts(from, to).bytes;
    more_the_other_way().await?;
    ensure!(network.counts(from, to).bytes == start, "{what}: bytes passed");
    field.lift(&mut fault).await?;

    for fault in [&mut NetworkCut as &mut dyn Fault, &mut NetworkRefuse, &mut NetworkIsolateMinority] {
        let what = field.install(fault).await?;
        let cuts = field.cuts();
        ensure!(
            cuts.len() == if fault.name() == "network-isolate-minority" { 4 } else { 2 },
            "{what}: {cuts:?}"
        );
        // A majority remains: writes continue.
        field.write().await.with_context(|| what.clone())?;
        // Meanwhile no second fault can use the same part of the network, nor a further member.
        let second = NetworkCutOneWay.install(&mut field.field, &mut field.rng).await?;
        ensure!(matches!(second, Injection::Skipped(_)), "{second:?}");
        let second = ProcessKill::default().install(&mut field.field, &mut field.rng).await?;
        ensure!(matches!(second, Injection::Skipped(_)), "{second:?}");
        field.lift(fault).await?;
    }

    for fault in [&mut NetworkSlow as &mut dyn Fault, &mut NetworkLoss, &mut NetworkNarrow] {
        let before = transits(&field);
        let what = field.install(fault).await?;
        let network = field.field.cluster.network().context("a network")?;
        wait_for(&format!("{what} to be seen"), SOON, async || {
            let seen = transits(&field).iter().zip(&before).any(|(now, before)| match fault.name() {
                "network-slow" => now.0 > 5,
                "network-loss" => now.1 > before.1,
                _ => now.0 > 0,
            });
            let quality = network.state(1, 2) != LinkState::OPEN || network.state(2, 3) != LinkState::OPEN;
            if seen && quality { Ok(()) } else { Err(format!("{:?} since {before:?}", transits(&field))) }
        })
        .await?;
        field.lift(fault).await?;
        let network = field.field.cluster.network().context("a network")?;
        ensure!(network.state(1, 2) == LinkState::OPEN && network.state(2, 3) == LinkState::OPEN);
    }
    for fault in [&mut NetworkRing as &mut dyn Fault, &mut NetworkBridge] {
        let skipped = fault.install(&mut field.field, &mut field.rng).await?;
        ensure!(matches!(skipped, Injection::Skipped(_)), "{skipped:?}");
    }
    field.finish().await
}

/// Mean transit time in milliseconds, and losses, of each link between the first three members.
fn transits(field: &Field) -> Vec<(u128, u64)> {
    let network = field.field.cluster.network().expect("a network");
    let pairs = [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)];
    let counts = pairs.into_iter().map(|(from, to)| network.counts(from, to));
    counts.map(|counts| (counts.mean_transit().unwrap_or_default().as_millis(), counts.losses)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_members_in_a_ring_and_over_a_bridge_come_back() -> anyhow::Result<()> {
    let mut field = Field::new(5).await?;
    for (fault, wanted) in [(&mut NetworkRing as &mut dyn Fault, 10), (&mut NetworkBridge, 8)] {
        let what = field.install(fault).await?;
        let cuts = field.cuts();
        ensure!(cuts.len() == wanted, "{what}: {cuts:?}");
        for id in field.field.cluster.ids() {
            let lost = cuts.iter().filter(|(from, _)| *from == id).count();
            ensure!(lost <= 2, "{what}: member {id} does not reach {lost}");
        }
        ensure!(field.field.free().is_empty());
        field.lift(fault).await?;
    }
    field.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn processes_and_clocks_of_real_members_are_disturbed_and_serve_again() -> anyhow::Result<()> {
    let mut field = Field::new(3).await?;
    let running = |field: &mut Field| {
        let members = field.field.cluster.members_mut().iter_mut();
        members.map(|member| u64::from(member.is_running())).sum::<u64>()
    };

    let leader = field.field.cluster.leader().await?;
    let mut fault = ProcessKillLeader::default();
    field.install(&mut fault).await?;
    ensure!(running(&mut field) == 2 && !field.field.cluster.member_mut(leader).is_running());
    field.replaced(leader).await?;
    field.lift(&mut fault).await?;

    let mut kill = ProcessKill::default();
    let mut all = ProcessKillAll::default();
    let mut majority = ProcessKillMajority::default();
    let mut stop = ProcessStopAll::default();
    for (fault, left) in [(&mut kill as &mut dyn Fault, 2), (&mut all, 0), (&mut majority, 1), (&mut stop, 0)]
    {
        let what = field.install(fault).await?;
        ensure!(running(&mut field) == left, "{what}: {} run", running(&mut field));
        field.lift(fault).await?;
        ensure!(running(&mut field) == 3);
    }

    for fault in [&mut ProcessPause::short() as &mut dyn Fault, &mut ProcessPause::long()] {
        let what = field.install(fault).await?;
        let mut frozen = 0;
        for member in field.field.cluster.members() {
            frozen += usize::from(member.status().await.is_err());
        }
        ensure!(frozen == 1, "{what}: {frozen} do not answer");
        field.lift(fault).await?;
    }

    let mut pids = BTreeSet::new();
    for id in field.field.cluster.ids() {
        pids.insert(field.field.cluster.member_mut(id).process_id()?);
    }
    let mut fault = ProcessRollingRestart::default();
    field.install(&mut fault).await?;
    for id in field.field.cluster.ids() {
        ensure!(
            !pids.contains(&field.field.cluster.member_mut(id).process_id()?),
            "member {id} was not restarted"
        );
    }
    field.lift(&mut fault).await?;

    let mut fault = ClockJump::default();
    if field.field.cluster.has_clocks() {
        let what = field.install(&mut fault).await?;
        field.write().await.context(what)?;
        field.lift(&mut fault).await?;

        // A member whose clock is far in the future works and starts normally.
        field.field.cluster.set_clock(2, 40 * 365 * 86_400)?;
        field.field.cluster.member_mut(2).kill();
        field.field.cluster.member_mut(2).start()?;
        field.field.cluster.wait_serving(SOON).await?;
        let output = field.field.cluster.member(2).output();
        ensure!(output.contains("\"timestamp\":\"206"), "its clock is as it was: {output}");
        field.write().await?;
        field.field.cluster.set_clock(2, 0)?;
        field.field.cluster.wait_serving(SOON).await?;
    } else {
        let skipped = fault.install(&mut field.field, &mut field.rng).await?;
        ensure!(matches!(skipped, Injection::Skipped(_)), "{skipped:?}");
    }
    field.finish().await
}

/// Injects `fault` until the fault hits the leader, and checks that another member takes over and acknowledges a write.
async fn leader_hands_over(field: &mut Field, fault: &mut dyn Fault) -> anyhow::Result<()> {
    for _ in 0..20 {
        let leader = field.field.cluster.wait_serving(SOON).await?;
        let hits_leader = field.install(fault).await?.contains(&format!("member {leader} "));
        if hits_leader {
            let cluster = &field.field.cluster;
            wait_for("another leader", SOON, async || {
                for member in cluster.members().iter().filter(|member| member.id() != leader) {
                    if member.status().await.is_ok_and(|status| status.role() == RaftRole::Leader) {
                        return Ok(());
                    }
                }
                Err(format!("no member has taken over from member {leader}"))
            })
            .await?;
            field.write().await?;
        }
        field.lift(fault).await?;
        if hits_leader {
            return Ok(());
        }
    }
    anyhow::bail!("{} never hit the leader", fault.name())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_clock_is_wrong_by_a_year_hands_over() -> anyhow::Result<()> {
    let mut field = Field::new(3).await?;
    if !field.field.cluster.has_clocks() {
        eprintln!("skipped: members have no separate clocks on this system");
        return field.field.cluster.finish();
    }
    leader_hands_over(&mut field, &mut ClockYear::ahead()).await?;
    leader_hands_over(&mut field, &mut ClockYear::behind()).await?;
    field.field.cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_hands_over_and_recovers() -> anyhow::Result<()> {
    let mut field = Field::new(3).await?;
    // A leader notices a hung disk only while a write waits for the disk.
    let load = Load::start(&field.field.cluster.client()?, &LoadOptions::default(), &mut field.rng);
    load.progress(20, SOON).await?;
    leader_hands_over(&mut field, &mut HungDisk::default()).await?;
    load.progress(20, SOON).await?;
    load.stop().await?;
    field.field.cluster.finish()
}
