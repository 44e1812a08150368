//! Ways of rounding.

use std::cmp::Ordering;

/// The rounding mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rounding {
    /// To nearest, ties to even.
    HalfEven,
    /// The one nearer to zero.
    TowardZero,
    /// The lower one.
    Down,
    /// The upper one.
    Up,
}

impl Rounding {
    /// Whether a truncated number is rounded away from zero. `odd` says that its last digit is odd, `rest` how the
    /// truncated part compares to half of that digit's unit, and `exact` that nothing was lost.
    pub(super) fn goes_away(self, negative: bool, odd: bool, rest: Ordering, exact: bool) -> bool {
        match self {
            Self::HalfEven => rest.is_gt() || (rest.is_eq() && odd),
            Self::TowardZero => false,
            Self::Down => negative && !exact,
            Self::Up => !negative && !exact,
        }
    }
}
