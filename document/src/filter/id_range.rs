//! The ranges of `_id` that can contain matches of a filter.
//!
//! Invariant: the ranges contain the key of every match's `_id`. An `_id` is never an array, so a filter on it tests
//! one value, and two conditions on it apply to the same value.

use std::{cmp::Ordering, fmt, ops::Bound};

use bson::Bson;

use super::{comparison::Comparison, condition::Condition, predicate::Predicate};
use crate::{
    compare::TypeClass,
    encode_key,
    key_encoding::{class_end, class_start},
};

/// The `_id` keys that a filter's matches can have: those between two bounds or, if `points` is set, the listed ones.
#[derive(Clone, PartialEq, Eq)]
pub struct IdRange {
    /// The lower bound. If excluded, it is a whole key from [`encode_key`]; if included, it may be a prefix of keys.
    pub lower: Bound<Vec<u8>>,
    /// The upper bound. If included, it is a whole key; if excluded, it may be a prefix of keys.
    pub upper: Bound<Vec<u8>>,
    /// The only keys that a match can have: ascending, distinct and within the bounds; None if the filter doesn't
    /// define them. An empty list means that nothing matches.
    pub points: Option<Vec<Vec<u8>>>,
}

impl IdRange {
    /// Every key.
    pub fn full() -> Self {
        Self { lower: Bound::Unbounded, upper: Bound::Unbounded, points: None }
    }

    /// The listed keys.
    fn of_points(mut points: Vec<Vec<u8>>) -> Self {
        points.sort();
        points.dedup();
        let (lower, upper) = match (points.first(), points.last()) {
            (Some(first), Some(last)) => (Bound::Included(first.clone()), Bound::Included(last.clone())),
            // No key is empty.
            _ => (Bound::Included(Vec::new()), Bound::Excluded(Vec::new())),
        };
        Self { lower, upper, points: Some(points) }
    }

    /// Whether the filter doesn't restrict `_id`, so that all documents must be read.
    pub fn is_full(&self) -> bool {
        self.lower == Bound::Unbounded && self.upper == Bound::Unbounded && self.points.is_none()
    }

    /// Whether the range is empty.
    pub fn is_empty(&self) -> bool {
        match (&self.points, &self.lower, &self.upper) {
            (Some(points), _, _) => points.is_empty(),
            (None, Bound::Included(lower), Bound::Included(upper)) => lower > upper,
            (
                None,
                Bound::Included(lower) | Bound::Excluded(lower),
                Bound::Included(upper) | Bound::Excluded(upper),
            ) => lower >= upper,
            (None, _, _) => false,
        }
    }

    /// Whether a match can have this key.
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.points {
            Some(points) => points.binary_search_by(|point| point.as_slice().cmp(key)).is_ok(),
            None => self.bounds_contain(key),
        }
    }

    pub(super) fn bounds_contain(&self, key: &[u8]) -> bool {
        let above = match &self.lower {
            Bound::Included(lower) => lower.as_slice() <= key,
            Bound::Excluded(lower) => lower.as_slice() < key,
            Bound::Unbounded => true,
        };
        let below = match &self.upper {
            Bound::Included(upper) => key <= upper.as_slice(),
            Bound::Excluded(upper) => key < upper.as_slice(),
            Bound::Unbounded => true,
        };
        above && below
    }

    /// The keys in both.
    fn intersect(self, other: Self) -> Self {
        match (&self.points, &other.points) {
            (Some(points), _) => {
                Self::of_points(points.iter().filter(|key| other.contains(key)).cloned().collect())
            }
            (None, Some(points)) => {
                Self::of_points(points.iter().filter(|key| self.contains(key)).cloned().collect())
            }
            (None, None) => Self {
                lower: tighter(self.lower, other.lower, Ordering::Greater),
                upper: tighter(self.upper, other.upper, Ordering::Less),
                points: None,
            },
        }
    }

    /// The union of both, and the keys between them; points are dropped.
    fn unite(self, other: Self) -> Self {
        Self {
            lower: looser(self.lower, other.lower, Ordering::Less),
            upper: looser(self.upper, other.upper, Ordering::Greater),
            points: None,
        }
    }

    /// The intersection of `ranges`.
    fn all(ranges: impl Iterator<Item = Self>) -> Self {
        // The bounds first, so that each list of points is only filtered once.
        let (listed, open): (Vec<Self>, Vec<Self>) = ranges.partition(|range| range.points.is_some());
        open.into_iter().chain(listed).fold(Self::full(), Self::intersect)
    }

    /// The union of `ranges`, without points also the keys between them.
    fn any(ranges: impl Iterator<Item = Self>) -> Self {
        let ranges: Vec<Self> = ranges.filter(|range| !range.is_empty()).collect();
        if ranges.iter().all(|range| range.points.is_some()) {
            return Self::of_points(ranges.into_iter().filter_map(|range| range.points).flatten().collect());
        }
        ranges.into_iter().reduce(Self::unite).unwrap_or_else(Self::full)
    }
}

