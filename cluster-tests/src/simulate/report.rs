//! The results of a simulation.

use std::{fmt, time::Duration};

use coffer_testkit::simulation::{Failure, Stats};

/// Number of failures that are shown with all steps; for the others, only the seed is shown.
const REPORTED_IN_FULL: usize = 3;

/// The seeds that ran, and those that failed.
#[derive(Clone, Debug)]
pub struct SimulationReport {
    /// The simulation's name.
    pub name: String,
    /// How many seeds were run.
    pub seeds_run: u64,
    /// The number of requested seeds.
    pub seeds_wanted: u64,
    /// How long it took.
    pub took: Duration,
    /// The combined statistics of all seeds.
    pub stats: Stats,
    /// The seeds that failed, lowest first.
    pub failures: Vec<Failure>,
}

impl SimulationReport {
    /// Whether any seeds ran and none failed. Reaching the time limit is no failure.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.failures.is_empty() && self.seeds_run > 0
    }

    /// Seeds in a second.
    #[must_use]
    pub fn seeds_per_second(&self) -> f64 {
        self.seeds_run as f64 / self.took.as_secs_f64().max(1e-9)
    }

    /// The command that reproduces one seed.
    #[must_use]
    pub fn command(&self, seed: u64) -> String {
        format!("coffer-chaos simulate {} --seeds {seed}..{}", self.name, seed.saturating_add(1))
    }
}

impl fmt::Display for SimulationReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, failure) in self.failures.iter().enumerate() {
            match number < REPORTED_IN_FULL {
                true => writeln!(f, "{failure}")?,
                false => writeln!(f, "seed {}: {}", failure.seed, failure.what)?,
            }
            writeln!(f, "  repeat it: {}", self.command(failure.seed))?;
        }
        for (what, times) in self.stats.iter() {
            writeln!(f, "{times:>12}  {what}")?;
        }
        let seconds = self.took.as_secs_f64();
        write!(f, "{}: {} of {} seeds", self.name, self.seeds_run, self.seeds_wanted)?;
        write!(
            f,
            " in {seconds:.1} s ({:.0} seeds/s), {} failed",
            self.seeds_per_second(),
            self.failures.len()
        )
    }
}
