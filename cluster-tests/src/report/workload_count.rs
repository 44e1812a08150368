//! The results of the operations of a workload.

use serde::Serialize;

use crate::history::{Event, EventKind, History, Value};

/// Counts and latencies of one workload. Latencies are in nanoseconds, of acknowledged operations; 0 if there are none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct WorkloadCount {
    /// Its name.
    pub workload: String,
    /// Operations that were acknowledged.
    pub ok: u64,
    /// Those that were refused.
    pub failed: u64,
    /// Those of unknown outcome.
    pub unknown: u64,
    /// The median latency.
    pub p50: u64,
    /// 99 of 100 were faster.
    pub p99: u64,
    /// The longest latency.
    pub longest: u64,
}

impl WorkloadCount {
    /// Counts.
    pub fn of(history: &History) -> Self {
        let mut count = Self { workload: history.workload.clone(), ..Self::default() };
        let mut latencies = Vec::new();
        for (invoke, completion) in history.operations() {
            match completion.map_or(EventKind::Info, |event| event.kind) {
                EventKind::Ok => {
                    count.ok += 1;
                    latencies.extend(completion.map(|event| event.time.saturating_sub(invoke.time)));
                }
                EventKind::Fail => count.failed += 1,
                EventKind::Info | EventKind::Invoke => count.unknown += 1,
            }
        }
        latencies.sort_unstable();
        (count.p50, count.p99) = (quantile(&latencies, 50), quantile(&latencies, 99));
        count.longest = latencies.last().copied().unwrap_or(0);
        count
    }
}

/// The smallest of the sorted `values` that at least `percent` of them do not exceed.
fn quantile(values: &[u64], percent: usize) -> u64 {
    let rank = (values.len() * percent).div_ceil(100);
    values.get(rank.saturating_sub(1)).copied().unwrap_or(0)
}

/// Whether `event` is the acknowledgement of an operation that changes something.
pub(super) fn is_acknowledged_write(event: &Event) -> bool {
    event.kind == EventKind::Ok && is_write(event)
}

fn is_write(event: &Event) -> bool {
    let reads = match event.function.as_str() {
        "read" | "scan" | "watch" | "compare" | "snapshot" => true,
        "txn" => event.value.as_list().is_some_and(|parts| {
            parts
                .iter()
                .all(|part| part.as_list().is_some_and(|part| part.first() == Some(&Value::keyword("r"))))
        }),
        _ => false,
    };
    !reads
}

/// The longest period in a run of `length` without an acknowledged write in any history. All times are nanoseconds
/// since the start of the run.
pub(super) fn longest_silence(histories: &[History], length: u64) -> (u64, u64) {
    let events = histories.iter().flat_map(|history| &history.events);
    // Nobody writes during the final reads, which take long after a long run.
    let last_try = events.clone().filter(|event| is_write(event)).map(|event| event.time).max();
    let length = last_try.map_or(length, |time| time.min(length));
    let mut times: Vec<u64> = events
        .filter(|event| event.time < length && is_acknowledged_write(event))
        .map(|event| event.time)
        .collect();
    times.push(length);
    times.sort_unstable();
    let begins = std::iter::once(0).chain(times.iter().copied());
    let silences = begins.zip(times.iter().copied());
    // The first of the longest.
    silences.fold((0, 0), |best, span| if span.1 - span.0 > best.1 - best.0 { span } else { best })
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::history::Recorder;

    fn history(workload: &str, function: &str, value: &Value, latencies: &[u64]) -> History {
        let recorder = Recorder::new(workload, Instant::now());
        for _ in latencies {
            let mut process = recorder.process();
            process.invoke(function, value.clone());
            process.ok(value.clone());
        }
        let mut history = recorder.history();
        for (place, latency) in latencies.iter().enumerate() {
            history.events[2 * place].time = 1000;
            history.events[2 * place + 1].time = 1000 + latency;
        }
        history
    }

    #[test]
    fn latencies_are_those_of_acknowledged_operations() {
        let latencies: Vec<u64> = (1..=200).rev().collect();
        let mut history = history("register", "write", &Value::Nil, &latencies);
        history.events[1].kind = EventKind::Fail;
        history.events.pop();
        let count = WorkloadCount::of(&history);
        assert_eq!((count.ok, count.failed, count.unknown), (198, 1, 1));
        assert_eq!((count.p50, count.p99, count.longest), (100, 198, 199));
        assert_eq!(WorkloadCount::of(&History::default()), WorkloadCount::default());
    }

    #[test]
    fn the_longest_silence_counts_writes_of_all_workloads() {
        let writes = history("register", "write", &Value::Nil, &[1000, 9000]);
        let read = Value::list([Value::list([Value::keyword("r"), Value::Int(1), Value::Nil])]);
        let reads = history("append", "txn", &read, &[4000]);
        assert_eq!(longest_silence(&[writes.clone(), reads], 12_000), (2000, 10_000));
        let append = Value::list([Value::list([Value::keyword("append"), Value::Int(1), Value::Int(1)])]);
        let appends = history("append", "txn", &append, &[4000]);
        assert_eq!(longest_silence(&[writes, appends], 12_000), (5000, 10_000));
        assert_eq!(longest_silence(&[], 12_000), (0, 12_000));
        let mut early = history("register", "write", &Value::Nil, &[1000, 4000]);
        early.events[3].kind = EventKind::Fail;
        assert_eq!(longest_silence(&[early], 60_000), (2000, 5000), "up to the last attempt");
    }
}
