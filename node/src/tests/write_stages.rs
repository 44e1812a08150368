//! The stages of writes, as Prometheus reads them.

use std::time::Instant;

use bson::doc;
use coffer_storage::write_stages::{LOG_APPENDED_ENTRIES, Stage, WRITE_STAGE_SECONDS};
use metrics_exporter_prometheus::PrometheusHandle;

use super::{ReplicaSet, insert, limits, until};
use crate::metrics::recorder;

/// The value of a series.
fn value(handle: &PrometheusHandle, series: &str) -> f64 {
    let page = handle.render();
    let line = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("{series} is not on the page: {page}")).parse().unwrap()
}

/// How often a stage was passed, and how many seconds all passages took.
fn stage(handle: &PrometheusHandle, stage: Stage) -> (f64, f64) {
    let of =
        |what: &str| value(handle, &format!("{WRITE_STAGE_SECONDS}_{what}{{stage=\"{}\"}}", stage.name()));
    (of("count"), of("sum"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_stage_of_a_write_is_counted_and_they_take_turns() {
    const WRITES: u32 = 20;
    const MAX_ROUNDS: u32 = 10;
    let recorder = recorder().unwrap();
    let handle = recorder.handle();
    let recorder: &'static _ = Box::leak(Box::new(recorder));
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    // The log fetches its metric handles when it is opened, on a thread of the member's runtime.
    set.thread_setup =
        std::sync::Arc::new(move || _ = Box::leak(Box::new(metrics::set_default_local_recorder(recorder))));
    set.elect(1).await;
    let mut documents = set.leader().await.documents();
    // Makes the database, too.
    documents.insert(insert("rows", [doc! { "_id": -1 }])).await.unwrap();
    // A leader also writes records of its own, so a round may count too much. A stage that is counted twice does so
    // in every round.
    for round in 1.. {
        let before = Stage::ALL.map(|each| stage(&handle, each));
        let entries_before = value(&handle, LOG_APPENDED_ENTRIES);
        let begun = Instant::now();
        for id in 0..WRITES {
            documents.insert(insert("rows", [doc! { "_id": round * WRITES + id }])).await.unwrap();
        }
        let took = begun.elapsed().as_secs_f64();
        let writes = f64::from(WRITES);
        // What the sync thread and the state machine count after they have answered.
        until("everything is counted", || async {
            Stage::ALL.iter().zip(before).all(|(each, (count, _))| match each {
                Stage::Fsync => stage(&handle, *each).0 > count,
                _ => stage(&handle, *each).0 >= count + writes,
            })
        })
        .await;
        let after = Stage::ALL.map(|each| stage(&handle, each));
        let mut counts = vec![value(&handle, LOG_APPENDED_ENTRIES) - entries_before];
        let mut spent = 0.0;
        for ((each, (count, sum)), (count_before, sum_before)) in Stage::ALL.iter().zip(after).zip(before) {
            if matches!(each, Stage::Queue | Stage::Append | Stage::Replicate | Stage::Apply | Stage::Reply) {
                counts.push(count - count_before);
                spent += sum - sum_before;
            }
        }
        if counts.iter().all(|count| (count - writes).abs() < 0.5) {
            assert!(
                spent > 0.0 && spent <= took,
                "{spent} of {took} seconds: they were written one after the other"
            );
            break;
        }
        assert!(round < MAX_ROUNDS, "one entry, and each stage once, for each write: {counts:?}");
    }
    // The configured buckets, not the exporter's default quantiles.
    for bound in ["0.00005", "10", "+Inf"] {
        value(&handle, &format!("{WRITE_STAGE_SECONDS}_bucket{{stage=\"fsync\",le=\"{bound}\"}}"));
    }
    set.stop().await;
}
