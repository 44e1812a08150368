//! Runs loads on systems alternately.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::cell::{Cell, Column, Round};
use super::keys::Keys;
use super::load::{Arrivals, Load};
use super::systems::System;
use super::target::Target;
use super::workload::{Workload, value};

/// Records per call while loading data.
const LOAD_BATCH: u64 = 100;

/// Clients that load data.
const LOADERS: usize = 8;

/// The same load for all systems.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// What is done.
    pub workload: Workload,
    /// Clients at once.
    pub clients: usize,
    /// Bytes of a value.
    pub value_size: usize,
    /// Existing records, if the workload reads.
    pub records: u64,
    /// The number of rounds.
    pub rounds: usize,
    /// The duration of a round per system, without its warm-up.
    pub length: Duration,
    /// How operations come.
    pub arrivals: Arrivals,
    /// The seed of all choices.
    pub seed: u64,
}

impl Plan {
    /// Runs it: every round measures each system once.
    ///
    /// # Errors
    /// If data can't be loaded or all operations of a round fail.
    pub async fn run(&self, systems: &[Box<dyn System>]) -> anyhow::Result<Cell> {
        let collection = format!("{}-{}-{}", self.workload, self.value_size, self.clients);
        let mut sides = Vec::new();
        for system in systems {
            let targets = system.targets(self.clients, &collection).await?;
            // A workload that only inserts needs just one record, which creates the collection.
            let records = if self.workload.reads() { self.records } else { LOAD_BATCH };
            load(&targets, records, self.value_size, self.seed)
                .await
                .with_context(|| format!("loading data into {}", system.name()))?;
            sides.push((targets, Arc::new(Keys::new(records, self.workload.choice())?)));
        }
        let mut columns: Vec<Column> =
            systems.iter().map(|system| Column { system: system.name(), rounds: Vec::new() }).collect();
        for round in 0..self.rounds {
            for (column, (targets, keys)) in columns.iter_mut().zip(&sides) {
                let load = Load {
                    workload: self.workload,
                    clients: self.clients,
                    value_size: self.value_size,
                    arrivals: self.arrivals,
                    warm_up: self.length / 5,
                    length: self.length,
                    seed: self.seed + round as u64,
                };
                let measured = load.run(targets.clone(), keys).await?;
                if measured.operations() == 0 {
                    bail!(
                        "{}: no operation succeeded: {}",
                        column.system,
                        measured.first_failure().unwrap_or("?")
                    );
                }
                if let Some(failure) = measured.first_failure() {
                    eprintln!("{}: {} failed, first: {failure}", column.system, measured.failures());
                }
                column.rounds.push(Round::from(&measured));
            }
        }
        Ok(Cell {
            workload: self.workload.to_string(),
            clients: self.clients,
            value_size: self.value_size,
            rate: match self.arrivals {
                Arrivals::Closed => None,
                Arrivals::Open { per_second } => Some(per_second),
            },
            columns,
        })
    }
}

/// Writes records with keys from 0 to `records`.
///
/// # Errors
/// The first failure.
pub async fn load(
    targets: &[Arc<dyn Target>],
    records: u64,
    value_size: usize,
    seed: u64,
) -> anyhow::Result<()> {
    let next = Arc::new(Keys::new(0, super::keys::Choice::Uniform)?);
    let mut loaders = Vec::new();
    for (index, target) in targets.iter().cycle().take(LOADERS).enumerate() {
        let target = Arc::clone(target);
        let next = Arc::clone(&next);
        let mut rng = ChaCha8Rng::seed_from_u64(seed ^ (index as u64) << 32);
        loaders.push(tokio::spawn(async move {
            loop {
                let first = next.new_keys(LOAD_BATCH);
                if first >= records {
                    return anyhow::Ok(());
                }
                let count = LOAD_BATCH.min(records - first);
                let values: Vec<Vec<u8>> = (0..count).map(|_| value(&mut rng, value_size)).collect();
                target.insert_many(first, &values).await?;
            }
        }));
    }
    for loader in loaders {
        loader.await??;
    }
    Ok(())
}
