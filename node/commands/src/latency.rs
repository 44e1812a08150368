//! The latencies of a collection's commands, for `$collStats`.

use std::time::Duration;

use bson::{Document, doc};

use crate::reply::long;
use crate::spec::Spec;
use crate::spec::Trait;

/// Each bucket starts at twice the microseconds of the one before; the last at nine minutes.
const BUCKETS: usize = 30;

/// Those of one collection.
#[derive(Clone, Default)]
pub struct Latencies {
    commands: Histogram,
    reads: Histogram,
    writes: Histogram,
}

#[derive(Clone, Default)]
struct Histogram {
    total: Duration,
    counts: [u64; BUCKETS],
}

impl Latencies {
    /// Counts a command.
    pub fn add(&mut self, command: &Spec, elapsed: Duration) {
        let histogram = match command {
            _ if command.has(Trait::ReadsDocuments) => &mut self.reads,
            _ if command.has(Trait::WritesDocuments) => &mut self.writes,
            _ => &mut self.commands,
        };
        histogram.total += elapsed;
        histogram.counts[(elapsed.as_micros().checked_ilog2().unwrap_or(0) as usize).min(BUCKETS - 1)] += 1;
    }

    /// As MongoDB's `latencyStats`.
    pub fn to_document(&self, with_histograms: bool) -> Document {
        doc! {
            "commands": self.commands.to_document(with_histograms),
            "reads": self.reads.to_document(with_histograms),
            "writes": self.writes.to_document(with_histograms),
            "transactions": Histogram::default().to_document(with_histograms),
        }
    }
}

impl Histogram {
    fn to_document(&self, with_buckets: bool) -> Document {
        let mut shown = Document::new();
        if with_buckets {
            let used = self.counts.iter().enumerate().filter(|(_, count)| **count > 0);
            let buckets =
                used.map(|(bucket, count)| doc! { "micros": (1_i64 << bucket) & !1, "count": long(*count) });
            shown.insert("histogram", buckets.collect::<Vec<_>>());
        }
        shown.extend(
            doc! { "latency": long(self.total.as_micros()), "ops": long(self.counts.iter().sum::<u64>()) },
        );
        shown
    }
}
