//! Records the metrics of a tested log, with all values.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use metrics::{Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use parking_lot::Mutex;

use crate::write_stages::{Stage, WRITE_STAGE_SECONDS};

/// Records metrics of everything opened under `metrics::with_local_recorder`.
#[derive(Clone, Default)]
pub struct SeenMetrics {
    counters: Arc<Mutex<BTreeMap<String, Arc<AtomicU64>>>>,
    histograms: Arc<Mutex<BTreeMap<String, Arc<Values>>>>,
}

#[derive(Default)]
struct Values(Mutex<Vec<f64>>);

impl HistogramFn for Values {
    fn record(&self, value: f64) {
        self.0.lock().push(value);
    }
}

impl SeenMetrics {
    /// A counter.
    pub fn counter(&self, name: &str) -> u64 {
        self.counters.lock().get(name).map_or(0, |counter| counter.load(Ordering::Relaxed))
    }

    /// All values of a histogram.
    pub fn values(&self, name: &str) -> Vec<f64> {
        let histogram = self.histograms.lock().get(name).cloned();
        histogram.map_or_else(Vec::new, |values| values.0.lock().clone())
    }

    /// The number of times that a stage was recorded.
    pub fn passages(&self, stage: Stage) -> usize {
        self.values(&stage_name(stage)).len()
    }

    /// The total duration of a stage.
    pub fn spent(&self, stage: Stage) -> Duration {
        Duration::from_secs_f64(self.values(&stage_name(stage)).iter().sum())
    }
}

fn stage_name(stage: Stage) -> String {
    format!("{WRITE_STAGE_SECONDS} {}", stage.name())
}

/// The name and the values of the labels.
fn name(key: &Key) -> String {
    key.labels().fold(key.name().to_owned(), |name, label| format!("{name} {}", label.value()))
}

impl Recorder for SeenMetrics {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.counters.lock().entry(name(key)).or_default().clone())
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(self.histograms.lock().entry(name(key)).or_default().clone())
    }
}
