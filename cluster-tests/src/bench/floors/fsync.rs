//! The latency of fdatasync.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::Barrier;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

/// Appends per measurement.
const TIMES: usize = 2000;

/// What is appended.
const BYTES: [u8; 4096] = [0x5a; 4096];

/// Latencies of synced appends, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fsync {
    /// The median.
    pub p50_ms: f64,
    /// The slowest hundredth.
    pub p99_ms: f64,
}

/// Repeatedly appends 4 KiB to `files` files in parallel and waits until all are on stable storage. Blocks.
///
/// # Errors
/// The disk's.
pub fn fsync(files: usize) -> anyhow::Result<Fsync> {
    let folder = tempfile::tempdir()?;
    let turn = Barrier::new(files);
    let taken = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..files)
            .map(|index| {
                let path = folder.path().join(index.to_string());
                let turn = &turn;
                scope.spawn(move || append(&path, turn))
            })
            .collect();
        let mut taken = Vec::new();
        for thread in threads {
            taken = thread.join().map_err(|_| anyhow!("a thread of the measurement panicked"))??;
        }
        anyhow::Ok(taken)
    })?;
    let mut times: Histogram<u64> = Histogram::new(3)?;
    for time in taken {
        times.record(u64::try_from(time.as_nanos())?)?;
    }
    let ms = |fraction| times.value_at_quantile(fraction) as f64 / 1e6;
    Ok(Fsync { p50_ms: ms(0.5), p99_ms: ms(0.99) })
}

/// The times from a common start until all have finished.
fn append(path: &Path, turn: &Barrier) -> anyhow::Result<Vec<Duration>> {
    let file = File::create(path);
    let mut taken = Vec::with_capacity(TIMES);
    let mut failed = None;
    for _ in 0..TIMES {
        turn.wait();
        let start = Instant::now();
        // A failed thread still takes its turns: the others would wait for it forever.
        let result = file.as_ref().map_err(|error| anyhow!("{error}")).and_then(|mut file| {
            file.write_all(&BYTES)?;
            Ok(file.sync_data()?)
        });
        failed = failed.or(result.err());
        turn.wait();
        taken.push(start.elapsed());
    }
    failed.map_or(Ok(taken), Err)
}
