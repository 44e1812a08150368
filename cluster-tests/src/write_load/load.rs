//! Several writers at once.
//!
//! The writers run at full speed during `Load::progress` and for a burst after it, because tests inject their faults right
//! after that call. At other times the writers slow down, to leave the processors to other tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use coffer_client::Client;
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinSet;

use super::writer::Writer;
use super::{Ledger, WriteOutcome};
use crate::wait::wait_for;

/// The writes at full speed after a start, and after each [`Load::progress`].
const BURST: u64 = 300;

/// The pause of each writer between its other writes.
const PACE: Duration = Duration::from_millis(100);

/// What a load is like.
#[derive(Clone, Debug)]
pub struct LoadOptions {
    /// The database to write to.
    pub database: String,
    /// The collection to write to.
    pub collection: String,
    /// The number of concurrent writers.
    pub writers: usize,
    /// Bytes of random text in each document.
    pub pad: usize,
    /// The timeout for a write: the client's, plus a margin for a busy machine.
    pub longest_write: Duration,
    /// First number of a writer; loads with the same collection need different writers.
    pub first_writer: usize,
}

impl Default for LoadOptions {
    fn default() -> Self {
        Self {
            database: "load".into(),
            collection: "documents".into(),
            writers: 8,
            pad: 200,
            longest_write: Duration::from_secs(13),
            first_writer: 0,
        }
    }
}

/// A load that runs until it is stopped.
#[derive(Debug)]
pub struct Load {
    writers: JoinSet<anyhow::Result<Ledger>>,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    /// The number of acknowledged writes at which the writers slow down.
    burst_end: Arc<AtomicU64>,
}

impl Load {
    /// Starts the writers; `rng` determines their writes.
    pub fn start(client: &Client, options: &LoadOptions, rng: &mut ChaCha8Rng) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicU64::new(0));
        let burst_end = Arc::new(AtomicU64::new(BURST));
        let mut writers = JoinSet::new();
        for number in options.first_writer..options.first_writer + options.writers {
            let collection = client.database(&options.database).collection(&options.collection);
            let own = ChaCha8Rng::seed_from_u64(rng.random());
            let mut writer = Writer::new(number, collection, own, options.pad);
            let stop = stop.clone();
            let acknowledged = acknowledged.clone();
            let burst_end = burst_end.clone();
            let longest = options.longest_write;
            writers.spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let started = Instant::now();
                    let outcome = writer.step().await;
                    if outcome == WriteOutcome::Acknowledged {
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                    }
                    let took = started.elapsed();
                    ensure!(
                        took <= longest,
                        "a write took {took:?} and ended as {outcome:?}; {longest:?} is the most"
                    );
                    if acknowledged.load(Ordering::Relaxed) >= burst_end.load(Ordering::Relaxed) {
                        tokio::time::sleep(PACE).await;
                    }
                }
                Ok(writer.into_ledger())
            });
        }
        Self { writers, stop, acknowledged, burst_end }
    }

    /// Writes acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits for `more` further acknowledged writes.
    ///
    /// # Errors
    /// After `deadline`.
    pub async fn progress(&self, more: u64, deadline: Duration) -> anyhow::Result<()> {
        let from = self.acknowledged();
        self.burst_end.store(from + more + BURST, Ordering::Relaxed);
        wait_for(&format!("{more} further acknowledged writes"), deadline, async || {
            let now = self.acknowledged() - from;
            if now >= more { Ok(()) } else { Err(format!("{now} were")) }
        })
        .await
    }

    /// Stops the writers and returns their records.
    ///
    /// # Errors
    /// If a write exceeded its timeout.
    pub async fn stop(mut self) -> anyhow::Result<Ledger> {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Ledger::default();
        while let Some(ledger) = self.writers.join_next().await {
            all.merge(ledger.context("a writer")??);
        }
        Ok(all)
    }
}
