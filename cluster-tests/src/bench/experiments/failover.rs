//! How long writes wait when the leader fails or transfers its leadership.

use std::time::{Duration, Instant};

use bson::doc;
use coffer_client::Collection;
use hdrhistogram::Histogram;
use tokio::sync::watch;

use super::super::systems::{Coffer, System};
use super::{Finding, Number};

/// Writers during leadership transfers.
const WRITERS: usize = 8;

/// Kills and transfers.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    /// Number of times that the leader is killed.
    pub kills: usize,
    /// The number of transfers.
    pub transfers: usize,
}

impl Failover {
    /// Runs it with the daemon's default timeouts.
    ///
    /// # Errors
    /// If there is no new leader.
    pub async fn run(&self) -> anyhow::Result<Finding> {
        let mut coffer = Coffer::start(true, 3).await?;
        let mut kills: Histogram<u64> = Histogram::new(3)?;
        for _ in 0..self.kills {
            kills.record(u64::try_from(kill(&mut coffer).await?.as_millis())?)?;
        }
        let mut gaps: Histogram<u64> = Histogram::new(3)?;
        let mut failed = 0;
        for _ in 0..self.transfers {
            let (gap, failures) = transfer(&mut coffer).await?;
            gaps.record(u64::try_from(gap.as_millis())?)?;
            failed += failures;
        }
        Box::new(coffer).stop().await?;
        let ms = |histogram: &Histogram<u64>, fraction| histogram.value_at_quantile(fraction) as f64;
        Ok(Finding {
            experiment: "failover".into(),
            what: format!(
                "{} times kill -9 of the leader until a client that knew it has its next write \
                 acknowledged; {} leadership transfers with {WRITERS} writers",
                self.kills, self.transfers
            ),
            numbers: vec![
                Number::new("kill until the next acknowledged write, median", ms(&kills, 0.5), "ms"),
                Number::new("kill until the next acknowledged write, p99", ms(&kills, 0.99), "ms"),
                Number::new("transfer: time without acknowledged writes, median", ms(&gaps, 0.5), "ms"),
                Number::new("transfer: time without acknowledged writes, maximum", gaps.max() as f64, "ms"),
                Number::new("transfer: failed calls", failed as f64, ""),
            ],
        })
    }
}

/// Measures the time from the kill to the next acknowledged write; then waits until all members serve.
async fn kill(coffer: &mut Coffer) -> anyhow::Result<Duration> {
    let leader = coffer.cluster().wait_serving(Duration::from_secs(60)).await?;
    let documents = coffer.cluster().client()?.database("bench").collection("failover");
    documents.insert_one(doc! { "before": true }).await?;
    coffer.cluster().member_mut(leader).kill();
    let killed = Instant::now();
    documents.insert_one(doc! { "after": true }).await?;
    let gap = killed.elapsed();
    coffer.cluster().member_mut(leader).start()?;
    coffer.cluster().wait_serving(Duration::from_secs(60)).await?;
    Ok(gap)
}

/// The longest gap between acknowledged writes around a transfer, and the calls that failed.
async fn transfer(coffer: &mut Coffer) -> anyhow::Result<(Duration, u64)> {
    coffer.cluster().wait_serving(Duration::from_secs(60)).await?;
    let client = coffer.cluster().client()?;
    let (stop, stopped) = watch::channel(false);
    let begun = Instant::now();
    let mut writers = Vec::new();
    for _ in 0..WRITERS {
        let documents = client.database("bench").collection("failover");
        writers.push(tokio::spawn(write(documents, stopped.clone(), begun)));
    }
    // Some hundred writes before and after.
    tokio::time::sleep(Duration::from_millis(500)).await;
    client.admin().transfer_leader(None).await?;
    tokio::time::sleep(Duration::from_millis(1000)).await;
    stop.send_replace(true);
    let mut acknowledged = Vec::new();
    let mut failed = 0;
    for writer in writers {
        let (times, failures) = writer.await?;
        acknowledged.extend(times);
        failed += failures;
    }
    acknowledged.sort_unstable();
    let longest = acknowledged.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
    Ok((longest, failed))
}

async fn write(
    documents: Collection,
    stopped: watch::Receiver<bool>,
    begun: Instant,
) -> (Vec<Duration>, u64) {
    let mut times = Vec::new();
    let mut failed = 0;
    while !*stopped.borrow() {
        match documents.insert_one(doc! { "text": "beside a transfer" }).await {
            Ok(_) => times.push(begun.elapsed()),
            Err(_) => failed += 1,
        }
    }
    (times, failed)
}
