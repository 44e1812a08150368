//! `$median` and `$percentile`: exact up to the digest's capacity, approximate beyond.
//!
//! Source: T. Dunning and O. Ertl, "Computing Extremely Accurate Quantiles Using t-Digests" (2019), the merging variant
//! with the scale function k1.

use std::f64::consts::PI;

use bson::Bson;

use super::AccumulatorState;
use crate::{DocumentError, number::Number};

/// Numbers stored individually before they are merged.
const EXACT: usize = 10_000;

/// How finely merged numbers are kept: about as many centroids stay.
const FINENESS: f64 = 1000.0;

/// Adjacent numbers, represented by their mean.
#[derive(Clone, Copy)]
struct Centroid {
    mean: f64,
    weight: f64,
}

/// The distribution of the numeric inputs.
pub(super) struct Percentile {
    /// The requested percentiles; empty for the median, whose result is not an array.
    asked: Vec<f64>,
    /// Sorted by mean up to `merged`; later additions follow unsorted.
    centroids: Vec<Centroid>,
    merged: usize,
}

impl Percentile {
    pub(super) fn new(asked: Vec<f64>) -> Self {
        Self { asked, centroids: Vec::new(), merged: 0 }
    }

    /// Frees space by merging neighbours; resolution is finest at both ends.
    fn merge(&mut self) {
        self.centroids.sort_by(|a, b| a.mean.total_cmp(&b.mean));
        let total: f64 = self.centroids.iter().map(|cluster| cluster.weight).sum();
        let place =
            |before: f64| FINENESS / (2.0 * PI) * pxfm::f_asin((2.0 * before / total - 1.0).clamp(-1.0, 1.0));
        let mut merged: Vec<Centroid> = Vec::with_capacity(FINENESS as usize * 2);
        let mut before = 0.0;
        for next in self.centroids.drain(..) {
            match merged.last_mut() {
                // Infinite means are not merged.
                Some(last)
                    if last.mean.is_finite()
                        && next.mean.is_finite()
                        && place(before + last.weight + next.weight) - place(before) <= 1.0 =>
                {
                    last.weight += next.weight;
                    last.mean += (next.mean - last.mean) * next.weight / last.weight;
                }
                last => {
                    before += last.map_or(0.0, |last| last.weight);
                    merged.push(next);
                }
            }
        }
        self.merged = merged.len();
        self.centroids = merged;
    }
}

/// The number in an input; others are ignored.
pub(super) fn number(input: &Bson) -> Option<f64> {
    Number::of(input).map(Number::to_double).filter(|number| !number.is_nan())
}

/// The rank, out of `total`, of the least number that covers at least `part` of all.
pub(super) fn rank(part: f64, total: f64) -> f64 {
    (part * total).ceil().max(1.0)
}

/// The result for the `asked` percentiles, whose values `at` returns; null if there are no numbers.
pub(super) fn show(asked: &[f64], at: impl Fn(f64) -> Option<f64>) -> Bson {
    let at = |part| at(part).map_or(Bson::Null, Bson::Double);
    match asked {
        [] => at(0.5),
        asked => Bson::Array(asked.iter().copied().map(at).collect()),
    }
}

fn at(part: f64, sorted: &[Centroid]) -> Option<f64> {
    let total: f64 = sorted.iter().map(|cluster| cluster.weight).sum();
    let rank = rank(part, total);
    let mut seen = 0.0;
    let found = sorted.iter().find(|cluster| {
        seen += cluster.weight;
        seen >= rank
    });
    found.or(sorted.last()).map(|cluster| cluster.mean)
}

impl AccumulatorState for Percentile {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        let Some(number) = input.as_ref().and_then(number) else { return Ok(()) };
        self.centroids.push(Centroid { mean: number, weight: 1.0 });
        if self.centroids.len() - self.merged > EXACT {
            self.merge();
        }
        Ok(())
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        let mut sorted = self.centroids.clone();
        sorted.sort_by(|a, b| a.mean.total_cmp(&b.mean));
        Ok(show(&self.asked, |part| at(part, &sorted)))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.centroids.len() * size_of::<Centroid>()
    }
}
