//! The comparison operators of a filter.

use std::cmp::Ordering;

use bson::Bson;

use crate::{Collation, compare::TypeClass, number::Number};

/// A comparison operator. `$ne` is not one of these, but the negation of [`Comparison::Equal`] over all values of a
/// path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    /// Whether the comparison of `value`, None if missing, with `operand` holds.
    pub(super) fn holds(self, value: Option<&Bson>, operand: &Bson, collation: &Collation) -> bool {
        match value {
            Some(value) => self.holds_between(value, operand, collation),
            // A missing value counts as null, and is between MinKey and MaxKey.
            None => match operand {
                Bson::Null => self.accepts(Ordering::Equal),
                Bson::MinKey => self.accepts(Ordering::Greater),
                Bson::MaxKey => self.accepts(Ordering::Less),
                _ => false,
            },
        }
    }

    /// Values are only comparable within a class of types; MinKey and MaxKey as operands compare with everything.
    fn holds_between(self, value: &Bson, operand: &Bson, collation: &Collation) -> bool {
        if TypeClass::of(value) != TypeClass::of(operand) {
            return matches!(operand, Bson::MinKey | Bson::MaxKey)
                && self.accepts(collation.compare(value, operand));
        }
        // NaN equals NaN, and is neither above nor below a number although it sorts lowest.
        let is_nan = |value| Number::of(value).is_some_and(Number::is_nan);
        match (is_nan(value), is_nan(operand)) {
            (false, false) => self.accepts(collation.compare(value, operand)),
            (true, true) => self.accepts(Ordering::Equal),
            _ => false,
        }
    }

    /// Whether a value in this `order` to the operand satisfies the comparison.
    #[inline]
    pub(super) fn accepts(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }

    /// The operator's name.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Equal => "$eq",
            Self::Less => "$lt",
            Self::LessOrEqual => "$lte",
            Self::Greater => "$gt",
            Self::GreaterOrEqual => "$gte",
        }
    }
}
