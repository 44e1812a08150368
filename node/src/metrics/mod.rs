//! Metrics: their names, helpers for recording, and the page for Prometheus.
//!
//! Invariant: labels have a fixed set of values, never client input: neither names of data nor an unbounded number of
//! series.

mod described;
mod http;
mod sample;

#[cfg(test)]
mod tests;

use std::time::Duration;

use coffer_keys::Keys;
use coffer_replica::jobs::{Job, Jobs, Next};
use described::{COUNTERS, HISTOGRAMS};
use metrics::{describe_counter, describe_gauge, describe_histogram};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder};

pub(crate) use http::serve;

/// Checkpoints of the databases; storage counts them.
pub const CHECKPOINTS: &str = "coffer_checkpoints_total";

/// Syncs of files and directories.
const DISK_SYNCS: &str = "coffer_disk_syncs_total";

/// Bytes written to files.
const DISK_WRITTEN_BYTES: &str = "coffer_disk_written_bytes_total";

/// Lines of the log that standard error did not take.
const LOG_LINES_DROPPED: &str = "coffer_log_lines_dropped_total";

/// How often recorded values are added to the histograms. Until then they use memory, so this must happen whether or
/// not the page is read. The exporter's own interval.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Starts counting, once in a process; `None` where something else counts already.
pub(crate) fn start() -> Option<PrometheusHandle> {
    let recorder = recorder()?;
    let handle = recorder.handle();
    metrics::set_global_recorder(recorder)
        .inspect_err(|error| tracing::warn!(%error, "can't start the metrics server"))
        .ok()?;
    for (name, text) in COUNTERS {
        describe_counter!(name, text);
    }
    for (name, text, _) in HISTOGRAMS {
        describe_histogram!(name, text);
    }
    for (name, text) in sample::GAUGES {
        describe_gauge!(name, text);
    }
    Some(handle)
}

/// What counts, with the buckets of the histograms.
pub(crate) fn recorder() -> Option<PrometheusRecorder> {
    let buckets = |builder: PrometheusBuilder, (name, _, bounds): (&str, &str, &[f64])| {
        builder.set_buckets_for_metric(Matcher::Full(name.to_owned()), bounds)
    };
    let builder = HISTOGRAMS
        .into_iter()
        .try_fold(PrometheusBuilder::new(), buckets)
        .inspect_err(
            |error| tracing::warn!(%error, "can't set the buckets of the histograms, so metrics are off"),
        )
        .ok()?;
    Some(builder.build_recorder())
}

/// Starts the job that adds recorded values to the histograms.
pub(crate) fn keep_up(jobs: &Jobs, handle: PrometheusHandle) {
    jobs.start(Job::new("histograms"), handle, |handle| {
        Box::pin(async {
            handle.run_upkeep();
            Ok(Next::After(UPKEEP_INTERVAL))
        })
    });
}

/// The page for Prometheus, with the member's current state.
fn page(keys: &Keys, handle: &PrometheusHandle) -> String {
    sample::take(keys);
    handle.run_upkeep();
    handle.render()
}
