//! How fast a new member receives a snapshot, and its effect on writes.

use std::fs::File;
use std::io::Write as _;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::super::cell::Spread;
use super::super::compare::load;
use super::super::keys::{Choice, Keys};
use super::super::load::{Arrivals, Load};
use super::super::systems::{Coffer, System};
use super::super::target::Target;
use super::super::workload::Workload;
use super::{Finding, Number};
use crate::wait::wait_for;

/// Clients that write during the experiment.
const CLIENTS: usize = 16;

/// Bytes of a value.
const VALUE: usize = 1024;

/// The members that join, one in each turn.
const NEW: RangeInclusive<u64> = 4..=8;

/// A member joins when the log no longer starts at the beginning.
#[derive(Clone, Copy, Debug)]
pub struct CatchUp {
    /// Existing documents; more than the log contains.
    pub records: u64,
    /// How long writes are measured before it joins, and from then on.
    pub length: Duration,
}

/// What one turn has measured.
struct Turn {
    seconds: f64,
    /// MiB of values per second.
    rate: f64,
    /// MiB per second.
    disk: f64,
    writes_before: f64,
    writes_during: f64,
}

impl CatchUp {
    /// Runs it in turns, since a compaction on any member takes the CPUs of a whole transfer.
    ///
    /// # Errors
    /// If the member doesn't catch up.
    pub async fn run(&self) -> anyhow::Result<Finding> {
        let mut coffer = Coffer::start_with(true, 3, |settings| {
            settings.text("storage.max_log_size", "64MiB");
            settings.text("storage.max_replay_size", "32MiB");
        })
        .await?;
        let targets = coffer.targets_in(CLIENTS, "bench", "records")?;
        load(&targets, self.records, VALUE, 1).await?;
        let keys = Arc::new(Keys::new(self.records, Choice::Uniform)?);
        let mut turns = Vec::new();
        for id in NEW {
            turns.push(self.turn(&mut coffer, id, &targets, &keys).await?);
        }
        Box::new(coffer).stop().await?;
        self.finding(&turns).context("there was no turn")
    }

    /// Member `id` joins, catches up and leaves.
    async fn turn(
        &self,
        coffer: &mut Coffer,
        id: u64,
        targets: &[Arc<dyn Target>],
        keys: &Arc<Keys>,
    ) -> anyhow::Result<Turn> {
        let writes = Load {
            workload: Workload::Insert,
            clients: CLIENTS,
            value_size: VALUE,
            arrivals: Arrivals::Closed,
            warm_up: Duration::ZERO,
            length: self.length,
            seed: id,
        };
        let before = writes.run(targets.to_vec(), keys).await?;

        let started = Instant::now();
        let documents = keys.len();
        coffer.cluster().join(id).await?;
        let during = {
            let targets = targets.to_vec();
            let keys = Arc::clone(keys);
            tokio::spawn(async move { writes.run(targets, &keys).await })
        };
        let cluster = &*coffer.cluster();
        let leader = cluster.leader().await?;
        wait_for("the new member to be there", Duration::from_secs(300), async || {
            let of =
                |id: u64| async move { cluster.member(id).status().await.map_err(|error| error.to_string()) };
            let first = of(leader).await?;
            let new = of(id).await?;
            // Up to the entries being written at that moment.
            if new.applied_index + 1000 >= first.applied_index && new.applied_index > 0 {
                Ok(())
            } else {
                Err(format!("it has applied {} of {}", new.applied_index, first.applied_index))
            }
        })
        .await?;
        let seconds = started.elapsed().as_secs_f64();
        let during = during.await??;

        let cluster = coffer.cluster();
        cluster.member_mut(id).kill();
        std::fs::remove_dir_all(cluster.member(id).data_dir())?;
        cluster.forget(id);
        cluster.client()?.admin().remove_member(id).await?;
        Ok(Turn {
            seconds,
            rate: documents as f64 * VALUE as f64 / f64::from(1 << 20) / seconds,
            disk: disk_mib_per_second()?,
            writes_before: before.throughput(),
            writes_during: during.throughput(),
        })
    }

    fn finding(&self, turns: &[Turn]) -> Option<Finding> {
        let median = |name, number: fn(&Turn) -> f64, unit| {
            Some(Number::new(name, Spread::of(turns.iter().map(number))?.median, unit))
        };
        let share = Spread::of(turns.iter().map(|turn| turn.rate / turn.disk))?;
        Some(Finding {
            experiment: "catch-up".into(),
            what: format!(
                "a new member of a replica set with at first {} documents of {VALUE} bytes that are no longer in \
                 the log, during writes by {CLIENTS} clients; medians of {} turns",
                self.records,
                turns.len()
            ),
            numbers: vec![
                median("until it has caught up, startup included", |turn| turn.seconds, "s")?,
                median("values per second", |turn| turn.rate, "MiB/s")?,
                median("sequential, synced writes to this disk", |turn| turn.disk, "MiB/s")?,
                Number::new("catch-up / disk", share.median, "×"),
                Number::new("the same in the worst turn", share.least, "×"),
                Number::new("the same in the best turn", share.greatest, "×"),
                median("writes before", |turn| turn.writes_before, "/s")?,
                median("writes during the snapshot", |turn| turn.writes_during, "/s")?,
                median("during / before", |turn| turn.writes_during / turn.writes_before, "×")?,
            ],
        })
    }
}

/// The sequential write speed of the disk: 1 GiB in pieces of 1 MiB, synced at the end.
fn disk_mib_per_second() -> anyhow::Result<f64> {
    let folder = tempfile::tempdir()?;
    let mut file = File::create(folder.path().join("file"))?;
    let piece = vec![0x5a; 1 << 20];
    let start = Instant::now();
    for _ in 0..1024 {
        file.write_all(&piece)?;
    }
    file.sync_all()?;
    Ok(1024.0 / start.elapsed().as_secs_f64())
}
