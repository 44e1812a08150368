//! Results of deterministic simulations. They run the code in a simulated world generated from a seed, and check invariants at
//! every step, so that a seed reproduces its failure.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

/// Number of stored steps.
const STEPS: usize = 400;

/// A simulation.
#[derive(Clone, Copy, Debug)]
pub struct Simulation {
    /// Its name on the command line.
    pub name: &'static str,
    /// What it simulates and checks, in one line.
    pub summary: &'static str,
    /// Runs one seed. A panic is also a failure.
    pub run: fn(u64) -> Result<Stats, Failure>,
}

/// A violated invariant, and the steps before it.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed that reproduces it.
    pub seed: u64,
    /// The invariant, and how it was violated.
    pub what: String,
    /// The last steps, oldest first.
    pub trace: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for step in &self.trace {
            writeln!(f, "  {step}")?;
        }
        write!(f, "seed {}: {}", self.seed, self.what)
    }
}

impl std::error::Error for Failure {}

/// Event counts of a run. They show whether it covered what it is for, such as power losses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats(BTreeMap<&'static str, u64>);

impl Stats {
    /// Adds one.
    pub fn count(&mut self, what: &'static str) {
        self.add(what, 1);
    }

    /// Adds several.
    pub fn add(&mut self, what: &'static str, times: u64) {
        *self.0.entry(what).or_default() += times;
    }

    /// How often it happened.
    #[must_use]
    pub fn get(&self, what: &str) -> u64 {
        self.0.get(what).copied().unwrap_or(0)
    }

    /// Adds the counts of another run.
    pub fn merge(&mut self, other: &Self) {
        for (what, times) in &other.0 {
            self.add(what, *times);
        }
    }

    /// All counts, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(what, times)| (*what, *times))
    }
}

/// The last steps of a run, for debugging.
#[derive(Clone, Debug, Default)]
pub struct Trace(VecDeque<String>);

impl Trace {
    /// Records a step.
    pub fn note(&mut self, step: String) {
        if self.0.len() == STEPS {
            self.0.pop_front();
        }
        self.0.push_back(step);
    }

    /// The steps, oldest first.
    #[must_use]
    pub fn into_steps(self) -> Vec<String> {
        self.0.into()
    }
}
