//! Scales scores to the range from 0 to 1.

use crate::{DocumentError, pipeline::specification::Specification};

/// How scores are scaled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Normalization {
    None,
    Sigmoid,
    /// The lowest score becomes 0 and the highest 1, so all scores must be known first.
    MinMax,
}

impl Normalization {
    /// Reads the argument `normalization` of `options`.
    pub(super) fn parse(options: &Specification<'_>) -> Result<Self, DocumentError> {
        let Some(name) = options.text("normalization")? else { return Ok(Self::None) };
        [Self::None, Self::Sigmoid, Self::MinMax].into_iter().find(|known| known.name() == name).ok_or_else(
            || {
                DocumentError::bad_value(format!(
                    "'{name}' is not a normalization: use none, sigmoid or minMaxScaler"
                ))
            },
        )
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Sigmoid => "sigmoid",
            Self::MinMax => "minMaxScaler",
        }
    }

    /// Scales one of the scores in `range`.
    pub(super) fn apply(self, score: f64, range: ScoreRange) -> f64 {
        match (self, range.0) {
            (Self::None, _) => score,
            (Self::Sigmoid, _) => 1.0 / (1.0 + pxfm::f_exp(-score)),
            (Self::MinMax, Some((lowest, highest))) if is_below(lowest, highest) => {
                (score - lowest) / (highest - lowest)
            }
            (Self::MinMax, _) => 0.0,
        }
    }
}

/// The lowest and the highest score so far.
#[derive(Clone, Copy, Default)]
pub(super) struct ScoreRange(Option<(f64, f64)>);

impl ScoreRange {
    pub(super) fn include(&mut self, score: f64) {
        let (lowest, highest) = self.0.get_or_insert((score, score));
        if is_below(score, *lowest) {
            *lowest = score;
        }
        if is_below(*highest, score) {
            *highest = score;
        }
    }
}

/// As in every comparison of BSON values, NaN is below all numbers.
fn is_below(a: f64, b: f64) -> bool {
    a < b || a.is_nan() && !b.is_nan()
}