/// Of two bounds of one side, the one whose key is on the `side` of the other; of equal keys the excluded one.
fn tighter(a: Bound<Vec<u8>>, b: Bound<Vec<u8>>, side: Ordering) -> Bound<Vec<u8>> {
    match (key(&a), key(&b)) {
        (None, _) => b,
        (_, None) => a,
        (Some(a_key), Some(b_key)) => match a_key.cmp(b_key) {
            Ordering::Equal if matches!(a, Bound::Excluded(_)) => a,
            Ordering::Equal => b,
            order if order == side => a,
            _ => b,
        },
    }
}

/// Of two bounds of one side, the one whose key is on the `side` of the other; of equal keys the included one.
fn looser(a: Bound<Vec<u8>>, b: Bound<Vec<u8>>, side: Ordering) -> Bound<Vec<u8>> {
    match (key(&a), key(&b)) {
        (None, _) | (_, None) => Bound::Unbounded,
        (Some(a_key), Some(b_key)) => match a_key.cmp(b_key) {
            Ordering::Equal if matches!(a, Bound::Included(_)) => a,
            Ordering::Equal => b,
            order if order == side => a,
            _ => b,
        },
    }
}

fn key(bound: &Bound<Vec<u8>>) -> Option<&[u8]> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}

impl fmt::Debug for IdRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keys are document content.
        f.debug_struct("IdRange")
            .field("full", &self.is_full())
            .field("points", &self.points.as_ref().map(Vec::len))
            .finish_non_exhaustive()
    }
}

/// The range of a filter.
pub(super) fn of(condition: &Condition) -> IdRange {
    match condition {
        Condition::And(parts) => IdRange::all(parts.iter().map(of)),
        Condition::Or(parts) => IdRange::any(parts.iter().map(of)),
        Condition::Field { path, predicate } if path.text() == "_id" => of_predicate(predicate),
        Condition::Field { .. }
        | Condition::Not(_)
        | Condition::Computed(_)
        | Condition::Schema(_)
        | Condition::Search(_) => IdRange::full(),
    }
}

fn of_predicate(predicate: &Predicate) -> IdRange {
    match predicate {
        // A value that can't be a key can't be a stored `_id`.
        Predicate::Compare(Comparison::Equal, value) => {
            IdRange::of_points(encode_key(value).into_iter().collect())
        }
        Predicate::In(set) => {
            IdRange::of_points(set.iter().filter_map(|value| encode_key(value).ok()).collect())
        }
        Predicate::Compare(comparison, value) => of_comparison(*comparison, value),
        Predicate::Any(predicates) => IdRange::any(predicates.iter().map(of_predicate)),
        Predicate::Regex(test) => of_prefix(test.pattern().literal_prefix().unwrap_or_default()),
        Predicate::Exists
        | Predicate::Type(_)
        | Predicate::Modulus(_)
        | Predicate::Bits(_)
        | Predicate::Size(_)
        | Predicate::Area(_)
        | Predicate::ElementWith(_)
        | Predicate::ElementThat(_) => IdRange::full(),
    }
}

/// The strings that start with `prefix`. A regular expression, which could match too, can't be an `_id`.
fn of_prefix(prefix: String) -> IdRange {
    let mut start = class_start(TypeClass::String);
    if let Ok(key) = encode_key(&Bson::String(prefix)) {
        // Without the two bytes of the terminator.
        start = key[..key.len() - 2].to_vec();
    }
    let mut end = start.clone();
    while end.last() == Some(&u8::MAX) {
        end.pop();
    }
    // The first byte is that of the class, which isn't the greatest possible one.
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    IdRange { lower: Bound::Included(start), upper: Bound::Excluded(end), points: None }
}

/// The part of the operand's class on one side of it.
fn of_comparison(comparison: Comparison, operand: &Bson) -> IdRange {
    if matches!(operand, Bson::MinKey | Bson::MaxKey) {
        // These compare with all classes.
        return IdRange::full();
    }
    let class = TypeClass::of(operand);
    let start = Bound::Included(class_start(class));
    let end = Bound::Excluded(class_end(class));
    let Ok(key) = encode_key(operand) else {
        return IdRange { lower: start, upper: end, points: None };
    };
    let (lower, upper) = match comparison {
        Comparison::Greater => (Bound::Excluded(key), end),
        Comparison::GreaterOrEqual => (Bound::Included(key), end),
        Comparison::Less => (start, Bound::Excluded(key)),
        Comparison::LessOrEqual => (start, Bound::Included(key)),
        Comparison::Equal => (Bound::Included(key.clone()), Bound::Included(key)),
    };
    IdRange { lower, upper, points: None }
}
