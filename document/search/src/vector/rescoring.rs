//! Decides how many candidates a search scores exactly.

use ahash::AHashSet;

use crate::{Hit, Number, ranking::Best};

/// Scores that differ by less than this share are equal but for rounding.
const ROUNDING: f32 = 1e-6;

/// Codes tell the candidates apart if the errors of the estimates are less than so many times the candidates' distance from the results.
const TELLING_ERRORS: f32 = 3.0;

/// A search goes on while one of the last candidates has entered the results: one of the last quarter of all that were scored.
const RECENT_SHARE: usize = 4;

/// The best vectors of a search so far, and what their exact scores have shown about their estimates.
pub struct Rescoring {
    pub best: Best,
    /// So many candidates are scored, whatever their estimates.
    least: usize,
    numbers: AHashSet<Number>,
    /// The estimated and the exact closeness of each scored candidate.
    scored: Vec<(f32, f32)>,
    /// How many candidates were scored when the results last changed.
    last_change: usize,
    /// How far an estimate may be below the worst result, and still be scored.
    slack: f32,
}

impl Rescoring {
    pub fn new(count: usize, least: usize) -> Self {
        Self {
            best: Best::new(count),
            least,
            numbers: AHashSet::new(),
            scored: Vec::new(),
            last_change: 0,
            slack: 0.0,
        }
    }

    /// Whether the candidate with this number is offered for the first time.
    pub fn is_new(&mut self, number: Number) -> bool {
        self.numbers.insert(number)
    }

    pub fn note(&mut self, estimate: f32, hit: Hit) {
        self.scored.push((estimate, hit.score));
        if hit.score > self.best.threshold() {
            self.last_change = self.scored.len();
        }
        self.best.offer(hit);
    }

    /// Whether a candidate with this estimate may still be among the results.
    pub fn wants(&mut self, estimate: f32) -> bool {
        let threshold = self.best.threshold();
        let is_promising = |slack: f32| estimate + slack > threshold + ROUNDING * threshold.abs();
        let has_changed_recently = RECENT_SHARE * (self.scored.len() - self.last_change) < self.scored.len();
        if self.scored.len() < self.least
            || has_changed_recently
            || threshold == f32::NEG_INFINITY
            || is_promising(self.slack)
        {
            return true;
        }
        self.slack = self.needed_slack(threshold);
        is_promising(self.slack)
    }

    /// The estimates are optimistic enough if the results stand out from the other candidates. Among near duplicates no result
    /// stands out, and one estimate in ten is too low. So the slack is the estimates' mean excess over the exact scores, reduced by
    /// the results' lead over the candidates.
    fn needed_slack(&self, threshold: f32) -> f32 {
        let each = self
            .scored
            .iter()
            .map(|(estimate, exact)| estimate - exact - TELLING_ERRORS * (threshold - exact).max(0.0));
        (each.sum::<f32>() / self.scored.len() as f32).max(0.0)
    }
}
