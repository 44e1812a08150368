//! One line of a comparison: a load, and its results on each system.

use serde::{Deserialize, Serialize};

use super::measurement::Measurement;

/// What one round gave.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Round {
    /// Operations per second.
    pub throughput: f64,
    /// Records per second.
    pub records: f64,
    /// Median latency, milliseconds.
    pub p50_ms: f64,
    /// The 99th percentile, milliseconds.
    pub p99_ms: f64,
    /// The 99.9th percentile, milliseconds.
    pub p999_ms: f64,
    /// The maximum, milliseconds.
    pub max_ms: f64,
    /// Operations that failed.
    pub failed: u64,
}

impl From<&Measurement> for Round {
    fn from(measured: &Measurement) -> Self {
        Self {
            throughput: measured.throughput(),
            records: measured.record_throughput(),
            p50_ms: measured.quantile_ms(0.5),
            p99_ms: measured.quantile_ms(0.99),
            p999_ms: measured.quantile_ms(0.999),
            max_ms: measured.max_ms(),
            failed: measured.failures(),
        }
    }
}

/// A system within a cell.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Column {
    /// The system's name.
    pub system: String,
    /// Its rounds: the nth rounds of all systems ran consecutively.
    pub rounds: Vec<Round>,
}

/// A load on several systems.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cell {
    /// The workload's name.
    pub workload: String,
    /// Clients at once.
    pub clients: usize,
    /// Bytes of a value.
    pub value_size: usize,
    /// Target rate in operations per second, for an open load.
    pub rate: Option<f64>,
    /// The systems.
    pub columns: Vec<Column>,
}

/// Median, minimum and maximum of some values.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Spread {
    /// The middle one.
    pub median: f64,
    /// The least.
    pub least: f64,
    /// The greatest.
    pub greatest: f64,
}

impl Spread {
    /// `None` if there are no values.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.into_iter().filter(|value| value.is_finite()).collect();
        values.sort_by(f64::total_cmp);
        let middle = values.len() / 2;
        let median = match values.len() {
            0 => return None,
            odd if odd % 2 == 1 => values[middle],
            _ => f64::midpoint(values[middle - 1], values[middle]),
        };
        Some(Self { median, least: values[0], greatest: values[values.len() - 1] })
    }
}

impl Column {
    /// A number of all rounds.
    pub fn spread(&self, number: impl Fn(&Round) -> f64) -> Option<Spread> {
        Spread::of(self.rounds.iter().map(number))
    }
}

impl Cell {
    /// A result of system `left` divided by that of system `right`, per round.
    pub fn ratio(&self, left: usize, right: usize, number: impl Fn(&Round) -> f64) -> Option<Spread> {
        let left = self.columns.get(left)?;
        let right = self.columns.get(right)?;
        Spread::of(left.rounds.iter().zip(&right.rounds).map(|(left, right)| number(left) / number(right)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_of_rounds_that_ran_side_by_side() {
        let round = |throughput| Round {
            throughput,
            records: throughput,
            p50_ms: 1.0,
            p99_ms: 1.0,
            p999_ms: 1.0,
            max_ms: 1.0,
            failed: 0,
        };
        let column = |system: &str, values: &[f64]| Column {
            system: system.into(),
            rounds: values.iter().copied().map(round).collect(),
        };
        let cell = Cell {
            workload: "insert".into(),
            clients: 1,
            value_size: 1,
            rate: None,
            // The machine became three times slower in between, which doesn't affect the ratio.
            columns: vec![column("a", &[300.0, 100.0, 200.0]), column("b", &[150.0, 50.0, 80.0])],
        };
        let ratio = cell.ratio(0, 1, |round| round.throughput).unwrap();
        assert_eq!(ratio, Spread { median: 2.0, least: 2.0, greatest: 2.5 });
        assert!(cell.ratio(0, 2, |round| round.throughput).is_none() && Spread::of([]).is_none());
        assert_eq!(Spread::of([1.0, 2.0]).unwrap().median, 1.5);
    }
}
