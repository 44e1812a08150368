//! How much a backup can lose, what it costs the writes, and how fast it is restored.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use coffer_client::BackupAdmin;
use coffer_client::backups::{BackupInfo, StartBackupRequest};

use super::super::cell::Spread;
use super::super::compare::load;
use super::super::keys::{Choice, Keys};
use super::super::load::{Arrivals, Load};
use super::super::systems::{Coffer, System};
use super::super::workload::Workload;
use super::{Finding, Number};
use crate::cluster::Cluster;
use crate::wait::wait_for;

/// Clients that write during the experiment.
const CLIENTS: usize = 16;

/// Bytes of a value.
const VALUE: usize = 1024;

/// Three shipments of the log with the default interval.
const WATCHED: Duration = Duration::from_secs(32);

/// One turn of writes; a backup must last longer.
const TURN: Duration = Duration::from_secs(2);

/// Backups to a directory on the members' disk, with the default settings.
#[derive(Clone, Copy, Debug)]
pub struct Backup {
    /// Documents in the backup.
    pub records: u64,
    /// Turns of writes without and during a backup.
    pub rounds: usize,
}

fn writes(length: Duration) -> Load {
    let workload = Workload::Insert;
    let arrivals = Arrivals::Closed;
    let warm_up = Duration::ZERO;
    Load { workload, clients: CLIENTS, value_size: VALUE, arrivals, warm_up, length, seed: 1 }
}

impl Backup {
    /// Runs it.
    ///
    /// # Errors
    /// If a backup or a restore fails.
    pub async fn run(&self) -> anyhow::Result<Finding> {
        let mut coffer = Coffer::start(true, 3).await?;
        let targets = coffer.targets_in(CLIENTS, "bench", "records")?;
        let keys = Arc::new(Keys::new(self.records, Choice::Uniform)?);
        let cluster = coffer.cluster();
        let store = cluster.folder().join("store").display().to_string();
        let backups = cluster.client()?.backups();
        std::fs::create_dir(&store)?;
        cluster.coffer(&["backup", "set", "--to", &store]).await?.succeeded()?;
        finished(&backups).await?;
        let steady = greatest_lag(cluster, false).await?;
        let over_kill = greatest_lag(cluster, true).await?;

        let singles = writes(TURN * 10).run(targets.clone(), &keys).await?.operations();
        let after_singles = backups.ship_log().await?.shipped_index.to_string();
        load(&targets, self.records, VALUE, 1).await?;
        let after_batches = backups.ship_log().await?.shipped_index.to_string();

        let full = || backups.start(StartBackupRequest { full: true, ..StartBackupRequest::default() });
        let mut ratios = Vec::new();
        let mut read = Vec::new();
        let mut last = BackupInfo::default();
        for _ in 0..self.rounds {
            let without = writes(TURN).run(targets.clone(), &keys).await?.throughput();
            let id = full().await?.id;
            let during = writes(TURN).run(targets.clone(), &keys).await?.throughput();
            let job = backups.show().await?.job.filter(|job| job.id == id);
            read.push(job.context("the backup was shorter than a turn: use more records")?.read_bytes as f64);
            last = finished(&backups).await?;
            let after = writes(TURN).run(targets.clone(), &keys).await?.throughput();
            ratios.push(during / without.midpoint(after));
        }
        let started = Instant::now();
        full().await?;
        let taken_bytes = finished(&backups).await?.data_bytes;
        let taking = started.elapsed().as_secs_f64();

        let snapshot = restore(cluster, &["--from", &store, "--backup", &last.id.to_string()]).await?;
        let first = restore(cluster, &["--from", &store, "--at", &after_singles]).await?;
        let both = restore(cluster, &["--from", &store, "--at", &after_batches]).await?;
        Box::new(coffer).stop().await?;
        let (ratio, read) = Spread::of(ratios).zip(Spread::of(read)).context("there was no turn")?;
        let hourly = |name, bytes: f64, seconds: f64| {
            Number::new(name, bytes / f64::from(1 << 30) / seconds * 3600.0, "GiB/h")
        };
        let values = |count: u64| count as f64 * VALUE as f64;
        Ok(Finding {
            experiment: "backup".into(),
            what: format!(
                "backups of {} documents of {VALUE} bytes in a directory, with writes by {CLIENTS} clients",
                self.records
            ),
            numbers: vec![
                Number::new("age of the oldest write that is not stored, at most", steady, "s"),
                Number::new("the same when the leader is killed before a shipment", over_kill, "s"),
                Number::new("writes during a backup / around it, median", ratio.median, "×"),
                Number::new("the same, least", ratio.least, "×"),
                Number::new("the same, greatest", ratio.greatest, "×"),
                hourly("a backup during these writes", read.median, TURN.as_secs_f64()),
                hourly("a backup without writes", taken_bytes as f64, taking),
                hourly("restore of a backup", last.data_bytes as f64, snapshot),
                hourly("replay of single inserts", values(singles), first),
                hourly("replay of batches", values(self.records), both - first),
            ],
        })
    }
}

async fn finished(backups: &BackupAdmin) -> anyhow::Result<BackupInfo> {
    wait_for("the backup to end", Duration::from_secs(600), async || {
        let status = backups.show().await.map_err(|error| error.to_string())?;
        status.newest.filter(|_| status.job.is_none()).ok_or_else(|| status.problems.join("; "))
    })
    .await
}

/// In seconds, with a write every 100 ms. The leader dies at the worst moment: just before it would ship.
async fn greatest_lag(cluster: &mut Cluster, mut kills: bool) -> anyhow::Result<f64> {
    let client = cluster.client()?;
    let backups = client.backups();
    let documents = client.database("bench").collection("lag");
    let started = Instant::now();
    let mut shipped_ms = backups.ship_log().await?.shipped_ms;
    let mut greatest = 0.0_f64;
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    while started.elapsed() < WATCHED {
        ticks.tick().await;
        documents.insert_one(bson::Document::new()).await?;
        let now_shipped_ms = backups.show().await?.shipped_ms;
        let lag = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64() - shipped_ms as f64 / 1000.0;
        (shipped_ms, greatest) = (shipped_ms.max(now_shipped_ms), greatest.max(lag));
        if kills && lag > 9.5 {
            let leader = cluster.leader().await?;
            cluster.member_mut(leader).kill();
            kills = false;
        }
    }
    ensure!(!kills, "the log was shipped sooner than every 10 s");
    cluster.start_all()?;
    cluster.wait_converged(Duration::from_secs(30)).await?;
    Ok(greatest)
}

/// The seconds that `cofferd restore` takes for one member.
async fn restore(cluster: &mut Cluster, arguments: &[&str]) -> anyhow::Result<f64> {
    cluster.lose_all()?;
    let started = Instant::now();
    cluster.member(1).cofferd(&[&["restore"], arguments].concat()).await?.succeeded()?;
    Ok(started.elapsed().as_secs_f64())
}
