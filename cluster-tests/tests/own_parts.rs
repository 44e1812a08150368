//! A custom chaos test: a fault, a workload and a checker, each with less than fifty lines, in a run of a few seconds.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use async_trait::async_trait;
use bson::doc;
use coffer_client::{FindOptions, UpdateOptions};
use coffer_cluster_tests::chaos::{RunOptions, run_with};
use coffer_cluster_tests::checkers::{Checker, Verdict, Violation};
use coffer_cluster_tests::faults::{ClusterUnderTest, Fault, Injection};
use coffer_cluster_tests::history::{EventKind, History, Process, Value};
use coffer_cluster_tests::workloads::{Workload, WorkloadContext};
use coffer_testkit::seeded;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

/// Freezes one member for a moment.
#[derive(Default)]
struct Nap(Option<u64>);

#[async_trait]
impl Fault for Nap {
    fn name(&self) -> &'static str {
        "own-nap"
    }
    fn summary(&self) -> &'static str {
        "one member is frozen for a moment"
    }
    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(100)..=Duration::from_millis(900)
    }
    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let Some(id) = field.free().choose(rng).copied().filter(|id| field.hold(*id, self.name())) else {
            return Ok(Injection::Skipped("no member is free".to_owned()));
        };
        field.cluster.member_mut(id).freeze()?;
        self.0 = Some(id);
        Ok(Injection::Installed(format!("member {id} is frozen")))
    }
    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        // Lifting the fault releases its reservations.
        self.0.take().map_or(Ok(()), |id| field.cluster.member_mut(id).thaw())
    }
}

/// Counts in one document.
struct Counter;

#[async_trait]
impl Workload for Counter {
    fn name(&self) -> &'static str {
        "own-counter"
    }
    fn summary(&self) -> &'static str {
        "one document counts additions"
    }
    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        let counters = context.client.database(&context.database).collection("counters");
        counters.insert_one(doc! { "_id": "all", "count": 0_i64 }).await?;
        Ok(())
    }
    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        let counters = context.client.database(&context.database).collection("counters");
        let by = rng.random_range(1..10_i64);
        process.invoke("add", Value::Int(by));
        let update = doc! { "$inc": { "count": by } };
        match counters.update_one(&doc! { "_id": "all" }, &update, UpdateOptions::default()).await {
            Ok(_) => process.ok(Value::Int(by)),
            Err(error) => drop(process.failed(&error, true)),
        }
    }
    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let counters = context.client.database(&context.database).collection("counters");
        process.invoke("read", Value::Nil);
        match counters.find_one(&doc! { "_id": "all" }, FindOptions::default()).await {
            Ok(found) => {
                process.ok(found.and_then(|all| all.get_i64("count").ok()).map_or(Value::Nil, Value::Int))
            }
            Err(error) => drop(process.failed(&error, false)),
        }
    }
    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        vec![Box::new(Counted)]
    }
}

/// The last count is the sum of acknowledged increments, plus at most those of unknown outcome.
struct Counted;

impl Checker for Counted {
    fn name(&self) -> &'static str {
        "own-counted"
    }
    fn what(&self) -> &'static str {
        "the last count is the sum of all additions that took effect"
    }
    fn source(&self) -> &'static str {
        "README of Coffer: an acknowledged write is never lost, and takes effect once"
    }
    fn check(&self, history: &History) -> Verdict {
        let mut least = 0;
        let mut most = 0;
        for (call, end) in history.operations() {
            let kind = end.map_or(EventKind::Info, |end| end.kind);
            match (call.function.as_str(), kind) {
                ("add", EventKind::Ok) => least += call.value.as_int().unwrap_or_default(),
                ("add", EventKind::Info) => most += call.value.as_int().unwrap_or_default(),
                _ => {}
            }
        }
        let reads =
            history.events.iter().filter(|event| event.function == "read" && event.kind == EventKind::Ok);
        let Some(last) = reads.max_by_key(|event| event.index) else {
            return Verdict::Undecided("nothing was read at the end".to_owned());
        };
        match last.value.as_int() {
            Some(count) if (least..=least + most).contains(&count) => Verdict::Holds { looked_at: 1 },
            other => {
                let what = format!("the count is {other:?}, not between {least} and {}", least + most);
                Verdict::Violated(vec![Violation::at(what, [last.index])])
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_takes_parts_of_ones_own() -> anyhow::Result<()> {
    let mut rng = seeded();
    let out = tempfile::tempdir()?;
    let options = RunOptions::new(rng.random(), Duration::from_secs(8), out.path().to_owned());
    let done = run_with(&options, vec![Arc::new(Counter)], vec![Box::<Nap>::default()]).await?;

    let report = &done.report;
    for found in &report.findings {
        ensure!(matches!(found.verdict, Verdict::Holds { .. }), "{found:?}");
    }
    ensure!(report.findings.iter().any(|found| found.name == "own-counted"));
    ensure!(report.timeline.faults.iter().any(|span| span.fault == "own-nap" && span.outcome == "installed"));
    ensure!(done.histories[0].count(EventKind::Ok) > 50, "{:?}", report.workloads);

    // The checker doesn't always pass: it detects a lost increment.
    let mut lost = done.histories[0].clone();
    let read = lost.events.last_mut().expect("the last read");
    read.value = Value::Int(read.value.as_int().unwrap_or_default() - 1000);
    ensure!(Counted.check(&lost).is_violated());
    Ok(())
}
